//! When a request is overdue, and whether the budget permits a copy or a reconnect. Reads no clock and does no I/O.

use std::time::Duration;

use tokio::time::Instant;

/// The hedge delay is this multiple of the usual latency, but at least the minimum.
const DELAY_FACTOR: u32 = 4;
const DELAY_MIN: Duration = Duration::from_millis(750);
/// The hedge delay before the first sample.
const FIRST_DELAY: Duration = Duration::from_secs(2);
/// The assumed speed of an upload.
const BYTES_PER_SECOND: f64 = 1_000_000.0;
/// The weight of a sample above the usual latency, and of one below it.
const RISE: f64 = 1.0 / 2.0;
const FALL: f64 = 1.0 / 16.0;
/// A sample replaces a usual latency of this age.
const SAMPLE_LIFETIME: Duration = Duration::from_secs(10);
/// A request earns one token, and a copy costs this many: 5 %.
const COPY_COST: u32 = 20;
const TOKENS_MAX: u32 = 4 * COPY_COST;
/// A client whose connections are all silent earns nothing. So an empty bucket permits single trials, with pauses that
/// double between these limits.
const TRIAL_PAUSE_MIN: Duration = Duration::from_millis(500);
const TRIAL_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The latency and the budget of one client.
#[derive(Debug)]
pub(super) struct Policy {
    usual_latency: Option<Duration>,
    sampled_at: Instant,
    tokens: u32,
    /// When the last copy or trial was charged.
    charged_at: Instant,
    trial_pause: Duration,
    /// When a connection was last shown to be silent while the server answers.
    evidence_at: Option<Instant>,
}

/// Permits one copy or reconnect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Permit {
    Charged,
    Free,
}

impl Policy {
    pub(super) fn new(now: Instant) -> Policy {
        Policy {
            usual_latency: None,
            sampled_at: now,
            tokens: TOKENS_MAX,
            charged_at: now,
            trial_pause: TRIAL_PAUSE_MIN,
            evidence_at: None,
        }
    }

    /// The hedge delay of a request without a body.
    pub(super) fn delay(&self) -> Duration {
        self.usual_latency.map_or(FIRST_DELAY, |usual| DELAY_MIN.max(usual * DELAY_FACTOR))
    }

    pub(super) fn sample(&mut self, latency: Duration, now: Instant) {
        let usual = self.usual_latency.unwrap_or(latency);
        let weight_min = if latency > usual { RISE } else { FALL };
        let weight = (now - self.sampled_at).div_duration_f64(SAMPLE_LIFETIME).clamp(weight_min, 1.0);
        self.usual_latency = Some(usual.mul_f64(1.0 - weight) + latency.mul_f64(weight));
        self.sampled_at = now;
    }

    /// Counts a request that is no copy.
    pub(super) fn count_request(&mut self) {
        self.earn(1);
    }

    /// Decides about an overdue connection that has sent nothing after `silent_since`.
    pub(super) fn permit(&mut self, silent_since: Instant, now: Instant) -> Option<Permit> {
        if self.evidence_at.is_some_and(|at| at > silent_since) {
            return Some(Permit::Free);
        }
        if self.tokens >= COPY_COST {
            self.tokens -= COPY_COST;
        } else if now - self.charged_at >= self.trial_pause {
            self.trial_pause = TRIAL_PAUSE_MAX.min(self.trial_pause * 2);
        } else {
            return None;
        }
        self.charged_at = now;
        Some(Permit::Charged)
    }

    /// Notes a copy that was answered promptly while its original stayed silent.
    pub(super) fn add_evidence(&mut self, permit: Permit, now: Instant) {
        if permit == Permit::Charged {
            self.earn(COPY_COST);
        }
        self.trial_pause = TRIAL_PAUSE_MIN;
        self.evidence_at = Some(now);
    }

    fn earn(&mut self, tokens: u32) {
        self.tokens = TOKENS_MAX.min(self.tokens + tokens);
        if self.tokens == TOKENS_MAX {
            self.trial_pause = TRIAL_PAUSE_MIN;
        }
    }
}

/// The greatest latency of a prompt answer. A new connection with TLS takes three round trips, and the hedge delay has
/// at least four.
pub(super) fn prompt_latency(hedge_delay: Duration) -> Duration {
    hedge_delay * 4 / 5
}

/// The time that a body adds to the hedge delay.
pub(super) fn upload_time(bytes: usize) -> Duration {
    Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND)
}
