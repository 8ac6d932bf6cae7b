//! Errors: what failed, whether a retry can succeed, and whether the request may have been applied.

use std::fmt::{self, Display, Formatter};
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use http::header::LOCATION;
use http::{HeaderMap, HeaderValue, StatusCode};
use serde::Deserialize;

use crate::Offset;

/// Codes that this library handles or reports; docs/reference/errors.md lists all those of the server.
pub(crate) mod code {
    /// Another instance of a producer has taken over, or the server has forgotten the producer.
    pub(crate) const STALE_EPOCH: &str = "producer_epoch_stale";
    /// An append arrived before its predecessor.
    pub(crate) const GAP: &str = "producer_gap";
    pub(crate) const STREAM_NOT_FOUND: &str = "stream_not_found";
    pub(crate) const STREAM_GONE: &str = "stream_gone";
    pub(crate) const STREAM_CLOSED: &str = "stream_closed";
    pub(crate) const OFFSET_GONE: &str = "offset_gone";
    pub(crate) const SNAPSHOT_NOT_FOUND: &str = "snapshot_not_found";
    pub(crate) const STREAM_EXISTS: &str = "stream_exists";
    pub(crate) const OFFSET_MISMATCH: &str = "offset_mismatch";
    pub(crate) const CONTENT_TYPE_MISMATCH: &str = "content_type_mismatch";
    pub(crate) const INVALID_NAME: &str = "invalid_name";
    pub(crate) const FOLD_FAILED: &str = "fold_failed";
    pub(crate) const STATE_INCOMPLETE: &str = "state_incomplete";
    pub(crate) const DELETED_STREAM_NOT_FOUND: &str = "deleted_stream_not_found";
    pub(crate) const STREAM_HAS_FORKS: &str = "stream_has_forks";
    pub(crate) const INVALID_ATTRIBUTES: &str = "invalid_attributes";
    pub(crate) const ATTRIBUTES_MISMATCH: &str = "attributes_mismatch";
    pub(crate) const TOKEN_EXPIRED: &str = "token_expired";
    pub(crate) const FORBIDDEN: &str = "forbidden";
    pub(crate) const OUTCOME_UNKNOWN: &str = "outcome_unknown";
    pub(crate) const INVALID_TIMER: &str = "invalid_timer";
    pub(crate) const TIMER_CONDITION_UNMET: &str = "timer_condition_unmet";
    pub(crate) const TOO_MANY_TIMERS: &str = "too_many_timers";
    pub(crate) const ATTRIBUTES_TOO_LARGE: &str = "attributes_too_large";
    pub(crate) const TIMER_NOT_FOUND: &str = "timer_not_found";
    pub(crate) const UPGRADE_PENDING: &str = "upgrade_pending";
    pub(crate) const SUBSCRIPTION_NOT_FOUND: &str = "SUBSCRIPTION_NOT_FOUND";
    pub(crate) const START_REQUIRED: &str = "START_REQUIRED";

    // The library itself reports these.
    pub(crate) const FOREIGN_RESPONSE: &str = "foreign_response";
    pub(crate) const MALFORMED_RESPONSE: &str = "malformed_response";
    pub(crate) const INVALID_ADDRESS: &str = "invalid_address";
    pub(crate) const TOKEN_UNAVAILABLE: &str = "token_unavailable";
    pub(crate) const LEASE_LOST: &str = "lease_lost";
    pub(crate) const RETRY_REQUESTED: &str = "retry_requested";
}

/// What the server advises after a mismatch of content types, and what a user of this library does instead.
const CONTENT_TYPE_HEADER_ADVICE: &str = ": send this Content-Type";
const CONTENT_TYPE_HINT: &str = "give this type as `content_type` in the `Settings` of `Stream::with_settings`, or with `WriterOptions::content_type`";

/// Why an operation failed. Cheap to clone.
#[derive(Clone)]
pub struct Error(Arc<Details>);

#[derive(Clone)]
struct Details {
    kind: ErrorKind,
    message: String,
    cause: String,
    hint: &'static str,
    code: Option<String>,
    status: Option<StatusCode>,
    headers: HeaderMap,
    forks: Vec<String>,
    is_temporary: bool,
    may_be_applied: bool,
    /// A proxy may have sent a copy that was applied, although no response was seen to be lost.
    hides_copy: bool,
}

