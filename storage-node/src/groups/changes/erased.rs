//! What remains of a change when its stream is erased. A reader that has missed the change must learn that, and other readers must not
//! be disturbed. But the name must not be kept, so only a few bits of it are: they can tell that a selection does not contain the stream.

use std::cell::OnceCell;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use ursula_common::selection::Part;
use ursula_common::{BucketName, Selection, StreamKey};

/// A stream without its name.
#[derive(Debug)]
pub(super) struct Erased {
    bucket: BucketName,
    /// A Bloom filter of the name and of the folders that it is in. Each of these leaves six bits of information.
    bits: u64,
}

/// Compares selections with erased streams.
pub(super) struct Sieve<'a> {
    selections: &'a [Selection],
    /// The bits of the parts in each bucket. Most reads of changes meet no erased stream.
    bits: OnceCell<HashMap<&'a BucketName, u64>>,
}

impl Erased {
    pub(super) fn of(key: &StreamKey) -> Erased {
        let name = key.name.as_str();
        let folders = name.match_indices('/').map(|(at, _)| bit(&name[..=at]));
        Erased { bucket: key.bucket.clone(), bits: folders.fold(bit(name), |bits, bit| bits | bit) }
    }
}

impl<'a> Sieve<'a> {
    pub(super) fn new(selections: &'a [Selection]) -> Sieve<'a> {
        Sieve { selections, bits: OnceCell::new() }
    }

    /// `false` only if no selection contains the stream.
    pub(super) fn may_contain(&self, erased: &Erased) -> bool {
        let bits = self.bits.get_or_init(|| {
            let mut bits: HashMap<_, u64> = HashMap::new();
            for selection in self.selections {
                let own = selection.parts().iter().fold(0, |bits: u64, part| bits | bits_of(part));
                *bits.entry(selection.bucket()).or_default() |= own;
            }
            bits
        });
        bits.get(&erased.bucket).is_some_and(|bits| bits & erased.bits != 0)
    }
}

/// Each stream of the part has one of these bits.
fn bits_of(Part { text, is_name }: &Part) -> u64 {
    match text.rfind('/') {
        _ if *is_name => bit(text),
        Some(at) => bit(&text[..=at]),
        None => u64::MAX,
    }
}

fn bit(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    1 << (hasher.finish() % 64)
}
