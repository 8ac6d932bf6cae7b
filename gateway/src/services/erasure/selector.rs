//! Finds the streams of an erasure and their forks. Changes nothing.

use futures_util::future::try_join_all;
use ursula_common::verb::{EraseUnchanged, Incarnation, Op, StreamInfo};
use ursula_common::work::Meter;
use ursula_common::{Attributes, Error, StreamKey, StreamKind, StreamName};
use ursula_protocol::erasure::{EraseParts, Pass, Position};
use ursula_subscriptions::SubscriptionError;

use crate::cluster::Cluster;
use crate::cluster::stored::{StoredQuery, StoredStream};
use crate::services::subscriptions::RequestError;

/// About so many streams are listed at once by all groups together, which delays their appends.
pub(super) const PAGE_STREAMS: usize = 512;
/// Each group lists at least so many, because a page ends where the first group stops.
const GROUP_STREAMS_MIN: usize = 16;
/// The most forks of one stream that are looked up at a time. Its removal finds the others.
const FORKS_MAX: usize = 4096;

/// What a client wants to erase, and may.
#[derive(Clone, Copy)]
pub(crate) struct Selector<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) parts: &'a EraseParts,
    pub(crate) may_erase: &'a (dyn Fn(&StreamKey) -> bool + Sync),
}

/// A stream as it was when it was read.
#[derive(Clone)]
pub(super) struct Found {
    pub(super) stream: Incarnation,
    pub(super) stored_name: StreamName,
    pub(super) role: Role,
    pub(super) is_deleted: bool,
    /// Its first forks; at least one if it has any.
    pub(super) forks: Vec<Incarnation>,
    info: StreamInfo,
}

/// What a stream is for an erasure.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Selected,
    /// As a fork of a selected stream, it needs `forks=true` and a permission.
    Other,
    /// Only its forks need it, and conditions do not select it. It ends with the last of them.
    Detached,
}

/// Selected streams that follow each other; perhaps none.
pub(super) struct Page {
    pub(super) streams: Vec<Found>,
    pub(super) next: Option<Position>,
}

/// Why an erasure failed.
pub(crate) enum ErasureError {
    /// These forks, and perhaps more, are not selected.
    Forks(Vec<StreamKey>),
    /// The client may not erase a fork.
    Forbidden,
    /// The names cannot be removed from the log of a subscription.
    Subscription(SubscriptionError),
    Cluster(Error),
}

impl From<RequestError> for ErasureError {
    fn from(error: RequestError) -> ErasureError {
        match error {
            RequestError::Refused(refusal) => ErasureError::Subscription(refusal),
            RequestError::Cluster(error) => ErasureError::Cluster(error),
        }
    }
}

impl From<Error> for ErasureError {
    fn from(error: Error) -> ErasureError {
        ErasureError::Cluster(error)
    }
}

