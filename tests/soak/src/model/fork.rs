//! The model of a family: a stream, its forks, and their forks. One client changes it step by step, so each member has a known
//! content, whatever has become of its sources.

use std::collections::BTreeSet;

use rand::seq::IndexedRandom as _;
use rand::{Rng, RngExt as _};

use super::fail;
use crate::violation::{Violation, ViolationKind};

/// The size of each record, so that the number of a record gives its offset.
pub(crate) const RECORD_BYTES: usize = 32;
const MEMBERS_MAX: usize = 10;

/// A stream and all that descend from it, the oldest first.
#[derive(Debug, Clone)]
pub(crate) struct Family {
    number: usize,
    /// Whether its bucket keeps deleted streams.
    pub(crate) keeps_deleted: bool,
    pub(crate) members: Vec<Member>,
    /// Names that must stay as they are, because a late copy of a request may arrive, or because two members have them.
    frozen: BTreeSet<String>,
}

/// One stream of a family.
#[derive(Debug, Clone)]
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) presence: Presence,
    /// The index of its source.
    pub(crate) source: Option<usize>,
    /// All records, also inherited and trimmed ones.
    pub(crate) content: String,
    /// The number of bytes that are trimmed.
    pub(crate) earliest: usize,
    /// The number of its own records.
    pub(crate) appends: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    Live,
    /// It was deleted, and can come back.
    Kept,
    Gone,
}

/// What happens to a member. Offsets are numbers of bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Append,
    /// A new member inherits the bytes up to `at`. The request names `anchor`, and the rest as a sub-offset.
    Fork {
        anchor: usize,
        at: usize,
    },
    Trim(usize),
    Delete,
    Undelete,
    /// A new member is a fork at the tail of a kept one.
    UndeleteAs,
}

impl Family {
    /// A family with one empty stream.
    pub(crate) fn new(number: usize, keeps_deleted: bool) -> Family {
        let first = Member {
            name: format!("{number}/0"),
            presence: Presence::Live,
            source: None,
            content: String::new(),
            earliest: 0,
            appends: 0,
        };
        Family { number, keeps_deleted, members: vec![first], frozen: BTreeSet::new() }
    }

    /// A possible step, and the index of its member; `None` if nothing is possible any more.
    pub(crate) fn draw(&self, random: &mut impl Rng) -> Option<(usize, Step)> {
        let has_room = self.members.len() < MEMBERS_MAX;
        let mut steps = Vec::new();
        for (index, member) in self.members.iter().enumerate() {
            let is_frozen = self.frozen.contains(&member.name);
            let is_newest = index + 1 == self.members.len();
            let mut offer = |step, weight: u32| steps.push((index, step, weight));
            match member.presence {
                Presence::Live if member.content.is_empty() => offer(Step::Append, 1),
                Presence::Live => {
                    offer(Step::Append, if is_newest { 10 } else { 1 });
                    offer(Step::Trim(member.boundary_from(member.earliest, random)), if is_newest { 1 } else { 3 });
                    offer(Step::Delete, u32::from(!is_frozen && !is_newest));
                    if has_room {
                        offer(member.fork(random), if is_newest { 8 } else { 1 });
                    }
                }
                Presence::Kept => {
                    offer(Step::Undelete, u32::from(!is_frozen));
                    offer(Step::UndeleteAs, u32::from(has_room));
                }
                Presence::Gone => {}
            }
        }

        let (index, step, _) = steps.choose_weighted(random, |(_, _, weight)| *weight).ok()?;
        Some((*index, *step))
    }

    /// Takes a step. Returns the index of the member that it has changed or added.
    pub(crate) fn apply(&mut self, index: usize, step: Step) -> usize {
        let member = &mut self.members[index];
        match step {
            Step::Append => {
                let text = format!("family {} member {index} #{}", self.number, member.appends);
                member.content += &format!("{text:.<RECORD_BYTES$}");
                member.appends += 1;
            }
            Step::Trim(to) => member.earliest = to,
            Step::Delete if self.keeps_deleted => member.presence = Presence::Kept,
            Step::Delete => member.presence = Presence::Gone,
            Step::Undelete => member.presence = Presence::Live,
            Step::Fork { at, .. } => return self.add_fork(index, at),
            Step::UndeleteAs => {
                let tail = member.content.len();
                return self.add_fork(index, tail);
            }
        }
        index
    }

