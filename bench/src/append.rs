//! Appends to many streams: throughput, latency, errors and server costs.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::Error;
use crate::args::AppendArgs;
use crate::endpoint::{Append, Endpoint, Writer};
use crate::pace::Pace;
use crate::procfs::Sample;
use crate::report::{Latencies, Report};
use crate::target::BYTES;

/// How long responses may arrive after the end.
const GRACE: Duration = Duration::from_secs(30);
/// Pause after an error, so that a dead server is not called in a tight loop.
const ERROR_PAUSE: Duration = Duration::from_millis(10);
/// Limit of the messages in the prepared batches of all streams.
const BATCHES_BYTES_MAX: usize = 1 << 30;

/// The state that all connections share.
struct AppendLoad {
    /// One prepared append for each stream, or for each `--lines` of them.
    requests: Vec<Append>,
    producers: bool,
    connections: usize,
    /// Connections stop when this many appends are acknowledged.
    stop_after: u64,
    pace: Option<Arc<Pace>>,
    /// Start of the measurement.
    from: Instant,
    /// End of the measurement.
    until: Instant,
    tally: Mutex<AppendTally>,
}

struct AppendTally {
    latencies: Latencies,
    done: u64,
    /// Includes the appends before and after the measurement.
    acknowledged: u64,
    errors: BTreeMap<String, u64>,
}

/// Runs the benchmark.
pub(crate) async fn run(args: AppendArgs) -> Result<Report, Error> {
    let endpoint = Endpoint::prepare(&args.server, args.nats).await?;
    if args.producers && !matches!(endpoint, Endpoint::Http(_)) {
        return Err(Error::Setup("--producers needs an HTTP server".to_owned()));
    }
    if args.batch.is_some_and(|batch| batch.saturating_mul(args.bytes).saturating_mul(args.streams) > BATCHES_BYTES_MAX)
    {
        return Err(Error::Setup("--batch times --bytes times --streams must be at most 1 GiB".to_owned()));
    }
    if args.lines.is_some_and(|lines| !args.streams.is_multiple_of(lines)) {
        return Err(Error::Setup("--streams must be a multiple of --lines".to_owned()));
    }
    let json = args.json || args.batch.is_some() || args.lines.is_some();
    let (content_type, body) =
        if json { ("application/json", message(args.bytes)) } else { (BYTES, vec![b'x'; args.bytes]) };
    endpoint.create_streams(args.streams, content_type).await?;
    let requests = match args.lines {
        Some(lines) => {
            (0..args.streams).step_by(lines).map(|first| endpoint.append_to_many(first..first + lines, &body)).collect()
        }
        None => (0..args.streams).map(|index| endpoint.append(index, content_type, &body, args.batch)).collect(),
    };
    let begin = Instant::now();
    let from = begin + args.warmup;
    let until = from + args.duration;
    let load = Arc::new(AppendLoad {
        requests,
        producers: args.producers,
        connections: args.connections,
        stop_after: args.stop_after.map_or(u64::MAX, |appends| appends as u64),
        pace: args.rate.map(|rate| Pace::start(begin, until, rate)),
        from,
        until,
        tally: Mutex::new(AppendTally {
            latencies: Latencies::new(),
            done: 0,
            acknowledged: 0,
            errors: BTreeMap::new(),
        }),
    });
    let mut workers = JoinSet::new();
    for (index, writer) in endpoint.writers(args.streams).take(args.connections).enumerate() {
        workers.spawn(load.clone().work(index, writer));
    }

    let pids = &args.server.server_pid;
    sleep_until(from).await;
    let before = Sample::take(pids)?;
    let duration = if args.stop_after.is_some() {
        let _ = timeout_at(until, async { while workers.join_next().await.is_some() {} }).await;
        from.elapsed().min(args.duration)
    } else {
        sleep_until(until).await;
        args.duration
    };
    let after = Sample::take(pids)?;
    let all_answered = timeout_at(until + GRACE, async { while workers.join_next().await.is_some() {} }).await.is_ok();

    let mut tally = load.tally.lock().unwrap_or_else(PoisonError::into_inner);
    let unsent = load.count_unsent(&mut tally);
    let mut report = Report::new();
    report.cause = failure(&tally, all_answered, args.stop_after);
    report.passed = report.cause.is_none();
    report.number("appends_per_s", tally.done as f64 / duration.as_secs_f64());
    report.count("appends", tally.done);
    report.count("appends_with_warmup", tally.acknowledged);
    if let Some(batch) = args.batch.or(args.lines) {
        let messages_per_s = tally.done as f64 * batch as f64 / duration.as_secs_f64();
        report.number("messages_per_s", messages_per_s);
        report.number("mb_per_s", messages_per_s * body.len() as f64 / 1e6);
    }
    report.latencies(&tally.latencies);
    report.counts("errors", tally.errors.iter());
    if args.rate.is_some() {
        report.count("unsent", unsent);
    }
    report.usage("append", tally.done, &before, &after);
    Ok(report)
}

