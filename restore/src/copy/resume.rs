//! Finds the packs of an earlier attempt with which a copy can continue, and deletes the others. They count in no group, because
//! none has ended its import. There is no other record of progress.

use futures_util::{StreamExt, TryStreamExt, stream};
use ursula_cold::pack::{self, Hash, Head, Link, Pack, PackId, Row, Version, hash};
use ursula_cold::store::{Store, StoreError};
use ursula_common::GroupId;
use ursula_common::packs::PackRef;
use ursula_storage_node::offline::{Blocks, BufferedObject};

use super::new_packs::ImportTarget;
use crate::error::BackupError;
use crate::source::decode;
use crate::store::REQUESTS_MAX;

/// A pack with records.
struct Earlier {
    /// The unfinished copy that has written it.
    copy_id: Option<u64>,
    id: PackId,
    bytes: u64,
    prev: Option<Link>,
    /// If a scrub has written it: the pack that it replaces, which the next one names.
    replaces: Option<Link>,
    rows: Vec<Row>,
}

impl Earlier {
    fn original(&self) -> PackId {
        self.replaces.map_or(self.id, |link| link.id)
    }
}

/// What earlier attempts have stored for a group.
pub(crate) struct Leftovers {
    /// The packs that follow those of the group without a gap.
    pub(crate) kept: Vec<PackRef>,
    /// How the next pack names the last of them.
    pub(crate) last_link: Option<Link>,
    /// All others, in order.
    pub(crate) useless: Vec<PackId>,
    /// Whether records of another copy are among those.
    pub(crate) has_other_copy: bool,
}

/// `on_rows` gets the number and the rows of each pack that is kept, in order.
pub(crate) async fn find_leftovers(
    store: &dyn Store,
    group: GroupId,
    target: ImportTarget,
    copy_id: u64,
    mut on_rows: impl FnMut(u64, &[Row]) -> Result<(), BackupError>,
) -> Result<Leftovers, BackupError> {
    let mut listed = pack::list(store, &PackId::folder(group)).await?;
    listed.retain(|(id, _)| target.newest.is_none_or(|newest| id.first > newest.last));

    let mut kept = Vec::new();
    let mut last_link = None;
    let mut keep = |Earlier { id, bytes, rows, replaces, .. }: Earlier, hash: Hash| {
        kept.push(PackRef { first: id.first, last: id.last, nonce: id.nonce, bytes, hash });
        last_link = replaces.or(Some(Link { id, hash }));
        on_rows(id.last, &rows)
    };

    let mut last: Option<Earlier> = None;
    let mut has_other_copy = false;
    let examine = |(id, bytes)| async move { unless_damaged(examine(store, id, bytes).await) };
    let mut examined = stream::iter(listed.clone()).map(examine).buffered(REQUESTS_MAX);
    while let Some(found) = examined.try_next().await? {
        let Some(next) = found else { continue };
        if next.copy_id != Some(copy_id) {
            has_other_copy = true;
            continue;
        }

        let end = last.as_ref().map(Earlier::original).or(target.newest.map(|newest| PackId::of(group, &newest)));

        // An attempt has ended between storing a scrubbed pack and deleting the other one.
        if end == Some(next.original()) {
            last = last.into_iter().chain([next]).min_by_key(|pack| pack.bytes);
            continue;
        }
        if next.prev.map(|prev| prev.id) != end {
            continue;
        }

        // Each pack has the hash of the one before, as that was first written.
        let link = next.prev;
        let Some((before, link)) = last.replace(next).zip(link) else { continue };
        let hash = if before.id == link.id { Some(link.hash) } else { verified_hash(store, &before).await? };
        match hash {
            Some(hash) => keep(before, hash)?,
            None => {
                last = None;
                break;
            }
        }
    }
    if let Some(last) = last
        && let Some(hash) = verified_hash(store, &last).await?
    {
        keep(last, hash)?;
    }

    let is_kept = |id: &PackId| kept.binary_search_by_key(id, |pack| PackId::of(group, pack)).is_ok();
    let useless = listed.into_iter().map(|(id, _)| id).filter(|id| !is_kept(id)).collect();
    Ok(Leftovers { kept, last_link, useless, has_other_copy })
}

/// Deletes the useless packs of all groups, the newest of each first. Otherwise a group whose copy was finished could remain
/// beside empty ones, which looks like a backup.
pub(crate) async fn delete_useless(store: &dyn Store, mut of_groups: Vec<Vec<PackId>>) -> Result<(), StoreError> {
    let newest: Vec<PackId> = of_groups.iter_mut().filter_map(Vec::pop).collect();

    for ids in [newest, of_groups.concat()] {
        let delete = |id: PackId| async move { store.delete(&id.name()).await };
        stream::iter(ids).map(delete).buffer_unordered(REQUESTS_MAX).try_collect::<()>().await?;
    }
    Ok(())
}

/// `None` for a pack with only the metadata of streams.
async fn examine(store: &dyn Store, id: PackId, bytes: u64) -> Result<Option<Earlier>, StoreError> {
    let pack = Pack::open_sized(store, id, bytes).await?;
    let Head { prev, merged: replaces, .. } = *pack.head();
    if pack.version() != Version::LATEST || (pack.streams() == 0 && replaces.is_none()) {
        return Ok(None);
    }

    let copy_id = decode(id, pack.records(store).await?)?.unfinished_copy;
    Ok(Some(Earlier { copy_id, id, bytes, prev, replaces, rows: pack.all_rows(store).await? }))
}

/// The hash of a pack, if its checksums are right.
async fn verified_hash(store: &dyn Store, pack: &Earlier) -> Result<Option<Hash>, StoreError> {
    unless_damaged(read_hash(store, pack).await)
}

async fn read_hash(store: &dyn Store, pack: &Earlier) -> Result<Option<Hash>, StoreError> {
    let name = pack.id.name();
    let body = store.get(&name, 0..pack.bytes).await?;

    let buffered = BufferedObject::new(name, body.clone());
    Pack::open_sized(&buffered, pack.id, pack.bytes).await?.records(&buffered).await?;
    let (_, is_whole) = Blocks::stored(pack.id, body.clone()).await;
    Ok(is_whole.then(|| hash(&body)))
}

/// A damaged or missing pack is written again.
fn unless_damaged<T>(result: Result<Option<T>, StoreError>) -> Result<Option<T>, StoreError> {
    match result {
        Err(error) if error.defective().is_some() => Ok(None),
        result => result,
    }
}
