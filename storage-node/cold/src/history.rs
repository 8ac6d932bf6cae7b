//! The chain of packs of each group, from the newest back to the first. Reads only the ends of objects; readers check
//! their content. Changes nothing.
//!
//! Not every object in the store is relevant. A deposed leader may have stored a pack that was never committed, and
//! replaced objects are deleted later. Every pack names the object before it, whose name is unique, so the chain back
//! is certain. Its newest object is not: several objects can have the newest number. Each was made by a leader that
//! had everything before it, so each is a true history. Of those with a complete chain, the one that was planned last
//! is used: if one of them was committed, it is this one (`group/offloader.rs`), and ops may have been acknowledged
//! because of it. With several newest objects, replaced objects are preferred to the merged one as long as they
//! exist, because the merged one may lack records that only the newest pack declares unused.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use ursula_common::{ClusterId, GroupId, Millis};

use crate::pack::{self, Hash, Head, Link, Pack, PackId};
use crate::store::{ARCHIVED, Name, Store, StoreError, UNREADABLE, list_after};

/// The most concurrent reads of object ends.
const READS_MAX: usize = 32;

/// An object in the chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Object {
    /// What it says of itself.
    pub head: Head,
    /// The size of the object.
    pub bytes: u64,
    /// Its hash, if the next pack names it.
    pub hash: Option<[u8; 32]>,
}

/// A gap in the chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Missing {
    /// The first missing pack.
    pub first: u64,
    /// The last missing pack.
    pub last: u64,
    /// The object with these packs, if known, and what is wrong with it.
    pub why: String,
}

/// The chain of one group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    /// Objects from the first pack to the newest.
    pub objects: Vec<Object>,
    /// Gaps in ascending order.
    pub missing: Vec<Missing>,
    /// The rest of the chain, if it was cut at a time.
    pub later: Vec<Object>,
}

impl History {
    /// The time of the newest pack.
    pub fn made(&self) -> Option<Millis> {
        self.objects.last().map(|object| object.head.made)
    }
}

/// An object in the listing.
#[derive(Debug, Clone)]
pub(crate) struct Listed {
    pub(crate) id: PackId,
    pub(crate) bytes: u64,
    /// Its head, or what is wrong with it, such as "is damaged".
    pub(crate) head: Result<Head, String>,
}

/// The heads of the objects in a store. Objects never change, so each is opened once.
#[derive(Debug, Clone, Default)]
pub struct Heads {
    known: BTreeMap<GroupId, BTreeMap<PackId, Listed>>,
    /// For groups with two histories: the newest pack of the one that is wanted.
    ends: BTreeMap<GroupId, PackId>,
}

impl Heads {
    /// The chains of all groups of a cluster, optionally up to a time. Counts the objects that it opens.
    ///
    /// # Errors
    /// If the store fails. Damage is not an error but a gap.
    pub async fn read(
        &mut self,
        store: &Arc<dyn Store>,
        cluster: ClusterId,
        at: Option<Millis>,
        opened_count: &AtomicU64,
    ) -> Result<BTreeMap<GroupId, History>, StoreError> {
        let folder = Name::parse("packs").expect("invariant: it is a name");
        let listed = pack::list(&**store, &folder).await?;

        let is_listed = |id: &PackId| listed.binary_search_by_key(id, |(id, _)| *id).is_ok();
        self.known.values_mut().for_each(|known| known.retain(|id, object| object.head.is_ok() && is_listed(id)));
        self.known.retain(|_, known| !known.is_empty());
        for object in self.open_unknown(&**store, cluster, listed, opened_count).await? {
            self.known.entry(object.id.group).or_default().insert(object.id, object);
        }

        let mut histories = BTreeMap::new();
        for (group, known) in &self.known {
            let is_wanted = |id: PackId| self.ends.get(group).is_none_or(|end| id == *end || id.last < end.last);
            let found = Vec::from_iter(known.values().filter(|object| is_wanted(object.id)).cloned());
            let mut history = at.map_or_else(|| History::of(&found), |at| History::until(&found, at));
            if !history.missing.is_empty() {
                name_lost_objects(&mut history.missing, &pack::list_marked(&**store, *group).await?, &found);
            }
            histories.insert(*group, history);
        }
        Ok(histories)
    }

