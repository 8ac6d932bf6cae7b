//! The differences that were found, and how they are printed.

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use ursula_client::Offset;

use super::align::Step;
use super::fields::{self, Change, Ignored};
use super::side::{Item, Side};
use crate::format::Format;
use crate::output::print;
use crate::stream::say;
use crate::stream::sink::{as_json, json_line};
use crate::stream::terminal::{counted, printable};

/// The most characters of a value in the output for people, and how many of them come before its first difference.
const SHOWN_MAX: usize = 200;
const SHOWN_BEFORE: usize = 40;

/// What is compared.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Unit {
    Event,
    Line,
}

#[derive(Serialize)]
pub(super) struct Report {
    unit: Unit,
    /// The number of equal pairs.
    pub(super) equal: u64,
    pub(super) differences: Vec<Difference>,
    /// Whether the comparison has stopped at its limit.
    pub(super) has_more: bool,
    /// Fields to ignore.
    pub(super) proposed: Vec<String>,
    #[serde(skip)]
    limit: usize,
    #[serde(skip)]
    last_step: Step,
}

#[derive(Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(super) enum Difference {
    Changed {
        left: Shown,
        right: Shown,
        changes: Vec<Change>,
    },
    /// Consecutive items that the right side lacks, and the first of them.
    OnlyLeft {
        left: Shown,
        count: u64,
    },
    OnlyRight {
        right: Shown,
        count: u64,
    },
}

/// An item in the output. It is a copy, since the item shares the memory of a whole page.
#[derive(Serialize)]
pub(super) struct Shown {
    number: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<Offset>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "as_json")]
    data: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    base64: Option<String>,
}

impl Report {
    pub(super) fn new(unit: Unit, limit: usize) -> Report {
        let (differences, proposed) = (Vec::new(), Vec::new());

        Report { unit, equal: 0, differences, has_more: false, proposed, limit, last_step: Step::Equal }
    }

    pub(super) fn add_equal(&mut self, pairs: u64) {
        self.equal += pairs;
        self.last_step = Step::Equal;
    }

    /// Takes the items of a step from the sides.
    pub(super) fn add(&mut self, step: Step, left: &mut Side, right: &mut Side, ignored: &Ignored) {
        let left = (step != Step::OnlyRight).then(|| left.take());
        let right = (step != Step::OnlyLeft).then(|| right.take());
        let is_repeated = std::mem::replace(&mut self.last_step, step) == step;
        let is_full = self.differences.len() == self.limit;

        match (step, self.differences.last_mut()) {
            _ if self.has_more => {}
            (Step::Equal, _) => self.equal += 1,
            (_, Some(Difference::OnlyLeft { count, .. } | Difference::OnlyRight { count, .. })) if is_repeated => {
                *count += 1;
            }
            _ if is_full => self.has_more = true,
            _ => self.differences.extend(Difference::of(left.as_ref(), right.as_ref(), ignored)),
        }
    }

    /// The pointer of each change of a field.
    pub(super) fn changed_pointers(&self) -> impl Iterator<Item = &str> {
        let changes = self.differences.iter().flat_map(|difference| match difference {
            Difference::Changed { changes, .. } => changes.as_slice(),
            _ => &[],
        });

        changes.map(|change| change.pointer.as_str())
    }

    /// `advice` is the command that ignores the proposed fields.
    pub(super) fn print(&self, format: Format, ignores_fields: bool, advice: &str) {
        if format == Format::Json {
            print(json_line(self).as_bytes());
            return;
        }

        let (noun, equal) = match self.unit {
            Unit::Event if ignores_fields => {
                ("event", "apart from the ignored fields, the streams have the same events")
            }
            Unit::Event => ("event", "the streams have the same events"),
            Unit::Line => ("line", "the documents have the same text"),
        };
        let texts: Vec<String> = self.differences.iter().map(|difference| difference.text(noun)).collect();
        print(texts.join("\n").as_bytes());

        match (self.differences.len() as u64, self.has_more) {
            (0, _) => say(&format!("{equal} ({})", counted(self.equal, noun))),
            (count, false) => say(&format!("{}, {} equal", counted(count, "difference"), self.equal)),
            (count, true) => say(&format!("stopped after {}: -n shows more", counted(count, "difference"))),
        }

        if !self.proposed.is_empty() {
            say("some fields look like ids, times or counters of each run. To compare without them:");
            say(&printable(&format!("  {advice}")));
        }
    }
}

