//! Sends entries to one replica. Several requests are in flight at a time; the replies are returned in the order of
//! the requests.

use std::cell::Cell;
use std::collections::VecDeque;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::Stream;
use futures_util::future::LocalBoxFuture;
use openraft::alias::LogIdOf;
use openraft::errors::RPCError;
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use prost::Message;
use tokio::time::{Instant, Sleep, sleep_until};
use ursula_common::GroupId;
use ursula_proto::peer::v1::message::Body;

use super::super::messages::{append_to_wire, appended_from_wire};
use super::super::types::TypeConfig;
use super::{Client, failed, muted};
use crate::replication::peers::{Link, PeerError, PendingReply, Priority, QueueSpace};

/// Limits of requests in flight and of their bytes. Beyond either the next request waits.
const IN_FLIGHT_MAX: usize = 64;
const IN_FLIGHT_BYTES_MAX: usize = 8 << 20;
/// Longest wait for the oldest reply: the other node writes to disk before it replies.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a request without entries waits for the next entries, which carry the same commit index. Under load that
/// halves the requests; only the state of the followers lags by this time.
const COMMIT_UPDATE_DELAY: Duration = Duration::from_millis(20);

type Item = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// The requests in flight to one replica. Ends after the first reply that is not a success.
pub(super) struct AppendPipeline<S> {
    input: Option<S>,
    group: GroupId,
    muted: Rc<Cell<bool>>,
    link: Link,
    /// A request without entries, and when it is sent unless a request with entries replaces it.
    commit_update: Option<AppendEntriesRequest<TypeConfig>>,
    commit_update_due: Pin<Box<Sleep>>,
    /// A request that waits for space in the queue of the link.
    blocked: Option<(Pending, Body, LocalBoxFuture<'static, QueueSpace>)>,
    in_flight: VecDeque<(Pending, PendingReply)>,
    bytes: usize,
    /// The deadline of the oldest request.
    deadline: Pin<Box<Sleep>>,
    reply_timeout: Duration,
    ended: bool,
}

/// What is kept of a request until its reply.
struct Pending {
    previous: Option<LogIdOf<TypeConfig>>,
    last: Option<LogIdOf<TypeConfig>>,
    sent: Instant,
    bytes: usize,
}

impl<S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin> AppendPipeline<S> {
    pub(super) fn new(client: &Client, link: Link, input: S, option: &RPCOption) -> AppendPipeline<S> {
        let reply_timeout = match client.priority {
            // The next heartbeat waits for the end of this one.
            Priority::Urgent => option.hard_ttl(),
            Priority::Bulk => REPLY_TIMEOUT,
        };
        AppendPipeline {
            input: Some(input),
            group: client.group,
            muted: client.muted.clone(),
            link,
            commit_update: None,
            commit_update_due: Box::pin(sleep_until(Instant::now())),
            blocked: None,
            in_flight: VecDeque::new(),
            bytes: 0,
            deadline: Box::pin(sleep_until(Instant::now() + reply_timeout)),
            reply_timeout,
            ended: false,
        }
    }

    /// Sends requests as long as there are any and the limits allow.
    fn poll_input(&mut self, context: &mut Context<'_>) {
        loop {
            if let Some((_, _, space)) = &mut self.blocked {
                let Poll::Ready(space) = space.as_mut().poll(context) else { return };
                let (pending, body, _) = self.blocked.take().expect("invariant: it was there");
                self.send(pending, body, space);
            }
            if self.in_flight.len() >= IN_FLIGHT_MAX || self.bytes >= IN_FLIGHT_BYTES_MAX {
                return;
            }
            let Some(input) = &mut self.input else { return };
            match Pin::new(input).poll_next(context) {
                Poll::Ready(Some(request)) if request.entries.is_empty() => {
                    if self.commit_update.is_none() {
                        self.commit_update_due.as_mut().reset(Instant::now() + COMMIT_UPDATE_DELAY);
                    }
                    self.commit_update = Some(request);
                }
                Poll::Ready(Some(request)) => {
                    self.commit_update = None;
                    self.submit(&request);
                }
                // The input of a single heartbeat ends after it: it must not wait.
                Poll::Ready(None) => {
                    self.input = None;
                    if let Some(request) = self.commit_update.take() {
                        self.submit(&request);
                    }
                }
                Poll::Pending => {
                    if self.commit_update.is_none() || self.commit_update_due.as_mut().poll(context).is_pending() {
                        return;
                    }
                    let request = self.commit_update.take().expect("invariant: it was there");
                    self.submit(&request);
                }
            }
        }
    }

    /// Sends a request, at once or when the queue of the link has space.
    fn submit(&mut self, request: &AppendEntriesRequest<TypeConfig>) {
        let append = append_to_wire(request);
        let pending = Pending {
            previous: request.prev_log_id,
            last: request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id),
            sent: Instant::now(),
            bytes: append.encoded_len(),
        };
        let body = Body::Append(append);
        match self.link.try_reserve(pending.bytes) {
            Some(space) => self.send(pending, body, space),
            None => {
                let space = Box::pin(self.link.reserve(pending.bytes));
                self.blocked = Some((pending, body, space));
            }
        }
    }

    fn send(&mut self, pending: Pending, body: Body, space: QueueSpace) {
        if self.in_flight.is_empty() {
            self.deadline.as_mut().reset(Instant::now() + self.reply_timeout);
        }
        self.bytes += pending.bytes;
        let reply = self.link.send(self.group, body, space);
        self.in_flight.push_back((pending, reply));
    }

    fn poll_reply(&mut self, context: &mut Context<'_>) -> Poll<Option<Item>> {
        let Some((_, reply)) = self.in_flight.front_mut() else {
            let more = self.input.is_some() || self.blocked.is_some();
            return if more { Poll::Pending } else { Poll::Ready(None) };
        };
        let reply = match Pin::new(reply).poll(context) {
            Poll::Ready(reply) => reply,
            Poll::Pending => {
                ready!(self.deadline.as_mut().poll(context));
                Err(PeerError::TimedOut)
            }
        };
        let (pending, _) = self.in_flight.pop_front().expect("invariant: it was there");
        self.bytes -= pending.bytes;
        if let Some((next, _)) = self.in_flight.front() {
            self.deadline.as_mut().reset(next.sent + self.reply_timeout);
        }
        let result = reply.and_then(|body| {
            let Body::Appended(appended) = body else { return Err(PeerError::Malformed) };
            appended_from_wire(appended, pending.previous, pending.last).ok_or(PeerError::Malformed)
        });
        Poll::Ready(Some(result.map_err(failed)))
    }
}

impl<S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin> Stream for AppendPipeline<S> {
    type Item = Item;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Item>> {
        if self.ended {
            return Poll::Ready(None);
        }
        if self.muted.get() {
            self.ended = true;
            return Poll::Ready(Some(Err(failed(muted()))));
        }
        self.poll_input(context);
        let item = ready!(self.poll_reply(context));
        self.ended = !matches!(item, Some(Ok(Ok(_))));
        Poll::Ready(item)
    }
}