/// The kind of an [`Error`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// There is no connection to the server.
    Unreachable,
    /// The connection was lost before the response was complete.
    Lost,
    /// The client and the server could not agree on an encrypted connection.
    Tls(TlsProblem),
    /// The server responded with an error; [`Error::code`] names it.
    Refused,
    /// The response does not come from a gateway, but from a proxy or another server.
    Foreign,
    /// The response does not follow the protocol.
    Malformed,
    /// The caller passed something that cannot be sent or used.
    Invalid,
    /// The cluster cannot do this until its feature level has risen.
    Unsupported,
}

/// Why the client and the server could not agree on an encrypted connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum TlsProblem {
    /// No trusted authority has signed the certificate of the server.
    UnknownAuthority,
    /// The certificate of the server has no such name as the URL.
    WrongName,
    /// The certificate of the server has expired.
    Expired,
    /// The server does not use TLS.
    WithoutTls,
    /// The server requires a certificate of the client.
    CertificateRequired,
    /// The server refused the connection.
    Refused,
    /// The error of the TLS library says more.
    Other,
}

impl TlsProblem {
    /// What to do.
    fn hint(self) -> &'static str {
        match self {
            TlsProblem::UnknownAuthority => {
                "this machine does not trust the authority of the certificate: pass its file to ca_file"
            }
            TlsProblem::WrongName => "use a name of the certificate in the URL",
            TlsProblem::Expired => "replace the certificate of the gateway, or correct the clock of this machine",
            TlsProblem::WithoutTls => "the server does not use TLS: use http:// in the URL",
            TlsProblem::CertificateRequired => {
                "the gateway requires a certificate of the client: pass its files to client_certificate"
            }
            TlsProblem::Refused => "the gateway refused the connection: check the certificate of the client",
            TlsProblem::Other => "check the certificate of the gateway",
        }
    }
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Error {
        let is_temporary = matches!(kind, ErrorKind::Unreachable | ErrorKind::Lost);
        Error(Arc::new(Details {
            kind,
            message: message.into(),
            cause: String::new(),
            hint: if let ErrorKind::Tls(problem) = kind { problem.hint() } else { "" },
            code: None,
            status: None,
            headers: HeaderMap::new(),
            forks: Vec::new(),
            is_temporary,
            may_be_applied: false,
            hides_copy: false,
        }))
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Error {
        Error::new(ErrorKind::Invalid, message)
    }

    pub(crate) fn malformed(message: impl Into<String>) -> Error {
        Error::new(ErrorKind::Malformed, message).with_code(code::MALFORMED_RESPONSE)
    }

    pub(crate) fn lease_lost() -> Error {
        Error::invalid("the lease has ended, and another worker may have the event").with_code(code::LEASE_LOST)
    }

    /// A response that no gateway would send.
    pub(crate) fn foreign(status: StatusCode) -> Error {
        Error::refused(Refusal::parse(status, HeaderMap::new(), b""))
    }

    /// A reader would request the same offset forever.
    pub(crate) fn stuck(at: &str) -> Error {
        Error::malformed(format!("the server does not advance beyond the offset {at}: check the URL"))
    }

    pub(crate) fn with_code(self, code: &str) -> Error {
        Error(Arc::new(Details { code: Some(code.to_owned()), ..(*self.0).clone() }))
    }

    pub(crate) fn with_hint(self, hint: &'static str) -> Error {
        Error(Arc::new(Details { hint, ..(*self.0).clone() }))
    }

    /// The same error with a message that fits the operation better than that of the server.
    pub(crate) fn reworded(self, message: &str) -> Error {
        let message = self.code().map_or_else(|| message.to_owned(), |code| format!("{message} ({code})"));
        Error(Arc::new(Details { message, ..(*self.0).clone() }))
    }

    /// A lasting problem that the server has reported in an event or a header.
    pub(crate) fn reported(code: &str, message: String) -> Error {
        Error::new(ErrorKind::Refused, message).with_code(code)
    }

    pub(crate) fn refused(refusal: Refusal) -> Error {
        let Refusal { code, message, retry, status, headers, forks, .. } = refusal;
        let kind = match code.as_deref() {
            Some(code::UPGRADE_PENDING) => ErrorKind::Unsupported,
            Some(_) => ErrorKind::Refused,
            None => ErrorKind::Foreign,
        };
        let code = code.or_else(|| Some(code::FOREIGN_RESPONSE.to_owned()));
        let is_temporary = matches!(retry, Retry::Later | Retry::IfIdempotent);
        let (message, hint) = match code.as_deref() {
            Some(code::CONTENT_TYPE_MISMATCH) => (message.replace(CONTENT_TYPE_HEADER_ADVICE, ""), CONTENT_TYPE_HINT),
            _ => (message, ""),
        };
        let (status, cause, may_be_applied) = (Some(status), String::new(), false);
        Error(Arc::new(Details {
            kind,
            message,
            cause,
            hint,
            code,
            status,
            headers,
            forks,
            is_temporary,
            may_be_applied,
            hides_copy: false,
        }))
    }

    /// The same error with what the system reported.
    pub(crate) fn because(self, cause: String) -> Error {
        Error(Arc::new(Details { cause, ..(*self.0).clone() }))
    }

    /// The same error, of a request that may have been applied.
    pub(crate) fn uncertain(self) -> Error {
        Error(Arc::new(Details { may_be_applied: true, ..(*self.0).clone() }))
    }

    /// The same error, of a request that may have been applied if `is_uncertain`, or if the error says so.
    pub(crate) fn uncertain_if(self, is_uncertain: bool) -> Error {
        if is_uncertain { self.uncertain() } else { self }
    }

    pub(crate) fn hiding_copy(self) -> Error {
        Error(Arc::new(Details { hides_copy: true, ..(*self.0).clone() }))
    }

    /// The kind of this error.
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// The code of an error response, such as `stream_not_found`, or one of the library, such as `foreign_response`.
    pub fn code(&self) -> Option<&str> {
        self.0.code.as_deref()
    }

    /// The status of an error response.
    pub fn status(&self) -> Option<StatusCode> {
        self.0.status
    }

    /// The message without advice.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// What the system reported, such as `Connection refused`; otherwise the message.
    pub fn cause(&self) -> &str {
        if self.0.cause.is_empty() { &self.0.message } else { &self.0.cause }
    }

    /// Whether the same operation may succeed later. The library has retried it already.
    pub fn is_temporary(&self) -> bool {
        self.0.is_temporary
    }

    /// Whether the operation may have been applied: look before you repeat it.
    pub fn may_be_applied(&self) -> bool {
        self.0.may_be_applied || self.0.hides_copy
    }

    /// Whether an attempt of this client had an unknown outcome. Otherwise only a proxy's copy may have been applied.
    pub fn had_unknown_outcome(&self) -> bool {
        self.0.may_be_applied
    }

    /// A header of an error response.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.0.headers.get(name)?.to_str().ok()
    }

    /// Where the stream ends, or where it can be read again after damage.
    pub fn next_offset(&self) -> Option<Offset> {
        self.header("stream-next-offset").map(Offset::from)
    }

    /// Where a trimmed stream begins.
    pub fn earliest_offset(&self) -> Option<Offset> {
        self.header("stream-earliest-offset").map(Offset::from)
    }

    /// Where a stream continues after bytes whose loss an operator has accepted.
    pub fn end_of_loss(&self) -> Option<Offset> {
        self.next_offset().filter(|_| self.header("stream-lost") == Some("true"))
    }

    /// The conflict, if a conditional append was refused because the stream ends at another offset.
    pub fn conflict(&self) -> Option<ConflictError> {
        self.next_offset().filter(|_| self.has_code(code::OFFSET_MISMATCH)).map(|tail| ConflictError { tail })
    }

    /// The forks that have prevented an erasure, as `bucket/stream`: up to 100 of those that the token may read or erase.
    pub fn forks(&self) -> &[String] {
        &self.0.forks
    }

    pub(crate) fn has_code(&self, code: &str) -> bool {
        self.code() == Some(code)
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)?;
        if !self.0.hint.is_empty() {
            write!(f, ": {}", self.0.hint)?;
        }
        f.write_str(if self.0.may_be_applied { "; it may have been applied: check before you repeat it" } else { "" })
    }
}

