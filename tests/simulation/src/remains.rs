//! Searches disks and objects for the names and the content of persons whose erasures are done.

use std::collections::BTreeSet;
use std::io::BufRead as _;
use std::sync::Arc;

use futures_util::FutureExt as _;
use ursula_cold::pack::{Pack, PackId};
use ursula_cold::store::{Name, Store, StoreError};
use ursula_soak::{PERSON, PERSON_DIGITS};
use ursula_tests::{decompress_blocks, with_whole_keys};

use crate::machine::Machine;
use crate::objects::Objects;

/// Says where something of one of these persons remains.
pub(crate) fn find<'a>(
    erased: &BTreeSet<u32>,
    machines: impl Iterator<Item = &'a Arc<Machine>>,
    objects: &Objects,
) -> Option<String> {
    for machine in machines {
        for file in machine.disk.files() {
            let mut bytes = machine.disk.contents(&file).unwrap_or_default();
            if file.parent().is_some_and(|folder| folder.ends_with("tables")) {
                bytes = with_whole_keys(&bytes);
            }
            if let Some(person) = find_in(erased, &bytes) {
                return Some(format!("erased person {person} is in {} of {}", file.display(), machine.host));
            }
        }
    }
    objects.names().iter().find_map(|name| {
        match decode(objects.without_faults(), name).now_or_never().expect("a store in memory answers at once") {
            Ok(bytes) => find_in(erased, &bytes).map(|person| format!("erased person {person} is in {name}")),
            Err(StoreError::NotFound(_)) => None,
            Err(error) => Some(format!("{name} cannot be decoded: {error}")),
        }
    })
}

/// The bytes of an object, followed by the content of its compressed blocks. Each block of a pack must be readable.
async fn decode(store: &dyn Store, name: &Name) -> Result<Vec<u8>, StoreError> {
    let mut bytes = store.get(name, 0..store.size(name).await?).await?.to_vec();
    bytes.extend(decompress_blocks(&bytes));
    let Some(id) = PackId::parse(name) else { return Ok(bytes) };
    let pack = Pack::open(store, id).await?;
    for row in pack.all_rows(store).await? {
        for page in row.pages() {
            for block in pack.blocks_in(store, &row, page).await? {
                pack.block(store, &block).await?;
            }
        }
    }
    Ok(bytes)
}

/// The first of these persons in the bytes.
fn find_in(persons: &BTreeSet<u32>, bytes: &[u8]) -> Option<u32> {
    persons_in(bytes).find(|person| persons.contains(person))
}

/// All persons in the bytes.
pub(crate) fn persons_in(mut bytes: &[u8]) -> impl Iterator<Item = u32> {
    std::iter::from_fn(move || {
        let (first, rest) = PERSON.as_bytes().split_first()?;
        // Unlike a loop over all bytes, `skip_until` is fast in a build without optimisation.
        while bytes.skip_until(*first).ok()? > 0 {
            let digits = bytes.strip_prefix(rest).and_then(|after| after.get(..PERSON_DIGITS));
            let person = digits.and_then(|digits| str::from_utf8(digits).ok()?.parse().ok());
            if person.is_some() {
                return person;
            }
        }
        None
    })
}

#[cfg(test)]
mod tests;
