//! Repeats the attempts of one request until it has an answer, a retry is not safe, or the patience ends.

use std::future::pending;
use std::time::Duration;

use futures_util::FutureExt;
use http::Method;
use tokio::time::{Instant, sleep, timeout};

use super::error::warn;
use super::request::{Repeat, Request};
use super::retry::{AttemptError, Next, QUICK_FOR_REFUSED_READER, Retries};
use super::{FIRST_PATIENCE, GRACE, Mode, SleepWatch, Take, Transport};
use crate::Error;

/// Timeout of a response, longer than that of a long poll at the server.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// A read of old history can be slow. After a timeout, its retry gets this much more time, or the patience if less.
const SLOW_READ_EXTRA: Duration = Duration::from_secs(120);

impl Transport {
    pub(super) async fn persist<T>(&self, url: &str, request: &Request, take: Take<T>) -> Result<T, Error> {
        let mut sleeps = self.watch_sleeps();
        let mut begin = Instant::now();
        let mut limit = RESPONSE_TIMEOUT;
        let mut retries = Retries::default();
        let (mut uncertain, mut may_hide_copy, mut has_warned) = (false, false, false);
        let mut refused = None;
        let mut needs_new_connection = self.mode == Mode::Live { after_alarm: true };

        let last = loop {
            let mut attempts = 0;
            let (token, error) = match self.shared.tokens.get(refused.as_deref(), self.patience).await {
                Ok(token) => {
                    let send = |route| {
                        attempts += 1;
                        self.checked_attempt(route, url, request, token.as_deref())
                    };
                    // The box keeps the futures of all callers small.
                    let once = self.once(request, self.route(needs_new_connection), send, take).boxed();
                    let outcome = tokio::select! {
                        biased;
                        outcome = timeout(limit, once) => outcome,
                        error = self.lost_in_sleep(request, &mut sleeps) => Ok(Err(error)),
                    };
                    match outcome {
                        Ok(Ok(taken)) => return Ok(taken),
                        Ok(Err(error)) => (token, error),
                        Err(_) => {
                            let error = AttemptError::Lost(format!("no response within {} s", limit.as_secs()));
                            if request.method == Method::GET && limit == RESPONSE_TIMEOUT {
                                limit += self.patience.min(SLOW_READ_EXTRA);
                                begin = Instant::now();
                            }
                            (token, error)
                        }
                    }
                }
                Err(why) => (None, AttemptError::NoToken(why)),
            };

            let was_copied = attempts > 1;
            uncertain |= (was_copied || error.may_be_applied()) && request.repeat != Repeat::Read;
            may_hide_copy |= error.may_follow_copy() && request.is_append();
            needs_new_connection |= error.blames_gateway();

            let can_renew = self.shared.tokens.can_renew() && refused.is_none() && !request.has_own_token();
            let pause = match error.next(request.repeat, can_renew) {
                Next::Fail => break error,
                Next::Retry(least) => self.pause(&error, least, &mut retries),
                Next::Renew => {
                    refused = Some(token.unwrap_or_default());
                    continue;
                }
            };

            let tried = sleeps.awake_since(begin) + pause;
            if !self.retries || tried > self.patience(matches!(error, AttemptError::Unreachable(_))) {
                break error;
            }
            if self.is_follower && !has_warned && tried > FIRST_PATIENCE && !self.has_responded() {
                has_warned = true;
                warn(&format!("a reader still waits for the server: {}", self.error(error, false).message()));
            }

            // A sleep ends the pause.
            _ = timeout(pause, sleeps.woke()).await;
            refused = None;
        };

        let hides_copy = may_hide_copy && last.is_turned_away();
        let error = self.error(last, uncertain);
        Err(if hides_copy { error.hiding_copy() } else { error })
    }

    /// Ends an attempt that was in flight during a sleep, if it can be repeated. Its response may have arrived meanwhile.
    async fn lost_in_sleep(&self, request: &Request, sleeps: &mut SleepWatch) -> AttemptError {
        // Without retries, only a request that may have a copy is known to be harmless to cancel.
        let is_repeated = (self.retries && !self.patience.is_zero()) || self.mode != Mode::Plain;
        if request.repeat == Repeat::Never || !is_repeated {
            return pending().await;
        }

        sleeps.woke().await;
        sleep(GRACE).await;
        AttemptError::Lost("this process was asleep".to_owned())
    }

    /// Counts a retry, and returns the time before it.
    fn pause(&self, error: &AttemptError, least: Duration, retries: &mut Retries) -> Duration {
        let is_refused_reader = matches!(self.mode, Mode::Live { .. }) && error.is_unavailable();
        if is_refused_reader && retries.is_next_quick(QUICK_FOR_REFUSED_READER) {
            // `Retry-After` speaks for one gateway, and the retry looks for another.
            return retries.pause(QUICK_FOR_REFUSED_READER, rand::random());
        }

        retries.pause(error.quick_retries(), rand::random()).max(least)
    }
}
