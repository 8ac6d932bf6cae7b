//! The model of a stream that gets several lines with each request. Each line is a number, which no other line has.

use std::collections::{BTreeMap, BTreeSet};

use super::fail;
use crate::violation::{Violation, ViolationKind};

/// What the responses have said about a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fate {
    Refused,
    Unknown,
    Stored,
}

/// What was sent to the stream.
#[derive(Debug, Default)]
pub(crate) struct Sequences {
    fates: BTreeMap<u32, Fate>,
    /// Pairs of lines of which the second must not be stored without the first one before it.
    order: BTreeSet<(u32, u32)>,
    last_stored: Option<u32>,
}

impl Sequences {
    /// Adds the lines of one request, which may be repeats.
    pub(crate) fn add(&mut self, lines: &[(u32, Fate)]) {
        self.order.extend(self.last_stored.zip(lines.first()).map(|(last, first)| (last, first.0)));
        self.order.extend(lines.windows(2).map(|pair| (pair[0].0, pair[1].0)));

        for &(line, fate) in lines {
            let known = self.fates.entry(line).or_insert(fate);
            *known = fate.max(*known);
        }

        let stored = lines.iter().take_while(|(_, fate)| *fate == Fate::Stored);
        self.last_stored = stored.last().map(|(line, _)| *line).or(self.last_stored);
    }

    /// Checks the whole content of the stream.
    pub(crate) fn check(&self, content: &[u32]) -> Result<(), Violation> {
        let mut positions = BTreeMap::new();
        for (position, line) in content.iter().enumerate() {
            if self.fates.get(line).is_none_or(|fate| *fate == Fate::Refused) {
                return fail(ViolationKind::Invented, format!("line {line} was refused, or never sent"));
            }
            if positions.insert(line, position).is_some() {
                return fail(ViolationKind::Twice, format!("line {line}"));
            }
        }

        let is_lost = |(line, fate): &(&u32, &Fate)| **fate == Fate::Stored && !positions.contains_key(line);
        if let Some((line, _)) = self.fates.iter().find(is_lost) {
            return fail(ViolationKind::Lost, format!("line {line}"));
        }

        for (first, second) in &self.order {
            match (positions.get(first), positions.get(second)) {
                (None, Some(_)) => return fail(ViolationKind::Gap, format!("line {second} is stored without {first}")),
                (Some(one), Some(other)) if one > other => {
                    return fail(ViolationKind::Reordered, format!("line {second} is stored before {first}"));
                }
                _ => {}
            }
        }
        Ok(())
    }
}
