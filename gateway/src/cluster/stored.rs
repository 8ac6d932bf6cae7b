//! Asks the storage nodes for streams as they are stored, including deleted ones, and for the progress of purges.

use std::time::Duration;

use futures_util::future::try_join_all;
use ursula_common::limits::LIST_ITEMS_MAX;
use ursula_common::selection::Part;
use ursula_common::verb::{Incarnation, StreamInfo};
use ursula_common::{
    BucketName, Condition, Error, FeatureLevel, GroupId, Millis, StreamId, StreamKey, StreamKind, StreamName,
};
use ursula_proto::{from_status, v1};

use super::{Cluster, ReadCandidate};

/// A stream under its stored name.
#[derive(Debug, Clone)]
pub(crate) struct StoredStream {
    pub(crate) name: StreamName,
    pub(crate) info: StreamInfo,
    /// If it can be undeleted: when it was deleted, and when it ends.
    pub(crate) deletion: Option<(Millis, Millis)>,
    /// Its first forks; at least one if it has any.
    pub(crate) forks: Vec<Incarnation>,
}

/// A question for the streams that have or had some names.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StoredQuery<'a> {
    pub(crate) bucket: &'a BucketName,
    pub(crate) part: &'a Part,
    /// [`StreamKind::Client`] or [`StreamKind::SoftDeleted`].
    pub(crate) kind: StreamKind,
    /// The most streams of each group in a page.
    pub(crate) limit: u32,
    /// Streams without an append since this time may be left out.
    pub(crate) since: Millis,
    /// Streams with an append at this time or later may be left out.
    pub(crate) before: Option<Millis>,
    /// Streams whose attributes do not meet these may be left out.
    pub(crate) conditions: &'a [Condition],
}

impl<'a> StoredQuery<'a> {
    /// All soft-deleted streams that had these names.
    pub(crate) fn soft_deleted(bucket: &'a BucketName, part: &'a Part) -> StoredQuery<'a> {
        StoredQuery {
            bucket,
            part,
            kind: StreamKind::SoftDeleted,
            limit: LIST_ITEMS_MAX,
            since: Millis(0),
            before: None,
            conditions: &[],
        }
    }
}

/// Streams in the order of their stored names, and the name after which the next page begins.
pub(crate) type StoredPage = (Vec<StoredStream>, Option<StreamName>);

/// How far purges have come. Requests are numbered by their times.
pub(crate) struct PurgeStatus {
    /// Whether the object store keeps versions of deleted objects.
    pub(crate) keeps_versions: bool,
    pub(crate) last: Millis,
    pub(crate) done: Millis,
    pub(crate) deadline: Duration,
}

impl Cluster {
    /// A page of the streams of clients after a stored name. It can be empty before the end.
    pub(crate) async fn list_stored(
        &self,
        query: StoredQuery<'_>,
        after: Option<&StreamName>,
    ) -> Result<StoredPage, Error> {
        self.list_stored_after(query, after.map_or("", StreamName::as_str)).await
    }

    /// The same after any text.
    pub(crate) async fn list_stored_after(&self, query: StoredQuery<'_>, after: &str) -> Result<StoredPage, Error> {
        let StoredQuery { bucket, part, kind, limit, since, before, conditions } = query;
        let kept = kind == StreamKind::SoftDeleted;
        let groups: Vec<GroupId> = match part.is_name {
            true => vec![
                self.group_of(&StreamKey::parse(bucket.as_str(), &part.text).map_err(|_| Error::Malformed)?).await?,
            ],
            false => self.view(self.deadline()).await?.groups().filter(|group| *group != GroupId::META).collect(),
        };
        let request = |group| v1::ListStoredRequest {
            kept,
            after: after.to_owned(),
            limit,
            since_ms: since.0,
            before_ms: before.map(|time| time.0),
            conditions: conditions.iter().map(|condition| condition.as_str().to_owned()).collect(),
            ..request(group, bucket, part)
        };
        let pages = try_join_all(groups.into_iter().map(|group| self.ask_stored(request(group)))).await?;
        // The page is complete only as far as every group has looked.
        let next = pages.iter().filter_map(|(_, next)| next.clone()).min();
        let mut streams: Vec<StoredStream> = pages.into_iter().flat_map(|(streams, _)| streams).collect();
        streams.retain(|stream| next.as_ref().is_none_or(|next| stream.name <= *next));
        streams.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok((streams, next))
    }

    /// The first streams of a list: at least as many as the limit, unless it has fewer.
    pub(crate) async fn first_stored(&self, query: StoredQuery<'_>) -> Result<Vec<StoredStream>, Error> {
        let mut found = Vec::new();
        let mut after = None;
        loop {
            let (streams, next) = self.list_stored(query, after.as_ref()).await?;
            found.extend(streams);
            if next.is_none() || found.len() >= query.limit as usize {
                return Ok(found);
            }
            after = next;
        }
    }

