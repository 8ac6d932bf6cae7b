//! How often each folder was passed over while it had a free stream.

use std::collections::{BTreeMap, BTreeSet};

pub(super) const FOLDERS: u8 = 3;

#[derive(Default)]
pub(super) struct Turns(BTreeMap<String, u8>);

impl Turns {
    /// Notes a claim, with the free streams before it and those that it got. Neither includes retries.
    pub(super) fn note<'a>(&mut self, free: impl Iterator<Item = &'a str>, claimed: impl Iterator<Item = &'a str>) {
        let served = BTreeSet::from_iter(claimed.map(folder_of));
        let passed = &BTreeSet::from_iter(free.map(folder_of)) - &served;
        self.0.retain(|folder, _| passed.contains(folder.as_str()));

        for folder in passed.into_iter().filter(|_| !served.is_empty()) {
            let count = self.0.entry(folder.to_owned()).or_default();
            *count += 1;

            // Each of the two gateways may first serve all other folders.
            assert!(*count <= 2 * (FOLDERS - 1), "{folder} has no turns");
        }
    }
}

fn folder_of(name: &str) -> &str {
    name.split_once('/').expect("a folder").0
}
