//! Restores of an earlier time, after compaction.

use ursula_storage_node::offline::without_garbage;

use super::*;

const GROUP: GroupId = GroupId(1);

/// Packs 1 to 4, made at 1000 to 4000. The last one has the deletion of `precious`, so the merge of the first two has
/// dropped that stream. Returns the replaced objects, too.
async fn compacted() -> (Old, Vec<PackRef>) {
    let mut old = Old { slots: SlotTable::spread(1), ..Old::new() };
    old.create("precious", None);
    old.append("precious", "gold");
    old.create("other", None);
    for pack in 1..=4 {
        old.append("other", "x");
        if pack == 4 {
            old.delete("precious");
        }
        assert!(old.pack_next(GROUP, 1 << 20, 100).await);
    }
    let state = &old.groups[&GROUP];
    let run: Vec<PackRef> = state.catalogue().expect("packs").iter().take(2).copied().collect();
    let id = PackId { group: GROUP, first: 1, last: 2, nonce: 99 };
    let other = state.read(|state| state.info(&key("other"), NOW)).expect("read").expect("it is there");
    let merged = without_garbage(&*old.store, OLD, id, &run, [(other.id, Offset::ZERO)].into()).await.expect("merged");
    old.store.put(&id.name(), merged.body).await.expect("stored");
    (old, run)
}

async fn earliest_point(old: &Old, at: u64) -> Option<Millis> {
    let backup = Backup::read(&old.store, OLD, Some(Millis(at))).await.expect("it is read");
    backup.earliest_point(&old.store).await.expect("it is read")
}

#[tokio::test]
async fn a_deleted_stream_is_restored_while_the_replaced_objects_exist() {
    let (old, _) = compacted().await;
    for at in [1000, 1500, 2000, 3500] {
        assert_eq!(earliest_point(&old, at).await, None);
        let backup = Backup::read(&old.store, OLD, Some(Millis(at))).await.expect("it is read");
        assert_eq!(texts(&old.store, &backup).await.get(&key("precious")), Some(&text("gold")), "at {at}");
    }
}

#[tokio::test]
async fn a_time_whose_state_was_compacted_names_the_earliest_one_that_exists() {
    let (old, replaced) = compacted().await;
    for object in replaced {
        old.store.delete(&PackId::of(GROUP, &object).name()).await.expect("deleted");
    }
    for at in [1000, 1500, 2000, 3500] {
        assert_eq!(earliest_point(&old, at).await, Some(Millis(4000)), "at {at}");
    }
    assert_eq!(earliest_point(&old, 4000).await, None);
}
