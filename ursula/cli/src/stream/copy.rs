//! Writes the copy of a stream, for `import` and `restore`: its trimmed beginning, its records and its snapshots. Each append has the
//! tail as its condition, so neither a retry nor a second run stores a record twice.
//!
//! The copy of a trimmed stream is created trimmed, because clients and folds take a stream that begins at 0 for complete. A
//! placeholder that is appended and then trimmed would reach live readers as an event.

use std::cell::Cell;
use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::Method;
use ursula_client::request::{LINES_MAX, Line, LineProducer, Repeat, Request, Response};
use ursula_client::{Client, CreateOptions, Error, SnapshotInfo, Stream};
use ursula_common::{Check, ClientOffset, ContentType, Offset};

use super::http::{ServerFlags, reworded};
use super::mark;
use super::messages::MESSAGE_BYTES_MAX;
use super::terminal::counted;
use crate::advice::Advice;
use crate::failure::Failure;

/// A copy begins at the trimmed length of its source, modulo this number. Existing copies depend on that.
const START_MODULUS: u64 = 4096;
/// How often a snapshot is published while a fold publishes its own.
const PUBLISH_ATTEMPTS: u32 = 5;
/// An append up to this size shares a request with others.
pub(super) const SHARED_BYTES_MAX: usize = 256 << 10;
/// The copies that have a request in flight.
const IN_FLIGHT_MAX: usize = 32;
/// A position that no stream reaches.
const NO_TAIL: u64 = 1 << 49;
const CHANGED: &str = "another client has changed the copy";

/// A snapshot of the source.
pub struct Snapshot {
    /// Its type.
    pub content_type: String,
    /// Its bytes.
    pub data: Bytes,
}

/// Writes one copy.
pub struct Copier<'a> {
    client: &'a Client,
    stream: Stream,
    content_type: ContentType,
    /// The positions at which the source begins, and at which the copy has the same record.
    source_start: u64,
    start: u64,
    /// The offset after the last append, and whether the stream had more when that was acknowledged.
    tail: ClientOffset,
    has_more: bool,
    /// The producer of the appends, and the number of the next one.
    producer: String,
    sequence: u64,
    /// The appends that are not stored yet.
    pending: VecDeque<Bytes>,
}

/// What a snapshot of the source needs in the copy.
enum Step<'a> {
    Nothing,
    Publish,
    /// Takes the place of the snapshot with this etag.
    Replace(&'a str),
}

