//! Streams with a time to live, an expiry or a retention by age. Most of them outlast the run and must keep every
//! byte while clocks jump. Others expire after seconds and must be gone at the end.

use std::ops::RangeInclusive;
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard, PoisonError};

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::time::{Duration, Instant, sleep};

use crate::answer::{Answer, Done};
use crate::client::{Client, Request};
use crate::ledger::{Ledger, Limits};
use crate::load::options::OFFLOADED_EVERY;
use crate::load::read::EARLIEST;
use crate::load::{PATIENCE, Shared, Stream, count};
use crate::record::{Format, Tag};
use crate::violation::{Violation, ViolationKind};

/// The lifetime of lasting streams in seconds...
const LONG_SECONDS: u64 = 20 * 60;
/// ...which are deleted after this time.
const DELETED_AFTER: Duration = Duration::from_secs(5 * 60);
/// The lifetime of expiring streams in seconds.
const SHORT_SECONDS: RangeInclusive<u64> = 1..=3;
/// One of this many streams expires.
const SHORT_EVERY: u32 = 4;
/// The most expiring streams of a run.
const SHORT_MAX: usize = 32;
/// The deadline for expired streams after the end of the load.
const GONE_MAX: Duration = Duration::from_secs(20);
/// The lasting streams of each task.
const LASTING_MAX: usize = 6;
/// The interval between two checks.
const LOOK_PAUSE: Duration = Duration::from_millis(100);
/// The first stream number; other tasks use smaller ones.
const FIRST_STREAM: u32 = 15 << 24;
/// The number range of each task.
const STREAMS: u32 = OFFLOADED_EVERY << 18;

/// The kind of a lifetime.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lifetime {
    Ttl,
    ExpiresAt,
    MaxAge,
}

impl Lifetime {
    const ALL: [Lifetime; 3] = [Lifetime::Ttl, Lifetime::ExpiresAt, Lifetime::MaxAge];

    /// The header for it.
    fn header(self, seconds: u64, now: OffsetDateTime) -> (&'static str, String) {
        match self {
            Lifetime::Ttl => ("Stream-TTL", seconds.to_string()),
            Lifetime::MaxAge => ("Stream-Retention-Max-Age", seconds.to_string()),
            Lifetime::ExpiresAt => {
                let at = now + Duration::from_secs(seconds);
                ("Stream-Expires-At", at.format(&Rfc3339).expect("a year of four digits"))
            }
        }
    }
}

/// Whether a gateway refuses an expiry because its clock is past it, which happens after a clock jump.
fn names_later_time(refusal: &str, expiry: &str) -> bool {
    // Both times are in UTC, so their texts have the same order.
    refusal.split_once("the time of the server is ").is_some_and(|(_, time)| time > expiry)
}

/// A lasting stream.
struct Lasting {
    stream: Arc<Stream>,
    records: u32,
    born: Instant,
}