impl Difference {
    fn of(left: Option<&Item>, right: Option<&Item>, ignored: &Ignored) -> Option<Difference> {
        Some(match (left, right) {
            (Some(left), Some(right)) => {
                let changes = left.json().zip(right.json()).map(|(left, right)| fields::changes(left, right, ignored));
                Difference::Changed { left: left.into(), right: right.into(), changes: changes.unwrap_or_default() }
            }
            (Some(left), None) => Difference::OnlyLeft { left: left.into(), count: 1 },
            (None, right) => Difference::OnlyRight { right: right?.into(), count: 1 },
        })
    }

    fn text(&self, noun: &str) -> String {
        let only = |side: &str, sign: char, first: &Shown, count: u64| {
            let heading = format!("{} only on the {side}, from {}", counted(count, noun), first.place(noun));
            format!("{heading}\n{sign} {}\n", excerpt(first.text(), 0))
        };

        match self {
            Difference::OnlyLeft { left, count } => only("left", '-', left, *count),
            Difference::OnlyRight { right, count } => only("right", '+', right, *count),
            Difference::Changed { left, right, changes } => {
                let mut text = format!("{} differs from {}\n", left.place(noun), right.place(noun));

                if changes.is_empty() {
                    write_values(&mut text, "", Some(left.text()), Some(right.text()));
                }
                for Change { pointer, left, right } in changes {
                    write_values(&mut text, pointer, left.as_deref(), right.as_deref());
                }
                text
            }
        }
    }
}

impl From<&Item> for Shown {
    fn from(item: &Item) -> Shown {
        let data = item.json().map(str::to_owned);
        let base64 = data.is_none().then(|| STANDARD.encode(&item.bytes));

        Shown { number: item.number, offset: item.offset.clone(), data, base64 }
    }
}

impl Shown {
    fn text(&self) -> &str {
        self.data.as_deref().or(self.base64.as_deref()).unwrap_or_default()
    }

    fn place(&self, noun: &str) -> String {
        let offset = self.offset.as_ref().map(|offset| format!(" at {offset}"));

        format!("{noun} {}{}", self.number, offset.unwrap_or_default())
    }
}

/// Writes a line for each side that has the field.
fn write_values(text: &mut String, pointer: &str, left: Option<&str>, right: Option<&str>) {
    let pairs = left.unwrap_or_default().chars().zip(right.unwrap_or_default().chars());
    let common = pairs.take_while(|(left, right)| left == right).count();
    let skipped = if common + SHOWN_BEFORE < SHOWN_MAX { 0 } else { common - SHOWN_BEFORE };

    let label = if pointer.is_empty() { String::new() } else { format!("{}  ", excerpt(pointer, 0)) };
    for (sign, value) in [('-', left), ('+', right)] {
        if let Some(value) = value {
            writeln!(text, "{sign} {label}{}", excerpt(value, skipped)).expect("a string takes all");
        }
    }
}

/// The characters of a value after the skipped ones, as many as are shown.
fn excerpt(value: &str, skipped: usize) -> String {
    let mut letters = value.chars().skip(skipped);
    let shown: String = letters.by_ref().take(SHOWN_MAX).collect();
    let dots = |is_cut: bool| if is_cut { "…" } else { "" };

    format!("{}{}{}", dots(skipped > 0), printable(&shown), dots(letters.next().is_some()))
}
