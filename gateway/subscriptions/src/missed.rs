//! Work that the server removed before a worker handled it: the count, and the dead letters that are not written yet.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::limits::{MISSED_LETTERS_MAX, Tally};

/// The stored size of a letter without its name.
const LETTER_BYTES: usize = 128;

/// What removed the work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Removal {
    /// The lifetime of its stream ended.
    Expired,
    /// The retention of its stream.
    Trimmed,
}

/// Consecutive events of one stream that no worker has handled.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissedWork {
    /// The stream.
    pub stream: Arc<str>,
    /// What removed them.
    pub reason: Removal,
    /// The offset before them.
    pub from: u64,
    /// The offset after them. The end of an expired stream is not known, so for that it equals `from`.
    pub until: u64,
    /// The check of the stream.
    #[serde(default, skip_serializing_if = "crate::cursors::is_zero")]
    pub check: u64,
}

/// The missed work of a subscription.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Missed {
    /// How often work was missed since a client has cleared this.
    pub(crate) count: u64,
    pub(crate) last: Option<MissedWork>,
    /// The same since the creation. It numbers the letters.
    total: u64,
    /// The letters that wait for their append, with their numbers.
    pub(crate) letters: Arc<Vec<(u64, MissedWork)>>,
}

impl Missed {
    pub(crate) fn is_empty(&self) -> bool {
        self.total == 0
    }

    /// Counts work. It gets a letter while there is room, which only ends if the dead-letter stream refuses them.
    pub(crate) fn add(&mut self, missed: Vec<MissedWork>, wants_letters: bool) {
        let mut waiting = self.tally();

        for work in missed {
            self.count += 1;
            self.total += 1;

            waiting.add(&work.stream);
            if wants_letters && !waiting.exceeds(MISSED_LETTERS_MAX) {
                Arc::make_mut(&mut self.letters).push((self.total, work.clone()));
            }
            self.last = Some(work);
        }
    }

    pub(crate) fn clear(&mut self) {
        self.count = 0;
        self.last = None;
    }

    /// Removes the letters up to this number.
    pub(crate) fn drop_letters(&mut self, until: u64) {
        Arc::make_mut(&mut self.letters).retain(|(number, _)| *number > until);
    }

    /// Removes names. The count stays.
    pub(crate) fn remove_if(&mut self, is_removed: impl Fn(&str) -> bool) {
        self.last.take_if(|work| is_removed(&work.stream));
        Arc::make_mut(&mut self.letters).retain(|(_, work)| !is_removed(&work.stream));
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.last.iter().chain(self.letters.iter().map(|(_, work)| work)).map(|work| &work.stream)
    }

    pub(crate) fn stored_bytes(&self) -> usize {
        let Tally { streams, name_bytes } = self.tally();
        LETTER_BYTES * streams + 2 * name_bytes
    }

    /// Why the subscription counts as failed. Gateways log this, so it has no name.
    pub(crate) fn reason(&self) -> Option<String> {
        let times = match self.count {
            0 => return None,
            1 => "once".to_owned(),
            count => format!("{count} times"),
        };

        let advice = "`ursula subscription update ID --clear-missed` clears this";
        Some(format!("work has expired or was trimmed before a worker handled it ({times}); {advice}"))
    }

    fn tally(&self) -> Tally {
        let name_bytes = self.letters.iter().map(|(_, work)| work.stream.len()).sum();
        Tally { streams: self.letters.len(), name_bytes }
    }
}
