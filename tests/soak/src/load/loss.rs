//! Checks a restore after the loss of all machines: offloaded streams are back, and deleted ones stay deleted.

mod mail;
mod offsets;

pub(super) use mail::Mail;

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard, PoisonError};

use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::answer::{Answer, Done};
use crate::client::{Client, Request};
use crate::ledger::Restored;
use crate::load::life::{FIRST_STREAM, PRODUCER};
use crate::load::read::{EARLIEST, Ends, SNAPSHOT, beginning};
use crate::load::write::producers_of;
use crate::load::{OFFLOADED, PATIENCE, PAUSE, Shared, Stream};
use crate::record::{Record, offset, place};
use crate::violation::{Violation, ViolationKind};

/// The number of remembered deletions.
const DELETED_MAX: usize = 256;
/// One of this many streams is deleted at the end.
const DELETE_EVERY: usize = 4;
/// The streams that expire after the load, one in each second.
const EXPIRING: u32 = 12;
/// Concurrent checks.
const READERS: usize = 8;

/// The existing and deleted streams, according to responses.
#[derive(Default)]
pub(crate) struct Census {
    /// Created streams without a delete request.
    alive: BTreeMap<String, Arc<Stream>>,
    /// Deleted streams, the newest last.
    deleted: VecDeque<Arc<Stream>>,
    /// Whether the streams were moved with their offsets.
    is_moved: bool,
}

/// The offloaded part of streams, by path and incarnation number.
pub type Packed = BTreeMap<(String, u64), u64>;

/// A finished load. Cheap to clone.
#[derive(Clone)]
pub struct Ended(pub(crate) Arc<Shared>);

impl Shared {
    fn census(&self) -> MutexGuard<'_, Census> {
        self.census.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn born(&self, stream: &Arc<Stream>) {
        self.census().alive.insert(stream.path.clone(), stream.clone());
    }

    /// Records the creation of a stream: earlier deletions of this name can no longer be checked.
    pub(crate) fn created_again(&self, path: &str) {
        self.census().deleted.retain(|stream| stream.path != path);
    }

    /// Records a delete request.
    pub(crate) fn dying(&self, path: &str) -> Option<Arc<Stream>> {
        self.census().alive.remove(path)
    }

    pub(crate) fn deleted(&self, stream: Arc<Stream>) {
        let mut census = self.census();
        census.deleted.push_back(stream);
        if census.deleted.len() > DELETED_MAX {
            census.deleted.pop_front();
        }
    }

    /// Checks a stream that existed at the loss.
    async fn check_restored(
        self: &Arc<Self>,
        client: &mut Client,
        stream: &Arc<Stream>,
        packed: Option<&Packed>,
    ) -> Result<(), Violation> {
        // The ledger refuses offsets with another number.
        if self.census().is_moved {
            self.ask_tail(client, stream).await?;
            return self.goes_on(client, stream).await;
        }

        let key = (stream.path.clone(), stream.number.load(Ordering::SeqCst));
        let former = self.renumber(stream).await?;
        let exists = match packed {
            None => self.ask_tail(client, stream).await.map(|()| true)?,
            Some(packed) => self.look_for(client, stream, packed.get(&key).copied()).await?,
        };
        match (exists, former) {
            (true, Some(former)) => {
                self.goes_on(client, stream).await?;
                self.check_former(client, stream, former).await
            }
            (true, None) => Err(Violation::new(ViolationKind::Stale, "it refuses the old offset of its tail")),
            (false, _) => {
                stream.gone.store(true, Ordering::SeqCst);
                Ok(())
            }
        }
    }

    /// Checks that the stream exists with its offloaded part, which was `seen` to end there.
    async fn look_for(&self, client: &mut Client, stream: &Arc<Stream>, seen: Option<u64>) -> Result<bool, Violation> {
        let own = stream.number.load(Ordering::SeqCst);
        // Acknowledged ops in that bucket were offloaded.
        let whole = stream.is_offloaded();
        // A fork is left out if its source was restored only up to an earlier offset.
        let must_be = whole || seen.is_some() && !stream.ledger().is_fork();
        let response = loop {
            match client.request(&Request::new("HEAD", &stream.path), PATIENCE).await {
                Ok(response) if !matches!(response.status, 503 | 429) => break response,
                Ok(_) | Err(_) => {
                    client.turn();
                    sleep(PAUSE).await;
                }
            }
        };
        let number = response.header("stream-next-offset").and_then(place).map(|(number, _)| number);
        match (response.status, number) {
            (200, Some(number)) if number == own => {
                let Ends { next: tail, closed, .. } = Ends::of(stream, &response)?;
                let begin = beginning(stream, response.header(EARLIEST))?;
                let snapshot = response.header(SNAPSHOT).and_then(place).map(|(_, at)| at);
                let mut ledger = stream.ledger();
                ledger.roll_back(seen.unwrap_or(0), whole, Restored { begin, tail, closed })?;
                ledger.begins_at_shot(begin, snapshot)?;
                Ok(true)
            }
            // An earlier stream of that name, if its deletion was not offloaded.
            (200, Some(_)) if !must_be => Ok(false),
            (404 | 410, _) if !must_be => {
                self.deleted(stream.clone());
                Ok(false)
            }
            (status, _) => Err(Violation::new(
                ViolationKind::Vanished,
                format!("{status} for a stream that packs had up to {seen:?}; all of it: {whole}"),
            )),
        }
    }

