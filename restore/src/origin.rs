//! Tells whether a restore that has let groups serve was the same as this one. The groups remember only the two numbers
//! of its [`ImportRun`], so these say where its streams came from:
//!
//! | number | high bits | low bits |
//! |---|---|---|
//! | `import` | 32: the old cluster, and whether offsets stay | 32: the state of that cluster |
//! | `attempt` | 42: the time of its newest pack if its writes were stopped and it has no damage, otherwise 0 | 22: random |
//!
//! The state of a stopped cluster still changes, because streams expire. But it gets no later commit.

use ursula_common::verb::ImportRun;
use ursula_common::{ClusterId, Millis};
use xxhash_rust::xxh3::xxh3_64;

use crate::error::RestoreError;
use crate::source::Source;

const STATE_BITS: u32 = 32;
const RANDOM_BITS: u32 = 22;

/// Where the streams of a restore come from.
#[derive(Debug, Clone, Copy)]
pub struct Origin {
    import: u64,
    stop: Option<Stop>,
}

#[derive(Debug, Clone, Copy)]
struct Stop {
    last_commit: Millis,
    newest_pack: Millis,
}

/// What a restore does with offsets, and when it copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// The old cluster may have had later records, so the streams get new offsets.
    NewOffsets,
    /// The writes of the old cluster are stopped, and the offsets stay.
    KeepOffsets,
    /// The same, with a copy that begins before the stop.
    Ahead,
}

impl Origin {
    /// That of a source as it was last read.
    pub fn of(Source { backup, damaged, .. }: &Source, mode: Mode) -> Origin {
        // A merge keeps these numbers of its last pack.
        let newest = backup.groups.iter().map(|(group, cut)| {
            let head = cut.history.objects.last().map(|object| object.head);
            (group, head.map(|head| (head.id.last, head.as_of, head.made)), cut.streams)
        });
        let state = format!("{mode:?} {:?} {damaged:?}", Vec::from_iter(newest));
        let import = source_hash(backup.cluster, mode) << STATE_BITS | short_hash(&state);

        let last_commit = backup.last_commit;
        let stop = Stop { last_commit, newest_pack: backup.made().unwrap_or_default().max(last_commit) };

        // A restore that leaves streams out has less than its source had at the stop.
        let is_whole = damaged.is_empty() && backup.damages.is_empty();
        Origin { import, stop: (backup.is_stopped() && is_whole).then_some(stop) }
    }

    /// Checks that a finished restore has all that this one would give.
    ///
    /// # Errors
    /// [`RestoreError::OtherState`] if not.
    pub fn check_covered_by(self, earlier: ImportRun) -> Result<(), RestoreError> {
        let stopped_at = Millis(earlier.attempt >> RANDOM_BITS);
        let has_only_shrunk = self.stop.is_some_and(|stop| stopped_at.0 > 0 && stop.last_commit <= stopped_at);

        let is_covered = self.is_same(earlier) || (self.has_source_of(earlier) && has_only_shrunk);
        is_covered.ok_or(RestoreError::OtherState)
    }

    /// Whether another restore was of the same cluster, and has done the same with offsets.
    pub fn has_source_of(self, other: ImportRun) -> bool {
        self.import >> STATE_BITS == other.import >> STATE_BITS
    }

    /// Whether another restore had the same plan.
    pub(crate) fn is_same(self, other: ImportRun) -> bool {
        self.import == other.import
    }

    pub(crate) fn new_run(self) -> ImportRun {
        let stopped_at = self.stop.map_or(0, |stop| stop.newest_pack.0.min(u64::MAX >> RANDOM_BITS));
        let attempt = stopped_at << RANDOM_BITS | rand::random_range(0..1 << RANDOM_BITS);

        ImportRun { import: self.import, attempt }
    }
}

fn source_hash(cluster: ClusterId, mode: Mode) -> u64 {
    short_hash(&format!("{cluster} {}", mode == Mode::NewOffsets))
}

fn short_hash(text: &str) -> u64 {
    xxh3_64(text.as_bytes()) >> STATE_BITS
}