impl<'a> Copier<'a> {
    /// The copy of a stream that begins at the position `source_start`.
    pub fn new(client: &'a Client, name: &str, content_type: ContentType, source_start: u64) -> Copier<'a> {
        // Copies of different trims of one stream differ in their start, so an import can tell them apart.
        let start = match source_start {
            0 => 0,
            1..=START_MODULUS => source_start.max(if content_type.is_json() { 2 } else { 1 }),
            _ => START_MODULUS + source_start % START_MODULUS,
        };
        let producer = format!("ursula-stream-copy-{:032x}", rand::random::<u128>());
        let (stream, tail) = (client.stream(name), ClientOffset::default());
        let (has_more, sequence, pending) = (false, 0, VecDeque::new());
        Copier { client, stream, content_type, source_start, start, tail, has_more, producer, sequence, pending }
    }

    /// The copy.
    pub fn stream(&self) -> &Stream {
        &self.stream
    }

    /// The position of the first record of the source in the copy.
    pub fn start(&self) -> u64 {
        self.start
    }

    /// The position of the tail.
    pub fn end(&self) -> u64 {
        self.tail.at.bytes()
    }

    /// Creates the stream, trimmed if its source is. False if it existed with content.
    pub async fn create(&mut self, options: &CreateOptions) -> Result<bool, Error> {
        let options = options.clone().trimmed_bytes(self.start as u32);
        // A repeated request finds the stream that it has created, and that is empty.
        let tail = self.stream.create_with(&options).await?.next.to_string().parse::<ClientOffset>();
        Ok(tail.ok().filter(|tail| tail.at.bytes() == self.start).map(|tail| self.tail = tail).is_some())
    }

    /// Continues a stream that exists, and begins at the position `earliest`.
    pub(super) fn adopt(&mut self, earliest: u64, tail: &ursula_client::Offset) -> Result<(), Failure> {
        // The stream may be the source itself.
        if earliest == self.source_start {
            self.start = earliest;
        }
        self.tail = parsed(tail)?;
        Ok(())
    }

    /// Adds a pending append: one record, or several messages, in their stored form.
    pub fn push(&mut self, stored: Bytes) {
        self.pending.push_back(stored);
    }

    /// The number of pending appends.
    pub(super) fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Stores the pending appends.
    pub async fn flush(&mut self) -> Result<(), Failure> {
        store(&mut [&mut *self]).await?;

        // The response to a retry has the current tail, which may lie after appends of others.
        if self.has_more { Err(Failure::refused(CHANGED)) } else { Ok(()) }
    }

    /// Stores the first pending append with a request of its own.
    async fn append_plain(&mut self) -> Result<(), Failure> {
        let mut request = Request::new(Method::POST, self.stream.path(), Repeat::Idempotent);
        request.headers.extend([
            ("content-type", self.content_type.to_string()),
            ("if-match", format!("\"{}\"", self.tail)),
            ("producer-id", self.producer.clone()),
            ("producer-epoch", "0".to_owned()),
            ("producer-seq", self.sequence.to_string()),
        ]);
        request.body = self.body_of(&self.pending[0]);

        let tail = self.client.send(&request).await.map_err(changed)?.next_offset()?;
        self.note_stored(&tail)
    }

    /// The pending appends as lines. The numbers of the producer extend the condition of the first one to the others.
    fn lines(&self) -> impl Iterator<Item = Line<'_>> {
        (self.sequence..).zip(&self.pending).map(|(seq, stored)| Line {
            stream: self.stream.name(),
            content_type: self.content_type.as_str(),
            body: self.body_of(stored),
            producer: LineProducer { id: &self.producer, epoch: 0, seq },
            if_match: (seq == self.sequence).then(|| self.tail.to_string()),
        })
    }

    /// Notes that the first pending append is stored, and that the stream has had this tail since.
    fn note_stored(&mut self, tail: &ursula_client::Offset) -> Result<(), Failure> {
        let tail = parsed(tail)?;
        let stored = self.pending.pop_front().expect("an append is pending");
        let end = self.end() + stored.len() as u64;

        self.tail = ClientOffset { at: Offset(tail.at.first().0 + end), ..tail };
        self.has_more = tail != self.tail;
        self.sequence += 1;
        Ok(())
    }

    fn body_of(&self, stored: &Bytes) -> Bytes {
        if self.content_type.is_json() { json_body(stored) } else { stored.clone() }
    }

    /// Checks that a snapshot at the position `at` fits to those that the copy has.
    pub(super) fn check(&self, at: u64, snapshot: &Snapshot, found: &[SnapshotInfo]) -> Result<(), Failure> {
        self.step(at, snapshot, found).map(drop)
    }

    /// Publishes a snapshot at the position `at`, unless the copy has it or a better one. `found` are its last known snapshots.
    pub async fn publish(&self, at: u64, snapshot: &Snapshot, found: &[SnapshotInfo]) -> Result<(), Failure> {
        let (offset, content_type, mut found) = (self.offset(at), self.type_of(snapshot), found.to_vec());
        for _ in 0..PUBLISH_ATTEMPTS {
            let step = self.step(at, snapshot, &found)?;
            let published = async {
                match step {
                    Step::Nothing => return Ok(true),
                    Step::Publish => {}
                    // A condition on the upload would not do: the same bytes keep their old type.
                    Step::Replace(etag) => _ = self.stream.delete_snapshot_if_match(&offset, etag).await?,
                }
                self.stream.publish(&offset, &content_type, snapshot.data.clone()).await
            };
            match published.await.map_err(|error| (error.code().unwrap_or_default().to_owned(), error)) {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err((code, error)) => match &*code {
                    "snapshot_differs" | "snapshot_stale" | "snapshot_mismatch" => {}
                    // A fold computes this state again from the records.
                    "offset_invalid" if self.start == 0 && mark::is_state(&content_type) => return Ok(()),
                    "offset_invalid" => return Err(conflict("it has one append across the place of a snapshot")),
                    _ => return Err(changed(error)),
                },
            }
            found = self.stream.snapshots().await.map_err(changed)?;
        }
        Err(Failure::refused(CHANGED))
    }

