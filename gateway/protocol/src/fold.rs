//! Folds: requests that push, list and remove them, requests for the states that they compute, and the table in which a
//! bucket keeps them.

pub mod events;
mod preview;
pub(crate) mod response;
mod state;

use serde::{Deserialize, Serialize};
use ursula_common::BucketName;
use ursula_common::limits::{FOLDS_MAX, STREAM_NAME_BYTES_MAX};
use ursula_common::name::is_internal;

pub use crate::fold_name::{FoldName, chosen};
use crate::headers::{self, STREAM_FOLD};
use crate::{ProtocolError, query};
pub use preview::PreviewParts;
pub use state::{StateId, StateParts};

/// The head of a request that pushes a fold. The body is a module, or the text of a built-in fold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PushFoldParts {
    /// The bucket.
    pub bucket: BucketName,
    /// The name of the fold. An existing fold is replaced.
    pub name: FoldName,
    /// The streams of the fold: all whose names begin with this. `None`: those that choose it.
    pub prefix: Option<String>,
    /// Whether the fold skips an event that it refuses, instead of stopping there.
    pub skip_refused: bool,
}

impl PushFoldParts {
    pub(crate) fn parse(bucket: BucketName, name: FoldName, text: Option<&str>) -> Result<Self, ProtocolError> {
        let wrong = |problem| ProtocolError::InvalidQuery { name: "prefix", problem };
        let prefix = query::text(text, "prefix")?;
        let skip_refused = query::boolean("skip-refused", query::text(text, "skip-refused")?)?;
        match (&prefix, query::text(text, "opt-in")?.as_deref()) {
            // With a default, a new version that is pushed without its prefix would apply to other streams.
            (None, None) => Err(wrong(
                "is missing: send what the names of the streams begin with, prefix= for all streams, or \
                 opt-in=true for streams that choose the fold",
            )),
            (Some(prefix), None) if prefix.len() > STREAM_NAME_BYTES_MAX => {
                Err(wrong("is longer than a stream name can be"))
            }
            (Some(_), None) | (None, Some("true")) => Ok(PushFoldParts { bucket, name, prefix, skip_refused }),
            (_, Some(_)) => {
                Err(ProtocolError::InvalidQuery { name: "opt-in", problem: "must be true, and excludes prefix" })
            }
        }
    }
}

/// Whether the query of a trim lets it remove events whose effect on the state cannot be saved.
///
/// # Errors
/// [`ProtocolError::InvalidQuery`].
pub fn may_lose_state(text: Option<&str>) -> Result<bool, ProtocolError> {
    query::boolean("lose-state", query::text(text, "lose-state")?)
}

/// A fold of a bucket, as the table has it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoldEntry {
    /// The name.
    pub name: String,
    /// The names of its streams begin with this. `None` for an opt-in fold, which streams choose.
    pub prefix: Option<String>,
    /// What identifies the program and its version: the text of a built-in fold, or the digest of a module.
    pub version: String,
    /// Names the stream with the module. `None` for a built-in fold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub module: Option<String>,
    /// See [`PushFoldParts::skip_refused`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_refused: bool,
}

impl FoldEntry {
    /// Whether the fold may compute the state of this stream. Internal streams have no state, because they contain secrets.
    fn admits(&self, stream: &str) -> bool {
        !is_internal(stream) && self.prefix.as_ref().is_none_or(|prefix| stream.starts_with(prefix))
    }
}

/// All folds of a bucket. Each change is stored as a whole table, so the last message of its stream is enough.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoldTable {
    /// In the order of their names.
    pub folds: Vec<FoldEntry>,
}

impl FoldTable {
    /// Parses a stored table.
    pub fn parse(message: &[u8]) -> Option<FoldTable> {
        serde_json::from_slice(message).ok()
    }

    /// The table as a JSON message.
    pub fn message(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("texts are always valid in JSON")
    }

    /// The fold with this name.
    pub fn get(&self, name: &str) -> Option<&FoldEntry> {
        self.folds.iter().find(|fold| fold.name == name)
    }

    /// The fold of a stream: the one that it has [`chosen`], or without a choice the one with the longest matching prefix.
    pub fn select(&self, stream: &str, chosen: Option<&str>) -> Option<&FoldEntry> {
        let is_candidate = |fold: &&FoldEntry| chosen.map_or(fold.prefix.is_some(), |name| fold.name == name);
        let matching = self.folds.iter().filter(is_candidate).filter(|fold| fold.admits(stream));
        matching.max_by_key(|fold| fold.prefix.as_ref().map(String::len))
    }

    /// Checks that a new stream may choose this fold.
    ///
    /// # Errors
    /// If there is no such fold, or its prefix excludes the stream.
    pub fn check_choice(&self, stream: &str, fold: &FoldName) -> Result<(), ProtocolError> {
        match self.get(fold.as_str()).ok_or(ProtocolError::FoldNotFound)?.admits(stream) {
            true => Ok(()),
            false => Err(headers::invalid(STREAM_FOLD, "names a fold for another prefix: push one with opt-in=true")),
        }
    }

    /// Adds a fold, or replaces the one with its name. Returns the replaced one.
    ///
    /// # Errors
    /// If the table is full, or another fold has the same prefix.
    pub fn put(&mut self, entry: FoldEntry) -> Result<Option<FoldEntry>, ProtocolError> {
        let mut others = self.folds.iter().filter(|fold| fold.prefix.is_some() && fold.name != entry.name);
        if let Some(other) = others.find(|fold| fold.prefix == entry.prefix) {
            return Err(ProtocolError::FoldPrefixTaken { name: other.name.clone() });
        }
        match self.folds.binary_search_by(|fold| fold.name.cmp(&entry.name)) {
            Ok(at) => Ok(Some(std::mem::replace(&mut self.folds[at], entry))),
            Err(_) if self.folds.len() >= FOLDS_MAX => Err(ProtocolError::TooManyFolds),
            Err(at) => {
                self.folds.insert(at, entry);
                Ok(None)
            }
        }
    }

    /// Removes a fold.
    pub fn remove(&mut self, name: &str) -> Option<FoldEntry> {
        let at = self.folds.iter().position(|fold| fold.name == name)?;
        Some(self.folds.remove(at))
    }
}

#[cfg(test)]
mod tests;
