//! Catch-up readers: pages from any offset to the tail, and tails alone.

use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{Duration, sleep, timeout};
use ursula_tests::Response;

use crate::client::{Client, Request};
use crate::ledger::{Page, Since};
use crate::load::{PATIENCE, PAUSE, Shared, Stream, count};
use crate::record::place;
use crate::violation::{Violation, ViolationKind};

/// The pause between two requests of a reader.
const READ_PAUSE: Duration = Duration::from_millis(5);
/// One of this many reads covers the whole stream.
const WHOLE_EVERY: u32 = 8;
/// The header with the beginning of a trimmed stream...
pub(crate) const EARLIEST: &str = "stream-earliest-offset";
/// ...and the one with the offset of its newest snapshot.
pub(crate) const SNAPSHOT: &str = "stream-snapshot-offset";
/// The most records of other reads.
const END_RECORDS_MAX: usize = 500;

/// The end of a response, and whether it is the tail and the stream is closed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ends {
    pub(crate) next: u64,
    pub(crate) up_to_date: bool,
    pub(crate) closed: bool,
}

impl Ends {
    pub(crate) fn of(stream: &Stream, response: &Response) -> Result<Ends, Violation> {
        let next = response.header("stream-next-offset").and_then(place);
        let without = || Violation::new(ViolationKind::Unexpected, "an answer without Stream-Next-Offset");
        let (number, next) = next.ok_or_else(without)?;
        stream.is_own(number)?;
        let up_to_date = response.header("stream-up-to-date").is_some();
        Ok(Ends { next, up_to_date, closed: response.header("stream-closed").is_some() })
    }
}

/// The beginning of a stream according to a response.
pub(crate) fn beginning(stream: &Stream, earliest: Option<&str>) -> Result<u64, Violation> {
    let Some(text) = earliest else { return Ok(0) };
    let unknown = || Violation::new(ViolationKind::Unexpected, format!("it begins at {text:?}"));
    let (number, at) = place(text).ok_or_else(unknown)?;
    stream.is_own(number)?;
    Ok(at)
}

impl Shared {
    /// Checks a response that the records at `from` are gone.
    pub(crate) fn take_gone(
        &self,
        stream: &Stream,
        since: Since,
        from: u64,
        earliest: Option<&str>,
    ) -> Result<u64, Violation> {
        let begins = earliest.and_then(place);
        let (number, at) =
            begins.ok_or_else(|| Violation::new(ViolationKind::Vanished, "410 for a stream that is there"))?;
        stream.is_own(number)?;
        stream.ledger().gone(since, from, at)?;
        Ok(at)
    }

    /// Checks a page for a request from `from`.
    pub(crate) fn take_page(
        &self,
        stream: &Stream,
        since: Since,
        from: u64,
        response: &Response,
    ) -> Result<Ends, Violation> {
        let ends = Ends::of(stream, response)?;
        let Ends { next, up_to_date, closed } = ends;
        if next == from && !up_to_date {
            return Err(Violation::new(ViolationKind::Unexpected, format!("nothing from {from}, and not up to date")));
        }
        if up_to_date && from < since.earliest {
            // Only a replica without a lease may still serve them, and makes no statement about the tail.
            let text = format!("bytes from {from} on, but it had lost all before {}", since.earliest);
            return Err(Violation::new(ViolationKind::Returned, text));
        }
        let payload = &response.body;
        let page = Page { from, payload, next, up_to_date, closed };
        let mut ledger = stream.ledger();
        let before = ledger.records();
        ledger.page(since, page)?;
        count(&self.counters.shown, (ledger.records() - before) as u64);
        Ok(ends)
    }

    /// Repeats a read until there is a response; `None` if the stream may be deleted. The response must show what was
    /// known before the request.
    pub(crate) async fn ask(
        &self,
        client: &mut Client,
        stream: &Stream,
        request: &Request<'_>,
    ) -> Result<Option<(Since, Response)>, Violation> {
        let outage_max = self.options.outage_max();
        let asked = timeout(outage_max, async {
            loop {
                let since = stream.ledger().since();
                let response = client.request(request, PATIENCE).await;
                if stream.is_gone() {
                    return Ok(None);
                }
                match response {
                    Ok(response) if matches!(response.status, 200 | 204) => return Ok(Some((since, response))),
                    Ok(response) if response.status == 410 && response.header(EARLIEST).is_some() => {
                        return Ok(Some((since, response)));
                    }
                    Ok(response) if matches!(response.status, 404 | 410) => {
                        return Err(Violation::new(
                            ViolationKind::Vanished,
                            format!("{} for a stream that is there", response.status),
                        ));
                    }
                    Ok(response) if !matches!(response.status, 503 | 429) => {
                        return Err(Violation::new(
                            ViolationKind::Unexpected,
                            format!("{} {}", response.status, response.text()),
                        ));
                    }
                    _ => client.turn(),
                }
                sleep(PAUSE).await;
            }
        });
        asked
            .await
            .unwrap_or_else(|_| Err(Violation::new(ViolationKind::Unexpected, format!("no answer for {outage_max:?}"))))
    }

