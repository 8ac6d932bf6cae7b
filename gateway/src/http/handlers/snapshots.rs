//! Handlers of stream snapshots: publish, read and remove. The bytes of a snapshot are a companion stream, which
//! clients cannot name.

mod bootstrap;
mod content;

use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use http::HeaderValue;
use http::request::Parts;
use sha2::{Digest, Sha256};
use ursula_common::limits::PAGE_BYTES_MAX;
use ursula_common::task::spawn;
use ursula_common::verb::{Op, RemoveSnapshot, Reply};
use ursula_common::{Check, ClientOffset, Error, Lineage, StreamKey};
use ursula_protocol::headers::renews_ttl;
use ursula_protocol::{ProtocolError, PublishParts, SnapshotParts, WantedSnapshot, respond};

use super::answer::{Answer, HandlerError, location};
use super::compression::compress_snapshot;
use super::encoding::{self, SentDigest};
use super::upload::{self, BodyReader, Upload};
use crate::app::App;
use crate::cluster::companions;
use crate::http::quotas;
use crate::services::folds;
pub(super) use bootstrap::bootstrap;

pub(super) async fn publish(gateway: &Arc<App>, parts: PublishParts, head: &Parts, body: Body) -> Answer {
    let lineage = match check_early(gateway, &parts).await {
        Ok(lineage) => lineage,
        Err(refusal) => {
            let skipped = upload::skip(&head.headers, body, gateway.config.body_timeout()).await;
            return Err(if skipped { refusal } else { refusal.closing() });
        }
    };

    let upload = companions::new_upload();
    let companion = parts.key.companion(upload);
    let published = store_and_publish(gateway, parts, &lineage, upload, head, body).await;
    if published.is_err() {
        // The upload would expire by itself. If the snapshot was published after all, the deletion does nothing.
        let gateway = gateway.clone();
        spawn(async move { drop(gateway.cluster.submit(&Op::Delete(companion)).await) });
    }
    published
}

/// Refuses a snapshot before it is uploaded, if that is possible. The group decides at the end.
async fn check_early(gateway: &App, parts: &PublishParts) -> Result<Lineage, HandlerError> {
    parts.check_length(gateway.config.snapshot_bytes_max)?;
    let info = gateway.cluster.describe(&parts.key).await?;
    let at = info.resolve(info.accept(parts.at)?);
    match &info.snapshot {
        Some(newest) if at < newest.at => return Err(Error::SnapshotStale { newest: info.show(newest.at) }.into()),
        // The time of a snapshot is that of its upload, so it must not cover what is appended meanwhile.
        _ if at > info.tail && at.first() == info.tail.first() => return Err(Error::OffsetInvalid.into()),
        _ => {}
    }

    folds::check_snapshot(&info, &parts.content_type)?;
    Ok(info.lineage)
}

async fn store_and_publish(
    gateway: &App,
    mut parts: PublishParts,
    lineage: &Lineage,
    upload: u64,
    head: &Parts,
    body: Body,
) -> Answer {
    let sent = encoding::is_encoded(&head.headers).then(SentDigest::default);
    let budget = gateway.uploads.share(&parts.key.bucket);
    let body = match &sent {
        Some(_) => encoding::decode(&head.headers, body, &budget, sent.clone()),
        None => body,
    };
    let body = BodyReader::new(&budget, quotas::count_bytes(&head.extensions, body), gateway.config.body_timeout());
    let (bytes, digest) = store(gateway, parts.key.companion(upload), body).await?;
    if let Some(sent) = sent {
        parts.accept_encoded_digest(&sent.digest());
    }
    let op = parts.into_op(upload, bytes, digest)?;
    Box::pin(gateway.cluster.prefetch_cut(&op)).await;
    match gateway.cluster.submit(&op).await? {
        Reply::SnapshotPublished { new, at } => {
            Ok(respond::published(new, lineage.show(at), &digest, location(gateway, head)))
        }
        _ => Err(HandlerError::unexpected_reply()),
    }
}

