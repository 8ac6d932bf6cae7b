//! Replies that wait for an offload, for buckets with `ack=offloaded`. This includes replies to retried and to
//! refused ops: whatever a client learns about such a stream survives the loss of all nodes. The same holds for the
//! settings of such a bucket, and for the end of public access to any bucket.
//!
//! A held reply needs neither a timer nor a task; the offloader releases it. A deposed leader drops held replies.
//! Gateways retry at the new leader, which again waits for an offload.
//!
//! This is a setting of the bucket, because durability is a property of the data and not of a request. It is never weakened:
//! while the store fails, ops are refused before they change anything.

use tokio::time::Instant;
use ursula_common::error::Retry;
use ursula_common::verb::{Ack, ConfigureBucket, ForkRef, Op, OpResult, TimerChange};
use ursula_common::{BucketName, Error, StreamKey};
use ursula_stream_core::{OffloadProgress, OffloadTarget};

use super::Leader;
use crate::groups::proposal::{Proposal, ReplyTo};
use crate::groups::replica::Group;

/// A reply that waits. Bounded like all waiting replies: see [`ReplyTo`].
pub(super) struct HeldReply {
    wanted: OffloadTarget,
    since: Instant,
    reply: ReplyTo,
    result: OpResult,
}

/// What a reply is about, if the reply may have to wait.
pub(in crate::groups) enum Subject {
    Stream {
        stream: StreamKey,
        bucket: BucketName,
        /// Whether the bucket existed before the op. The same entry may create it.
        is_known: bool,
    },
    /// The settings of a bucket. Only a success waits.
    Settings,
    /// The whole group. Only a success waits.
    All,
}

impl Group {
    /// Refuses an op that would wait for an unreachable store. The state of the store is known only while other
    /// replies wait, because only then it is contacted. A retried op is accepted: a refusal would only cause more
    /// retries.
    pub(in crate::groups) fn store_refusal(&self, Proposal { op, origin, .. }: &Proposal, ack: Ack) -> Option<Error> {
        let op: &Op = op;
        if let Op::CreateBucket(_, Ack::Offloaded)
        | Op::ConfigureBucket(ConfigureBucket { create: Some(Ack::Offloaded), .. }) = op
        {
            return self.object_store.is_none().then_some(Error::StoreMissing);
        }
        let ack = match op {
            // Public access ends at once, also while the store is away.
            Op::ConfigureBucket(configure) if configure.change.is_public != Some(false) => {
                self.state.borrow().streams().bucket_rules(&configure.bucket).0
            }
            op if is_renewal(op) => Ack::Quorum,
            _ => ack,
        };
        if ack != Ack::Offloaded {
            return None;
        }
        let state = self.state.borrow();
        let streams = state.streams();
        if origin.is_some_and(|origin| streams.has_result(&origin)) {
            return None;
        }
        let is_asked = || streams.offload_lag().is_none_or(|packing| packing.due);
        let is_unavailable =
            self.object_store.as_ref().is_none_or(|object_store| object_store.refuses_packs() && is_asked());
        is_unavailable.then_some(Error::StoreUnavailable)
    }