    /// Reads pages from `from` to the tail. Returns the tail and the first offset from which every record was read.
    pub(crate) async fn read_on(
        &self,
        client: &mut Client,
        stream: &Stream,
        from: u64,
    ) -> Result<Option<(u64, Ends)>, Violation> {
        let (mut begin, mut at) = (from, from);
        loop {
            let from = if at == 0 { "-1".to_owned() } else { stream.offset(at) };
            let path = format!("{}?offset={from}", stream.path);
            let Some((since, response)) = self.ask(client, stream, &Request::new("GET", &path)).await? else {
                return Ok(None);
            };
            let earliest = response.header(EARLIEST);
            if response.status == 410 {
                at = self.take_gone(stream, since, at, earliest)?;
                begin = at;
                continue;
            }
            let from_start = at == 0;
            if from_start {
                at = beginning(stream, earliest)?;
                begin = at;
            }
            let ends = self.take_page(stream, since, at, &response)?;
            if from_start {
                // The valid beginnings depend on the tail, which the same response can reveal.
                stream.ledger().begins(since, begin)?;
            }
            if ends.up_to_date {
                return Ok(Some((begin, ends)));
            }
            at = ends.next;
        }
    }

    /// Reads a whole stream after its writers have stopped.
    pub(crate) async fn read_whole(&self, client: &mut Client, stream: &Stream) {
        let result = match self.read_on(client, stream, 0).await {
            Ok(Some((begin, ends))) => stream.ledger().finish(begin, ends.next),
            Ok(None) => Ok(()),
            Err(violation) => Err(violation),
        };
        if self.findings.check(format!("the whole of {}", stream.path), result) {
            count(&self.counters.whole, 1);
        }
    }

    /// Requests the tail.
    pub(crate) async fn ask_tail(&self, client: &mut Client, stream: &Stream) -> Result<(), Violation> {
        let Some((since, response)) = self.ask(client, stream, &Request::new("HEAD", &stream.path)).await? else {
            return Ok(());
        };
        self.take_tail(stream, since, &response)
    }

    /// Checks a tail.
    pub(crate) fn take_tail(&self, stream: &Stream, since: Since, response: &Response) -> Result<(), Violation> {
        let Ends { next, closed, .. } = Ends::of(stream, response)?;
        count(&self.counters.tails, 1);
        let begin = beginning(stream, response.header(EARLIEST))?;
        let snapshot = response.header(SNAPSHOT).and_then(place).map(|(_, at)| at);
        let mut ledger = stream.ledger();
        ledger.known_tail(since, next, closed)?;
        ledger.begins(since, begin)?;
        ledger.told_shot(since, snapshot)
    }

    /// Reads random ranges while the load runs, each time through another gateway.
    pub(crate) async fn audit(self: Arc<Self>, index: usize) {
        let mut random = StdRng::seed_from_u64(self.options.seed ^ (0xa0d1 << 32) ^ index as u64);
        let mut client = self.client(index);
        while !self.stops() {
            let stream = self.slots[random.random_range(0..self.slots.len())].current();
            let records = stream.ledger().records();
            let from = match random.random_ratio(1, WHOLE_EVERY) {
                true => 0,
                false => stream.ledger().boundary(records - random.random_range(0..=records.min(END_RECORDS_MAX))),
            };
            let result = self.read_on(&mut client, &stream, from).await.map(|_| ());
            self.findings.check(format!("{} from {from}", stream.path), result);
            client.turn();
            let result = self.ask_tail(&mut client, &stream).await;
            self.findings.check(format!("the tail of {}", stream.path), result);
            if self.options.keepers > 0 {
                let result = self.look_at_snapshot(&mut client, &stream).await;
                self.findings.check(format!("the snapshot of {}", stream.path), result);
            }
            sleep(READ_PAUSE).await;
        }
    }
}
