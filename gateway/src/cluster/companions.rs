//! The streams that hold the bytes of snapshots: writes and reads them whole. See `docs/adr/0018-snapshots-are-companion-streams.md`.

use std::num::NonZeroU64;

use bytes::{Bytes, BytesMut};
use ursula_common::limits::PAGE_BYTES_MAX;
use ursula_common::verb::{
    Append, Appended, Create, Created, Lifetime, Op, PublishSnapshot, ReadFrom, Reply, Retention, SnapshotCondition,
    SnapshotInfo,
};
use ursula_common::{Check, Error, Offset, StreamKey, pieces};

use crate::cluster::Cluster;
use crate::cluster::pages::{Page, PageReader};

/// Time to live of an upload that was not published, from its last piece.
const UPLOAD_TTL_SECONDS: u64 = 3600;

/// The number of a new upload.
pub(crate) fn new_upload() -> u64 {
    rand::random::<NonZeroU64>().get()
}

/// Appends a piece to an upload that ends at `tail`, or creates the upload. Returns the new tail.
pub(crate) async fn add(
    cluster: &Cluster,
    key: &StreamKey,
    tail: Option<Offset>,
    piece: Bytes,
) -> Result<Offset, Error> {
    let op = match tail {
        None => Op::Create(Create {
            key: key.clone(),
            content_type: None,
            lifetime: Lifetime::Ttl(UPLOAD_TTL_SECONDS),
            retention: Retention::default(),
            closed: false,
            body: piece,
            fork: None,
            numbered: true,
            trimmed_bytes: 0,
            attributes: None,
        }),
        Some(_) => Op::Append(Append {
            key: key.clone(),
            content_type: Some(Default::default()),
            body: piece,
            close: false,
            producer: None,
            stream_seq: None,
            expected_offset: tail,
            expected_check: Check::NONE,
        }),
    };
    match cluster.submit(&op).await {
        Ok(Reply::Created(Created { tail, .. }) | Reply::Appended(Appended { tail, .. })) => Ok(tail),
        // The outcome does not matter, since the snapshot is not published.
        Ok(_) | Err(Error::OutcomeUnknown | Error::ResultForgotten) => Err(Error::Unavailable),
        Err(Error::StreamNotFound) if tail.is_some() => Err(Error::SnapshotIncomplete),
        Err(error) => Err(error),
    }
}

/// Uploads all bytes of a snapshot.
pub(crate) async fn upload(cluster: &Cluster, key: &StreamKey, mut bytes: Bytes) -> Result<(), Error> {
    let mut tail = None;
    loop {
        let piece = bytes.split_to(bytes.len().min(PAGE_BYTES_MAX));
        tail = Some(add(cluster, key, tail, piece).await?);
        if bytes.is_empty() {
            return Ok(());
        }
    }
}

/// Reads all bytes of a snapshot of the stream `key`.
///
/// # Errors
/// [`Error::SnapshotNotFound`] if bytes are missing, for example because a newer snapshot replaced it.
pub(crate) async fn download(pages: &PageReader, key: &StreamKey, info: &SnapshotInfo) -> Result<Bytes, Error> {
    let mut whole = BytesMut::new();
    let mut from = ReadFrom::Start;
    while (whole.len() as u64) < info.bytes {
        let page = next_page(pages, key, info, from).await?;
        page.pieces.iter().for_each(|piece| whole.extend_from_slice(piece));
        from = ReadFrom::At(page.next);
    }
    if whole.len() as u64 == info.bytes { Ok(whole.freeze()) } else { Err(Error::SnapshotNotFound) }
}

/// Publishes a snapshot of the stream `source` for a stream with the same offsets, with one page in memory at a time.
///
/// # Errors
/// Those of [`download`], and of the publication.
pub(crate) async fn copy(
    cluster: &Cluster,
    pages: &PageReader,
    (source, info): (&StreamKey, SnapshotInfo),
    key: &StreamKey,
) -> Result<(), Error> {
    let upload = new_upload();
    let (companion, mut from) = (key.companion(upload), ReadFrom::Start);
    let mut tail = add(cluster, &companion, None, Bytes::new()).await?;
    while tail.bytes() < info.bytes {
        let page = next_page(pages, source, &info, from).await?;
        let mut bytes = pieces::join(&page.pieces);
        while !bytes.is_empty() {
            tail = add(cluster, &companion, Some(tail), bytes.split_to(bytes.len().min(PAGE_BYTES_MAX))).await?;
        }
        from = ReadFrom::At(page.next);
    }
    let SnapshotInfo { at, content_type, bytes, digest, .. } = info;
    let (key, condition) = (key.clone(), SnapshotCondition::Any);
    let publish = PublishSnapshot { key, at, cut: None, upload, content_type, bytes, digest, condition };
    cluster.submit(&Op::PublishSnapshot(publish)).await.map(drop)
}

async fn next_page(pages: &PageReader, key: &StreamKey, info: &SnapshotInfo, from: ReadFrom) -> Result<Page, Error> {
    match pages.read(&key.companion(info.upload), from, false).await {
        Ok(page) if page.next > page.start => Ok(page),
        Ok(_) | Err(Error::StreamNotFound) => Err(Error::SnapshotNotFound),
        Err(error) => Err(error),
    }
}