    /// Checks that the stream works: its producer continues, or it refuses appends if it was closed.
    async fn goes_on(&self, client: &mut Client, stream: &Stream) -> Result<(), Violation> {
        let Some((begin, _)) = self.read_on(client, stream, 0).await? else { return Ok(()) };
        if self.options.keepers > 0 {
            self.look_at_snapshot(client, stream).await?;
        }
        if !stream.ledger().is_open() {
            return Ok(());
        }
        let number = stream.tag.number();
        let producers: Vec<(u16, String)> = match number >= FIRST_STREAM {
            true => vec![(0, PRODUCER.to_owned())],
            false => producers_of(number as usize).map(|writer| (writer, writer.to_string())).collect(),
        };
        if let [(writer, _)] = producers[..] {
            stream.ledger().place_trimmed(writer, begin)?;
        }

        for (writer, id) in producers {
            let last = stream.ledger().last_of(writer);
            if let Some(seq) = last {
                match self.produce(client, stream, &id, writer, seq).await {
                    (Answer::Done(Done { status: 204, tail: Some(tail), .. }), _, since) => {
                        stream.ledger().told_tail(since, tail)?;
                    }
                    (answer, ..) => {
                        return Err(answer.unexpected(ViolationKind::Twice).seen(format!("{id} repeats {seq}")));
                    }
                }
            }
            let seq = last.map_or(0, |last| last + 1);
            let record = Record { tag: stream.tag, writer, seq };
            match self.produce(client, stream, &id, writer, seq).await {
                (Answer::Done(Done { status: 200, tail: Some(tail), .. }), _, since) => {
                    stream.ledger().acked(since, record, tail, None)?;
                }
                // An earlier copy was applied.
                (Answer::Done(Done { status: 204, tail: Some(tail), .. }), false, since) => {
                    stream.ledger().acked_again(since, record, tail)?;
                }
                (answer, ..) => {
                    return Err(answer.unexpected(ViolationKind::Lost).seen(format!("{id} goes on with {seq}")));
                }
            }
        }
        Ok(())
    }

    /// Checks that the bucket has its setting again.
    async fn check_offloaded(&self) {
        let path = format!("/{OFFLOADED}");
        let headers = [("Bucket-Ack", "offloaded")];
        let request = Request { headers: &headers, ..Request::new("PUT", &path) };
        match self.settle(&mut self.client(0), &request).await.0 {
            Answer::Done(Done { status: 200, .. }) => {}
            answer => self.findings.add(answer.unexpected(ViolationKind::Lost).seen(path)),
        }
    }

    /// Checks that a deleted stream is gone and that its name gets new offsets.
    async fn stays_gone(&self, client: &mut Client, stream: &Stream) -> Result<(), Violation> {
        match self.settle(client, &Request::new("HEAD", &stream.path)).await.0 {
            Answer::Missing => {}
            answer => return Err(answer.unexpected(ViolationKind::Vanished).seen("a stream that was deleted")),
        }
        let headers = [("Content-Type", stream.format.content_type())];
        let request = Request { headers: &headers, ..Request::new("PUT", &stream.path) };
        let old = stream.number.load(Ordering::SeqCst);
        match self.settle(client, &request).await {
            (Answer::Done(Done { number, .. }), _) if number != old => {}
            // Its forks still exist.
            (Answer::Other(_) | Answer::Closed, _) => return Ok(()),
            (answer, _) => {
                return Err(answer.unexpected(ViolationKind::Stale).seen(format!("offsets again with number {old}")));
            }
        }
        let record = Record { tag: stream.tag, writer: 0, seq: 0 };
        let body = record.body(stream.format);
        let request = Request { headers: &headers, body: &body, ..Request::new("POST", &stream.path) };
        if let (answer @ Answer::Other(_), _) = self.settle(client, &request).await {
            return Err(answer.unexpected(ViolationKind::Unexpected));
        }
        let path = format!("{}?offset={}", stream.path, offset(old, 1));
        match self.settle(client, &Request::new("GET", &path)).await.0 {
            Answer::Done(_) => {
                Err(Violation::new(ViolationKind::Stale, format!("bytes for the offset {}", offset(old, 1))))
            }
            _ => Ok(()),
        }
    }
}

