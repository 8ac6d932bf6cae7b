//! Which query parameters each request takes. A client that sends one of ours relies on it: to ignore a condition would give it too
//! many streams, which it may then erase. Names that the server does not know are ignored, except where data is removed.

use std::borrow::Cow;

use crate::Request;
use crate::query::{self, ACCESS_TOKEN, LAST_EVENT_ID, TIMER_KEY, invalid};
use crate::{ControlAction, ControlParts, ProtocolError, WantedSnapshot};

/// The parameters of a request, and what a client is told that sends another one.
struct Taken {
    names: &'static [&'static str],
    problem: &'static str,
}

macro_rules! only {
    ($first:literal $(, $name:literal)*) => {
        Taken {
            names: &[$first $(, $name)*],
            problem: concat!("does not apply to this request, which takes only ", $first $(, ", ", $name)*),
        }
    };
}

const NONE: Taken = Taken { names: &[], problem: "does not apply to this request, which takes no parameters" };

impl Request {
    /// Refuses the parameters that this request would ignore, also a second value of one that has a single value.
    ///
    /// # Errors
    /// [`ProtocolError::InvalidQuery`].
    pub fn check_parameters(self, text: Option<&str>) -> Result<Request, ProtocolError> {
        let Some(Taken { names, problem }) = text.and_then(|_| self.taken()) else { return Ok(self) };
        let mut seen: Vec<(&str, Cow<'_, str>)> = Vec::new();
        for (name, value) in query::pairs(text).filter(|(name, _)| ![ACCESS_TOKEN, TIMER_KEY].contains(name)) {
            if !names.contains(&name) {
                return Err(invalid(name, problem));
            }
            // A search and a reader of many streams always get records.
            if name == "format" && value != "records" && !matches!(self, Request::Bootstrap(..)) {
                return Err(invalid(name, "must be records or omitted"));
            }
            match seen.iter().find(|(other, _)| *other == name) {
                None => seen.push((name, value)),
                Some((_, first)) if *first == value || self.takes_several(name) => {}
                Some(_) => return Err(invalid(name, "must be given only once")),
            }
        }

        // The parameter may be a misspelt condition, so to ignore it could remove too much.
        match self.refusal_of_unknown() {
            Some(refusal) if query::has_other(text, names) => Err(refusal),
            _ => Ok(self),
        }
    }

    /// What a request that removes data answers to a parameter that the server does not know. `None` for other requests.
    fn refusal_of_unknown(&self) -> Option<ProtocolError> {
        let (name, problem) = match self {
            Request::Delete(_) | Request::Trim(..) => (
                "before",
                "selects what a DELETE trims, which without it removes the whole stream: remove the unknown parameter",
            ),
            Request::CancelTimer(_) => {
                ("id", "and key are the only ones that select the timer to cancel: remove the unknown parameter")
            }
            Request::Erase(_) | Request::PreviewErasure(_) => {
                ("where", "and before are the only conditions, and GET is the dry run: remove the unknown parameter")
            }
            Request::ChangeRetention(_) | Request::PreviewRetention(_) => (
                "ttl",
                "can be changed, and so can expires-at, max-age and max-bytes, but the request has an unknown \
                 parameter: check its spelling. GET is the dry run",
            ),
            Request::DeleteBucket(_)
            | Request::RemoveSnapshot(..)
            | Request::RemoveFold(..)
            | Request::Control(ControlParts { action: ControlAction::Delete(_) | ControlAction::Unlink(..), .. }) => (
                ACCESS_TOKEN,
                "is the only one of this DELETE, which has no conditions and no dry run: remove the unknown parameter",
            ),
            _ => return None,
        };
        Some(invalid(name, problem))
    }

    /// `None` if the request ignores what it does not take. The match has no default, so a new kind of request needs a rule.
    fn taken(&self) -> Option<Taken> {
        Some(match self {
            // Clients of the protocol can add their own parameters to these requests, whatever their names.
            Request::Create(_) | Request::Append(_) | Request::Head(_) | Request::Read(_) => return None,
            Request::Delete(_) => Taken {
                problem: "does not apply to DELETE, which removes the whole stream: to remove its beginning, send before",
                ..NONE
            },
            // The query of these belongs to another request or to a page. Our clients send `/health?offset=now`, which reads a stream
            // if their URL is that of a bucket.
            Request::Preflight | Request::Console(_) | Request::Health | Request::Ready => return None,
            Request::MultiAppend(_) => only!("wait", "order"),
            Request::Otlp(_) => NONE,
            Request::Trim(..) => only!("before", "lose-state"),
            Request::Top(_) => only!("bucket", "limit"),
            Request::ListBuckets(_) => only!("prefix", "after", "limit", "usage"),
            Request::ListDeleted(_) => only!("prefix", "after", "limit"),
            Request::DescribeBucket(_) | Request::BucketUsage(_) => Taken {
                names: &["usage"],
                problem: "does not apply to the description of a bucket: send GET with list, live or a filter",
            },
            Request::List(_) | Request::ListDetails(_) => {
                only!(
                    "list",
                    "prefix",
                    "after",
                    "limit",
                    "order",
                    "delimiter",
                    "where",
                    "contains",
                    "ignore-case",
                    "at",
                    "until"
                )
            }
            Request::Search(_) => {
                only!(
                    "prefix",
                    "having",
                    "where",
                    "contains",
                    "ignore-case",
                    "join",
                    "at",
                    "until",
                    "last",
                    "limit",
                    "after",
                    "format"
                )
            }
            Request::Follow(_) => only!(
                "live",
                "heartbeat",
                "prefix",
                "stream",
                "after",
                "at",
                "where",
                "contains",
                "ignore-case",
                "attributes",
                "data",
                "format",
                "cursor",
                "lastEventId"
            ),
            Request::SetTimer(_) | Request::CancelTimer(_) => only!("id", "key"),
            Request::RenewTimer(_) | Request::ListTimers(..) => only!("id"),
            Request::Undelete(_) => only!("id", "as"),
            Request::Erase(_) | Request::PreviewErasure(_) => {
                only!(
                    "stream",
                    "prefix",
                    "all",
                    "matching",
                    "within",
                    "where",
                    "before",
                    "forks",
                    "limit",
                    "after",
                    "open-ended"
                )
            }
            Request::ChangeRetention(_) | Request::PreviewRetention(_) => only!(
                "stream",
                "prefix",
                "all",
                "open-ended",
                "ttl",
                "expires-at",
                "max-age",
                "max-bytes",
                "confirm",
                "lose-state",
                "limit",
                "after"
            ),
            Request::HeadSnapshot(parts) | Request::ReadSnapshot(parts) => match parts.wanted {
                WantedSnapshot::At(_) => NONE,
                WantedSnapshot::Newest | WantedSnapshot::Before(_) | WantedSnapshot::AsOf(_) => {
                    only!("before", "at", "list")
                }
            },
            Request::ListSnapshots(_) => only!("list"),
            Request::Bootstrap(..) => only!("format"),
            Request::PushFold(_) => only!("prefix", "opt-in", "skip-refused"),
            Request::State(parts) if parts.is_live => {
                only!("live", "heartbeat", "offset", "patch", "partial", "cursor", "lastEventId")
            }
            Request::State(_) => only!("offset", "at", "live", "patch", "partial"),
            Request::Preview(_) => only!("fold", "offset", "at", "skip-refused", "partial"),
            Request::Control(parts) => match parts.action {
                ControlAction::List(..) => only!("after", "limit"),
                ControlAction::Describe(..) => only!("pending_only", "stream"),
                ControlAction::Jwks
                | ControlAction::Create(_)
                | ControlAction::Update(_)
                | ControlAction::Replay(_)
                | ControlAction::Delete(_)
                | ControlAction::Link(_)
                | ControlAction::Unlink(..)
                | ControlAction::Work(..) => NONE,
            },
            Request::DescribeCluster
            | Request::CreateBucket(_)
            | Request::ChangeBucket(..)
            | Request::DeleteBucket(_)
            | Request::Attributes(_)
            | Request::PatchAttributes(_)
            | Request::DescribeErasure(..)
            | Request::PublishSnapshot(_)
            | Request::RemoveSnapshot(..)
            | Request::ListFolds(_)
            | Request::DescribeFold(..)
            | Request::RemoveFold(..) => NONE,
        })
    }

    fn takes_several(&self, name: &str) -> bool {
        match name {
            // A polyfill can add its parameter to a URL that has one.
            "where" | "having" | "contains" | LAST_EVENT_ID => true,
            "prefix" | "stream" => matches!(self, Request::Follow(_)),
            _ => false,
        }
    }
}

/// Whether a query asks for messages in a way that no state can answer. So a path that ends in `/state` names a stream.
pub fn asks_for_messages(text: Option<&str>) -> bool {
    query::has(text, "format") || query::has(text, "limit")
}

#[cfg(test)]
mod tests;
