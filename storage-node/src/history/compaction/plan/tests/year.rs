//! The cost of the plan over a simulated year: bytes written, and objects in the store.

use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use ursula_common::packs::PackRef;

use super::super::Planner;
use super::{KIB, LARGE, MIB};

const YEAR_SECONDS: u64 = 365 * 86_400;
/// Tables and metadata of an object. A merged object has them once.
const OVERHEAD: u64 = 600;
/// The most objects after the newest large one.
const OPEN_MAX: usize = 256;

/// The objects of a group, and what they cost.
#[derive(Default)]
struct Group {
    /// The objects after the newest large one. No merge reaches across a large object.
    open: Vec<PackRef>,
    /// The number of objects before them.
    settled: u64,
    appended: u64,
    /// Bytes of the packs with appends.
    offloaded: u64,
    /// Bytes of all objects that were ever stored.
    written: u64,
}

impl Group {
    fn append(&mut self, bytes: u64) {
        self.appended += bytes;
        self.offloaded += bytes + OVERHEAD;
        self.store(self.open.len(), bytes);
        let none = BTreeSet::new();
        while let Some(run) =
            (Planner { objects: &self.open, object_bytes: LARGE, refused: &none, lacking_references: &none }).run()
        {
            assert!(run.len() > 1 && run.end < self.open.len(), "{run:?}");
            let merged: u64 = self.open.drain(run.clone()).map(|object| object.bytes - OVERHEAD).sum();
            assert!(merged <= LARGE);
            self.store(run.start, merged);
            // A pack follows every merge.
            self.store(self.open.len(), 0);
        }
        if let Some(large) = self.open.iter().rposition(|object| object.bytes > LARGE / 2) {
            self.settled += self.open.drain(..=large).count() as u64;
        }
        assert!(self.open.len() <= OPEN_MAX, "{} small objects", self.open.len());
        assert!(self.settled <= 2 * self.offloaded / (LARGE / 2), "{} objects", self.settled);
    }

    fn store(&mut self, place: usize, bytes: u64) {
        self.written += bytes + OVERHEAD;
        self.open.insert(place, PackRef { first: 0, last: 0, nonce: 0, bytes: bytes + OVERHEAD, hash: [0; 32] });
    }
}

/// The bytes of the next pack.
type Load = fn(&mut StdRng) -> u64;

/// Sizes from one byte to `2^bits`; each power of two is equally likely.
fn any_size(random: &mut StdRng, bits: u32) -> u64 {
    let least: u64 = 1 << random.random_range(0..bits);
    random.random_range(least..2 * least)
}

/// Loads, and the most bytes that they may write for each byte of their packs, the packs included.
const LOADS: [(&str, Load, u64); 6] = [
    ("single bytes", |_| 1, 2),
    ("trickle", |random| random.random_range(1..4 * KIB), 7),
    ("steady", |random| random.random_range(MIB / 2..MIB), 4),
    ("full packs", |_| 16 * MIB, 3),
    ("bursts", |random| if random.random_ratio(1, 200) { random.random_range(MIB..40 * MIB) } else { 1 }, 3),
    ("mix", |random| any_size(random, 24), 3),
];

fn year(seed: u64, pack_seconds: u64) {
    for (name, load, factor_max) in LOADS {
        let mut random = StdRng::seed_from_u64(seed);
        // The load may begin after an object of any size.
        let mut group = Group::default();
        group.append(any_size(&mut random, 25));
        (0..YEAR_SECONDS / pack_seconds).for_each(|_| group.append(load(&mut random)));
        let Group { open, settled, appended, offloaded, written } = group;
        let (factor, objects) = (written as f64 / offloaded as f64, settled + open.len() as u64);
        println!("{name}, seed {seed}: {appended} bytes appended, packs written {factor:.1} times, {objects} objects");
        assert!(written <= factor_max * offloaded, "{name}, seed {seed}: {factor}");
    }
}

#[test]
fn bounds_writes_and_objects_over_a_year() {
    (0..2).for_each(|seed| year(seed, 3600));
}

#[test]
#[ignore = "nightly"]
fn nightly_bounds_writes_and_objects_with_a_pack_each_minute() {
    year(2, 60);
}
