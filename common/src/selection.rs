//! The streams of a bucket that a reader follows together: names, and all names that begin with a prefix. A name need
//! not exist.

use crate::BucketName;

/// Streams of one bucket. Equal selections contain the same names.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Selection {
    bucket: BucketName,
    /// Sorted. No part contains another one.
    parts: Vec<Part>,
}

/// One name, or the names that begin with a prefix. The order is that of the names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Part {
    /// The name or the prefix.
    pub text: String,
    /// Whether only the stream with exactly this name belongs to the part.
    pub is_name: bool,
}

impl Part {
    /// The names that begin with `text`.
    pub fn prefix(text: impl Into<String>) -> Part {
        Part { text: text.into(), is_name: false }
    }

    /// One name.
    pub fn name(text: impl Into<String>) -> Part {
        Part { text: text.into(), is_name: true }
    }

    /// Whether a name belongs to this part.
    pub fn contains(&self, name: &str) -> bool {
        if self.is_name { self.text == name } else { name.starts_with(&self.text) }
    }
}

impl Selection {
    /// The union of `parts`, in any order.
    pub fn new(bucket: BucketName, mut parts: Vec<Part>) -> Selection {
        // A prefix comes before all names and prefixes that it contains.
        parts.sort_unstable();
        parts.dedup_by(|part, before| before.contains(&part.text));
        Selection { bucket, parts }
    }

    /// The bucket.
    pub fn bucket(&self) -> &BucketName {
        &self.bucket
    }

    /// The parts in the order of their names. No part contains another one.
    pub fn parts(&self) -> &[Part] {
        &self.parts
    }

    /// Whether a name of the bucket is selected.
    pub fn contains(&self, name: &str) -> bool {
        self.part_with(name).is_some()
    }

    /// Whether all names of a part are selected.
    pub fn covers(&self, part: &Part) -> bool {
        self.part_with(&part.text).is_some_and(|own| part.is_name || !own.is_name)
    }

    fn part_with(&self, name: &str) -> Option<&Part> {
        // Everything between a prefix and a name that begins with it belongs to the prefix. So only the last part that
        // is not after the name can contain it.
        let after = self.parts.partition_point(|part| *part.text <= *name);
        after.checked_sub(1).map(|last| &self.parts[last]).filter(|part| part.contains(name))
    }
}

#[cfg(test)]
mod tests;
