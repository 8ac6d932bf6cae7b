//! OTLP/HTTP, which exporters of OpenTelemetry send to `__ds/otlp`. Each span and log record becomes a message in the stream of its
//! trace.

mod decode;
mod events;
mod json;
mod response;
mod streams;

use http::HeaderMap;
use ursula_common::BucketName;

use crate::headers::{self, CONTENT_TYPE, IF_MATCH, PRODUCER_ID, STREAM_CLOSED, STREAM_TTL};
pub use crate::path::Signal;
use crate::response::JSON;
use crate::{CreateParts, ProtocolError, body, path};
pub use decode::Encoding;
pub use response::{Rejected, refusal};
pub use streams::{Batch, Labels, Trace};
use streams::{Collected, Destination};

/// The prefix of the streams, unless the path has one.
const PREFIX: &str = "traces/";
/// The longest prefix. The longest name of a stream fits after it.
const PREFIX_BYTES_MAX: usize = 256;

/// The head of a request.
#[derive(Debug, Clone, PartialEq)]
pub struct OtlpParts {
    /// What its body has.
    pub signal: Signal,
    /// The encoding of its body.
    pub encoding: Encoding,
    destination: Box<Destination>,
}

impl OtlpParts {
    pub(crate) fn parse(
        bucket: &BucketName,
        prefix: &str,
        signal: Signal,
        headers: &HeaderMap,
    ) -> Result<Self, ProtocolError> {
        headers::check_length(headers)?;
        if let Some(name) = [PRODUCER_ID, STREAM_CLOSED, IF_MATCH].into_iter().find(|name| headers.contains_key(name)) {
            return Err(headers::invalid(name, "is not supported for OTLP"));
        }
        let encoding = match body::content_type(headers)? {
            Some(sent) if sent.is_json() => Encoding::Json,
            Some(sent) if sent.same_media_type(&response::protobuf()) => Encoding::Protobuf,
            _ => return Err(ProtocolError::OtlpContentType),
        };
        if prefix.len() > PREFIX_BYTES_MAX {
            return Err(ProtocolError::InvalidOtlp("the folder in the path is longer than 255 bytes".to_owned()));
        }
        let prefix = if prefix.is_empty() { PREFIX } else { prefix }.to_owned();
        let mut settings = HeaderMap::from_iter([(CONTENT_TYPE, JSON)]);
        settings.extend(headers.get_all(STREAM_TTL).iter().map(|value| (STREAM_TTL, value.clone())));
        let template = CreateParts::parse(path::stream_key(bucket, &format!("{prefix}0"))?, &settings)?;
        Ok(OtlpParts { signal, encoding, destination: Box::new(Destination { template, prefix }) })
    }

    /// The bucket of all streams.
    pub fn bucket(&self) -> &BucketName {
        &self.destination.template.key.bucket
    }

    /// Converts a body. A span or log record that cannot be stored is counted in the result.
    ///
    /// # Errors
    /// If the body is no request of OTLP, or if its events exceed the limits of a request.
    pub fn batch(&self, body: &[u8]) -> Result<Batch, ProtocolError> {
        let mut collected = Collected::new(&self.destination);
        decode::request(self.signal, self.encoding, body, &mut |item| collected.add(item))?;
        Ok(collected.finish())
    }
}

#[cfg(test)]
mod tests;