/// Brief, because this is what a program prints whose `main` returns the error.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {self}", self.0.kind)
    }
}

impl std::error::Error for Error {}

/// A conditional append was not stored, because the stream ends at another offset. [`Error::conflict`] returns it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConflictError {
    /// Where the stream ends.
    pub tail: Offset,
}

impl Display for ConflictError {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "the stream ends at {}, not at the expected offset ({})", self.tail, code::OFFSET_MISMATCH)
    }
}

impl std::error::Error for ConflictError {}

/// Reports a loss or a failure for which no call is left to return an error.
pub(crate) fn warn(text: &str) {
    // There is no other place to report a failure of this write.
    let _ = writeln!(std::io::stderr(), "ursula-client: {text}");
}

/// The advice of an error response about retries; see docs/reference/errors.md.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Retry {
    No,
    Later,
    IfIdempotent,
    /// Advice that this version does not know, or a 303: the request is not repeated, and may have been applied.
    #[serde(other)]
    Unknown,
}

/// An error response.
#[derive(Debug, Clone)]
pub(crate) struct Refusal {
    pub(crate) code: Option<String>,
    pub(crate) message: String,
    pub(crate) retry: Retry,
    /// How long to wait before the next attempt.
    pub(crate) retry_after: Duration,
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) forks: Vec<String>,
}

