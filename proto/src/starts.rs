//! Start counters of data directories. Storage nodes exchange them to detect an outdated copy of a directory that was
//! put back.
//!
//! Each start of a process on a directory takes the next number, and so does a process that runs for a long time. A
//! random number distinguishes a start from one on a copy of the directory. The counters travel as metadata beside a
//! [`Handshake`](crate::Handshake).

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use tonic::metadata::{MetadataMap, MetadataValue};

const OWN: &str = "ursula-starts";
const SEEN: &str = "ursula-starts-seen";
/// Process runs of the sender that are sent. The receiver can only compare a counter that lies in one of them.
const OWN_MAX: usize = 16;
/// Other directories whose counters are sent.
const SEEN_MAX: usize = 64;

/// A position of the start counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Start {
    /// The value of the counter.
    pub number: u64,
    /// Drawn when the process started.
    pub random: u64,
}

/// A run of a process on a data directory, with the numbers that it took.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProcessRun {
    /// The first number.
    pub first: u64,
    /// The last number so far.
    pub last: u64,
    /// Drawn when the process started.
    pub random: u64,
}

/// The start counters that a node knows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Starts {
    /// Runs on its own directory, the newest first; empty if its release has no counter.
    pub own: Vec<ProcessRun>,
    /// The last known position of every other directory.
    pub seen: BTreeMap<u64, Start>,
}

impl ProcessRun {
    /// The last position of the run.
    pub fn newest(&self) -> Start {
        Start { number: self.last, random: self.random }
    }
}

impl Starts {
    /// Whether a directory with these runs includes the position `known`. If not, it is an outdated copy.
    pub fn remember(own: &[ProcessRun], known: Start) -> bool {
        let Some(newest) = own.first() else { return true };
        // Runs before those in the list cannot be compared.
        let then = own.iter().find(|run| (run.first..=run.last).contains(&known.number));
        known.number <= newest.last && then.is_none_or(|run| run.random == known.random)
    }

    /// Writes the newest runs and positions into the metadata of a request or a response.
    pub fn write(&self, metadata: &mut MetadataMap) {
        let (own, seen) = self.to_texts();
        for (key, text) in [(OWN, own), (SEEN, seen)] {
            metadata.insert(key, MetadataValue::try_from(text).expect("invariant: digits are ASCII"));
        }
    }

    /// Reads the result of [`Starts::write`]; empty if it is missing or invalid.
    pub fn read(metadata: &MetadataMap) -> Starts {
        let text = |key: &str| metadata.get(key).and_then(|value| value.to_str().ok()).unwrap_or_default();
        Starts::from_texts(text(OWN), text(SEEN)).unwrap_or_default()
    }

    /// Formats the newest runs and positions as two texts.
    pub fn to_texts(&self) -> (String, String) {
        let own: Vec<String> = self.own.iter().take(OWN_MAX).map(ProcessRun::to_string).collect();
        let seen = self.seen.iter().take(SEEN_MAX).map(|(directory, start)| format!("{directory:016x}={start}"));
        (own.join(","), seen.collect::<Vec<_>>().join(","))
    }

    /// Parses the result of [`Starts::to_texts`].
    pub fn from_texts(own: &str, seen: &str) -> Option<Starts> {
        let parts = |text: &str| text.split(',').filter(|part| !part.is_empty()).map(str::to_owned).collect::<Vec<_>>();
        let pair = |part: &String| {
            let (directory, start) = part.split_once('=')?;
            Some((u64::from_str_radix(directory, 16).ok()?, start.parse().ok()?))
        };
        let own = parts(own).iter().map(|part| part.parse().ok()).collect::<Option<_>>()?;
        Some(Starts { own, seen: parts(seen).iter().map(pair).collect::<Option<_>>()? })
    }
}

impl fmt::Display for Start {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:016x}", self.number, self.random)
    }
}

impl fmt::Display for ProcessRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{:016x}", self.first, self.last, self.random)
    }
}

impl FromStr for Start {
    type Err = ();

    fn from_str(text: &str) -> Result<Start, ()> {
        let (number, random) = text.split_once('-').ok_or(())?;
        let number = number.parse().map_err(drop)?;
        Ok(Start { number, random: u64::from_str_radix(random, 16).map_err(drop)? })
    }
}

impl FromStr for ProcessRun {
    type Err = ();

    fn from_str(text: &str) -> Result<ProcessRun, ()> {
        let (first, newest) = text.split_once('-').ok_or(())?;
        let Start { number: last, random } = newest.parse()?;
        Ok(ProcessRun { first: first.parse().map_err(drop)?, last, random })
    }
}

#[cfg(test)]
mod tests;
