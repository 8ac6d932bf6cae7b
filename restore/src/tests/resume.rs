//! Copies are interrupted at any request, and continued. The model is the content of the source.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng};
use ursula_cold::pack::{self, Pack};
use ursula_cold::store::Name;
use ursula_cold::store::fault::{Fault, FaultStore};
use ursula_common::verb::Trim;

use super::*;
use crate::error::BackupError;

const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
/// A pack gets about four blocks.
const SMALL_STAGE_BYTES: u64 = 1000;

/// Streams with a record in each of many packs.
async fn history() -> Old {
    let mut old = Old::new();
    NAMES.iter().for_each(|name| old.create(name, None));
    for round in 0..6 {
        NAMES.iter().for_each(|name| old.append(name, &format!("{name} in round {round};")));
        old.pack(1 << 20).await;
    }
    old
}

async fn plan_of(old: &Old, at: Option<Millis>) -> (Backup, Plan) {
    let backup = Backup::read(&old.store, OLD, at).await.expect("it is whole");
    let plan = Plan::new(&backup, &BTreeSet::new(), &two_groups(), Ids::Consecutive);
    (backup, plan.expect("a plan"))
}

fn two_groups() -> Cluster {
    let mut cluster = Cluster { slots: SlotTable::spread(2), ..target() };
    cluster.groups.insert(GroupId(2), cluster.groups[&GroupId(1)].clone());
    cluster
}

/// One attempt. Returns the packs that the groups would import.
async fn copy(from: &Arc<dyn Store>, to: Arc<dyn Store>, plan: &Plan) -> Result<Vec<PackId>, BackupError> {
    let begun = [1, 2].map(|group| (GroupId(group), ImportTarget { newest: None })).into();
    let options = CopyOptions { now: NOW, rewind: None, stage_bytes: SMALL_STAGE_BYTES };

    let mut copier = Copier::begin(to, plan, &begun, options).await?;
    copier.copy(from, |_| ()).await?;
    assert_eq!(copier.damaged_streams().expect("read"), None);
    copier.finish().await?;

    let mut ids = Vec::new();
    for group in begun.into_keys() {
        let packs = copier.steps(group).flat_map(|step| step.expect("read").0);
        ids.extend(packs.map(|pack| PackId::of(group, &pack)));
    }
    Ok(ids)
}

/// A store that fails for good after some calls.
fn failing_after(store: &Arc<dyn Store>, calls: usize, fault: Fault) -> Arc<dyn Store> {
    let faulty = FaultStore::new(store.clone());
    faulty.plan(vec![None; calls]);
    faulty.plan([Some(fault); 100]);
    Arc::new(faulty)
}

async fn listed(store: &Arc<dyn Store>) -> Vec<PackId> {
    let listed = pack::list(&**store, &Name::parse("packs").expect("a name")).await.expect("listed");
    listed.into_iter().map(|(id, _)| id).collect()
}

/// Checks that the store has these packs, the records of the source, and no other bytes of streams.
async fn assert_is_copy(to: &Arc<dyn Store>, packs: &[PackId], old: &Old, source: &Backup, what: &str) {
    assert_eq!(listed(to).await, packs, "{what}");

    let copy = Backup::read(to, NEW, None).await.expect("it is read");
    let expected = contents(&old.store, source).await;
    assert!(copy.damages.is_empty() && !copy.is_unfinished_copy, "{what}: {copy:?}");
    assert_eq!(contents(to, &copy).await, expected, "{what}");

    let mut stored_bytes = 0;
    for id in packs {
        let rows = Pack::open(&**to, *id).await.expect("a pack").all_rows(&**to).await.expect("its rows");
        stored_bytes += rows.iter().map(|row| row.end.0 - row.start.0).sum::<u64>();
    }
    let expected_bytes: usize = expected.values().flatten().map(|record| record.data.len()).sum();
    assert_eq!(stored_bytes, expected_bytes as u64, "{what}");
}