    /// The chains of those groups that have new packs, which no merge has written. Lists only the newest objects, so the
    /// chains may have older ones that are deleted. `None` if a chain has a gap.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn read_newest(
        &mut self,
        store: &Arc<dyn Store>,
        cluster: ClusterId,
        groups: Vec<GroupId>,
    ) -> Result<Option<BTreeMap<GroupId, History>>, StoreError> {
        let lists = stream::iter(groups).map(|group| self.list_newest(&**store, group)).buffered(READS_MAX);
        let listed = lists.try_concat().await?;
        let opened = self.open_unknown(&**store, cluster, listed, &AtomicU64::default()).await?;

        let mut changed = BTreeSet::new();
        for object in opened.into_iter().filter(|object| !object.head.as_ref().is_ok_and(|head| head.merged.is_some()))
        {
            changed.insert(object.id.group);
            self.known.entry(object.id.group).or_default().insert(object.id, object);
        }

        let chain = |group| (group, History::of(&Vec::from_iter(self.known[&group].values().cloned())));
        let histories: BTreeMap<GroupId, History> = changed.into_iter().map(chain).collect();
        Ok(histories.values().all(|history| history.missing.is_empty()).then_some(histories))
    }

    /// Lets the chains that [`Heads::read`] returns end with these packs.
    #[must_use]
    pub fn ending_with(self, packs: impl IntoIterator<Item = PackId>) -> Heads {
        Heads { ends: packs.into_iter().map(|id| (id.group, id)).collect(), ..self }
    }

    /// The packs that leaders have stored and that no link leads to from a chain, in the order of their numbers. They were never
    /// committed, or belong to another history.
    pub fn strays(&self, group: GroupId, history: &History) -> Vec<Object> {
        let known = self.known.get(&group).into_iter().flat_map(BTreeMap::values);
        let readable =
            |found: &Listed| Some(Object { head: *found.head.as_ref().ok()?, bytes: found.bytes, hash: None });
        let mut others: BTreeMap<PackId, Object> =
            known.filter_map(|found| Some((found.id, readable(found)?))).collect();

        let mut linked: Vec<PackId> = history.objects.iter().chain(&history.later).map(|it| it.head.id).collect();
        while let Some(id) = linked.pop() {
            let links = others.remove(&id).into_iter().flat_map(|object| [object.head.prev, object.head.merged]);
            linked.extend(links.flatten().map(|link| link.id));
        }
        others.into_values().filter(|object| object.head.merged.is_none() && object.head.as_of > 0).collect()
    }

    /// The single packs of a group from the newest known number on.
    async fn list_newest(&self, store: &dyn Store, group: GroupId) -> Result<Vec<(PackId, u64)>, StoreError> {
        let newest = self.known.get(&group).and_then(|known| known.keys().map(|id| id.last).max()).unwrap_or(1);
        packs_from(store, group, newest).await
    }

    /// Leaves out the objects of other clusters, and those that were deleted since they were listed.
    async fn open_unknown(
        &self,
        store: &dyn Store,
        cluster: ClusterId,
        mut listed: Vec<(PackId, u64)>,
        opened_count: &AtomicU64,
    ) -> Result<Vec<Listed>, StoreError> {
        listed.retain(|(id, _)| self.known.get(&id.group).is_none_or(|known| !known.contains_key(id)));

        let mut found = Vec::new();
        let mut opened = stream::iter(listed).map(|(id, bytes)| open(store, id, bytes)).buffered(READS_MAX);
        while let Some(object) = opened.try_next().await? {
            opened_count.fetch_add(1, Ordering::Relaxed);
            found.extend(object.filter(|object| is_relevant(object, cluster)));
        }
        Ok(found)
    }
}

/// The single packs of a group from a number on, with their sizes.
async fn packs_from(store: &dyn Store, group: GroupId, first: u64) -> Result<Vec<(PackId, u64)>, StoreError> {
    let after = PackId { group, first, last: 0, nonce: 0 }.name();
    let listed = list_after(store, &PackId::folder(group), Some(after)).await?;

    let ids = listed.iter().filter_map(|object| Some((PackId::parse(&object.name)?, object.bytes)));
    Ok(ids.filter(|(id, _)| id.first == id.last).collect())
}

/// The few newest packs of a group from a number on, with their sizes, the newest first.
///
/// # Errors
/// If the store fails.
pub async fn newest_packs(store: &dyn Store, group: GroupId, first: u64) -> Result<Vec<(PackId, u64)>, StoreError> {
    Ok(packs_from(store, group, first).await?.into_iter().rev().take(READS_MAX).collect())
}