impl Selector<'_> {
    /// Lists about `wanted` streams.
    pub(super) async fn page(&self, from: &Position, wanted: usize) -> Result<Page, Error> {
        let EraseParts { bucket, part, conditions, before, .. } = self.parts;
        let kind = if from.pass == Pass::Live { StreamKind::Client } else { StreamKind::SoftDeleted };
        let share = wanted.min(PAGE_STREAMS) / self.cluster.data_groups().await?.max(1);
        let limit = share.max(GROUP_STREAMS_MIN) as u32;
        let query = StoredQuery { kind, limit, conditions, before: *before, ..StoredQuery::soft_deleted(bucket, part) };
        let (listed, last) = self.cluster.list_stored_after(query, &from.after).await?;
        let mut streams = Vec::new();
        let mut meter = Meter::default();
        for stored in listed {
            let key = StreamKey { bucket: bucket.clone(), name: stored.name.clone() }.owner();
            let found = self.classify(key, stored, &mut meter).await?;
            if found.role == Role::Selected {
                streams.push(found);
            }
        }
        Ok(Page { streams, next: last.map(|last| from.after(&last)).or_else(|| from.next_list()) })
    }

    /// Reads streams again, and returns those that still exist and are selected.
    pub(super) async fn refresh(&self, streams: &[Found]) -> Result<Vec<Found>, Error> {
        let lookups: Vec<_> = streams.iter().map(|found| self.find(&found.stream)).collect();
        let found = try_join_all(lookups).await?;
        Ok(found.into_iter().flatten().filter(|found| found.role == Role::Selected).collect())
    }

    /// The forks that inherit from a stream and are not selected. Those of a selected fork belong to that fork.
    pub(super) async fn other_forks(&self, source: &Found) -> Result<Vec<Found>, Error> {
        let mut others = Vec::new();
        if source.forks.is_empty() {
            return Ok(others);
        }
        // The streams of a page share the room for their forks.
        let mut open = self.find(&source.stream).await?.map(|source| source.forks).unwrap_or_default();
        while others.len() < FORKS_MAX
            && let Some(fork) = open.pop()
        {
            if !self.parts.is_conditional() && self.has_name(&fork.key) {
                continue;
            }
            // Its source may not know yet that it was deleted.
            let Some(mut fork) = self.find(&fork).await? else { continue };
            if fork.role != Role::Selected {
                open.append(&mut fork.forks);
            }
            if fork.role == Role::Other {
                others.push(fork);
            }
        }
        Ok(others)
    }

    /// The forks of some streams, depth first, up to the `leaves`th one that has no forks itself.
    pub(super) async fn descendants(&self, sources: &[Found], mut leaves: usize) -> Result<Vec<Found>, Error> {
        let mut open: Vec<Incarnation> = sources.iter().flat_map(|source| source.forks.clone()).collect();
        let mut found = Vec::new();
        while leaves > 0
            && found.len() < FORKS_MAX
            && let Some(fork) = open.pop()
        {
            if sources.iter().any(|source| source.stream == fork) {
                continue;
            }
            let Some(fork) = self.find(&fork).await? else { continue };
            leaves -= usize::from(fork.forks.is_empty());
            open.extend_from_slice(&fork.forks);
            found.push(fork);
        }
        Ok(found)
    }

    /// Checks that the client wants to erase these forks of selected streams, and may.
    pub(super) fn permit(&self, forks: &[Found]) -> Result<(), ErasureError> {
        let others = forks.iter().filter(|fork| fork.role == Role::Other);
        let mut others: Vec<StreamKey> = others.map(|fork| fork.stream.key.clone()).collect();
        if !self.parts.with_forks && !others.is_empty() {
            others.sort_unstable();
            others.dedup();
            return Err(ErasureError::Forks(others));
        }
        if others.iter().all(self.may_erase) { Ok(()) } else { Err(ErasureError::Forbidden) }
    }

    /// The op that removes a stream, unless something has changed by which it was selected.
    pub(super) fn removal(&self, found: &Found) -> Op {
        let stream = found.stream.clone();
        if found.role != Role::Selected || !self.parts.is_conditional() {
            return Op::Erase(stream);
        }
        let attributes = found.info.attributes.clone().unwrap_or_default();
        Op::EraseUnchanged(EraseUnchanged {
            stream,
            attributes_tag: (!self.parts.conditions.is_empty()).then(|| attributes.tag()),
            tail: self.parts.before.map(|_| found.info.tail),
        })
    }

    async fn find(&self, stream: &Incarnation) -> Result<Option<Found>, Error> {
        let Some(stored) = self.cluster.find_stored(stream).await? else { return Ok(None) };
        self.classify(stream.key.clone(), stored, &mut Meter::default()).await.map(Some)
    }

    async fn classify(&self, key: StreamKey, stored: StoredStream, meter: &mut Meter) -> Result<Found, Error> {
        let is_detached = self.is_detached(&key, &stored).await?;
        let StoredStream { name, info, forks, .. } = stored;
        let ends_with_forks = is_detached && !self.parts.conditions.is_empty();

        // A source that has ended before feature level 5 has lost its attributes.
        let is_unknown = ends_with_forks && info.attributes.is_none();
        let role = if !is_unknown && self.has_name(&key) && self.matches(&info, meter).await {
            Role::Selected
        } else if ends_with_forks {
            Role::Detached
        } else {
            Role::Other
        };
        let is_deleted = is_detached || name.is_soft_deleted();
        Ok(Found { stream: Incarnation { key, id: info.id }, stored_name: name, role, is_deleted, forks, info })
    }

    async fn is_detached(&self, key: &StreamKey, stored: &StoredStream) -> Result<bool, Error> {
        if stored.forks.is_empty() {
            return Ok(false);
        }
        if stored.name.is_soft_deleted() {
            return Ok(stored.deletion.is_none());
        }
        Ok(self.cluster.live_id(key).await? != Some(stored.info.id))
    }

    fn has_name(&self, key: &StreamKey) -> bool {
        key.bucket == self.parts.bucket && self.parts.part.contains(key.name.as_str())
    }

    async fn matches(&self, info: &StreamInfo, meter: &mut Meter) -> bool {
        let attributes = info.attributes.as_ref().map_or(Attributes::NONE, Attributes::as_str);
        for condition in &self.parts.conditions {
            if !condition.matches(attributes.as_bytes(), meter).await {
                return false;
            }
        }
        self.parts.before.is_none_or(|before| info.appended.time() < before)
    }
}
