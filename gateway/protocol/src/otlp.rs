//! OTLP/HTTP, which exporters of OpenTelemetry send to `__ds/otlp`. Each span and log record becomes a message in the stream of its
//! trace.
//!
//! A trace is the unit, because not every span names its conversation. There is no gRPC: every exporter can use HTTP, where
//! access tokens, quotas and proxies work.

mod abandon;
mod decode;
mod events;
mod facts;
mod json;
mod outline;
mod question;
mod response;
mod streams;
mod texts;
mod tree;

use std::sync::Arc;

use http::{HeaderMap, HeaderName};
use ursula_common::{Attributes, BucketName};

use crate::headers::{self, CONTENT_TYPE, IF_MATCH, STREAM_ATTRIBUTES};
pub use crate::path::Signal;
use crate::response::JSON;
use crate::{CreateParts, ProtocolError, body, path};
pub use decode::Encoding;
pub use outline::Outline;
pub use response::{Rejected, grpc_refusal, is_grpc, refusal};
pub use streams::{BODY_BYTES_MAX, Batch, Labels, Trace};
use streams::{Collected, Destination};

/// The prefix of the streams, unless the path has one.
const PREFIX: &str = "traces/";
/// The longest prefix. The longest name of a stream fits after it.
const PREFIX_BYTES_MAX: usize = 256;
/// The attributes in the header leave room for those of the run.
const FIXED_BYTES_MAX: usize = 1 << 10;
static SETTINGS: [HeaderName; 8] = [
    STREAM_ATTRIBUTES,
    headers::STREAM_TTL,
    headers::STREAM_EXPIRES_AT,
    headers::STREAM_FOLD,
    headers::STREAM_RETENTION_MAX_AGE,
    headers::STREAM_RETENTION_MAX_BYTES,
    headers::STREAM_RETENTION_MAX_SNAPSHOTS,
    headers::STREAM_RETENTION_SNAPSHOT,
];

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
        let encoding = match body::content_type(headers)? {
            Some(sent) if sent.is_json() => Encoding::Json,
            Some(sent) if sent.same_media_type(&response::protobuf()) => Encoding::Protobuf,
            _ => return Err(ProtocolError::OtlpContentType),
        };
        if prefix.len() > PREFIX_BYTES_MAX {
            return Err(ProtocolError::InvalidOtlp("the folder in the path is longer than 255 bytes".to_owned()));
        }
        let prefix = if prefix.is_empty() { PREFIX } else { prefix }.to_owned();
        let template = CreateParts::parse(path::stream_key(bucket, &format!("{prefix}0"))?, &settings(headers)?)?;
        let fixed = template.attributes().map_or(Attributes::NONE, Attributes::as_str);
        if fixed.len() > FIXED_BYTES_MAX {
            return Err(headers::invalid(STREAM_ATTRIBUTES, "may have at most 1 KiB for OTLP"));
        }
        let fixed = Arc::new(serde_json::from_str(fixed).unwrap_or_default());
        Ok(OtlpParts { signal, encoding, destination: Box::new(Destination { template, prefix, fixed }) })
    }

    /// The bucket of all streams.
    pub fn bucket(&self) -> &BucketName {
        &self.destination.template.key.bucket
    }

    /// Converts a body. A span or log record that cannot be stored is counted in the result. `reserve` gets the size of
    /// the events as they grow, and returns whether there is memory for them.
    ///
    /// # Errors
    /// If the body is no request of OTLP, or if its events exceed the limits of a request or the memory.
    pub fn batch(&self, body: &[u8], reserve: &mut dyn FnMut(usize) -> bool) -> Result<Batch, ProtocolError> {
        let mut collected = Collected::new(&self.destination);
        decode::request(self.signal, self.encoding, body, &mut |item| {
            collected.add(item)?;
            if reserve(collected.bytes()) { Ok(()) } else { Err(ProtocolError::OtlpOverloaded) }
        })?;
        Ok(collected.finish())
    }
}

/// The headers for new streams. Any other header of the protocol would have no effect, and is refused.
fn settings(headers: &HeaderMap) -> Result<HeaderMap, ProtocolError> {
    let mut settings = HeaderMap::from_iter([(CONTENT_TYPE, JSON)]);
    for (name, value) in headers {
        let is_of_protocol = ["stream-", "producer-"].iter().any(|prefix| name.as_str().starts_with(prefix));
        if SETTINGS.contains(name) {
            settings.append(name, value.clone());
        } else if is_of_protocol || name == IF_MATCH {
            return Err(headers::invalid(name.clone(), "is not supported for OTLP"));
        }
    }
    Ok(settings)
}

#[cfg(test)]
mod tests;
