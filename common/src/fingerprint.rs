//! Fingerprints stand for names that must not be stored, such as those of erased streams. They can only tell that two names or
//! prefixes have nothing in common.
//!
//! Persisted: the hash function and its inputs never change.

use std::collections::BTreeSet;

use xxhash_rust::xxh3::xxh3_64;

use crate::selection::Part;
use crate::{BucketName, StreamKey};

/// Deeper folders are left out.
const FOLDERS_MAX: usize = 4;
const HASHES_MAX: usize = 1 + FOLDERS_MAX + 1;
/// A hash is between 1 and this number.
const HASH_MAX: u32 = (1 << 20) - 1;
/// A set with more fingerprints shortens them.
const SET_MAX: usize = 4096;

/// Short hashes of a bucket, of folders and of a name, followed by zeros. A fingerprint *covers* those that begin with its hashes,
/// and they follow it in the order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint([u32; HASHES_MAX]);

/// Any number of names and prefixes, in bounded memory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fingerprints(BTreeSet<Fingerprint>);

impl Fingerprint {
    /// Covers all others.
    pub const EVERYTHING: Fingerprint = Fingerprint([0; HASHES_MAX]);
    /// That of no name.
    pub const NAMELESS: Fingerprint = Fingerprint([HASH_MAX + 1, 0, 0, 0, 0, 0]);

    /// That of the name that clients know for a stream.
    pub fn of(key: &StreamKey) -> Fingerprint {
        let name = key.name.owner();
        Fingerprint::hashing(&key.bucket, folders(name).chain([name]))
    }

    /// Covers the streams of a part of a bucket. A prefix that ends within a folder stands for that whole folder.
    pub fn of_part(bucket: &BucketName, part: &Part) -> Fingerprint {
        let name = part.is_name.then_some(part.text.as_str());
        Fingerprint::hashing(bucket, folders(&part.text).chain(name))
    }

    /// Covers the streams of a bucket.
    pub fn of_bucket(bucket: &BucketName) -> Fingerprint {
        Fingerprint::hashing(bucket, std::iter::empty())
    }

    /// Its first hashes.
    #[must_use]
    pub fn shortened(mut self, hashes: usize) -> Fingerprint {
        self.0.iter_mut().skip(hashes).for_each(|hash| *hash = 0);
        self
    }

    /// Whether `other` begins with its hashes.
    pub fn covers(&self, other: &Fingerprint) -> bool {
        other.0.starts_with(self.hashes())
    }

    /// The shorter fingerprints that cover it.
    pub fn ancestors(self) -> impl Iterator<Item = Fingerprint> {
        (0..self.hashes().len()).map(move |hashes| self.shortened(hashes))
    }

    /// The stored form.
    pub fn hashes(&self) -> &[u32] {
        &self.0[..self.0.partition_point(|hash| *hash > 0)]
    }

    /// Decodes [`Fingerprint::hashes`].
    pub fn from_hashes(hashes: &[u32]) -> Option<Fingerprint> {
        let mut all = [0; HASHES_MAX];
        all.get_mut(..hashes.len())?.copy_from_slice(hashes);
        (!hashes.contains(&0)).then_some(Fingerprint(all))
    }

    fn hashing<'a>(bucket: &'a BucketName, texts: impl Iterator<Item = &'a str>) -> Fingerprint {
        let mut hashes = [0; HASHES_MAX];
        for (hash, text) in hashes.iter_mut().zip([bucket.as_str()].into_iter().chain(texts)) {
            *hash = 1 + (xxh3_64(text.as_bytes()) % u64::from(HASH_MAX)) as u32;
        }
        Fingerprint(hashes)
    }
}

impl Fingerprints {
    /// The set that covers all names.
    pub fn everything() -> Fingerprints {
        Fingerprints::from_iter([Fingerprint::EVERYTHING])
    }

    /// Its fingerprints, in order.
    pub fn iter(&self) -> impl Iterator<Item = Fingerprint> {
        self.0.iter().copied()
    }

    /// `false` only if no name belongs both to the set and to the fingerprint.
    pub fn overlaps(&self, other: Fingerprint) -> bool {
        let has_covered = self.0.range(other..).next().is_some_and(|own| other.covers(own));
        has_covered || other.ancestors().any(|ancestor| self.0.contains(&ancestor))
    }

    /// The stored form: the hashes of each fingerprint, and a zero after them.
    pub fn encode(&self) -> Vec<u32> {
        self.0.iter().flat_map(|one| one.hashes().iter().copied().chain([0])).collect()
    }

    /// Decodes what [`Fingerprints::encode`] wrote.
    pub fn decode(numbers: &[u32]) -> Option<Fingerprints> {
        let decode = |one: &[u32]| Fingerprint::from_hashes(one.strip_suffix(&[0])?);
        numbers.split_inclusive(|hash| *hash == 0).map(decode).collect()
    }
}

impl Extend<Fingerprint> for Fingerprints {
    fn extend<I: IntoIterator<Item = Fingerprint>>(&mut self, more: I) {
        self.0.extend(more);

        let mut hashes = HASHES_MAX;
        while self.0.len() > SET_MAX {
            hashes -= 1;
            self.0 = self.iter().map(|one| one.shortened(hashes)).collect();
        }
    }
}

impl FromIterator<Fingerprint> for Fingerprints {
    fn from_iter<I: IntoIterator<Item = Fingerprint>>(all: I) -> Fingerprints {
        let mut set = Fingerprints::default();
        set.extend(all);
        set
    }
}

/// The first folders of a name, each with those before it and with its `/`.
fn folders(name: &str) -> impl Iterator<Item = &str> {
    name.match_indices('/').take(FOLDERS_MAX).map(|(at, _)| &name[..=at])
}

#[cfg(test)]
mod tests;
