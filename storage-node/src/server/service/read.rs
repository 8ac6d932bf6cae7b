//! The storage node's end of a read: signs of progress while it waits for packs, and then the range in chunks.

use std::iter;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use tokio::sync::mpsc;
use tonic::{Request, Status};
use ursula_common::limits::PAGE_BYTES_MAX;
use ursula_common::{Error, GroupId, Offset, pieces};
use ursula_proto::in_process::{self, Messages};
use ursula_proto::{TargetRef, read_from, to_status, v1};

use super::{NodeService, records};
use crate::groups::hot::Ends;
use crate::groups::reads::{self, Read, ReadDone};
use crate::groups::replica::Group;
use crate::history::object_store::{with_signs, with_waited};

/// Bytes in one message of a read. Each message is encoded and decoded in its own buffer. With its head the buffer
/// stays below 64 KiB; above that, an allocator retains much more freed memory.
const CHUNK_BYTES: usize = 60 << 10;
/// Smaller pieces are joined, because each piece has a fixed memory cost at every hop.
const PIECE_BYTES_MIN: usize = 4 << 10;

type Answer = Result<Messages<v1::ReadChunk>, Status>;

/// Answers a read. It goes on when its gateway has gone, so a repeated request finds the packs in the cache.
pub(super) async fn answer(service: &NodeService, request: Request<v1::ReadRequest>) -> Answer {
    let span = service.part("read", &request);
    let stays_here = in_process::is_accepted(&request);
    let v1::ReadRequest { with_records, with_progress, .. } = *request.get_ref();
    let (group, read) = decode(request.into_inner()).map_err(to_status)?;
    let (sender, signs) = mpsc::channel(1);
    let directory = service.directory.clone();
    let answer = async move {
        let _span = span;
        let read = async move |group: Rc<Group>| with_waited(with_signs(sender, reads::read(&group, &read))).await;
        let done = directory.on(group, read).await.map_err(to_status)?;
        let (done, in_store) = done.ok_or(Error::Unavailable).map_err(to_status)?;
        Ok(messages(done.map_err(to_status)?, in_store, with_records, stays_here))
    };
    if with_progress { after_signs(answer.boxed(), signs).await } else { answer.await }
}

/// An answer after an empty chunk for each sign. The response begins with the first of them.
async fn after_signs(mut answer: BoxFuture<'static, Answer>, mut signs: mpsc::Receiver<()>) -> Answer {
    tokio::select! {
        biased;
        answer = &mut answer => return answer,
        Some(()) = signs.recv() => {}
    }
    // The read runs on its core, and closes the channel when it ends.
    let signs = stream::iter([()]).chain(stream::poll_fn(move |context| signs.poll_recv(context)));
    Ok(signs.map(|()| Ok(v1::ReadChunk::default())).chain(stream::once(answer).try_flatten()).boxed())
}

fn decode(request: v1::ReadRequest) -> Result<(GroupId, Read), Error> {
    let TargetRef { group, key, inherited } = request.target.try_into()?;
    let read = Read {
        key,
        inherited,
        from: read_from(request.from)?,
        until: request.until.map(Offset),
        bytes_max: usize::try_from(request.bytes_max).unwrap_or(usize::MAX).min(PAGE_BYTES_MAX),
        within_bytes: request.within_bytes,
        touch: request.touch,
        applied_is_enough: request.applied_is_enough,
        ends: if request.with_records { Ends::All } else { Ends::Last },
    };
    Ok((group, read))
}

fn messages(done: ReadDone, in_store: Duration, with_records: bool, stays_here: bool) -> Messages<v1::ReadChunk> {
    let ReadDone { info, start, range, proven, memory } = done;
    let store_us = in_store.as_micros() as u64;
    let head = v1::ReadHead { info: Some(info.into()), start: start.0, next: range.next.0, proven, store_us };
    let pieces = joined(range.pieces);
    let records = records(if with_records { range.ends } else { Vec::new() });
    if stays_here {
        let whole = v1::ReadChunk { head: Some(head), pieces: pieces.collect(), records: records.collect() };
        return stream::iter([Ok(whole)]).boxed();
    }

    let send = move |chunk| {
        let _until_the_last_chunk = &memory;
        Ok(chunk)
    };
    stream::iter(chunks(head, pieces, records).map(send)).boxed()
}

/// Splits a read into messages of [`CHUNK_BYTES`]. Each message is created when it is sent, so that a page is in
/// memory only once.
fn chunks(
    head: v1::ReadHead,
    mut pieces: impl Iterator<Item = Bytes>,
    records: impl Iterator<Item = v1::Record>,
) -> impl Iterator<Item = v1::ReadChunk> {
    let (mut next, mut records) = (head.start, records.peekable());
    let (mut head, mut rest) = (Some(head), None);
    iter::from_fn(move || {
        let (mut part, mut room) = (Vec::new(), CHUNK_BYTES);
        while room > 0
            && let Some(mut piece) = rest.take().or_else(|| pieces.next())
        {
            if piece.len() > room {
                rest = Some(piece.split_off(room));
            }
            room -= piece.len();
            next += piece.len() as u64;
            part.push(piece);
        }
        let head = head.take();
        let ended = iter::from_fn(|| records.next_if(|record| record.end <= next)).collect();
        (head.is_some() || !part.is_empty()).then_some(v1::ReadChunk { head, pieces: part, records: ended })
    })
}

/// Joins small neighbouring pieces.
fn joined(pieces: Vec<Bytes>) -> impl Iterator<Item = Bytes> {
    let is_small = |piece: &Bytes| piece.len() < PIECE_BYTES_MIN;
    let mut pieces = pieces.into_iter().peekable();
    iter::from_fn(move || {
        let first = pieces.next()?;
        if !is_small(&first) {
            return Some(first);
        }
        let mut bytes = first.len();
        let mut group = vec![first];
        while let Some(next) = pieces.next_if(|next| is_small(next) && bytes + next.len() <= CHUNK_BYTES) {
            bytes += next.len();
            group.push(next);
        }
        Some(pieces::join(&group))
    })
}
