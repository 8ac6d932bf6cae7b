//! Timers: changes that the server makes to a stream later, exactly once.

mod api;
mod change;
mod list;

pub(crate) use self::api::{ProducerEpoch, TimerApi, random_key};
pub use self::change::Timer;
pub use self::list::{PendingTimer, Timers};
use crate::{Error, Stream};

impl Stream {
    /// Sets a timer, in place of a pending one with this id. Does not create the stream.
    ///
    /// # Errors
    /// The stream is missing or closed, the timer is invalid or one too many, or the token does not permit appends.
    pub async fn set_timer(&self, id: &str, timer: Timer) -> Result<(), Error> {
        let key = timer.key.clone().unwrap_or_else(random_key);
        TimerApi::new(self, id).set(&timer, &key).await
    }

    /// Cancels a timer, if it is pending. The stream tells whether it had fired.
    ///
    /// # Errors
    /// The stream is missing, or the token does not permit appends.
    pub async fn cancel_timer(&self, id: &str) -> Result<(), Error> {
        self.cancel_timer_with_key(id, &random_key()).await
    }

    /// The same with an idempotency key: a later call with this id and key cancels nothing.
    ///
    /// # Errors
    /// Those of [`Stream::cancel_timer`].
    pub async fn cancel_timer_with_key(&self, id: &str, key: &str) -> Result<(), Error> {
        TimerApi::new(self, id).cancel(key).await
    }

    /// Restarts the time of an idle timer. Returns false if it is not pending.
    ///
    /// # Errors
    /// Those of [`Stream::cancel_timer`].
    pub async fn renew_timer(&self, id: &str) -> Result<bool, Error> {
        TimerApi::new(self, id).renew().await
    }
}

#[cfg(test)]
mod tests;
