//! The messages of the call `ListStored`.

use ursula_common::limits::LIST_ITEMS_MAX;
use ursula_common::selection::Part;
use ursula_common::verb::Incarnation;
use ursula_common::{BucketName, Condition, Error, GroupId, Millis, StreamId};
use ursula_proto::v1;
use ursula_stream_core::{Page, StoredQuery, StoredStream};

pub(super) fn query(request: v1::ListStoredRequest) -> Result<(GroupId, StoredQuery), Error> {
    let v1::ListStoredRequest { group, bucket, part, kept, after, id, limit, since_ms, conditions, before_ms } =
        request;
    let bucket = BucketName::parse(&bucket).map_err(|_| Error::Malformed)?;
    let v1::SelectionPart { text, is_name } = part.ok_or(Error::Malformed)?;
    let (part, limit) = (Part { text, is_name }, limit.clamp(1, LIST_ITEMS_MAX) as usize);
    let conditions = conditions.iter().map(|text| Condition::parse(text).map_err(|_| Error::Malformed));
    Ok((
        GroupId(group),
        StoredQuery {
            bucket,
            part,
            kept,
            after,
            id: id.map(StreamId),
            limit,
            since: Millis(since_ms),
            before: before_ms.map(Millis),
            conditions: conditions.collect::<Result<_, _>>()?,
        },
    ))
}

pub(super) fn reply(page: Page<StoredStream>) -> v1::ListStoredReply {
    let fork = |Incarnation { key, id }| v1::Incarnation {
        bucket: key.bucket.to_string(),
        name: key.name.to_string(),
        id: id.0,
    };
    let stream = |StoredStream { name, info, deletion, forks }| v1::StoredStream {
        name: name.to_string(),
        info: Some(info.into()),
        deleted_ms: deletion.map(|deletion| deletion.at.0),
        kept_until_ms: deletion.map_or(0, |deletion| deletion.kept_until.0),
        forks: forks.into_iter().map(fork).collect(),
    };
    v1::ListStoredReply { streams: page.streams.into_iter().map(stream).collect(), next: page.next }
}
