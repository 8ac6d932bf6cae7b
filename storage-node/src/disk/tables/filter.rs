//! Bloom filters, so that a new name costs no read. Persisted: the bits of a key never change.

use xxhash_rust::xxh3::xxh3_64;

/// With these, one in 2,000 absent keys passes a filter.
const BYTES_PER_KEY: usize = 2;
const PROBES: u32 = 11;

pub(super) fn hash(key: &[u8]) -> u64 {
    xxh3_64(key)
}

pub(super) fn build(hashes: &[u64]) -> Vec<u8> {
    let mut filter = vec![0; hashes.len() * BYTES_PER_KEY];
    for bit in hashes.iter().flat_map(|hash| bits(*hash, hashes.len() * BYTES_PER_KEY)) {
        filter[bit / 8] |= 1 << (bit % 8);
    }
    filter
}

pub(super) fn may_have(filter: &[u8], hash: u64) -> bool {
    !filter.is_empty() && bits(hash, filter.len()).all(|bit| filter[bit / 8] & (1 << (bit % 8)) != 0)
}

fn bits(hash: u64, filter_bytes: usize) -> impl Iterator<Item = usize> {
    let (first, step) = (hash as u32, (hash >> 32) as u32);
    (0..PROBES).map(move |probe| {
        ((u64::from(first.wrapping_add(step.wrapping_mul(probe))) * 8 * filter_bytes as u64) >> 32) as usize
    })
}
