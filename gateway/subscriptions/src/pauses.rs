//! How long a subscription waits before it tries something again.

use std::time::Duration;

/// From this many attempts on, the next wake waits and the subscription shows `failed`. A lost worker causes fewer.
pub(crate) const ATTEMPTS_TOLERATED: u32 = 3;
/// From this many attempts on, a failure is unlikely to end by itself. Their pauses take about 23 minutes.
pub(crate) const ATTEMPTS_STUCK: u32 = 30;
/// The attempts on a message before it becomes a dead letter, unless the subscription says otherwise.
pub(crate) const DEFAULT_ATTEMPTS: u32 = 5;
const FIRST_BACKOFF: Duration = Duration::from_secs(1);
const MOST_BACKOFF: Duration = Duration::from_secs(60);

/// The pause after an attempt: doubled each time, and up to a fifth shorter or longer.
pub(crate) fn backoff(attempts: u32, random: u128) -> Duration {
    let pause = FIRST_BACKOFF.saturating_mul(1 << attempts.min(6)).min(MOST_BACKOFF);
    pause.mul_f64(0.8 + (random % 1000) as f64 / 2500.0)
}

/// The usual pause of a stream after so many attempts.
pub(crate) fn after_attempts(attempts: u32, random: u128) -> Duration {
    attempts.checked_sub(ATTEMPTS_TOLERATED).map_or(Duration::ZERO, |more| backoff(more, random))
}

/// The least pause before each of the last attempts. Together they outlast an outage of ten minutes, so jitter only
/// makes them longer. A subscription with fewer attempts than the default has chosen to give up quickly.
pub(crate) fn before_dead_letter(attempts: u32, max_attempts: u32, random: u128) -> Option<Duration> {
    if max_attempts < DEFAULT_ATTEMPTS {
        return None;
    }
    let seconds = match max_attempts.saturating_sub(attempts) {
        3 => 10,
        2 => 120,
        1 => 480,
        _ => return None,
    };
    Some(Duration::from_secs(seconds).mul_f64(1.0 + (random % 1000) as f64 / 5000.0))
}
