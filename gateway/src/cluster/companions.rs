//! The streams that hold the bytes of snapshots: writes and reads them whole. See `docs/adr/0018-snapshots-are-companion-streams.md`.

use std::num::NonZeroU64;

use bytes::{Bytes, BytesMut};
use ursula_common::limits::PAGE_BYTES_MAX;
use ursula_common::verb::{Append, Appended, Create, Created, Lifetime, Op, ReadFrom, Reply, Retention, SnapshotInfo};
use ursula_common::{Error, Offset, StreamKey};

use crate::cluster::Cluster;
use crate::cluster::pages::PageReader;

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
        }),
        Some(_) => Op::Append(Append {
            key: key.clone(),
            content_type: Some(Default::default()),
            body: piece,
            close: false,
            producer: None,
            stream_seq: None,
            expected_offset: tail,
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
    let key = key.companion(info.upload);
    let mut whole = BytesMut::new();
    let mut from = ReadFrom::Start;
    while (whole.len() as u64) < info.bytes {
        let page = match pages.read(&key, from, false).await {
            Ok(page) if page.next > page.start => page,
            Ok(_) | Err(Error::StreamNotFound) => return Err(Error::SnapshotNotFound),
            Err(error) => return Err(error),
        };
        page.pieces.iter().for_each(|piece| whole.extend_from_slice(piece));
        from = ReadFrom::At(page.next);
    }
    if whole.len() as u64 == info.bytes { Ok(whole.freeze()) } else { Err(Error::SnapshotNotFound) }
}
