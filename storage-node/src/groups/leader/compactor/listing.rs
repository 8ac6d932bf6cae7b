//! Compares the objects in the store with the catalogue of a group. Must not run on the core, because it walks both.

use std::collections::{BTreeMap, BTreeSet};

use ursula_cold::pack::{self, PackId};
use ursula_cold::store::{Store, StoreError};
use ursula_common::GroupId;
use ursula_common::packs::{Catalogue, PackRef};

/// The differences between a listing and an earlier catalogue.
pub(in crate::groups) struct Listing {
    /// Objects of the catalogue that the listing lacks, or has with another size.
    pub(super) differing: Vec<PackRef>,
    /// Listed objects that the catalogue lacks: new ones, replaced ones and orphans, with their sizes.
    pub(super) others: BTreeMap<PackId, u64>,
    /// The nonces of all objects of both.
    pub(super) nonces: BTreeSet<u64>,
}

impl Listing {
    pub(super) async fn read(store: &dyn Store, group: GroupId, packs: &Catalogue) -> Result<Listing, StoreError> {
        let mut listed: BTreeMap<PackId, u64> = pack::list(store, &PackId::folder(group)).await?.into_iter().collect();
        let mut nonces: BTreeSet<u64> = listed.keys().map(|id| id.nonce).collect();
        let mut differing = Vec::new();
        for object in packs.iter() {
            if listed.remove(&PackId::of(group, object)) != Some(object.bytes) {
                differing.push(*object);
                nonces.insert(object.nonce);
            }
        }
        Ok(Listing { differing, others: listed, nonces })
    }
}