/// Stores a body in a companion stream; returns its length and SHA-256.
async fn store(gateway: &App, key: StreamKey, mut body: BodyReader) -> Result<(u64, [u8; 32]), HandlerError> {
    let bytes_max = gateway.config.snapshot_bytes_max;
    let (mut tail, mut bytes, mut sha_256) = (None, 0, Sha256::new());
    loop {
        // At most as large as a page, so that readers get the same pieces.
        let room = usize::try_from(bytes_max - bytes).unwrap_or(usize::MAX).min(PAGE_BYTES_MAX);
        let Upload { bytes: piece, reserved: _reserved } = body.next(room).await?;
        bytes += piece.len() as u64;
        if bytes == bytes_max && body.has_more() {
            return Err(HandlerError::from(ProtocolError::SnapshotTooLarge { bytes_max }).closing());
        }
        sha_256.update(&piece);
        let stored = companions::add(&gateway.cluster, &key, tail, piece).await.map_err(HandlerError::from);
        tail = Some(if body.has_more() { stored.map_err(HandlerError::closing)? } else { stored? });
        if !body.has_more() {
            return Ok((bytes, sha_256.finalize().into()));
        }
    }
}

pub(super) async fn remove(gateway: &App, remove: RemoveSnapshot, check: Check) -> Answer {
    let info = gateway.cluster.describe(&remove.key).await?;
    if !info.lineage.accepts(ClientOffset { at: remove.at, check }) {
        return Err(Error::SnapshotNotFound.into());
    }

    gateway.cluster.submit(&Op::RemoveSnapshot(remove)).await?;
    Ok(respond::deleted())
}

pub(super) async fn head(gateway: &App, parts: &SnapshotParts, head: &Parts) -> Answer {
    let (stream, found) = content::find(gateway, &parts.key, parts.wanted, false, &[]).await?;
    let info = found.ok_or(Error::SnapshotNotFound)?;
    let response =
        respond::snapshot(&info, &stream.lineage, &parts.if_none_match, chosen_location(gateway, parts, head).as_ref());
    Ok(response.map(|()| Bytes::new()))
}

pub(super) async fn list(gateway: &App, key: &StreamKey) -> Answer {
    let listed = gateway.cluster.list_snapshots(key, false).await?;
    Ok(respond::snapshots(&listed.snapshots, &listed.info.lineage))
}

pub(super) async fn read(gateway: &Arc<App>, parts: &SnapshotParts, head: &Parts) -> Answer<Body> {
    let touch = renews_ttl(&head.headers);
    if !parts.if_none_match.is_empty() {
        let (stream, found) = content::find(gateway, &parts.key, parts.wanted, touch, &[]).await?;
        let info = found.ok_or(Error::SnapshotNotFound)?;
        if parts.if_none_match.has_snapshot(&info) {
            let location = chosen_location(gateway, parts, head);
            return Ok(respond::snapshot(&info, &stream.lineage, &parts.if_none_match, location.as_ref())
                .map(|()| Body::empty()));
        }
    }
    let (stream, opened) = content::open(gateway, &parts.key, parts.wanted, touch).await?;
    let (info, content) = opened.ok_or(Error::SnapshotNotFound)?;
    let response =
        respond::snapshot(&info, &stream.lineage, &parts.if_none_match, chosen_location(gateway, parts, head).as_ref());
    if parts.if_none_match.has_snapshot(&info) {
        return Ok(response.map(|()| Body::empty()));
    }
    Ok(compress_snapshot(gateway, &parts.key, response.map(|()| content.into_body()), head).await)
}

/// The URL of the snapshots, if the server chose one of them.
fn chosen_location(gateway: &App, parts: &SnapshotParts, head: &Parts) -> Option<HeaderValue> {
    location(gateway, head).filter(|_| !matches!(parts.wanted, WantedSnapshot::At(_)))
}

#[cfg(test)]
mod tests;
