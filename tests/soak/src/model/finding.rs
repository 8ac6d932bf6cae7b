//! The model of the last messages, `until`, filters, searches and lists. Each result must equal what a plain loop finds in full scans
//! of the streams, and a full scan must equal what was written.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::fail;
use crate::violation::{Violation, ViolationKind};

/// A message of a JSON stream or a record of text, as `format=records` returns it.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Entry {
    pub(crate) offset: String,
    pub(crate) next: String,
    pub(crate) time: u64,
    pub(crate) data: Value,
}

/// A filter, written without the parser of the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Filter {
    None,
    Tools,
    NoTokens,
    Errors,
    SlowTools(u64),
    ToolsOrFailures,
    CallsOf(&'static str),
    /// A city in the JSON text that a tool has returned.
    City(&'static str),
    /// A text of deltas in lower case, which are found in any case.
    Streamed(&'static str),
    Text(&'static str),
    TextInAnyCase(&'static str),
}

/// An end of a range.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Bound {
    Open,
    Offset(String),
    Time(u64),
}

/// What a read or a search asks of each stream.
#[derive(Debug, Clone)]
pub(crate) struct Question {
    pub(crate) filter: Filter,
    pub(crate) from: Bound,
    pub(crate) until: Bound,
}

/// A stream with one writer.
#[derive(Debug, Clone, Default)]
pub(crate) struct Run {
    pub(crate) is_json: bool,
    /// All messages, also inherited and trimmed ones.
    pub(crate) written: Vec<Value>,
    /// How many of them a trim may have removed.
    pub(crate) trimmed: usize,
    pub(crate) attributes: Value,
    /// The last full scan, and the tail at its end.
    pub(crate) entries: Vec<Entry>,
    pub(crate) tail: String,
}

/// Streams by name.
pub(crate) type Runs = BTreeMap<String, Run>;

/// An entry of a list, or a line of a search.
#[derive(Debug, Clone)]
pub(crate) struct Hit<T> {
    pub(crate) stream: String,
    pub(crate) maybe_repeated: bool,
    pub(crate) value: T,
}

impl Filter {
    /// Its parameters in a URL, each after a `&`.
    pub(crate) fn query(self) -> String {
        let encoded = |text: &str| text.bytes().map(|byte| format!("%{byte:02X}")).collect::<String>();
        match self {
            Filter::None => String::new(),
            Filter::Tools => "&where=/kind=tool".to_owned(),
            Filter::NoTokens => "&where=/kind!=token".to_owned(),
            Filter::Errors => "&where=/error".to_owned(),
            Filter::SlowTools(ms) => format!("&where=/kind=tool&where=/ms%3E{ms}"),
            Filter::ToolsOrFailures => "&where=/kind==[tool,failure]".to_owned(),
            Filter::CallsOf(name) => format!("&where=/calls/*/name={name}"),
            Filter::Streamed(text) => format!("&contains={}&ignore-case=true&join=deltas", encoded(text)),
            Filter::Text(text) | Filter::City(text) => format!("&contains={}", encoded(text)),
            Filter::TextInAnyCase(text) => format!("&contains={}&ignore-case=true", encoded(text)),
        }
    }

    /// Whether a message matches that follows these entries.
    fn matches(self, before: &[Entry], data: &Value) -> bool {
        let text = data.as_str().or(data["text"].as_str()).unwrap_or_default();
        match self {
            Filter::None => true,
            Filter::Tools => data["kind"] == "tool",
            Filter::NoTokens => data.is_object() && data["kind"] != "token",
            Filter::Errors => data.get("error").is_some(),
            Filter::SlowTools(ms) => data["kind"] == "tool" && data["ms"].as_u64() > Some(ms),
            Filter::ToolsOrFailures => data["kind"] == "tool" || data["kind"] == "failure",
            Filter::CallsOf(name) => data["calls"].as_array().into_iter().flatten().any(|call| call["name"] == name),
            Filter::City(city) => serde_json::from_str(data["output"].as_str().unwrap_or_default())
                .is_ok_and(|it: Value| it["city"] == city),
            Filter::Streamed(part) => data["delta"].as_str().is_some_and(|own| {
                let earlier: Vec<&str> = before.iter().rev().map_while(|entry| entry.data["delta"].as_str()).collect();
                let earlier = earlier.into_iter().rev().collect::<String>().to_lowercase();
                (earlier.clone() + &own.to_lowercase()).matches(part).count() > earlier.matches(part).count()
            }),
            Filter::Text(part) => text.contains(part),
            Filter::TextInAnyCase(part) => text.to_lowercase().contains(&part.to_lowercase()),
        }
    }
}

impl Run {
    /// Takes a full scan.
    pub(crate) fn scanned(&mut self, entries: Vec<Entry>, tail: String) -> Result<(), Violation> {
        let start = self.written.len().saturating_sub(entries.len()).min(self.trimmed);
        compare(
            &self.written[start..].iter().collect::<Vec<_>>(),
            &entries.iter().map(|it| &it.data).collect::<Vec<_>>(),
        )?;
        (self.entries, self.tail) = (entries, tail);
        Ok(())
    }

    /// Whether a time divides the records in two. In a fork, the clock of the source may have been ahead.
    pub(crate) fn has_ordered_times(&self) -> bool {
        self.entries.is_sorted_by_key(|entry| entry.time)
    }

    /// The answer to a question, oldest first.
    pub(crate) fn answer(&self, Question { filter, from, until }: &Question) -> Vec<Entry> {
        let is_reached = |bound: &Bound, entry: &Entry| match bound {
            Bound::Open => None,
            Bound::Offset(offset) => Some(entry.offset >= *offset),
            Bound::Time(time) => Some(entry.time >= *time),
        };
        let is_within =
            |entry: &&Entry| is_reached(from, entry) != Some(false) && is_reached(until, entry) != Some(true);
        let matches =
            self.entries.iter().enumerate().filter(|(at, entry)| filter.matches(&self.entries[..*at], &entry.data));
        matches.map(|(_, entry)| entry).filter(is_within).cloned().collect()
    }
}

/// Compares a result with the expected one, and names the first difference.
pub(crate) fn compare<T: PartialEq + std::fmt::Debug>(expected: &[T], found: &[T]) -> Result<(), Violation> {
    let same = expected.iter().zip(found).take_while(|(expected, found)| expected == found).count();
    let (kind, item) = match (expected.get(same), found.get(same)) {
        (None, None) => return Ok(()),
        (_, Some(item)) if found[..same].contains(item) => (ViolationKind::Twice, item),
        (_, Some(item)) if !expected.contains(item) => (ViolationKind::Invented, item),
        (Some(item), _) if !found.contains(item) => (ViolationKind::Lost, item),
        (Some(item), _) | (None, Some(item)) => (ViolationKind::Reordered, item),
    };
    let item: String = format!("{item:?}").chars().take(300).collect();
    fail(kind, format!("at {same} of {} results, with {} expected: {item}", found.len(), expected.len()))
}

/// The values of each stream, without those that a client may skip as repeated.
fn by_stream<T>(hits: Vec<Hit<T>>) -> BTreeMap<String, Vec<T>> {
    let unmarked: BTreeSet<String> =
        hits.iter().filter(|hit| !hit.maybe_repeated).map(|hit| hit.stream.clone()).collect();
    let mut streams = BTreeMap::<String, Vec<T>>::new();
    for hit in hits.into_iter().filter(|hit| !hit.maybe_repeated || !unmarked.contains(&hit.stream)) {
        streams.entry(hit.stream).or_default().push(hit.value);
    }
    streams
}

/// Checks all pages of a search.
pub(crate) fn check_search(
    runs: &Runs,
    question: &Question,
    last: Option<usize>,
    hits: Vec<Hit<Entry>>,
) -> Result<(), Violation> {
    let mut found = by_stream(hits);
    for (name, run) in runs {
        let mut expected = run.answer(question);
        if let Some(last) = last {
            expected = expected.into_iter().rev().take(last).collect();
        }
        compare(&expected, &found.remove(name).unwrap_or_default()).map_err(|violation| violation.seen(name))?;
    }
    compare(&[], &found.into_keys().collect::<Vec<_>>())
}

/// Checks all pages of a list with details. `runs` are the streams that it must have, and `changed` those of them that got an
/// append between two pages.
pub(crate) fn check_list(
    runs: &Runs,
    changed: &BTreeSet<String>,
    is_recent: bool,
    hits: Vec<Hit<Value>>,
) -> Result<(), Violation> {
    let unmarked = hits.iter().filter(|hit| !hit.maybe_repeated);
    let is_ordered = match is_recent {
        true => unmarked.rev().is_sorted_by_key(|hit| hit.value["appended_at"].as_str()),
        false => hits.is_sorted_by_key(|hit| hit.stream.clone()),
    };
    if !is_ordered {
        return fail(ViolationKind::Reordered, format!("the list is not in its order: {hits:?}"));
    }
    if let Some(hit) = hits.iter().find(|hit| hit.maybe_repeated && !changed.contains(&hit.stream)) {
        return fail(ViolationKind::Unexpected, format!("{} has moved without an append", hit.stream));
    }
    let found = by_stream(hits);
    let names = found.iter().flat_map(|(name, entries)| entries.iter().map(move |_| name));
    compare(&runs.keys().collect::<Vec<_>>(), &names.collect::<Vec<_>>())?;
    for ((name, run), entry) in runs.iter().zip(found.values().flatten()) {
        if entry["attributes"] != run.attributes || (entry["tail"] != *run.tail && !changed.contains(name)) {
            return fail(ViolationKind::Stale, format!("{entry} instead of {} and {}", run.attributes, run.tail));
        }
    }
    Ok(())
}
