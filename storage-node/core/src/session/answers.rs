//! The answers of a session, by the numbers of their ops. Ops nearly always arrive in order, so this is a queue.

use std::collections::VecDeque;

use crate::Answer;

/// Room for so many answers is not worth freeing.
const SPARE_ANSWERS: usize = 32;

/// In the order of the numbers, which may have gaps.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Answers(VecDeque<(u64, Answer)>);

impl Answers {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&u64, &Answer)> {
        self.0.iter().map(|(seq, answer)| (seq, answer))
    }

    pub(crate) fn insert(&mut self, seq: u64, answer: Answer) {
        match self.find(seq) {
            Ok(index) => self.0[index].1 = answer,
            Err(index) if index == self.0.len() => self.0.push_back((seq, answer)),
            Err(index) => self.0.insert(index, (seq, answer)),
        }
    }

    pub(super) fn get(&self, seq: u64) -> Option<&Answer> {
        Some(&self.0[self.find(seq).ok()?].1)
    }

    pub(super) fn remove(&mut self, seq: u64) {
        if let Ok(index) = self.find(seq) {
            self.0.remove(index);
        }
    }

    pub(super) fn remove_before(&mut self, seq: u64) {
        let (Ok(count) | Err(count)) = self.find(seq);
        self.0.drain(..count);

        // A session may stay for long after a burst.
        if self.0.capacity() > 4 * (count + self.0.len()) + SPARE_ANSWERS {
            self.0.shrink_to_fit();
        }
    }

    fn find(&self, seq: u64) -> Result<usize, usize> {
        if self.0.back().is_none_or(|(last, _)| *last < seq) {
            return Err(self.0.len());
        }
        self.0.binary_search_by_key(&seq, |(known, _)| *known)
    }
}
