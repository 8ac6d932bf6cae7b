//! A value that all gateways share and change with compare-and-swap: the last record of an internal log.
//!
//! The object store can lose old records of the log. Earlier values are not needed. A lost current value is written again by a
//! gateway that remembers it. Otherwise reads fail until a user of the register starts it again.

use std::marker::PhantomData;

use parking_lot::Mutex;
use tracing::{debug, error, warn};
use ursula_common::backoff::Backoff;
use ursula_common::{Error, Offset, json};

use super::internal_log::{InternalLog, Log, LogPart};

/// Attempts of a change that conflicts with the changes of other gateways.
const ATTEMPTS_MAX: usize = 100;
/// A conflict means that another change succeeded, so the pauses only have to separate the contenders.
const CONFLICT_BACKOFF: Backoff = Backoff::from_millis(1, 64);

/// The value of a register, stored as one JSON message. The default is the value of a log without such a message.
pub(crate) trait Record: Default {
    /// Parses a message; `None` if it is no value of this register. An internal log can have messages of clients.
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
    seen: Mutex<Seen>,
    value: PhantomData<fn() -> T>,
}

/// What this gateway last found in the log, or wrote to it.
#[derive(Default)]
enum Seen {
    #[default]
    Nothing,
    Value(Versioned<Vec<u8>>),
    /// The loss was logged.
    Loss,
}

impl<T: Record, L: Log> Register<T, L> {
    /// The register in a log. `log_bytes_max` saves a trim after each write, and must exceed the largest value.
    pub(crate) fn new(log: L, log_bytes_max: Option<u64>) -> Register<T, L> {
        Register { log, log_bytes_max, seen: Mutex::default(), value: PhantomData }
    }

    /// The current value; `None` if the register does not exist.
    ///
    /// # Errors
    /// [`Error::HistoryDamaged`] if the value is lost: `until` is its version, for [`Register::start_again`]. Those of the group,
    /// and of [`Record::parse`].
    pub(crate) async fn read(&self) -> Result<Option<Versioned<T>>, Error> {
        loop {
            let (LogPart { stored, next: version }, gap_end) = match self.read_after_gaps().await {
                Err(Error::StreamNotFound | Error::StreamGone) => return Ok(None),
                read => read?,
            };

            for message in json::messages(&stored).collect::<Vec<_>>().into_iter().rev() {
                let Some(value) = T::parse(message)? else { continue };
                self.remember(message, version);
                if let Some(gap_end) = gap_end {
                    warn!(stream = self.log.name(), "the object store has lost earlier values, which are not needed");
                    self.trim(gap_end).await;
                }
                return Ok(Some(Versioned { value, version }));
            }
            if gap_end.is_none() {
                return Ok(Some(Versioned { value: T::default(), version }));
            }

            let message = self.recall(version)?;
            if self.replace_lost(version, &message).await? {
                warn!(stream = self.log.name(), "the object store has lost a value: this gateway has written it again");
            }
        }
    }

    /// The records after the last lost one, and where they begin if any is lost.
    async fn read_after_gaps(&self) -> Result<(LogPart, Option<Offset>), Error> {
        let mut gap_end = None;
        loop {
            match self.log.read(gap_end).await {
                Err(Error::HistoryDamaged { until, .. }) if Some(until.at) > gap_end => gap_end = Some(until.at),
                // Callers would take this offset for the version.
                Err(Error::HistoryDamaged { .. }) => return Err(Error::Unavailable),
                // Another gateway has trimmed the gap.
                Err(Error::OffsetGone { .. }) if gap_end.is_some() => gap_end = None,
                part => return Ok((part?, gap_end)),
            }
        }
    }

    fn remember(&self, message: &[u8], version: Offset) {
        *self.seen.lock() = Seen::Value(Versioned { value: message.to_vec(), version });
    }

    /// The message of a lost version. That of another version would undo a change, such as the replacement of a key.
    fn recall(&self, version: Offset) -> Result<Vec<u8>, Error> {
        let mut seen = self.seen.lock();
        match &*seen {
            Seen::Value(message) if message.version == version => return Ok(message.value.clone()),
            Seen::Value(_) | Seen::Nothing => {
                error!(stream = self.log.name(), "the object store has lost the value of an internal stream");
            }
            Seen::Loss => {}
        }

        *seen = Seen::Loss;
        Err(Error::HistoryDamaged { from: version.first().into(), until: version.into(), is_lost: false })
    }

    /// Replaces a lost value, unless another gateway has done that.
    ///
    /// # Errors
    /// Those of the group.
    pub(crate) async fn start_again(&self, lost_version: Offset, value: &T) -> Result<(), Error> {
        if self.replace_lost(lost_version, &value.message()).await? {
            error!(stream = self.log.name(), "an internal stream starts again without its lost value");
        }
        Ok(())
    }

    /// Returns whether this gateway was the first.
    async fn replace_lost(&self, version: Offset, message: &[u8]) -> Result<bool, Error> {
        let is_first = self.append(version, message).await?.is_some();
        if is_first {
            // The object store is repaired only once no stream needs the lost bytes.
            self.trim(version).await;
        }
        Ok(is_first)
    }

    /// Writes a value if the register has this version, or without a version if it does not exist. Returns the new version, or
    /// `None` after a conflict.
    ///
    /// # Errors
    /// Those of the group.
    pub(crate) async fn swap(&self, version: Option<Offset>, value: &T) -> Result<Option<Offset>, Error> {
        let message = value.message();
        let Some(version) = version else {
            let created = unless_conflict(self.log.create(record(&message), self.log_bytes_max).await)?;
            let Some((true, end)) = created else { return Ok(None) };
            self.remember(&message, end);
            return Ok(Some(end));
        };

        let written = self.append(version, &message).await?;
        if written.is_some() && self.log_bytes_max.is_none() {
            self.trim(version).await;
        }
        Ok(written)
    }

    async fn append(&self, version: Offset, message: &[u8]) -> Result<Option<Offset>, Error> {
        let written = unless_conflict(self.log.append(record(message), version).await)?;
        if let Some(end) = written {
            self.remember(message, end);
        }
        Ok(written)
    }

    async fn trim(&self, to: Offset) {
        if let Err(error) = self.log.trim(to).await {
            debug!(%error, "old values of a register stay until its next change");
        }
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

fn record(message: &[u8]) -> Vec<u8> {
    [message, b","].concat()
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