/// Opens the result of [`newest_packs`]. Leaves out packs that are gone, damaged or of another cluster.
///
/// # Errors
/// If the store fails.
pub async fn open_newest(
    store: &dyn Store,
    cluster: ClusterId,
    listed: Vec<(PackId, u64)>,
) -> Result<Vec<Object>, StoreError> {
    let opened = try_join_all(listed.into_iter().map(|(id, bytes)| open(store, id, bytes))).await?;

    let readable = |found: Listed| Some(Object { head: found.head.ok()?, bytes: found.bytes, hash: None });
    Ok(opened.into_iter().flatten().filter_map(readable).filter(|object| object.head.cluster == cluster).collect())
}

async fn open(store: &dyn Store, id: PackId, bytes: u64) -> Result<Option<Listed>, StoreError> {
    let head = match Pack::open_sized(store, id, bytes).await {
        Ok(pack) => Ok(*pack.head()),
        Err(StoreError::NotFound(_)) => return Ok(None),
        Err(StoreError::Damaged { reason, .. }) => Err(format!("is damaged: {reason}")),
        Err(StoreError::Archived(_)) => Err(ARCHIVED.to_owned()),
        Err(StoreError::Unreadable { reason, .. }) => Err(format!("{UNREADABLE}: {reason}")),
        Err(error) => return Err(error),
    };
    Ok(Some(Listed { id, bytes, head }))
}

/// The next pack names an object that may have been replaced long ago. Only a leader knows its successor, and marks it.
fn name_lost_objects(gaps: &mut [Missing], marked: &[PackId], found: &[Listed]) {
    let lost = marked.iter().filter(|id| found.iter().all(|object| object.id != **id));
    for id in lost {
        for gap in gaps.iter_mut().filter(|gap| id.first <= gap.first && gap.last <= id.last) {
            gap.why = format!("object {id} is not there");
        }
    }
}

/// Whether the object belongs to the cluster. An unreadable object may.
fn is_relevant(object: &Listed, cluster: ClusterId) -> bool {
    object.head.as_ref().map_or(true, |head| head.cluster == cluster)
}

impl History {
    /// The chain in these objects of one group.
    pub(crate) fn of(found: &[Listed]) -> History {
        History::chain(found, true)
    }

    /// The chain up to a time. Replaced objects are preferred: a merged one lacks what was deleted until its merge.
    pub(crate) fn until(found: &[Listed], at: Millis) -> History {
        let mut history = History::chain(found, false);
        let count = history.objects.iter().take_while(|object| object.head.made <= at).count();
        history.later = history.objects.split_off(count);
        // A gap before the first later object may be of that time.
        if let Some(next) = history.later.first() {
            history.missing.retain(|missing| missing.first < next.head.id.first);
        }
        history
    }

    fn chain(found: &[Listed], prefers_merged: bool) -> History {
        let mut by_last: BTreeMap<u64, Vec<&Listed>> = BTreeMap::new();
        for object in found.iter().filter(|object| object.id.first > 0 && object.id.first <= object.id.last) {
            by_last.entry(object.id.last).or_default().push(object);
        }
        // The newest readable object ends the chain, unless none is readable.
        let readable = by_last.iter().filter(|(_, objects)| objects.iter().any(|object| object.head.is_ok()));
        let Some(newest) = readable.map(|(last, _)| *last).max() else { return History::unreadable(&by_last) };
        // A merged object may lack records that only the newest pack declares unused.
        let is_certain = by_last[&newest].len() == 1;
        let mut chains: BTreeMap<PackId, Chain> = BTreeMap::new();
        for object in by_last.range(..=newest).flat_map(|(_, objects)| objects) {
            if let Ok(head) = &object.head {
                let chain = Chain::back(object, head, &by_last, &chains, prefers_merged && is_certain);
                chains.insert(object.id, chain);
            }
        }
        let mut newest_chains: Vec<&Chain> =
            by_last[&newest].iter().filter_map(|object| chains.get(&object.id)).collect();
        newest_chains.sort_unstable_by_key(|chain| {
            let Head { as_of, made, id, .. } = chain.object.head;
            (chain.missing, Reverse((as_of, made)), id)
        });
        let mut history =
            newest_chains.first().map_or_else(History::default, |newest_chain| newest_chain.history(&chains));
        history.missing.extend(unreadable_rival(&by_last[&newest]));
        let beyond: Vec<Missing> = by_last.range(newest + 1..).filter_map(|(_, objects)| unreadable(objects)).collect();
        history.missing.extend(beyond);
        history
    }

    fn unreadable(by_last: &BTreeMap<u64, Vec<&Listed>>) -> History {
        let missing = by_last.values().filter_map(|objects| unreadable(objects)).collect();
        History { missing, ..History::default() }
    }
}