impl Shared {
    /// Creates, writes and reads these streams while the load runs.
    pub(crate) async fn outlast(self: Arc<Self>, index: usize) {
        let mut random = StdRng::seed_from_u64(self.options.seed ^ (0x11fe_71fe << 32) ^ index as u64);
        let mut client = self.client(index);
        let mut lasting: Vec<Lasting> = Vec::new();
        let mut number = FIRST_STREAM + index as u32 * STREAMS;
        while !self.stops() {
            let at = random.random_range(0..LASTING_MAX);
            let lifetime = Lifetime::ALL[random.random_range(0..Lifetime::ALL.len())];
            if at >= lasting.len() {
                // None of them waits for an offload.
                number += OFFLOADED_EVERY;
                let short = random.random_ratio(1, SHORT_EVERY) && self.ending().len() < SHORT_MAX;
                let seconds = if short { random.random_range(SHORT_SECONDS) } else { LONG_SECONDS };
                let Some(stream) = self.create_with(&mut client, number, lifetime, seconds).await else { continue };
                if short {
                    if lifetime == Lifetime::MaxAge {
                        let result = self.append_alone(&mut client, &stream, 0, &mut true).await;
                        self.findings.check(format!("{} with a short {lifetime:?}", stream.path), result);
                    }
                    self.ending().push((stream, lifetime));
                } else {
                    lasting.push(Lasting { stream, records: 0, born: Instant::now() });
                }
            } else if lasting[at].born.elapsed() > DELETED_AFTER {
                let Lasting { stream, .. } = lasting.swap_remove(at);
                self.delete(&mut client, &stream.path).await;
            }
            if let Some(Lasting { stream, records, .. }) = lasting.get_mut(at) {
                let result = self.append_alone(&mut client, stream, *records, &mut true).await;
                *records += 1;
                client.turn();
                let result = match result {
                    Ok(()) => self.check_alone(&mut client, stream).await,
                    Err(violation) => Err(violation),
                };
                if !self.findings.check(format!("{} with a lifetime", stream.path), result) {
                    lasting.swap_remove(at);
                }
            }
            sleep(LOOK_PAUSE).await;
        }
        self.stay(lasting.into_iter().map(|lasting| lasting.stream));
    }

    /// Creates a stream with a lifetime; returns `None` if the outcome is unknown.
    async fn create_with(
        &self,
        client: &mut Client,
        number: u32,
        lifetime: Lifetime,
        seconds: u64,
    ) -> Option<Arc<Stream>> {
        let format = Format::Text;
        let limits = Limits { seconds: (seconds < LONG_SECONDS).then_some(seconds), ..Limits::default() };
        let ledger = Ledger::new(Tag { stream: number, incarnation: 0 }, format).with_limits(limits);
        let stream = Stream::new(self.options.path(number, 0), ledger);
        let (name, value) = lifetime.header(seconds, (self.options.time_of_day)());
        let headers = [("Content-Type", format.content_type()), (name, value.as_str())];
        let request = Request { headers: &headers, ..Request::new("PUT", &stream.path) };
        let (answer, clean) = self.settle(client, &request).await;
        count(&self.counters.lifecycle, 1);
        match answer {
            Answer::Done(Done { status, tail: Some(0), number }) if status == 201 || !clean => {
                stream.number.store(number, Ordering::SeqCst);
                Some(stream)
            }
            // The request took longer than the lifetime.
            _ if seconds < LONG_SECONDS => None,
            Answer::Other(refusal) if lifetime == Lifetime::ExpiresAt && names_later_time(&refusal, &value) => None,
            answer => {
                let violation = answer.unexpected(ViolationKind::Unexpected);
                self.findings.add(violation.seen(format!("create {} with {name}: {value}", stream.path)));
                None
            }
        }
    }

    /// Waits until all expired streams are gone.
    pub(super) async fn see_off(&self) {
        let (mut client, end) = (self.client(0), Instant::now() + GONE_MAX);
        let ending = std::mem::take(&mut *self.ending());
        for (stream, lifetime) in ending {
            while !is_over(&mut client, &stream, lifetime).await {
                if Instant::now() > end {
                    let violation =
                        Violation::new(ViolationKind::Vanished, format!("is there, but its {lifetime:?} is over"));
                    self.findings.add(violation.seen(&stream.path));
                    break;
                }
                client.turn();
                sleep(LOOK_PAUSE).await;
            }
        }
    }

    fn ending(&self) -> MutexGuard<'_, Vec<(Arc<Stream>, Lifetime)>> {
        self.ending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether the server confirms that the stream is gone.
async fn is_over(client: &mut Client, stream: &Stream, lifetime: Lifetime) -> bool {
    let Ok(response) = client.request(&Request::new("HEAD", &stream.path), PATIENCE).await else { return false };
    match lifetime {
        Lifetime::Ttl | Lifetime::ExpiresAt => matches!(response.status, 404 | 410),
        Lifetime::MaxAge => {
            let earliest = response.header(EARLIEST);
            earliest.is_some() && earliest == response.header("stream-next-offset")
        }
    }
}
