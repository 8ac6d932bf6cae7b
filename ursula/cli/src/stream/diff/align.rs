//! Puts the events of two streams side by side after a difference. Pure.
//!
//! A shortest edit script needs both streams whole, and quadratic time if they have little in common. This looks for the nearest
//! place where they agree again, in time that is linear in the distance to it.

use std::collections::HashMap;
use std::hash::Hash;

/// The most events of one side in which an agreement is looked for.
pub(super) const WINDOW_MAX: usize = 10_000;

/// The number of equal events in a row that are an agreement. A single one is often chance, such as the token "the".
const RUN: usize = 3;

/// What an event is compared by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Key {
    /// The same for equal events.
    pub(super) content: u128,
    /// The same for events of one type.
    pub(super) shape: u128,
}

/// The next events of one side.
pub(super) struct Window {
    pub(super) keys: Vec<Key>,
    /// Whether the side ends with them.
    pub(super) is_last: bool,
}

/// What happens to the next event of one side, or of both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Equal,
    Changed,
    OnlyLeft,
    OnlyRight,
}

/// The steps up to the nearest agreement, if the windows have one. They must begin with a difference.
pub(super) fn until_agreement(left: &Window, right: &Window) -> Option<Vec<Step>> {
    let (left_contents, right_contents) = (left.contents(), right.contents());
    let left_run = |at| run_at(&left_contents, at, left.is_last);
    let right_run = |at| run_at(&right_contents, at, right.is_last);
    let (left_end, right_end) = nearest_equal(left_run, right_run)?;

    Some(by_content(&left.keys[..left_end], &right.keys[..right_end]))
}

/// The steps for all events of windows that have no agreement.
pub(super) fn all(left: &Window, right: &Window) -> Vec<Step> {
    by_content(&left.keys, &right.keys)
}

impl Window {
    fn contents(&self) -> Vec<u128> {
        self.keys.iter().map(|key| key.content).collect()
    }
}

/// The events from a place on that must be equal for an agreement. At the end of a side, they are fewer.
fn run_at(contents: &[u128], at: usize, is_last: bool) -> Option<&[u128]> {
    contents.get(at..at + RUN).or_else(|| contents.get(at..).filter(|_| is_last))
}

/// The nearest places of two sequences that have the same item. The same place on both sides is preferred.
fn nearest_equal<T: Hash + Eq + Copy>(
    left: impl Fn(usize) -> Option<T>,
    right: impl Fn(usize) -> Option<T>,
) -> Option<(usize, usize)> {
    let (mut left_seen, mut right_seen) = (HashMap::new(), HashMap::new());

    for at in 0.. {
        let (left_item, right_item) = (left(at), right(at));
        if left_item == right_item {
            return left_item.map(|_| (at, at));
        }

        if let Some(item) = left_item {
            if let Some(&earlier) = right_seen.get(&item) {
                return Some((at, earlier));
            }
            left_seen.entry(item).or_insert(at);
        }

        if let Some(item) = right_item {
            if let Some(&earlier) = left_seen.get(&item) {
                return Some((earlier, at));
            }
            right_seen.entry(item).or_insert(at);
        }
    }

    None
}

/// Pairs equal events, and between them events of one type.
fn by_content(left: &[Key], right: &[Key]) -> Vec<Step> {
    pair_by(left, right, |key| key.content, |left, right| pair_by(left, right, |key| key.shape, in_order))
}

/// Pairs the events that have the same `part`, and leaves the gaps between them to `fill`.
fn pair_by(
    mut left: &[Key],
    mut right: &[Key],
    part: fn(&Key) -> u128,
    fill: impl Fn(&[Key], &[Key]) -> Vec<Step>,
) -> Vec<Step> {
    let mut steps = Vec::new();

    while let Some((left_at, right_at)) = nearest_equal(|at| left.get(at).map(part), |at| right.get(at).map(part)) {
        steps.extend(fill(&left[..left_at], &right[..right_at]));
        steps.push(if left[left_at].content == right[right_at].content { Step::Equal } else { Step::Changed });

        (left, right) = (&left[left_at + 1..], &right[right_at + 1..]);
    }

    steps.extend(fill(left, right));
    steps
}

/// Pairs events that have nothing in common.
fn in_order(left: &[Key], right: &[Key]) -> Vec<Step> {
    let step = |at| match (left.get(at), right.get(at)) {
        (Some(_), Some(_)) => Step::Changed,
        (Some(_), None) => Step::OnlyLeft,
        (None, _) => Step::OnlyRight,
    };

    (0..left.len().max(right.len())).map(step).collect()
}

#[cfg(test)]
mod tests;