/// The chain from an object back to the first pack, with the fewest gaps.
struct Chain {
    object: Object,
    /// The number of gaps in the chain.
    missing: usize,
    /// Gaps directly before the object, the newest first.
    gaps: Vec<Missing>,
    /// The previous object, and its hash if known.
    before: Option<(PackId, Option<Hash>)>,
}

impl Chain {
    /// Requires the chains of all older objects. Of objects with the same packs it uses the merged ones, or the
    /// replaced ones if `merged` is false.
    fn back(
        found: &Listed,
        head: &Head,
        by_last: &BTreeMap<u64, Vec<&Listed>>,
        chains: &BTreeMap<PackId, Chain>,
        merged: bool,
    ) -> Chain {
        let object = Object { head: *head, bytes: found.bytes, hash: None };
        let mut chain = Chain { object, missing: 0, gaps: Vec::new(), before: None };
        let (mut above, mut wanted) = (head.id.first, head.prev);
        while above > 1 {
            let objects = by_last.get(&(above - 1)).map_or(&[][..], Vec::as_slice);
            let fitting = objects.iter().filter_map(|found| {
                let before = chains.get(&found.id)?;
                let hash = match wanted {
                    Some(link) => fits(&before.object.head, &link)?,
                    None => None,
                };
                Some((before, hash))
            });
            let best = fitting.min_by_key(|(before, _)| {
                let Object { head, bytes, .. } = before.object;
                let (of_merged, of_replaced) = match merged {
                    // A rebuilt object is made later than the damaged one that it replaces.
                    true => (Some((head.id.first, Reverse(head.made), bytes)), None),
                    false => (None, Some(Reverse((head.id.first, bytes)))),
                };
                (before.missing, of_merged, of_replaced, head.id)
            });
            if let Some((before, hash)) = best {
                chain.before = Some((before.object.head.id, hash));
                chain.missing += before.missing;
                break;
            }
            let missing = missing(above, wanted, objects, by_last);
            (above, wanted) = (missing.first, None);
            chain.gaps.push(missing);
            chain.missing += 1;
        }
        chain
    }

    fn history(&self, chains: &BTreeMap<PackId, Chain>) -> History {
        let mut history = History::default();
        let mut here = Some((self, None));
        while let Some((chain, hash)) = here {
            history.objects.push(Object { hash, ..chain.object });
            history.missing.extend(chain.gaps.iter().cloned());
            // Pack numbers only decrease, so this loop ends for any input.
            here = chain.before.and_then(|(id, hash)| Some((chains.get(&id)?, hash)));
        }
        history.objects.reverse();
        history.missing.reverse();
        history
    }
}

/// Whether an object is the linked one or replaces it, and then its hash, if known.
fn fits(head: &Head, link: &Link) -> Option<Option<[u8; 32]>> {
    if head.id == link.id {
        return Some(Some(link.hash));
    }
    (head.merged == Some(*link)).then_some(None)
}

/// The gap before a pack: the linked object, or all packs back to the next existing object.
fn missing(above: u64, wanted: Option<Link>, objects: &[&Listed], by_last: &BTreeMap<u64, Vec<&Listed>>) -> Missing {
    let last = above - 1;
    if let Some(link) = wanted.filter(|link| link.id.last == last && (1..=last).contains(&link.id.first)) {
        let damage = objects.iter().find(|found| found.id == link.id).and_then(|found| found.head.as_ref().err());
        let what = damage.map_or("is not there, nor one that has replaced it".to_owned(), String::clone);
        return Missing { first: link.id.first, last, why: format!("object {} {what}", link.id) };
    }
    let next = by_last.range(..last).next_back().map_or(0, |(last, _)| *last);
    unreadable(objects).unwrap_or_else(|| Missing { first: next + 1, last, why: "no object has them".to_owned() })
}

/// The gap that an unreadable pack with the newest number leaves: it may be the one that was committed. Only a merged or
/// rebuilt object settles that, because it replaces committed packs.
fn unreadable_rival(newest: &[&Listed]) -> Option<Missing> {
    if newest.iter().any(|found| found.head.as_ref().is_ok_and(|head| head.merged.is_some())) {
        return None;
    }

    let packs: Vec<&Listed> = newest.iter().copied().filter(|found| found.id.first == found.id.last).collect();
    unreadable(&packs)
}

/// The gap that an unreadable object leaves.
fn unreadable(objects: &[&Listed]) -> Option<Missing> {
    let (found, reason) = objects.iter().find_map(|found| Some((found, found.head.as_ref().err()?)))?;
    let PackId { first, last, .. } = found.id;
    Some(Missing { first, last, why: format!("object {} {reason}", found.id) })
}

#[cfg(test)]
mod tests;