#[tokio::test]
async fn a_second_attempt_keeps_the_packs_of_the_first_and_fetches_only_the_rest() {
    let old = history().await;
    let (backup, plan) = plan_of(&old, None).await;
    let to: Arc<dyn Store> = Arc::new(MemoryStore::default());

    copy(&old.store, failing_after(&to, 9, Fault::Refused), &plan).await.expect_err("interrupted");
    let first = listed(&to).await;
    assert_eq!(first.len(), 7);

    // The blocks of the first object are not read again.
    let oldest = backup.groups[&GroupId(1)].history.objects[0];
    let name = oldest.head.id.name();
    let intact = old.store.get(&name, 0..oldest.bytes).await.expect("it is there");
    let mut damaged = intact.to_vec();
    damaged[20] ^= 1;
    replace(&old.store, &name, damaged.into()).await;
    let packs = copy(&old.store, to.clone(), &plan).await.expect("copied");
    replace(&old.store, &name, intact).await;

    assert!(first.iter().all(|id| packs.contains(id)), "{first:?} {packs:?}");
    assert_is_copy(&to, &packs, &old, &backup, "the second attempt").await;
}

async fn replace(store: &Arc<dyn Store>, name: &Name, body: Bytes) {
    store.delete(name).await.expect("deleted");
    store.put(name, body).await.expect("stored");
}

#[tokio::test]
async fn a_copy_is_no_backup_until_it_has_all_streams() {
    let old = history().await;
    let (backup, plan) = plan_of(&old, None).await;
    let expected = contents(&old.store, &backup).await;
    let mut other_plan = plan.clone();
    other_plan.renumber();

    for follows_other_copy in [false, true] {
        for calls in 0.. {
            let to: Arc<dyn Store> = Arc::new(MemoryStore::default());
            if follows_other_copy {
                copy(&old.store, to.clone(), &other_plan).await.expect("copied");
            }
            let is_done = copy(&old.store, failing_after(&to, calls, Fault::Refused), &plan).await.is_ok();

            let copy = Backup::read(&to, NEW, None).await.expect("it is read");
            if !copy.groups.is_empty() && !copy.is_unfinished_copy {
                assert_eq!(contents(&to, &copy).await, expected, "after {calls} calls");
            }
            if is_done {
                assert!(calls > 10 && !copy.is_unfinished_copy);
                break;
            }
        }
    }
}

#[tokio::test]
async fn a_copy_fails_if_one_of_its_packs_is_deleted() {
    let old = history().await;
    let (_, plan) = plan_of(&old, None).await;
    let to: Arc<dyn Store> = Arc::new(MemoryStore::default());
    let begun = [1, 2].map(|group| (GroupId(group), ImportTarget { newest: None })).into();
    let options = CopyOptions { now: NOW, rewind: None, stage_bytes: SMALL_STAGE_BYTES };

    let mut copier = Copier::begin(to.clone(), &plan, &begun, options).await.expect("read");
    copier.copy(&old.store, |_| ()).await.expect("copied");
    let name = listed(&to).await[1].name();
    to.delete(&name).await.expect("deleted");

    assert_eq!(copier.finish().await.expect_err("it is missing").to_string(), format!("object {name} is not there"));
}

/// Appends to a stream, trims it, or creates it again.
async fn change(old: &mut Old, random: &mut StdRng) {
    let name = NAMES[random.random_range(0..NAMES.len())];
    let group = old.slots.group_of(&key(name));

    match random.random_range(0..3) {
        0 => old.append(name, "later;"),
        1 => {
            let info = old.groups[&group].read(|state| state.info(&key(name), old.now));
            let to = info.expect("read").expect("it is there").tail;
            old.apply(group, Op::Trim(Trim { key: key(name), to, cut: None }));
        }
        _ => {
            old.delete(name);
            old.create(name, None);
            old.append(name, "again;");
        }
    }
    old.pack(1 << 20).await;
}

/// Loses a pack of the copy, as if its upload had not ended, or cuts one short.
async fn harm(to: &Arc<dyn Store>, random: &mut StdRng) {
    let ids = listed(to).await;
    let Some(id) = ids.get(random.random_range(0..=ids.len())) else { return };
    let name = id.name();

    let mut body = to.get(&name, 0..to.size(&name).await.expect("a size")).await.expect("it is there").to_vec();
    to.delete(&name).await.expect("deleted");
    if random.random_bool(0.5) {
        body.pop();
        to.put(&name, body.into()).await.expect("stored");
    }
}

