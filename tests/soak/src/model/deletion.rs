//! The model of the streams of one person in a bucket that keeps deleted streams.
//!
//! Clients repeat each request until its outcome is known, but an earlier copy may still be applied later. So a name is
//! *frozen* after an unknown outcome: it is neither freed nor taken again, and a late copy changes nothing.

use std::collections::BTreeSet;

use super::fail;
use crate::violation::{Violation, ViolationKind};

/// Every name and all content of a person have this text, followed by the number of the person.
pub const PERSON: &str = "Person";
/// The digits of that number.
pub const PERSON_DIGITS: usize = 6;
/// The length of a message, and the most streams of a person. A block with one message shrinks.
const MESSAGE_BYTES: usize = 128;

/// The streams of a person. Each has the first name, or is a fork of one that has.
#[derive(Debug, Clone)]
pub(crate) struct Person {
    pub(crate) number: u32,
    pub(crate) streams: Vec<Owned>,
    frozen: BTreeSet<String>,
}

/// A stream of a person.
#[derive(Debug, Clone, Default)]
pub(crate) struct Owned {
    pub(crate) name: String,
    pub(crate) is_kept: bool,
    pub(crate) content: String,
    pub(crate) snapshot: Option<String>,
    /// The number of its own appends.
    pub(crate) appends: u32,
    /// An offset that it has returned, and the length of the content before that.
    pub(crate) bookmark: Option<(String, usize)>,
}

/// A change. It names a stream by its index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Creates a stream with the first name.
    Create,
    Append(usize),
    /// Publishes a snapshot at the tail.
    Publish(usize),
    /// Forks at the tail.
    Fork(usize),
    Delete(usize),
    Undelete(usize),
    /// An undelete that must be refused, because the name is in use.
    UndeleteInUse(usize),
    UndeleteAs(usize),
}

impl Person {
    pub(crate) fn new(number: u32) -> Person {
        Person { number, streams: Vec::new(), frozen: BTreeSet::new() }
    }

    /// The beginning of all names of the person.
    pub(crate) fn prefix(&self) -> String {
        format!("{PERSON}{:0PERSON_DIGITS$}/", self.number)
    }

    pub(crate) fn first_name(&self) -> String {
        format!("{}0", self.prefix())
    }

    /// Whether a stream has another name than the first.
    pub(crate) fn has_forks(&self) -> bool {
        self.streams.iter().any(|stream| stream.name != self.first_name())
    }

    /// Whether a copy of a request may still be applied.
    pub(crate) fn has_late_copies(&self) -> bool {
        !self.frozen.is_empty()
    }

    /// Records an unknown outcome of a request that changes this name.
    pub(crate) fn freeze(&mut self, name: &str) {
        self.frozen.insert(name.to_owned());
    }

    /// Records that no copy of a request can be applied any more.
    pub(crate) fn thaw(&mut self) {
        self.frozen.clear();
    }

    /// The steps whose result is certain.
    pub(crate) fn steps(&self) -> Vec<Step> {
        let is_used = |name: &str| self.streams.iter().any(|stream| !stream.is_kept && stream.name == name);
        let (first, has_room) = (self.first_name(), self.streams.len() < MESSAGE_BYTES);
        let mut steps = Vec::new();
        steps.extend((has_room && !is_used(&first) && !self.frozen.contains(&first)).then_some(Step::Create));
        for (index, stream) in self.streams.iter().enumerate() {
            let may_change = !self.frozen.contains(&stream.name);
            if stream.is_kept {
                steps.extend(has_room.then_some(Step::UndeleteAs(index)));
                match is_used(&stream.name) {
                    true => steps.push(Step::UndeleteInUse(index)),
                    false => steps.extend(may_change.then_some(Step::Undelete(index))),
                }
            } else {
                steps.push(Step::Append(index));
                steps.extend(stream.snapshot.is_none().then_some(Step::Publish(index)));
                steps.extend(has_room.then_some(Step::Fork(index)));
                steps.extend(may_change.then_some(Step::Delete(index)));
            }
        }
        steps
    }

    /// The next message of a stream. The first one is longer by the index, so that the lengths of streams with one name differ.
    pub(crate) fn message(&self, index: usize) -> String {
        let appends = self.streams.get(index).map_or(0, |stream| stream.appends);
        let bytes = MESSAGE_BYTES + if appends == 0 { index } else { 0 };
        format!("{:.<bytes$}", format!("message {appends} of stream {index} of {}", self.prefix()))
    }

    /// Applies a step. Returns the index of the stream that it has changed or created.
    pub(crate) fn apply(&mut self, step: Step) -> usize {
        let new = self.streams.len();
        match step {
            Step::Create => {
                let stream =
                    Owned { name: self.first_name(), content: self.message(new), appends: 1, ..Owned::default() };
                self.streams.push(stream);
                new
            }
            Step::Fork(source) | Step::UndeleteAs(source) => {
                let Owned { content, snapshot, is_kept, .. } = self.streams[source].clone();
                let (name, snapshot) = (format!("{}{new}", self.prefix()), snapshot.filter(|_| is_kept));
                self.streams.push(Owned { name, content, snapshot, ..Owned::default() });
                new
            }
            Step::Append(index) => {
                let message = self.message(index);
                self.streams[index].content += &message;
                self.streams[index].appends += 1;
                index
            }
            Step::Publish(index) => {
                self.streams[index].snapshot = Some(format!("snapshot of stream {index} of {}", self.prefix()));
                index
            }
            Step::Delete(index) | Step::Undelete(index) => {
                self.streams[index].is_kept = step == Step::Delete(index);
                index
            }
            Step::UndeleteInUse(index) => index,
        }
    }

    /// Checks the names in the preview of an erasure of the person, each with whether its stream is deleted.
    pub(crate) fn check_preview(&self, mut listed: Vec<(String, bool)>) -> Result<(), Violation> {
        let mut expected: Vec<_> = self.streams.iter().map(|stream| (stream.name.clone(), stream.is_kept)).collect();
        expected.sort_unstable();
        listed.sort_unstable();
        if listed != expected {
            return fail(ViolationKind::Unexpected, format!("an erasure selects {listed:?}, not {expected:?}"));
        }
        Ok(())
    }

    /// Checks the names and lengths in the list of deleted streams.
    pub(crate) fn check_deleted(&self, mut listed: Vec<(String, usize)>) -> Result<(), Violation> {
        for stream in self.streams.iter().filter(|stream| stream.is_kept) {
            let entry = (stream.name.clone(), stream.content.len());
            let Some(at) = listed.iter().position(|listed| *listed == entry) else {
                return fail(ViolationKind::Lost, format!("the deleted stream {entry:?} is not among {listed:?}"));
            };
            listed.swap_remove(at);
        }
        match listed.first() {
            Some(entry) => fail(ViolationKind::Returned, format!("{entry:?} is listed as deleted")),
            None => Ok(()),
        }
    }
}

impl Owned {
    /// Checks what a read from this byte to the tail has returned.
    pub(crate) fn check_content(&self, from: usize, read: &str) -> Result<(), Violation> {
        let expected = &self.content[from..];
        let kind = if expected.starts_with(read) { ViolationKind::Lost } else { ViolationKind::Damaged };
        if read == expected { Ok(()) } else { fail(kind, format!("{} has {read:?}, not {expected:?}", self.name)) }
    }

    pub(crate) fn check_snapshot(&self, read: Option<String>) -> Result<(), Violation> {
        let text = format!("{} has the snapshot {read:?}, not {:?}", self.name, self.snapshot);
        if read == self.snapshot { Ok(()) } else { fail(ViolationKind::Lost, text) }
    }
}
