//! Correct responses pass the models, and planted errors do not.

mod deletion;
mod finding;
mod fork;
mod quota;
mod selection;
mod sequence;
mod state;
mod subscription;
mod timer;

use super::*;
use crate::violation::ViolationKind::*;

/// The offset after a number of messages, in every stream of these tests.
fn at(index: usize) -> Position {
    Position { number: 7, index }
}

fn named(name: &str) -> NewStream {
    NewStream { name: name.to_owned(), ..NewStream::default() }
}

fn kind<T>(result: Result<T, Violation>) -> Option<ViolationKind> {
    result.err().map(|violation| violation.kind)
}

impl History {
    /// Creates a stream with this number of own messages.
    fn create(&mut self, new: NewStream, messages: usize) -> StreamId {
        let id = self.create_sent(new);
        self.done(id, Some(at(self.streams[id].len()))).unwrap();
        (0..messages).for_each(|_| self.append(id));
        id
    }

    fn append(&mut self, id: StreamId) {
        self.append_sent(id);
        self.done(id, Some(at(self.streams[id].len()))).unwrap();
    }

    fn delete(&mut self, id: StreamId) {
        self.delete_sent(id);
        self.done(id, None).unwrap();
    }

    fn trim(&mut self, id: StreamId, before: usize, publishes_state: bool) {
        self.trim_sent(id, before, publishes_state);
        self.begins(id, before).unwrap();
        self.done(id, None).unwrap();
    }

    /// A message as readers get it. Its commit time is ten times its number.
    fn record(&self, id: StreamId, index: usize) -> Record {
        let message = self.streams[id].messages[index];
        let data = serde_json::from_str(&History::text(message)).unwrap();
        Record { offset: at(index), next: at(index + 1), time: Some(10 * message as u64), data }
    }

    /// Lets a reader see the times of all messages of a stream.
    fn read(&mut self, id: StreamId) {
        for index in 0..self.streams[id].len() {
            self.identify(&self.record(id, index)).unwrap();
        }
    }
}

#[test]
fn every_message_has_the_same_size() {
    assert_eq!([0, 99_999].map(|message| History::text(message).len() as u64 + 1), [MESSAGE_BYTES; 2]);
}

#[test]
fn reports_records_that_were_not_sent_like_this() {
    let mut history = History::default();
    let id = history.create(named("a"), 2);
    let record = history.record(id, 1);
    assert_eq!(history.identify(&record), Ok(id));
    assert_eq!(kind(history.identify(&Record { offset: at(0), ..record.clone() })), Some(Gap));
    assert_eq!(kind(history.identify(&Record { time: Some(1), ..record.clone() })), Some(Damaged));
    let data = serde_json::from_str(&History::text(2)).unwrap();
    assert_eq!(kind(history.identify(&Record { data, ..record })), Some(Invented));
}

#[test]
fn reports_a_wrong_tail_and_a_beginning_without_a_trim() {
    let mut history = History::default();
    let id = history.create(named("a"), 2);
    assert_eq!(kind(history.done(id, Some(at(3)))), Some(Gap));
    assert_eq!(kind(history.begins(id, 1)), Some(Lost));
}
