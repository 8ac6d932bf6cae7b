//! Finds the selections that contain a name, without a look at the others.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound::{Excluded, Included, Unbounded};

use ursula_common::selection::Part;
use ursula_common::{BucketName, Selection};

/// Selections, each with a value.
#[derive(Debug)]
pub(crate) struct SelectionIndex<T>(HashMap<BucketName, BTreeMap<Part, Vec<(Selection, T)>>>);

impl<T> Default for SelectionIndex<T> {
    fn default() -> Self {
        SelectionIndex(HashMap::new())
    }
}

impl<T: Clone> SelectionIndex<T> {
    /// Adds a value for a selection.
    pub(crate) fn insert(&mut self, selection: &Selection, value: &T) {
        let parts = self.0.entry(selection.bucket().clone()).or_default();
        for part in selection.parts() {
            parts.entry(part.clone()).or_default().push((selection.clone(), value.clone()));
        }
    }

    pub(crate) fn remove(&mut self, selection: &Selection) {
        self.remove_where(selection, |_| true);
    }

    /// Removes some values of a selection.
    pub(crate) fn remove_where(&mut self, selection: &Selection, is_meant: impl Fn(&T) -> bool) {
        let Some(parts) = self.0.get_mut(selection.bucket()) else { return };
        for part in selection.parts() {
            if let Some(values) = parts.get_mut(part) {
                values.retain(|(other, value)| !is_meant(value) || other != selection);
                if values.is_empty() {
                    parts.remove(part);
                }
            }
        }
        if parts.is_empty() {
            self.0.remove(selection.bucket());
        }
    }

    /// The values of all selections that contain a name.
    pub(crate) fn find(&self, bucket: &str, name: &str) -> Vec<T> {
        let mut found = Vec::new();
        let Ok(bucket) = BucketName::parse(bucket) else { return found };
        let Some(parts) = self.0.get(&bucket) else { return found };
        let mut upto = Included(Part::name(name));
        while let Some((part, values)) = parts.range((Unbounded, upto)).next_back() {
            upto = if part.contains(name) {
                // A selection has no two parts that contain the same name.
                found.extend(values.iter().map(|(_, value)| value.clone()));
                Excluded(part.clone())
            } else {
                // Prefixes of the name that come before this part are also prefixes of the part.
                let common = part.text.bytes().zip(name.bytes()).take_while(|(a, b)| a == b).count();
                Included(Part::prefix(&name[..name.floor_char_boundary(common)]))
            };
        }
        found
    }
}

#[cfg(test)]
mod tests;
