//! Tells an operator how far a long read or copy has come, and how long it will take.

use std::time::Duration;

use bytesize::ByteSize;
use tokio::time::Instant;

/// The longest time between two lines, if there is progress. Shorter work gets no estimate.
const INTERVAL: Duration = Duration::from_secs(10);

/// Progress, reported after each tenth and at intervals.
#[derive(Debug)]
pub struct Progress {
    verb: &'static str,
    all: u64,
    done: u64,
    began_at: Instant,
    told_at: Instant,
}

impl Progress {
    /// Starts at zero of `all` bytes.
    pub fn new(verb: &'static str, all: u64) -> Progress {
        let now = Instant::now();
        Progress { verb, all, done: 0, began_at: now, told_at: now }
    }

    /// Adds completed bytes.
    pub fn add(&mut self, bytes: u64, tell: impl FnOnce(&str)) {
        let tenth = |bytes: u64| bytes * 10 / self.all.max(1);
        let before = tenth(self.done);
        self.done += bytes;

        if tenth(self.done) > before || self.told_at.elapsed() >= INTERVAL {
            self.told_at = Instant::now();
            tell(&self.line());
        }
    }

    fn line(&self) -> String {
        let line = format!("{} {} of {}", self.verb, ByteSize(self.done), ByteSize(self.all));
        let elapsed = self.began_at.elapsed();
        if elapsed < INTERVAL || !(1..self.all).contains(&self.done) {
            return line;
        }

        let seconds_left = elapsed.as_secs_f64() * (self.all - self.done) as f64 / self.done as f64;
        format!("{line}, about {} left", duration_text(seconds_left.ceil() as u64))
    }
}

/// Formats a duration in its largest useful unit.
pub fn duration_text(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        7200..172_800 => format!("{} h", seconds / 3600),
        _ => format!("{} days", seconds / 86400),
    }
}
