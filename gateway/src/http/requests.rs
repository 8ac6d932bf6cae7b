//! Request metrics by operation and status.

use std::sync::OnceLock;
use std::time::Duration;

use http::StatusCode;
use metrics::{Counter, Histogram};
use ursula_common::metrics::Registry;
use ursula_protocol::{Live, ProtocolError, Request, is_throttled, status_number};

/// The operation that a client requests; the value of a label.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(usize)]
pub(crate) enum Operation {
    Probe,
    Preflight,
    Bucket,
    List,
    Search,
    Follow,
    Create,
    Append,
    MultiAppend,
    Otlp,
    Attributes,
    Timer,
    Trim,
    Retention,
    Delete,
    Undelete,
    Erasure,
    Head,
    Read,
    LongPoll,
    Sse,
    PublishSnapshot,
    ReadSnapshot,
    RemoveSnapshot,
    Bootstrap,
    Subscription,
    Fold,
    State,
    Preview,
    Console,
    Cluster,
    /// The request was not understood.
    Unknown,
}

const OPERATIONS: [(Operation, &str); 32] = [
    (Operation::Probe, "probe"),
    (Operation::Preflight, "preflight"),
    (Operation::Bucket, "bucket"),
    (Operation::List, "list"),
    (Operation::Search, "search"),
    (Operation::Follow, "follow"),
    (Operation::Create, "create"),
    (Operation::Append, "append"),
    (Operation::MultiAppend, "multi_append"),
    (Operation::Otlp, "otlp"),
    (Operation::Attributes, "attributes"),
    (Operation::Timer, "timer"),
    (Operation::Trim, "trim"),
    (Operation::Retention, "retention"),
    (Operation::Delete, "delete"),
    (Operation::Undelete, "undelete"),
    (Operation::Erasure, "erasure"),
    (Operation::Head, "head"),
    (Operation::Read, "read"),
    (Operation::LongPoll, "long_poll"),
    (Operation::Sse, "sse"),
    (Operation::PublishSnapshot, "publish_snapshot"),
    (Operation::ReadSnapshot, "read_snapshot"),
    (Operation::RemoveSnapshot, "remove_snapshot"),
    (Operation::Bootstrap, "bootstrap"),
    (Operation::Subscription, "subscription"),
    (Operation::Fold, "fold"),
    (Operation::State, "state"),
    (Operation::Preview, "preview"),
    (Operation::Console, "console"),
    (Operation::Cluster, "cluster"),
    (Operation::Unknown, "unknown"),
];

const _: () = {
    let mut i = 0;
    while i < OPERATIONS.len() {
        assert!(OPERATIONS[i].0 as usize == i);
        i += 1;
    }
};

impl Operation {
    pub(crate) fn name(self) -> &'static str {
        OPERATIONS[self as usize].1
    }

    /// The operation of a parsed request.
    pub(crate) fn of(request: &Result<Request, ProtocolError>) -> Operation {
        match request {
            Err(_) => Operation::Unknown,
            Ok(Request::Health | Request::Ready) => Operation::Probe,
            Ok(Request::Preflight) => Operation::Preflight,
            Ok(Request::Console(_)) => Operation::Console,
            Ok(Request::DescribeCluster | Request::Top(_)) => Operation::Cluster,
            Ok(
                Request::CreateBucket(_)
                | Request::ListBuckets(_)
                | Request::ChangeBucket(..)
                | Request::DescribeBucket(_)
                | Request::BucketUsage(_)
                | Request::DeleteBucket(_),
            ) => Operation::Bucket,
            Ok(Request::List(_) | Request::ListDetails(_) | Request::ListDeleted(_)) => Operation::List,
            Ok(Request::Search(_)) => Operation::Search,
            Ok(Request::Attributes(_) | Request::PatchAttributes(_)) => Operation::Attributes,
            Ok(Request::ListTimers(..) | Request::SetTimer(_) | Request::CancelTimer(_) | Request::RenewTimer(_)) => {
                Operation::Timer
            }
            Ok(Request::Follow(_)) => Operation::Follow,
            Ok(Request::Create(_)) => Operation::Create,
            Ok(Request::Append(_)) => Operation::Append,
            Ok(Request::MultiAppend(_)) => Operation::MultiAppend,
            Ok(Request::Otlp(_)) => Operation::Otlp,
            Ok(Request::Trim(..)) => Operation::Trim,
            Ok(Request::ChangeRetention(_) | Request::PreviewRetention(_)) => Operation::Retention,
            Ok(Request::Delete(_)) => Operation::Delete,
            Ok(Request::Undelete(_)) => Operation::Undelete,
            Ok(Request::Erase(_) | Request::PreviewErasure(_) | Request::DescribeErasure(..)) => Operation::Erasure,
            Ok(Request::Head(_)) => Operation::Head,
            Ok(Request::Read(parts)) => match parts.live {
                Live::No if !parts.filter.is_empty() => Operation::Search,
                Live::No => Operation::Read,
                Live::LongPoll => Operation::LongPoll,
                Live::Sse => Operation::Sse,
            },
            Ok(Request::PublishSnapshot(_)) => Operation::PublishSnapshot,
            Ok(Request::ReadSnapshot(_) | Request::HeadSnapshot(_) | Request::ListSnapshots(_)) => {
                Operation::ReadSnapshot
            }
            Ok(Request::RemoveSnapshot(..)) => Operation::RemoveSnapshot,
            Ok(Request::Bootstrap(..)) => Operation::Bootstrap,
            Ok(Request::Control(parts)) if parts.is_wait() => Operation::LongPoll,
            Ok(Request::Control(_)) => Operation::Subscription,
            Ok(Request::ListFolds(_) | Request::DescribeFold(..) | Request::PushFold(_) | Request::RemoveFold(..)) => {
                Operation::Fold
            }
            Ok(Request::State(_)) => Operation::State,
            Ok(Request::Preview(_)) => Operation::Preview,
        }
    }
}

/// The number of statuses, from 100 on.
const STATUSES: usize = 500;

/// Counters and latencies of all operations. Combinations that never occurred are not rendered.
pub(crate) struct Requests(Vec<OperationMetrics>);

struct OperationMetrics {
    name: &'static str,
    /// By status.
    answers: Box<[OnceLock<Counter>]>,
    seconds: OnceLock<Histogram>,
}

impl Requests {
    pub(crate) fn new() -> Requests {
        let answers = || (0..STATUSES).map(|_| OnceLock::new()).collect();
        let of = |(_, name)| OperationMetrics { name, answers: answers(), seconds: OnceLock::new() };
        Requests(OPERATIONS.into_iter().map(of).collect())
    }

    /// Records `count` equal responses. `took` is the time until their head was ready; for long polls most of it is waiting.
    pub(crate) fn answered(
        &self,
        registry: &Registry,
        operation: Operation,
        status: StatusCode,
        took: Duration,
        count: usize,
    ) {
        let Some(of) = self.0.get(operation as usize) else { return };
        let Some(answers) = of.answers.get(usize::from(status_number(status)) - 100) else { return };
        answers
            .get_or_init(|| {
                let labels = [("operation", of.name), ("status", status.as_str())];
                registry.counter_of("ursula_gateway_requests_total", "Client requests by operation and status", &labels)
            })
            .increment(count as u64);
        if is_throttled(status) {
            return;
        }
        of.seconds
            .get_or_init(|| {
                let help = "Time until the response head was ready, unless the status is 429";
                registry.histogram_of("ursula_gateway_request_seconds", help, &[("operation", of.name)])
            })
            .record_many(took.as_secs_f64(), count);
    }
}

#[cfg(test)]
mod tests;