#[derive(Deserialize)]
struct ErrorBody {
    error: ErrorDetails,
}

#[derive(Deserialize)]
struct ErrorDetails {
    code: String,
    message: String,
    retry: Retry,
    #[serde(default)]
    forks: Vec<String>,
}

impl Refusal {
    /// Whether the same request could get this response after an earlier attempt was applied.
    pub(crate) fn hides_earlier_attempt(&self) -> bool {
        // The server checks access and quotas before it recognises a repeated request. A later instance may have fenced the
        // producer, and another client may have closed, deleted, erased, forked or replaced the stream, or published a snapshot.
        let access = [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN, StatusCode::TOO_MANY_REQUESTS];
        let overtaken = [
            code::STALE_EPOCH,
            code::GAP,
            code::STREAM_CLOSED,
            code::STREAM_NOT_FOUND,
            code::STREAM_GONE,
            code::DELETED_STREAM_NOT_FOUND,
            code::STREAM_HAS_FORKS,
            code::ATTRIBUTES_MISMATCH,
            "snapshot_mismatch",
            "snapshot_stale",
        ];
        self.retry != Retry::No
            || access.contains(&self.status)
            || self.code.as_deref().is_none_or(|code| overtaken.contains(&code))
    }

    /// Parses an error response, which may come from a proxy.
    pub(crate) fn parse(status: StatusCode, headers: HeaderMap, body: &[u8]) -> Refusal {
        let seconds = headers.get("retry-after").and_then(|value| value.to_str().ok()?.trim().parse().ok());
        let retry_after = Duration::from_secs(seconds.unwrap_or(0));
        let (code, message, retry, forks) = match serde_json::from_slice(body) {
            Ok(ErrorBody { error: ErrorDetails { code, message, retry, forks } }) => {
                (Some(code.clone()), format!("{message} ({code})"), retry, forks)
            }
            Err(_) if status.is_redirection() && headers.contains_key(LOCATION) => {
                // 303 says that the request was handled.
                let retry = if status == StatusCode::SEE_OTHER { Retry::Unknown } else { Retry::No };
                (None, redirect_message(status, &headers[LOCATION]), retry, Vec::new())
            }
            Err(_) => {
                let retry = match status {
                    StatusCode::TOO_MANY_REQUESTS => Retry::Later,
                    // A proxy sent the response, so the gateway may have received the request.
                    status if status.is_server_error() => Retry::IfIdempotent,
                    _ => Retry::No,
                };
                let advice = match status.as_u16() {
                    413 => "raise the body limit of the proxy in front of it",
                    414 | 431 => "the request is too long for a proxy in front of it",
                    502..=504 => "a proxy has reached none",
                    _ => "check the URL",
                };
                (None, format!("the response {status} does not come from a gateway: {advice}"), retry, Vec::new())
            }
        };
        Refusal { code, message, retry, retry_after, status, headers, forks }
    }
}

fn redirect_message(status: StatusCode, location: &HeaderValue) -> String {
    let location = String::from_utf8_lossy(location.as_bytes());
    // A query can contain secrets, such as the state of a login.
    let address = location.split('?').next().unwrap_or_default();
    format!("the request was redirected with status {} to {address}: check the URL", status.as_u16())
}
