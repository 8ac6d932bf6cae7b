//! The stored log of a subscription, with snapshots in several records that can stop at any of them.

use super::super::*;

pub(super) struct StoredLog {
    /// The offset of the first stored byte.
    start: Offset,
    stored: Vec<u8>,
    /// A gateway that has read every record.
    follower: Log,
    /// The records of a snapshot that are still to come, the next one last, and where it has begun.
    unwritten: Vec<Event>,
    begun_at: Offset,
}

impl StoredLog {
    pub(super) fn new(state: &State) -> StoredLog {
        let (stored, follower, unwritten) = Default::default();
        let mut log = StoredLog { start: Offset(0), stored, follower, unwritten, begun_at: Offset(0) };

        log.append(&encode(&[Event::whole(state)]));
        log
    }

    pub(super) fn append(&mut self, records: &[u8]) {
        assert_eq!(self.follower.read(self.follower.at(), records), Ok(()));
        self.stored.extend(records);
    }

    /// Writes the next records of a snapshot, and trims after its last one.
    pub(super) fn compact(&mut self, state: &State, records: usize) {
        if self.follower.unfinished().is_none_or(|snapshot| snapshot.from != self.begun_at) {
            self.unwritten.clear();
        }

        if self.unwritten.is_empty() {
            let parts = Vec::from_iter(state.parts(300).map(Event::SnapshotPart));
            self.unwritten.push(Event::SnapshotEnd { parts: parts.len() as u64 });
            self.unwritten.extend(parts.into_iter().rev());
            self.unwritten.push(Event::SnapshotBegin(Box::new(state.head())));
            self.begun_at = self.follower.at();
        }

        for _ in 0..records {
            let Some(record) = self.unwritten.pop() else { return self.trim() };
            self.append(&encode(&[record]));
        }
    }

    /// The writer of the snapshot crashes.
    pub(super) fn abandon_snapshot(&mut self) {
        self.unwritten.clear();
    }

    pub(super) fn contains(&self, text: &str) -> bool {
        String::from_utf8_lossy(&self.stored).contains(text)
    }

    /// Checks that a new gateway, and one that has followed the log, have this state.
    pub(super) fn check(&self, state: &State) {
        let mut fresh = Log::default();
        assert_eq!(fresh.read(self.start, &self.stored), Ok(()));

        assert_eq!(fresh.state(), Some(state));
        assert_eq!(self.follower.state(), Some(state));
        assert_eq!((fresh.base(), fresh.unfinished()), (self.follower.base(), self.follower.unfinished()));
    }

    fn trim(&mut self) {
        let base = self.follower.base().from;

        self.stored.drain(..(base.0 - self.start.0) as usize);
        self.start = base;
    }
}