    fn step<'s>(&self, at: u64, snapshot: &Snapshot, found: &'s [SnapshotInfo]) -> Result<Step<'s>, Failure> {
        let place = |known: &SnapshotInfo| parsed(&known.offset).map_or(0, |offset| offset.at.bytes());
        let Some(known) = found.iter().find(|known| place(known) >= at) else { return Ok(Step::Publish) };
        let content_type = self.type_of(snapshot);
        let is_worse = mark::start(&known.content_type) > mark::start(&content_type);
        let is_newest = found.last() == Some(known);
        match (place(known) == at, mark::is_state(&known.content_type)) {
            (true, true) if is_newest && (is_worse || !mark::is_state(&content_type)) => Ok(Step::Replace(&known.etag)),
            (true, false) if !known.etag.contains(&mark::sha256(&snapshot.data)) => {
                Err(conflict("it has another snapshot at the same place"))
            }
            _ if is_worse => Err(conflict("its state lacks what the snapshot has")),
            _ => Ok(Step::Nothing),
        }
    }

    /// The content type of a snapshot in the copy.
    fn type_of(&self, snapshot: &Snapshot) -> String {
        mark::moved(&snapshot.content_type, |start| {
            // A state that begins in the trimmed part stays incomplete, and better than one that begins at the start.
            let before = self.source_start.saturating_sub(start.bytes());
            Offset(self.tail.at.first().0 + self.start.saturating_sub(before).max(1))
        })
    }

    fn offset(&self, position: u64) -> ursula_client::Offset {
        let at = Offset(self.tail.at.first().0 + position);
        ClientOffset { at, ..self.tail }.to_string().as_str().into()
    }
}