#[tokio::test]
async fn any_attempts_end_with_exactly_the_records_of_the_last_source() {
    let mut resumed = 0;
    for seed in 0..40 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut old = history().await;
        let to: Arc<dyn Store> = Arc::new(MemoryStore::default());

        for _ in 0..random.random_range(1..5) {
            let at = random.random_bool(0.15).then(|| Millis(1000 * random.random_range(2..12)));
            let (_, mut plan) = plan_of(&old, at).await;
            if random.random_bool(0.15) {
                plan.renumber();
            }

            let fault = if random.random_bool(0.5) { Fault::Refused } else { Fault::Unanswered };
            let from = failing_after(&old.store, random.random_range(0..100), Fault::Refused);
            drop(copy(&from, failing_after(&to, random.random_range(0..40), fault), &plan).await);

            match random.random_range(0..6) {
                0 => change(&mut old, &mut random).await,
                1 => harm(&to, &mut random).await,
                _ => {}
            }
        }

        let before = listed(&to).await;
        let (backup, plan) = plan_of(&old, None).await;
        let packs = copy(&old.store, to.clone(), &plan).await.expect("copied");
        assert_is_copy(&to, &packs, &old, &backup, &format!("seed {seed}")).await;
        resumed += usize::from(packs.iter().any(|id| before.contains(id)));
    }
    assert!((10..35).contains(&resumed), "{resumed} copies were continued, and the others begun anew");
}

/// A merge joins small blocks, so the copy continues within one.
#[tokio::test]
async fn a_copy_continues_after_its_source_has_merged_objects() {
    let old = history().await;
    let (backup, plan) = plan_of(&old, None).await;
    let to: Arc<dyn Store> = Arc::new(MemoryStore::default());
    copy(&old.store, failing_after(&to, 6, Fault::Refused), &plan).await.expect_err("interrupted");
    let first = listed(&to).await;

    for (group, cut) in &backup.groups {
        merge_all_but_the_newest(&old, *group, &cut.history.objects).await;
    }
    let (merged, plan) = plan_of(&old, None).await;
    assert!(merged.groups.values().all(|cut| cut.history.objects.len() == 2));
    let packs = copy(&old.store, to.clone(), &plan).await.expect("copied");

    assert!(first.len() == 4 && first.iter().all(|id| packs.contains(id)), "{first:?} {packs:?}");
    assert_is_copy(&to, &packs, &old, &merged, "after the merge").await;
}

async fn merge_all_but_the_newest(old: &Old, group: GroupId, objects: &[ursula_cold::history::Object]) {
    let (newest, replaced) = objects.split_last().expect("some objects");
    let store = &*old.store;

    let mut ends = BTreeMap::new();
    let mut metadata = Vec::new();
    for object in replaced {
        let pack = Pack::open(store, object.head.id).await.expect("a pack");
        ends.extend(pack.all_rows(store).await.expect("its rows").iter().map(|row| (row.stream, row.end)));
        metadata.push(pack.records(store).await.expect("its metadata"));
        store.delete(&object.head.id.name()).await.expect("deleted");
    }

    let id = PackId { group, first: 1, last: newest.head.id.first - 1, nonce: 1 };
    let mut builder = Builder::new(Head { id, prev: None, merged: newest.head.prev, ..newest.head });
    for (stream, end) in ends {
        let all = &old.records[&(group, stream)];
        let records: Vec<Record> = all.iter().filter(|(at, _)| *at < end).map(|(_, record)| record.clone()).collect();
        builder.add(stream, all[0].0, None, &records);
    }

    let metadata = ursula_stream_core::merge_metadata(metadata, |_| true, |_| false).expect("merged");
    store.put(&id.name(), builder.finish(&metadata).body).await.expect("stored");
}

#[tokio::test]
async fn a_copy_without_damaged_streams_keeps_the_packs_of_the_copy_that_has_found_them() {
    let old = history().await;
    let (backup, plan) = plan_of(&old, None).await;
    let to: Arc<dyn Store> = Arc::new(MemoryStore::default());
    copy(&old.store, failing_after(&to, 9, Fault::Refused), &plan).await.expect_err("interrupted");
    let first = listed(&to).await;

    let damaged = plan.old_addresses().next().expect("a stream").expect("read");
    let without = Plan::new(&backup, &[damaged].into(), &two_groups(), Ids::Consecutive).expect("a plan");
    let packs = copy(&old.store, to.clone(), &without).await.expect("copied");
    assert!(first.iter().all(|id| packs.contains(id)), "{first:?} {packs:?}");

    let mut expected = contents(&old.store, &backup).await;
    expected.pop_first();
    let copy = Backup::read(&to, NEW, None).await.expect("it is read");
    assert_eq!(contents(&to, &copy).await, expected);
}
