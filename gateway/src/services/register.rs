//! A value that all gateways share and change with compare-and-swap: the last record of an internal log.

use std::marker::PhantomData;

use tracing::debug;
use ursula_common::backoff::Backoff;
use ursula_common::{Error, Offset, json};

use super::internal_log::{InternalLog, Log, LogPart};

/// Attempts of a change that conflicts with the changes of other gateways.
const ATTEMPTS_MAX: usize = 100;
/// A conflict means that another change succeeded, so the pauses only have to separate the contenders.
const CONFLICT_BACKOFF: Backoff = Backoff::from_millis(1, 64);

/// The value of a register, stored as one JSON message. The default is the value of a log without such a message.
pub(crate) trait Record: Default {
    /// Parses a message; `None` if it is no value of this register. Earlier versions let clients append to internal logs.
    ///
    /// # Errors
    /// If it is a value of a later version, which must not be replaced.
    fn parse(message: &[u8]) -> Result<Option<Self>, Error>;

    /// The value as a message.
    fn message(&self) -> Vec<u8>;
}

/// A value, and the end of the log after it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Versioned<T> {
    pub(crate) value: T,
    pub(crate) version: Offset,
}

/// A shared value of type `T`. It exists once a gateway has written it.
pub(crate) struct Register<T, L = InternalLog> {
    log: L,
    /// The retention of the log. Without one, each write trims the earlier values.
    log_bytes_max: Option<u64>,
    value: PhantomData<fn() -> T>,
}

impl<T: Record, L: Log> Register<T, L> {
    /// The register in a log. `log_bytes_max` saves a trim after each write, and must exceed the largest value.
    pub(crate) fn new(log: L, log_bytes_max: Option<u64>) -> Register<T, L> {
        Register { log, log_bytes_max, value: PhantomData }
    }

    /// The current value; `None` if the register does not exist.
    ///
    /// # Errors
    /// Those of the group, and of [`Record::parse`].
    pub(crate) async fn read(&self) -> Result<Option<Versioned<T>>, Error> {
        let LogPart { stored, next } = match self.log.read(None).await {
            Err(Error::StreamNotFound | Error::StreamGone) => return Ok(None),
            part => part?,
        };
        let newest = json::messages(&stored).collect::<Vec<_>>().into_iter().rev();
        let value = newest.map(T::parse).find_map(Result::transpose).transpose()?;
        Ok(Some(Versioned { value: value.unwrap_or_default(), version: next }))
    }

    /// Writes a value if the register has this version, or without a version if it does not exist. Returns the new version, or
    /// `None` after a conflict.
    ///
    /// # Errors
    /// Those of the group.
    pub(crate) async fn swap(&self, version: Option<Offset>, value: &T) -> Result<Option<Offset>, Error> {
        let mut stored = value.message();
        stored.push(b',');
        let Some(version) = version else {
            let created = unless_conflict(self.log.create(stored, self.log_bytes_max).await)?;
            return Ok(created.and_then(|(is_new, end)| is_new.then_some(end)));
        };
        let written = unless_conflict(self.log.append(stored, version).await)?;
        if written.is_some()
            && self.log_bytes_max.is_none()
            && let Err(error) = self.log.trim(version).await
        {
            debug!(%error, "old values of a register stay until its next change");
        }
        Ok(written)
    }

    /// Replaces the value by what `change` makes of it, and calls `change` again after each conflict. Nothing is written if the
    /// message stays the same. Returns the value afterwards, and the second result of the last call.
    ///
    /// # Errors
    /// Those of `change`, of [`Register::read`] and of [`compare_and_swap`].
    pub(crate) async fn update<R, E: From<Error>>(
        &self,
        change: impl Fn(Option<T>) -> Result<(T, R), E>,
    ) -> Result<(T, R), E> {
        let change = &change;
        compare_and_swap(|| async move {
            let current = self.read().await?;
            let before = current.as_ref().map(|current| (current.version, current.value.message()));
            let (value, result) = change(current.map(|current| current.value))?;
            let is_stored = match before {
                Some((_, message)) if message == value.message() => true,
                before => self.swap(before.map(|(version, _)| version), &value).await?.is_some(),
            };
            Ok(is_stored.then_some((value, result)))
        })
        .await
    }
}

/// Repeats an attempt that reads, decides, and writes unless another gateway has written meanwhile. The attempt returns `None`
/// after such a conflict: see [`unless_conflict`].
///
/// # Errors
/// Those of the attempt, and [`Error::Overloaded`] after too many conflicts.
pub(crate) async fn compare_and_swap<T, E: From<Error>, F>(mut attempt: impl FnMut() -> F) -> Result<T, E>
where
    F: Future<Output = Result<Option<T>, E>>,
{
    let mut backoff = CONFLICT_BACKOFF;
    for _ in 0..ATTEMPTS_MAX {
        if let Some(result) = attempt().await? {
            return Ok(result);
        }
        backoff.wait().await;
    }
    Err(Error::Overloaded.into())
}

/// The result of a conditional write to a log; `None` if another gateway has changed, created or deleted the log first.
///
/// # Errors
/// Any other error of the write.
pub(crate) fn unless_conflict<T>(written: Result<T, Error>) -> Result<Option<T>, Error> {
    match written {
        Err(Error::OffsetMismatch { .. } | Error::StreamExists { .. } | Error::StreamNotFound | Error::StreamGone) => {
            Ok(None)
        }
        written => written.map(Some),
    }
}

#[cfg(test)]
pub(crate) mod tests;
