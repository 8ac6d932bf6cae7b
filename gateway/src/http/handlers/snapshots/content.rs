//! Reads the bytes of a snapshot page by page.

use std::sync::Arc;
use std::vec;

use axum::body::Body;
use bytes::Bytes;
use futures_util::stream;
use ursula_common::budget::Reservation;
use ursula_common::verb::{ReadFrom, SnapshotInfo, StreamInfo};
use ursula_common::{Error, Millis, Offset, StreamKey};
use ursula_protocol::Format;
use ursula_protocol::{JsonCheck, WantedSnapshot};

use crate::app::App;
use crate::cluster::link::StreamSnapshots;
use crate::cluster::pages::{Extent, Pace};

/// Finds a snapshot, except those with `missing` uploads. Also returns the id of the stream incarnation; counts as an
/// access if `touch`. A snapshot before the earliest offset is ignored, since no client can continue from it.
///
/// # Errors
/// Those of the group, and [`Error::OffsetGone`] for an offset of another incarnation.
pub(super) async fn find(
    gateway: &App,
    key: &StreamKey,
    wanted: WantedSnapshot,
    touch: bool,
    missing: &[u64],
) -> Result<(StreamInfo, Option<Box<SnapshotInfo>>), Error> {
    let info = gateway.cluster.describe_with_touch(key, touch).await?;
    let offsets = match wanted {
        WantedSnapshot::At(offset) if !info.lineage.accepts(offset) => return Ok((info, None)),
        WantedSnapshot::At(offset) => info.resolve(offset.at)..=info.resolve(offset.at),
        WantedSnapshot::Before(offset) => match info.resolve(info.accept(offset)?) {
            end if end.first() != info.tail.first() => return Err(info.offset_gone()),
            end => Offset::ZERO..=end,
        },
        WantedSnapshot::Newest | WantedSnapshot::AsOf(_) => Offset::ZERO..=Offset::MAX,
    };

    let earliest = info.earliest;
    let fits = |snapshot: &SnapshotInfo| {
        offsets.contains(&snapshot.at) && snapshot.at >= earliest && !missing.contains(&snapshot.upload)
    };
    // Most streams have one snapshot, and most clients want the newest.
    let time = match wanted {
        WantedSnapshot::AsOf(time) => Some(time),
        _ if info.snapshot.as_deref().is_some_and(fits) => return Ok((info.clone(), info.snapshot)),
        _ if info.snapshot.is_none() || info.retention.snapshots() == 1 => return Ok((info, None)),
        _ => None,
    };
    let StreamSnapshots { info, snapshots, .. } = gateway.cluster.list_snapshots(key, false).await?;
    let is_early = |uploaded: Millis| time.is_none_or(|time| uploaded <= time);
    let found = snapshots.into_iter().rev().find(|(snapshot, uploaded)| fits(snapshot) && is_early(*uploaded));
    Ok((info, found.map(|(snapshot, _)| Box::new(snapshot))))
}

/// Finds a snapshot and reads its first page. A snapshot with missing bytes is ignored: a restore may have left one.
pub(super) async fn open(
    gateway: &Arc<App>,
    key: &StreamKey,
    wanted: WantedSnapshot,
    touch: bool,
) -> Result<(StreamInfo, Option<(Box<SnapshotInfo>, Content)>), Error> {
    let mut missing = Vec::new();
    loop {
        let (stream, found) = find(gateway, key, wanted, touch, &missing).await?;
        let Some(info) = found else { return Ok((stream, None)) };
        let mut content = Content::new(gateway.clone(), key, &info);
        match content.fetch().await {
            Ok(()) => return Ok((stream, Some((info, content)))),
            // A newer snapshot may have replaced it.
            Err(Error::StreamNotFound | Error::SnapshotIncomplete) => missing.push(info.upload),
            Err(error) => return Err(error),
        }
    }
}

/// The content of a snapshot on its way to a client. Holds one page.
pub(super) struct Content {
    gateway: Arc<App>,
    companion: StreamKey,
    from: ReadFrom,
    bytes: u64,
    /// Bytes that were not read yet.
    left: u64,
    page: vec::IntoIter<Bytes>,
    reserved: Option<Reservation>,
    pace: Option<Pace>,
}

impl Content {
    fn new(gateway: Arc<App>, key: &StreamKey, info: &SnapshotInfo) -> Content {
        let (companion, from, bytes) = (key.companion(info.upload), ReadFrom::Start, info.bytes);
        Content {
            gateway,
            companion,
            from,
            bytes,
            left: bytes,
            page: Vec::new().into_iter(),
            reserved: None,
            pace: None,
        }
    }

    /// Whether the whole content is JSON. Nothing was taken from it yet. Several pages are read again afterwards: a snapshot
    /// can be larger than the memory for it.
    pub(super) async fn is_json(&mut self) -> Result<bool, Error> {
        let mut check = JsonCheck::default();
        if self.left == 0 {
            self.page.as_slice().iter().for_each(|piece| check.push(piece));
            return Ok(check.is_value());
        }
        while let Some(piece) = self.next().await? {
            check.push(&piece);
        }
        (self.from, self.left) = (ReadFrom::Start, self.bytes);
        self.fetch().await?;
        Ok(check.is_value())
    }

    /// Reads the next page, if there is one.
    async fn fetch(&mut self) -> Result<(), Error> {
        if self.left == 0 {
            return Ok(());
        }

        let mut extent = Extent::of(Format::Content);
        if let Some(pace) = self.pace {
            extent = extent.at_pace(pace);
        }
        let page = self.gateway.pages.read_within(&self.companion, self.from, false, extent).await?;
        self.pace = Some(Pace::of(&page));

        if page.tail_at_least().bytes() != self.bytes {
            // A replica that lags may not have all bytes yet.
            return Err(if page.info.confirmed().is_some() { Error::SnapshotIncomplete } else { Error::Unavailable });
        }
        let bytes = page.pieces.iter().map(|piece| piece.len() as u64).sum();
        self.left = self.left.checked_sub(bytes).filter(|_| bytes > 0).ok_or(Error::SnapshotIncomplete)?;
        self.from = ReadFrom::At(page.next);
        self.page = page.pieces.into_iter();
        self.reserved = Some(page.reserved);
        Ok(())
    }

    /// The next bytes; `None` at the end.
    ///
    /// # Errors
    /// If the rest cannot be read. The response must then break off.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            if let Some(piece) = self.page.next() {
                return Ok(Some(piece));
            }
            // The previous page has been sent, since the connection asks for more.
            self.reserved = None;
            if self.left == 0 {
                return Ok(None);
            }
            self.fetch().await?;
        }
    }

    pub(super) fn into_body(self) -> Body {
        Body::from_stream(stream::try_unfold(self, async |mut content| {
            Ok::<_, Error>(content.next().await?.map(|bytes| (bytes, content)))
        }))
    }
}