impl Ended {
    /// Deletes some streams.
    pub async fn delete_some(self) {
        let paths: Vec<String> = self.0.census().alive.keys().step_by(DELETE_EVERY).cloned().collect();
        let mut client = self.0.client(0);
        for path in paths {
            self.0.delete(&mut client, &path).await;
        }
    }

    /// Creates streams that expire one after the other, also while writes are stopped. Nothing checks them.
    pub async fn create_expiring(self) {
        let mut client = self.0.client(0);

        for seconds in (1..=EXPIRING).map(|seconds| seconds.to_string()) {
            let path = format!("/v1/stream/expiring-{seconds}");
            let request = Request { headers: &[("Stream-TTL", &seconds)], ..Request::new("PUT", &path) };
            self.0.settle(&mut client, &request).await;
        }
    }

    /// Checks a cluster that has got all streams with their offsets.
    pub async fn judge_move(self) {
        self.0.census().is_moved = true;
        self.judge(None).await;
    }

    /// Checks the restored cluster: it has everything, or at least the offloaded part in `packed`.
    pub async fn judge(self, packed: Option<Packed>) {
        let shared = self.0;
        let (alive, packed) = (shared.census().alive.clone(), Arc::new(packed));
        if packed.is_some() {
            // It is unknown whether the deletion was offloaded, unless its acknowledgement waited for that.
            shared.census().deleted.retain(|stream| stream.is_offloaded());
        }
        each(&shared, alive.values(), |shared, mut client, stream| {
            let packed = packed.clone();
            async move {
                let result = shared.check_restored(&mut client, &stream, packed.as_ref().as_ref()).await;
                shared.findings.check(format!("{} after the loss", stream.path), result);
            }
        })
        .await;
        if shared.options.offloaded {
            shared.check_offloaded().await;
        }
        for gateway in 0..shared.gateways.count() {
            each(&shared, alive.values(), |shared, _, stream| async move {
                let mut client = Client::staying(shared.gateways.clone(), gateway);
                shared.read_whole(&mut client, &stream).await;
            })
            .await;
        }
        // For a reused name only the last stream is checked, unless one exists.
        let deleted = std::mem::take(&mut shared.census().deleted);
        let names: BTreeMap<&str, &Arc<Stream>> = deleted.iter().map(|stream| (stream.path.as_str(), stream)).collect();
        let gone = names.into_values().filter(|stream| alive.get(&stream.path).is_none_or(|alive| alive.is_gone()));
        each(&shared, gone, |shared, mut client, stream| async move {
            let result = shared.stays_gone(&mut client, &stream).await;
            shared.findings.check(format!("{} after the loss", stream.path), result);
        })
        .await;
        if shared.options.mail {
            shared.findings.check("mail after the loss", shared.judge_mail(packed.is_none()).await);
        }
        if packed.is_none() {
            shared.findings.check("finding after the loss", shared.judge_finding().await);
        }
        if let Some(options) = shared.options.timers {
            shared.judge_timers(options, packed.is_none()).await;
        }
        if shared.options.forks {
            shared.judge_forks(packed.is_none()).await;
        }
        if shared.options.deletions.is_some() {
            shared.findings.check("deletions after the loss", shared.judge_deletions().await);
        }
    }
}

/// Runs a check for each stream, some concurrently.
async fn each<'a, F: Future<Output = ()> + Send + 'static>(
    shared: &Arc<Shared>,
    streams: impl Iterator<Item = &'a Arc<Stream>>,
    work: impl Fn(Arc<Shared>, Client, Arc<Stream>) -> F,
) {
    let mut tasks = JoinSet::new();
    for (number, stream) in streams.enumerate() {
        if tasks.len() >= READERS {
            tasks.join_next().await;
        }
        tasks.spawn(work(shared.clone(), shared.client(number), stream.clone()));
    }
    while tasks.join_next().await.is_some() {}
}
