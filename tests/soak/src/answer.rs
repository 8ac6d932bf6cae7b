//! Interprets responses by the contract of the protocol and of `docs/reference/errors.md`.

use ursula_tests::Response;

use crate::client::Failure;
use crate::record::place;
use crate::violation::{Violation, ViolationKind};

/// The reason of a refusal if no gateway got the request.
pub(crate) const NOT_SENT: &str = "not sent";

/// The outcome of a change.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    /// Applied.
    Done(Done),
    /// Certainly not applied; a retry can succeed. With the reason.
    Refused(String),
    /// Unknown: applied already, later or never.
    Unknown,
    /// The stream begins at this offset: it was trimmed, or the requested offset is before that.
    Begins {
        status: u16,
        /// The incarnation number in its offsets.
        number: u64,
        at: u64,
    },
    /// The snapshot is published, with this ETag and whether it is new.
    Published { new: bool, tag: String },
    /// Refused because of the existing snapshot.
    Conflict {
        code: String,
        /// Its ETag, if relevant.
        tag: Option<String>,
    },
    /// Refused: the stream is closed.
    Closed,
    /// Refused: the tail is not the expected one.
    Mismatch {
        /// The tail.
        tail: u64,
    },
    /// Refused: the stream does not exist.
    Missing,
    /// Any other response, which the caller checks.
    Other(String),
}

/// The response to an applied change.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Done {
    pub(crate) status: u16,
    /// The tail after it; none for a delete.
    pub(crate) tail: Option<u64>,
    /// The incarnation number in the offset of the tail.
    pub(crate) number: u64,
}

/// The code of an error.
fn code(response: &Response) -> String {
    let text = response.text();
    let code = text.split_once("\"code\":\"").and_then(|(_, rest)| rest.split('"').next());
    code.unwrap_or_default().to_owned()
}

impl Answer {
    pub(crate) fn of(result: Result<Response, Failure>) -> Answer {
        let response = match result {
            Ok(response) => response,
            Err(Failure::NotSent) => return Answer::Refused(NOT_SENT.to_owned()),
            Err(Failure::Lost) => return Answer::Unknown,
        };
        let (number, tail) = response.header("stream-next-offset").and_then(place).unzip();
        let header = |name: &str| response.header(name).map(str::to_owned);
        let begins = response.header("stream-earliest-offset").and_then(place);
        if let (status @ (204 | 410), Some((number, at))) = (response.status, begins) {
            return Answer::Begins { status, number, at };
        }
        if let (status @ (200 | 201), Some(tag), Some(_)) =
            (response.status, header("etag"), header("stream-snapshot-offset"))
        {
            return Answer::Published { new: status == 201, tag };
        }
        match (response.status, tail) {
            (status @ 200..=299, tail) => Answer::Done(Done { status, tail, number: number.unwrap_or_default() }),
            (status @ (503 | 429 | 408), _) => Answer::Refused(format!("{status} {}", code(&response))),
            (424 | 504, _) => Answer::Unknown,
            (404 | 410, _) => Answer::Missing,
            (409, _) if response.header("stream-closed").is_some() => Answer::Closed,
            (409 | 412, Some(tail)) if response.has_code("offset_mismatch") => Answer::Mismatch { tail },
            (409 | 412, _) if code(&response).starts_with("snapshot_") => {
                Answer::Conflict { code: code(&response), tag: header("etag") }
            }
            (status, _) => Answer::Other(format!("{status} {}", response.text())),
        }
    }

    /// A violation: this response is not allowed here.
    pub(crate) fn unexpected(&self, kind: ViolationKind) -> Violation {
        Violation::new(kind, format!("{self:?}"))
    }
}