/// Why the run has failed, if it has.
fn failure(tally: &AppendTally, all_answered: bool, stop_after: Option<usize>) -> Option<&'static str> {
    match stop_after.map(|appends| tally.acknowledged >= appends as u64) {
        _ if !all_answered => Some("some appends got no response"),
        Some(true) if tally.done == 0 => Some("--stop-after was reached before the measurement: shorten --warmup"),
        _ if tally.done == 0 => Some("no append succeeded during the measurement: see `errors`"),
        Some(false) => Some("--duration ended before --stop-after was reached"),
        Some(true) | None => None,
    }
}

/// A JSON message of about `bytes` bytes, like a step of an agent: short members and one long text.
fn message(bytes: usize) -> Vec<u8> {
    let head = r#"{"type":"reasoning","step":17,"at":1766188800.25,"tools":["search",null],"text":""#;
    let text = "a \\n".repeat(bytes.saturating_sub(head.len() + 2).div_ceil(4));
    format!("{head}{text}\"}}").into_bytes()
}

impl AppendLoad {
    /// One client. It appends to all streams in turn, out of step with the other clients.
    async fn work(self: Arc<Self>, index: usize, mut writer: Writer) {
        let mut turn = index;
        // The number of its appends to each stream.
        let mut numbers = vec![0; self.requests.len()];
        while let Some(start) = self.next_start().await {
            let stream = turn % self.requests.len();
            let outcome = if self.producers {
                let headers =
                    format!("Producer-Id: {index}\r\nProducer-Epoch: 0\r\nProducer-Seq: {}\r\n", numbers[stream]);
                writer.send_with(&headers, &self.requests[stream]).await
            } else {
                writer.send(&self.requests[stream]).await
            };
            let end = Instant::now();
            turn += self.connections;
            let error = match outcome {
                Ok(()) => None,
                Err(Error::Status(status)) => Some(status.to_string()),
                Err(Error::Refused { code, .. }) => Some(code),
                Err(_) => Some("connection".to_owned()),
            };
            let failed = error.is_some();
            numbers[stream] += u64::from(!failed);
            if self.record(start, end, error) >= self.stop_after {
                return;
            }
            if failed {
                sleep(ERROR_PAUSE).await;
            }
        }
    }

    /// The time from which the latency of the next append counts; `None` after the end.
    async fn next_start(&self) -> Option<Instant> {
        match &self.pace {
            Some(pace) => pace.next().await,
            None => Some(Instant::now()).filter(|now| *now < self.until),
        }
    }

    /// Returns the number of acknowledged appends so far.
    fn record(&self, start: Instant, end: Instant, error: Option<String>) -> u64 {
        let measured = self.from..self.until;
        let mut tally = self.tally.lock().unwrap_or_else(PoisonError::into_inner);
        match error {
            Some(error) if measured.contains(&start) => *tally.errors.entry(error).or_default() += 1,
            Some(_) => {}
            None => {
                tally.acknowledged += 1;
                tally.done += u64::from(measured.contains(&end));
                if measured.contains(&start) {
                    tally.latencies.record(end - start);
                }
            }
        }
        tally.acknowledged
    }

    /// Counts appends that were due and never sent, with the time that they waited until the end.
    fn count_unsent(&self, tally: &mut AppendTally) -> u64 {
        let mut unsent = 0;
        for due in self.pace.iter().flat_map(|pace| pace.left_over()).filter(|due| *due >= self.from) {
            tally.latencies.record(self.until - due);
            unsent += 1;
        }
        unsent
    }
}

#[cfg(test)]
mod tests;