    fn add_fork(&mut self, source: usize, at: usize) -> usize {
        let index = self.members.len();
        let name = self.take_name(index, source);

        let Member { content, earliest, .. } = &self.members[source];
        let (content, earliest) = (content[..at].to_owned(), *earliest);
        let source = Some(source);
        self.members.push(Member { name, presence: Presence::Live, source, content, earliest, appends: 0 });
        index
    }

    /// The name of a new member. Every third one takes that of a kept member, if there is one.
    fn take_name(&mut self, index: usize, source: usize) -> String {
        let is_free = |member: &&Member| {
            member.presence == Presence::Kept
                && member.name != self.members[source].name
                && !self.frozen.contains(&member.name)
        };
        let Some(kept) = self.members.iter().find(is_free).filter(|_| index.is_multiple_of(3)) else {
            return format!("{}/{index}", self.number);
        };

        self.frozen.insert(kept.name.clone());
        kept.name.clone()
    }

    /// Notes that a copy of a request for a member may still arrive.
    pub(crate) fn freeze(&mut self, index: usize) {
        self.frozen.insert(self.members[index].name.clone());
    }

    /// The sources of a member, the nearest first.
    pub(crate) fn sources(&self, index: usize) -> Vec<&Member> {
        let source_of = |member: &Member| member.source.map(|source| &self.members[source]);
        std::iter::successors(source_of(&self.members[index]), |member| source_of(member)).collect()
    }

    /// Whether a member has inherited records, through a fork, that all its sources have trimmed.
    pub(crate) fn outlasts_trims(&self, index: usize) -> bool {
        let (member, sources) = (&self.members[index], self.sources(index));
        let Some(first) = sources.last().filter(|_| sources.len() >= 2) else { return false };
        let record = member.earliest..member.earliest + RECORD_BYTES;
        let is_inherited = member.content.get(record.clone()).is_some_and(|own| first.content.get(record) == Some(own));
        is_inherited && sources.iter().all(|source| source.earliest > member.earliest)
    }

    /// Checks a stream after a restore that may lack the last steps: it is an earlier state of a member with this name.
    pub(crate) fn check_earlier(&self, name: &str, earliest: usize, content: &str) -> Result<(), Violation> {
        let was_so = |member: &Member| {
            // The sources may already have dropped what a deleted member needed.
            let has_beginning = earliest <= member.earliest || member.presence == Presence::Gone;
            has_beginning && member.content.get(earliest..earliest + content.len()) == Some(content)
        };
        if self.members.iter().filter(|member| member.name == name).any(was_so) {
            return Ok(());
        }
        fail(ViolationKind::Lost, format!("{name} never had {content:?} from {earliest} on: {self:?}"))
    }
}

impl Member {
    /// Checks where the stream begins, and all that follows.
    pub(crate) fn check(&self, earliest: usize, content: &str) -> Result<(), Violation> {
        if earliest == self.earliest && content == &self.content[self.earliest..] {
            return Ok(());
        }
        fail(ViolationKind::Lost, format!("{content:?} from {earliest} on, instead of {self:?}"))
    }

    /// Half of the forks begin at the tail, and the others anywhere, also among inherited records.
    fn fork(&self, random: &mut impl Rng) -> Step {
        let tail = self.content.len();
        let anchor = if random.random() { tail } else { self.boundary_from(self.earliest, random) };
        let at = if random.random() { anchor } else { self.boundary_from(anchor, random) };
        Step::Fork { anchor, at }
    }

    fn boundary_from(&self, first: usize, random: &mut impl Rng) -> usize {
        random.random_range(first / RECORD_BYTES..=self.content.len() / RECORD_BYTES) * RECORD_BYTES
    }
}