    /// What the reply to an op will be about. Called before the op is applied.
    pub(in crate::groups) fn subject(&self, op: &Op) -> Option<Subject> {
        let state = self.state.borrow();
        let streams = state.streams();
        let waits = |bucket: &BucketName| match streams.ack(bucket) {
            Some(Ack::Quorum) => None,
            Some(Ack::Offloaded) => Some((bucket.clone(), true)),
            None => Some((bucket.clone(), false)),
        };
        let (stream, waits) = match op {
            op if is_renewal(op) => return None,
            Op::OffloadAll => return Some(Subject::All),
            Op::CreateBucket(_, ack) => return (*ack == Ack::Offloaded).then_some(Subject::Settings),
            Op::ConfigureBucket(ConfigureBucket { bucket, create, change }) => {
                let is_offloaded = create.or(streams.ack(bucket)) == Some(Ack::Offloaded);
                let ends_access = create.is_none() && change.is_public == Some(false);
                return (is_offloaded || ends_access).then_some(Subject::Settings);
            }
            // A restore would give a later bucket of this name the public access. A retry no longer finds the settings.
            Op::DeleteBucket(bucket) => {
                return streams.bucket(bucket).map_or(true, |known| known.is_public).then_some(Subject::Settings);
            }
            // A restore needs a fork together with its source. The group of the fork checks whether its bucket
            // exists.
            Op::AcquireFork(acquire) => {
                let ForkRef { source, fork, .. } = &acquire.fork_ref;
                (source, waits(&source.bucket).or_else(|| Some((waits(&fork.bucket)?.0, true))))
            }
            op => op.stream_key().map(|key| (key, waits(&key.bucket)))?,
        };
        waits.map(|(bucket, is_known)| Subject::Stream { stream: stream.clone(), bucket, is_known })
    }

    /// Sends a reply now, or after the offload of what it is about.
    pub(in crate::groups) fn reply_or_hold(&self, reply: ReplyTo, result: OpResult, subject: Option<Subject>) {
        let is_final = match &result {
            Ok(_) => true,
            Err(error) => error.retry() == Retry::Never && matches!(subject, Some(Subject::Stream { .. })),
        };
        let Some(wanted) = subject.filter(|_| is_final).and_then(|subject| self.wanted(&subject)) else {
            return reply.send(result);
        };
        let Some(leader) = self.leader() else { return reply.send(Err(Error::OutcomeUnknown)) };

        leader.held.borrow_mut().push(HeldReply { wanted, since: Instant::now(), reply, result });
        leader.offload_wanted.notify_one();
    }

    fn wanted(&self, subject: &Subject) -> Option<OffloadTarget> {
        let state = self.state.borrow();
        let streams = state.streams();
        match subject {
            Subject::Stream { stream, bucket, is_known } => {
                let waits = *is_known || streams.ack(bucket) == Some(Ack::Offloaded);
                let target = || {
                    streams
                        .attempt(|streams| streams.offload_target(stream))
                        .unwrap_or_else(|_| streams.queue_offload_target())
                };
                waits.then(target).flatten()
            }
            Subject::Settings => streams.buckets_offload_target(),
            Subject::All => streams.complete_offload_target(),
        }
    }
}

impl Leader {
    /// Number of held replies.
    pub(crate) fn held_len(&self) -> usize {
        self.held.borrow().len()
    }

    /// Releases the replies whose streams are offloaded.
    pub(super) fn release_held(&self, offloaded: &OffloadProgress) {
        self.release_if(|held| offloaded.reaches(&held.wanted));
    }

    /// Releases all replies: everything is offloaded.
    pub(super) fn release_all_held(&self) {
        self.release_if(|_| true);
    }

    fn release_if(&self, is_ready: impl Fn(&HeldReply) -> bool) {
        for held in self.held.borrow_mut().extract_if(.., |held| is_ready(held)) {
            self.group.metrics.held_seconds.record(held.since.elapsed().as_secs_f64());
            held.reply.send(held.result);
        }
    }

    /// Refuses all held replies; their callers retry.
    pub(super) fn refuse_held(&self) {
        for held in self.held.take() {
            held.reply.send(Err(Error::OutcomeUnknown));
        }
    }

    /// Drops held replies whose receiver is gone.
    pub(super) fn drop_abandoned_held(&self) {
        self.held.borrow_mut().retain(|held| !held.reply.is_abandoned());
    }
}

/// Packs need no renewal of a timer, and a writer must be able to show that it lives while the store is away.
fn is_renewal(op: &Op) -> bool {
    matches!(op, Op::ChangeTimer(op) if matches!(op.change, TimerChange::Renew(_)))
}
