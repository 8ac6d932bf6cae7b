//! The last step of an erasure in a store with versioning: deletes what the store keeps of the objects that the group has
//! deleted. Any of them may have erased data. Must not touch the versions of an object that the group still needs, because
//! an operator may have to bring it back.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use ursula_cold::pack::PackId;
use ursula_cold::store::{DeletedObjects, ObjectVersion, Store, StoreError};
use ursula_common::GroupId;
use ursula_common::packs::{Catalogue, PackRef};

use crate::groups::leader::compactor::{Compactor, Failed, OBJECTS_AT_ONCE};

/// What is left after an attempt.
#[derive(Debug, Default)]
pub(super) struct Remains {
    /// When the newest version of a deleted object was written, by the clock of the store.
    pub(in crate::groups) newest: i64,
    /// Why versions stay.
    pub(super) refusal: Option<StoreError>,
}

/// The objects of a group at one moment.
struct Needed {
    group: GroupId,
    catalogue: Arc<Catalogue>,
    /// The nonces of replaced objects, whose deletion is not due yet.
    replaced: BTreeSet<u64>,
}

impl Needed {
    fn contains(&self, id: PackId) -> bool {
        let is_later = self.catalogue.newest().is_none_or(|newest| id.last >= newest.last);
        let counts = self.catalogue.find(id.last).is_some_and(|object| PackId::of(self.group, object) == id);
        is_later || counts || self.replaced.contains(&id.nonce)
    }
}

impl Compactor {
    /// Deletes the versions that were written until a time. With Object Lock, later ones would delay the erasure for ever.
    pub(super) async fn remove_versions(&self, written_until: Option<i64>) -> Result<Remains, Failed> {
        let needed = {
            let state = self.group.state.borrow();
            if !state.leadership_is_confirmed() {
                return Err(Failed);
            }
            let replaced = state.streams().replaced_objects().map(|replaced| replaced.object.nonce).collect();
            Needed { group: self.group.id, catalogue: self.catalogue(), replaced }
        };

        let until = written_until.unwrap_or(i64::MAX);
        let removed = self.object_store.ask(|store| async move { remove(&*store, &needed, until).await }).await;
        removed.map_err(|error| self.failed(error))
    }

    /// Whether the store may still have the content of a missing object.
    pub(super) async fn may_have_version(&self, object: &PackRef) -> Result<bool, Failed> {
        let id = PackId::of(self.group.id, object);

        match self.object_store.ask(|store| async move { has_version(&*store, id).await }).await {
            Ok(has_version) => Ok(has_version),
            Err(StoreError::Retained { .. }) => Ok(true),
            Err(error) => Err(self.failed(error)),
        }
    }
}

async fn remove(store: &dyn Store, needed: &Needed, until: i64) -> Result<Remains, StoreError> {
    let mut listing = DeletedObjects::below(PackId::folder(needed.group));
    let mut remains = Remains::default();

    loop {
        let mut objects = match listing.next_page(store).await {
            Ok(Some(objects)) => objects,
            Ok(None) => return Ok(remains),
            // Without a whole listing, the time of the newest version is unknown.
            Err(refusal @ StoreError::Retained { .. }) => {
                return Ok(Remains { newest: i64::MAX, refusal: Some(refusal) });
            }
            Err(error) => return Err(error),
        };

        let written = |entries: &[ObjectVersion]| entries.iter().filter(|it| !it.is_marker).map(|it| it.written).min();
        objects.retain(|entries| PackId::parse(&entries[0].name).is_some_and(|id| !needed.contains(id)));
        objects.retain(|entries| written(entries).is_none_or(|written| written <= until));
        remains.newest = objects.iter().filter_map(|entries| written(entries)).fold(remains.newest, i64::max);
        if remains.refusal.is_some() {
            continue;
        }

        // A marker alone has no data, so it delays nothing if it stays.
        let delete = |entries: Vec<ObjectVersion>| async move {
            for entry in &entries {
                match store.delete_version(entry).await {
                    Err(StoreError::Retained { .. }) if entry.is_marker => {}
                    deleted => deleted?,
                }
            }
            Ok(())
        };
        match stream::iter(objects).map(Ok).try_for_each_concurrent(OBJECTS_AT_ONCE, delete).await {
            Err(refusal @ StoreError::Retained { .. }) => remains.refusal = Some(refusal),
            deleted => deleted?,
        }
    }
}

async fn has_version(store: &dyn Store, id: PackId) -> Result<bool, StoreError> {
    let (mut listing, name) = (DeletedObjects::below(PackId::folder(id.group)), id.name());

    while let Some(objects) = listing.next_page(store).await? {
        if objects.iter().flatten().any(|entry| entry.name == name && !entry.is_marker) {
            return Ok(true);
        }
    }
    Ok(false)
}
