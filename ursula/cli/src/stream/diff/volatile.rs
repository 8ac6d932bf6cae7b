//! Finds the fields that differ between any two runs, such as ids, times and counters. Pure.

use std::collections::{BTreeMap, HashSet};

use super::fields::{self, Ignored};

/// The most values of a side that are looked at, and the most fields.
const VALUES_MAX: usize = 100_000;
const FIELDS_MAX: usize = 1000;
/// A field that occurs less often is proposed only for its name.
const OCCURRENCES_MIN: usize = 3;
/// The last words of the names of ids and times.
const TELLING_WORDS: [&str; 7] = ["id", "uuid", "ts", "time", "timestamp", "at", "date"];

/// The values of each field, on the left and on the right.
pub(super) struct Sample(BTreeMap<String, [Values; 2]>);

#[derive(Default)]
struct Values {
    hashes: HashSet<u128>,
    occurrences: usize,
    last_number: Option<i64>,
    /// How often the value was one more than the last.
    increments: usize,
}

impl Sample {
    pub(super) fn of<'a>(
        left: impl Iterator<Item = &'a str>,
        right: impl Iterator<Item = &'a str>,
        ignored: &Ignored,
    ) -> Sample {
        let mut sample = Sample(BTreeMap::new());
        sample.add(0, left, ignored);
        sample.add(1, right, ignored);

        sample
    }

    fn add<'a>(&mut self, side: usize, messages: impl Iterator<Item = &'a str>, ignored: &Ignored) {
        let mut values = 0;

        for message in messages {
            fields::walk(message, ignored, &mut |pointer, value| {
                values += 1;
                // A pattern cannot name the member `*` alone.
                if values > VALUES_MAX || pointer.is_empty() || pointer.split('/').any(|step| step == "*") {
                    return;
                }

                let pattern = pattern_of(pointer);
                if self.0.len() < FIELDS_MAX || self.0.contains_key(&pattern) {
                    self.0.entry(pattern).or_default()[side].add(value);
                }
            });
        }
    }

    /// The pointers of the fields to ignore. Inserted events make any field look unlike that of the other side, so a field needs a
    /// telling name, or changes between paired events. A counter matters only if nothing else explains many differences.
    pub(super) fn proposals<'a>(
        self,
        changed: impl Iterator<Item = &'a str>,
        has_many_differences: bool,
    ) -> Vec<String> {
        let mut changes = BTreeMap::<String, usize>::new();
        for pointer in changed {
            *changes.entry(pattern_of(pointer)).or_default() += 1;
        }
        let changes_min = if has_many_differences { 1 } else { OCCURRENCES_MIN };

        let own = self.patterns_with(|pattern, [left, right]| {
            let is_frequent = left.occurrences.min(right.occurrences) >= OCCURRENCES_MIN;
            let keeps_differing = is_frequent && changes.get(pattern).is_some_and(|count| *count >= changes_min);

            left.is_unlike(right) && (keeps_differing || has_telling_name(pattern))
        });

        if own.is_empty() && has_many_differences {
            return self.patterns_with(|_, sides| sides.iter().all(Values::is_counter));
        }
        own
    }

    fn patterns_with(&self, is_wanted: impl Fn(&str, &[Values; 2]) -> bool) -> Vec<String> {
        let wanted = self.0.iter().filter(|(pattern, sides)| is_wanted(pattern, sides));

        wanted.map(|(pattern, _)| pattern.clone()).collect()
    }
}

impl Values {
    fn add(&mut self, value: &str) {
        let number = value.parse::<i64>().ok();
        let follows = number.is_some() && self.last_number.and_then(|last| last.checked_add(1)) == number;

        self.hashes.insert(fields::hash("", value));
        self.occurrences += 1;
        self.increments += usize::from(follows);
        self.last_number = number;
    }

    /// Whether both sides have values, and share at most a tenth of them.
    fn is_unlike(&self, other: &Values) -> bool {
        let fewer = self.hashes.len().min(other.hashes.len());
        let shared = self.hashes.intersection(&other.hashes).count();

        fewer > 0 && shared * 10 <= fewer
    }

    fn is_counter(&self) -> bool {
        self.occurrences >= OCCURRENCES_MIN && self.increments + 1 == self.occurrences
    }
}

/// The pointer with `*` for each index.
fn pattern_of(pointer: &str) -> String {
    let is_index = |step: &str| !step.is_empty() && step.bytes().all(|byte| byte.is_ascii_digit());

    pointer.split('/').map(|step| if is_index(step) { "*" } else { step }).collect::<Vec<_>>().join("/")
}

/// Whether the last word of a pointer, as in `/run_id` or `/createdAt`, is that of an id or a time.
fn has_telling_name(pointer: &str) -> bool {
    let last_word = pointer.rfind(|letter: char| !letter.is_ascii_lowercase()).map_or(pointer, |at| &pointer[at..]);
    let last_word = last_word.trim_start_matches(['/', '_', '-']).to_ascii_lowercase();

    TELLING_WORDS.contains(&last_word.as_str()) || pointer.ends_with("ID")
}