/// Stores the pending appends of several copies, which so get this order by activity. [`Copier::flush`] must follow.
pub async fn store_in_order(copiers: &mut [&mut Copier<'_>]) -> Result<(), Failure> {
    let Err(failure) = store(copiers).await else { return Ok(()) };
    let failed = copiers.iter().find(|copier| copier.pending() > 0).expect("a failed append stays pending");

    Err(Failure { text: format!("{}: {}", failed.stream.name(), failure.text), ..failure })
}

/// Stores pending appends in their order. Small ones share a request. If that stores none, a plain append follows,
/// which has the retries and the errors.
async fn store(copiers: &mut [&mut Copier<'_>]) -> Result<(), Failure> {
    let mut can_share = true;

    while let Some(first) = copiers.iter().position(|copier| copier.pending() > 0) {
        let rest = &mut copiers[first..];
        let pending = rest.iter().flat_map(|copier| &copier.pending).take(LINES_MAX);
        let small = pending.take_while(|stored| stored.len() <= SHARED_BYTES_MAX).count();

        let mut tails = Vec::new();
        if can_share && small > 1 {
            let lines = rest.iter().flat_map(|copier| copier.lines()).take(small);
            let stored = rest[0].client.append_lines(lines).await;
            (tails, can_share) = (stored.offsets, !stored.is_unsupported);
        }
        if tails.is_empty() {
            rest[0].append_plain().await?;
        }

        let mut tails = tails.iter();
        for copier in rest.iter_mut() {
            tails.by_ref().take(copier.pending()).try_for_each(|tail| copier.note_stored(tail))?;
        }
        if rest.len() > 1 && rest[0].pending() == 0 {
            next_millisecond().await;
        }
    }
    Ok(())
}

/// Does the work of several copies at a time, and returns the results in its order. After a failure it begins no more
/// work, and waits for the requests in flight.
pub async fn concurrently<T>(
    work: impl IntoIterator<Item = impl Future<Output = Result<T, Failure>>>,
) -> Result<Vec<T>, Failure> {
    let has_failed = Cell::new(false);
    let begun = stream::iter(work.into_iter().take_while(|_| !has_failed.get())).buffered(IN_FLIGHT_MAX);
    let results: Vec<_> = begun.inspect(|result| has_failed.set(has_failed.get() || result.is_err())).collect().await;

    results.into_iter().collect()
}

/// Refuses a cluster that cannot create the copy of a trimmed stream under this name, which is free. Changes nothing.
pub async fn check_feature_level(server: &ServerFlags, name: &str) -> Result<(), Failure> {
    // No stream ends at this offset. A condition with a check needs the same level as a trimmed copy.
    let nowhere = ClientOffset { at: Offset(NO_TAIL), check: Check::MAX };
    let client = server.client_without_retries()?;
    let mut request = Request::new(Method::POST, client.stream(name).path(), Repeat::Idempotent);
    request.headers = vec![("content-type", "application/json".to_owned()), ("if-match", format!("\"{nowhere}\""))];
    request.body = "0".into();

    match client.send(&request).await {
        Err(error) if error.code() == Some("upgrade_pending") => {
            let text = format!(
                "{name} is trimmed, and its copy needs feature level 5, which the cluster lacks (upgrade_pending): \
                 `ursula cluster status` shows the servers that hold it back"
            );
            Err(Failure { code: error.code().map(str::to_owned), ..Failure::refused(text) })
        }
        // The creation reports any other problem, after retries.
        _ => Ok(()),
    }
}

/// Waits until later appends get a later time. Groups stamp their appends on their own, so only the time orders a list by activity.
pub async fn next_millisecond() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}

/// The state of a stream at an offset or `now`, also an incomplete one; `None` if it has none there.
pub(super) async fn state(client: &Client, stream: &Stream, offset: &str) -> Result<Option<Response>, Error> {
    // The short form, `<stream>/state`, could name another stream.
    let path = client.stream(&format!("__ds/state/{}", stream.name())).path();
    let path = format!("{path}?offset={offset}&partial=true");
    match client.send(&Request::new(Method::GET, path, Repeat::Read)).await {
        Err(error)
            if matches!(error.code(), Some("state_not_found" | "fold_failed" | "offset_gone" | "offset_invalid")) =>
        {
            Ok(None)
        }
        response => response.map(Some),
    }
}

/// The body of an append with these stored messages.
fn json_body(stored: &Bytes) -> Bytes {
    let messages = stored.slice(..stored.len() - 1);
    // This is one message, which is too large for brackets around it.
    if messages.len() > MESSAGE_BYTES_MAX { messages } else { [b"[", &*messages, b"]"].concat().into() }
}

fn parsed(offset: &ursula_client::Offset) -> Result<ClientOffset, Failure> {
    offset.to_string().parse().map_err(|_| Failure::refused(format!("the server sent an invalid offset: {offset}")))
}

/// The failure for a stream that exists, and is not a copy of this source.
pub(super) fn conflict(why: &str) -> Failure {
    let text = format!(
        "the stream exists, and {why}: import under another prefix with --as, or delete it if it is not needed"
    );
    Failure { code: Some("stream_exists".to_owned()), ..Failure::refused(text) }
}

/// The failure for an error of a request to a stream that existed a moment ago.
pub(super) fn changed(error: Error) -> Failure {
    match error.code() {
        Some(
            code @ ("offset_mismatch" | "offset_gone" | "stream_not_found" | "stream_closed" | "attributes_mismatch"),
        ) => reworded(&error, format!("{CHANGED} ({code})")),
        _ => error.into(),
    }
}

/// The warning for a fork whose history only a snapshot of its source can have. A copy has no source.
pub fn fork_without_snapshot(name: &str) -> String {
    format!(
        "{name} is a trimmed fork without a snapshot, and its copy has no source: if its client takes the earlier history from \
         the source, load the fork with that client and copy it again"
    )
}

/// The warning for pending timers. A copy gets none, because its source may still exist and fire them, too.
pub fn timers_not_set(source: &str, timers: u64, server: &ServerFlags) -> String {
    let set_timer = server.in_bucket(Advice::new("stream set-timer"));
    let timers = counted(timers, "pending timer");
    format!("{source} has {timers}, but copies get none: set those that you need with `{set_timer}`")
}