    /// The stream that has this name now.
    pub(crate) async fn live_id(&self, key: &StreamKey) -> Result<Option<StreamId>, Error> {
        match self.describe(key).await {
            Ok(info) => Ok(Some(info.id)),
            Err(Error::StreamNotFound | Error::StreamGone) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// One stream, whether it is live, kept, or only needed by forks.
    pub(crate) async fn find_stored(
        &self,
        Incarnation { key, id }: &Incarnation,
    ) -> Result<Option<StoredStream>, Error> {
        let request = request(self.group_of(key).await?, &key.bucket, &Part::name(key.name.as_str()));
        Ok(self.ask_stored(v1::ListStoredRequest { id: Some(id.0), ..request }).await?.0.pop())
    }

    /// Of the streams of a name that can be undeleted, the one that was deleted last.
    pub(crate) async fn last_soft_deleted(&self, key: &StreamKey) -> Result<Option<StreamId>, Error> {
        self.last_soft_deleted_with(key, |_| true).await
    }

    /// The id of the stream of a name that had another id before a restore. It may be undeleted already.
    pub(crate) async fn restored_id(&self, former: &Incarnation) -> Result<Option<StreamId>, Error> {
        let had_id = |info: &StreamInfo| info.former.iter().any(|it| it.id == former.id && it.id != StreamId(0));
        if let Some(id) = self.last_soft_deleted_with(&former.key, had_id).await? {
            return Ok(Some(id));
        }

        match self.describe(&former.key).await {
            Ok(info) => Ok(had_id(&info).then_some(info.id)),
            Err(Error::StreamNotFound | Error::StreamGone) => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn last_soft_deleted_with(
        &self,
        key: &StreamKey,
        is_wanted: impl Fn(&StreamInfo) -> bool,
    ) -> Result<Option<StreamId>, Error> {
        let part = &Part::name(key.name.as_str());
        let query = StoredQuery::soft_deleted(&key.bucket, part);
        let (mut last, mut after) = (None, None);

        loop {
            let streams;
            (streams, after) = self.list_stored(query, after.as_ref()).await?;
            let wanted = streams.into_iter().filter(|stream| is_wanted(&stream.info));
            let kept = wanted.filter_map(|stream| Some((stream.deletion?.0, stream.info.id)));

            last = last.into_iter().chain(kept).max_by_key(|(deleted_at, _)| *deleted_at);
            if after.is_none() {
                return Ok(last.map(|(_, id)| id));
            }
        }
    }

    /// Whether a bucket has deleted streams that it keeps, or that their forks need.
    pub(crate) async fn has_soft_deleted_streams(&self, bucket: &BucketName) -> Result<bool, Error> {
        let all = Part::prefix("");
        let query = StoredQuery { limit: 1, ..StoredQuery::soft_deleted(bucket, &all) };
        Ok(!self.first_stored(query).await?.is_empty())
    }

    pub(crate) async fn purges(&self, request: Option<Millis>) -> Result<PurgeStatus, Error> {
        let ask = |candidate: ReadCandidate| async move {
            candidate
                .link
                .client()
                .describe_purges(v1::DescribePurgesRequest { request: request.map_or(0, |number| number.0) })
                .await
                .map_err(|status| from_status(&status))
        };
        let v1::DescribePurgesReply { last, done, deadline_ms, keeps_versions } =
            self.ask(GroupId::META, ask).await?.into_inner();
        let deadline = Duration::from_millis(deadline_ms);

        // Nodes leave versions behind only below level 5, and the cluster never forgets their report.
        let keeps_versions = keeps_versions && !self.has_level(FeatureLevel::FIFTH);
        Ok(PurgeStatus { last: Millis(last), done: Millis(done), deadline, keeps_versions })
    }

    /// Whether the cluster is known to have reached a feature level.
    pub(crate) fn has_level(&self, level: FeatureLevel) -> bool {
        self.0.views.get().feature_level >= level
    }

    async fn ask_stored(&self, request: v1::ListStoredRequest) -> Result<StoredPage, Error> {
        let ask = |candidate: ReadCandidate| {
            let request = request.clone();
            async move { candidate.link.client().list_stored(request).await.map_err(|status| from_status(&status)) }
        };
        let v1::ListStoredReply { streams, next } = self.ask(GroupId(request.group), ask).await?.into_inner();
        let next = next.map(|name| StreamName::parse_any(&name).map_err(|_| Error::Malformed)).transpose()?;
        Ok((streams.into_iter().map(stored).collect::<Option<_>>().ok_or(Error::Malformed)?, next))
    }
}

fn request(group: GroupId, bucket: &BucketName, part: &Part) -> v1::ListStoredRequest {
    let part = Some(v1::SelectionPart { text: part.text.clone(), is_name: part.is_name });
    v1::ListStoredRequest { group: group.0, bucket: bucket.to_string(), part, limit: 1, ..Default::default() }
}

fn stored(stream: v1::StoredStream) -> Option<StoredStream> {
    let v1::StoredStream { name, info, deleted_ms, kept_until_ms, forks } = stream;
    let fork = |fork: v1::Incarnation| {
        Some(Incarnation { key: StreamKey::parse(&fork.bucket, &fork.name).ok()?, id: StreamId(fork.id) })
    };
    Some(StoredStream {
        name: StreamName::parse_stored(&name).ok()?,
        info: info?.try_into().ok()?,
        deletion: deleted_ms.map(|at| (Millis(at), Millis(kept_until_ms))),
        forks: forks.into_iter().map(fork).collect::<Option<_>>()?,
    })
}
