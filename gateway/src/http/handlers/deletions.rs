//! Handlers of deleted streams: list and undelete those that a bucket keeps.

use bytes::Bytes;
use ursula_common::selection::Part;
use ursula_common::verb::{Create, Created, ForkFrom, Incarnation, Lifetime, Op, Reply, Retention};
use ursula_common::{Error, StreamKey};
use ursula_protocol::deletion::{self, DeletedParts, DeletedStream, UndeleteParts};
use ursula_protocol::respond;
use ursula_tokens::Permission;

use super::answer::{Answer, changed_if};
use crate::app::App;
use crate::cluster::companions;
use crate::cluster::stored::{StoredQuery, StoredStream};
use crate::http::access::{Caller, Readable};

/// Lists the deleted streams that the caller could read.
pub(super) async fn list(gateway: &App, parts: DeletedParts, caller: &Caller) -> Answer {
    let DeletedParts { bucket, prefix, after, limit } = parts;
    gateway.cluster.describe_bucket(&bucket).await?;
    let mut found = Vec::new();
    for Readable { prefix: text, is_name } in caller.readable(&bucket, &prefix) {
        let (part, mut after) = (Part { text, is_name }, after.clone());
        // One more than the page, to know whether another one follows.
        while found.len() <= limit as usize {
            let query = StoredQuery { limit: limit + 1, ..StoredQuery::soft_deleted(&bucket, &part) };
            let streams;
            (streams, after) = gateway.cluster.list_stored(query, after.as_ref()).await?;
            found.extend(streams.into_iter().filter_map(deleted));
            if after.is_none() {
                break;
            }
        }
    }
    let has_more = found.len() > limit as usize;
    found.truncate(limit as usize);
    Ok(deletion::deleted(&bucket, &found, has_more))
}

fn deleted(StoredStream { name, info, deletion, .. }: StoredStream) -> Option<DeletedStream> {
    deletion.map(|(deleted_at, kept_until)| DeletedStream { name, info, deleted_at, kept_until })
}

pub(super) async fn undelete(gateway: &App, parts: UndeleteParts, caller: &Caller) -> Answer {
    let UndeleteParts { key, id, target } = parts;
    if target != key {
        caller.permit_on(Permission::Read, &key.bucket, key.name.as_str())?;
    }
    let id = match id {
        Some(id) => id,
        None => gateway.cluster.last_soft_deleted(&key).await?.ok_or(Error::NotKept)?,
    };
    let stream = Incarnation { key, id };
    let created = match undelete_to(gateway, &stream, &target).await {
        // A restore gives streams new ids, and an application may have noted the old one.
        Err(Error::NotKept) => {
            let id = gateway.cluster.restored_id(&stream).await?.ok_or(Error::NotKept)?;
            undelete_to(gateway, &Incarnation { id, ..stream }, &target).await?
        }
        created => created?,
    };
    Ok(changed_if(created.new, respond::created(&created, None)))
}

async fn undelete_to(gateway: &App, stream: &Incarnation, target: &StreamKey) -> Result<Created, Error> {
    match *target == stream.key {
        true => created(gateway.cluster.submit(&Op::Undelete(stream.clone())).await?),
        false => undelete_as(gateway, stream, target).await,
    }
}

/// Another name may belong to another group, so the stream comes back as a fork of the kept one, with copies of its snapshots.
async fn undelete_as(gateway: &App, stream: &Incarnation, target: &StreamKey) -> Result<Created, Error> {
    let kept = gateway.cluster.find_stored(stream).await?.and_then(deleted).ok_or(Error::NotKept)?;
    let source = stream.key.soft_deleted(stream.id);
    let as_undelete = |error| match error {
        Error::StreamExists { .. } => Error::NameInUse,
        Error::ForkSourceNotFound | Error::ForkSourceGone | Error::StreamNotFound | Error::StreamGone => Error::NotKept,
        error => error,
    };
    let snapshots = gateway.cluster.list_snapshots(&source, false).await.map_err(as_undelete)?.snapshots;
    let create = Create {
        key: target.clone(),
        content_type: None,
        lifetime: Lifetime::Forever,
        retention: Retention::default(),
        closed: kept.info.closed,
        body: Bytes::new(),
        fork: Some(Box::new(ForkFrom { source: source.clone(), offset: None, sub_offset: 0 })),
        numbered: true,
        trimmed_bytes: 0,
        attributes: kept.info.attributes,
    };
    let created = created(gateway.cluster.submit(&Op::Create(create)).await.map_err(as_undelete)?)?;
    if !created.new {
        // Only a fork with exactly the content of the soft-deleted stream can be taken for the result of an earlier
        // attempt.
        let (found, end) = (gateway.cluster.describe(target).await?, kept.info.tail);
        if found.tail != end || found.fork.is_none_or(|link| link.at != end) {
            return Err(Error::NameInUse);
        }
    }
    for (snapshot, _) in snapshots {
        match companions::copy(&gateway.cluster, &gateway.pages, (&source, snapshot), target).await {
            // An earlier attempt has come further, or clients use the stream already.
            Ok(()) | Err(Error::SnapshotStale { .. } | Error::SnapshotDiffers | Error::OffsetGone { .. }) => {}
            Err(Error::ByteQuotaExceeded) => return Err(Error::ByteQuotaExceeded),
            Err(_) => return Err(Error::OutcomeUnknown),
        }
    }
    Ok(created)
}

fn created(reply: Reply) -> Result<Created, Error> {
    match reply {
        Reply::Created(created) => Ok(created),
        _ => Err(Error::OutcomeUnknown),
    }
}
