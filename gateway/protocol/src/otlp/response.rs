//! The responses of OTLP, which have the encoding of their requests.

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Response};
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTracePartialSuccess, ExportTraceServiceResponse};
use prost::Message;
use serde_json::json;
use ursula_common::ContentType;

use super::decode::Encoding;
use crate::headers::{CONTENT_TYPE, RETRY_AFTER};
use crate::path::Signal;
use crate::response::{self, JSON};
use crate::{ProtocolError, Refusal, status};

const PROTOBUF: &str = "application/x-protobuf";
/// Characters of a reason. That of a nested value names each level.
const REASON_CHARS_MAX: usize = 300;

pub(super) fn protobuf() -> ContentType {
    ContentType::parse(PROTOBUF)
}

/// The spans or log records that were not stored, and must not be sent again.
#[derive(Debug, Default)]
pub struct Rejected {
    /// How many.
    pub count: u64,
    first_reason: String,
}

impl Rejected {
    pub(super) fn add(&mut self, count: u64, reason: &str) {
        if self.count == 0 {
            self.first_reason = reason.chars().take(REASON_CHARS_MAX).collect();
        }
        self.count += count;
    }

    /// Counts the events of a refused append.
    pub fn add_refused(&mut self, count: u64, stream: &str, refusal: &Refusal) {
        self.add(count, &format!("{stream}: {}", message_of(refusal)));
    }

    /// The error for a request of which nothing was stored. Many exporters do not report a partial success.
    pub fn into_error(self) -> ProtocolError {
        ProtocolError::InvalidOtlp(format!("all of its records were rejected; the first: {}", self.first_reason))
    }

    /// The response for a request whose other records are stored.
    pub fn into_response(self, encoding: Encoding, signal: Signal) -> Response<Bytes> {
        let (count, error_message) = (self.count, format!("the first one: {}", self.first_reason));
        let body = match encoding {
            Encoding::Json if count == 0 => b"{}".to_vec(),
            Encoding::Json => {
                let name = if signal == Signal::Traces { "rejectedSpans" } else { "rejectedLogRecords" };
                json!({"partialSuccess": {name: count.to_string(), "errorMessage": error_message}})
                    .to_string()
                    .into_bytes()
            }
            // The response for logs has the same fields.
            Encoding::Protobuf => {
                let partial = ExportTracePartialSuccess { rejected_spans: count as i64, error_message };
                ExportTraceServiceResponse { partial_success: (count > 0).then_some(partial) }.encode_to_vec()
            }
        };
        let mut response = response::new(status::OK, body.into());
        response.headers_mut().insert(CONTENT_TYPE, content_type(encoding));
        response
    }
}

/// `google.rpc.Status`, of which OTLP uses only the message.
#[derive(Message)]
struct Status {
    #[prost(string, tag = "2")]
    message: String,
}

/// The response of OTLP for a refusal, with a status on which exporters try again if that can help.
pub fn refusal(encoding: Encoding, refusal: &Refusal) -> Response<Bytes> {
    let (mut head, ()) = refusal.head().into_parts();
    let message = message_of(refusal);
    head.status = status::for_exporters(refusal.status());
    // Exporters have few attempts. Their own growing pauses bridge a longer outage than the second that other clients are told.
    if let Some(seconds) = refusal.retry_after().filter(|_| !refusal.is_own_failure()) {
        head.headers.insert(RETRY_AFTER, seconds.into());
    }
    head.headers.insert(CONTENT_TYPE, content_type(encoding));
    let body = match encoding {
        Encoding::Protobuf => Status { message }.encode_to_vec(),
        Encoding::Json => json!({"message": message}).to_string().into_bytes(),
    };
    Response::from_parts(head, body.into())
}

/// Whether an exporter has used gRPC, the default of some SDKs.
pub fn is_grpc(head: &Parts) -> bool {
    let content_type = head.headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes).unwrap_or_default();
    head.uri.path().starts_with("/opentelemetry.proto.collector.") && content_type.starts_with(b"application/grpc")
}

/// The status `UNIMPLEMENTED` of gRPC, whose message the exporter logs.
pub fn grpc_refusal() -> Response<Bytes> {
    let message = "Ursula accepts OTLP only over HTTP: set OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf and \
                   OTEL_EXPORTER_OTLP_ENDPOINT=<server>/<bucket>/__ds/otlp";
    let mut response = response::new(status::OK, Bytes::new());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    headers.insert("grpc-status", HeaderValue::from_static("12"));
    headers.insert("grpc-message", HeaderValue::from_static(message));
    response
}

fn message_of(refusal: &Refusal) -> String {
    format!("{}: {}", refusal.code(), refusal.message())
}

fn content_type(encoding: Encoding) -> HeaderValue {
    match encoding {
        Encoding::Protobuf => HeaderValue::from_static(PROTOBUF),
        Encoding::Json => JSON,
    }
}
