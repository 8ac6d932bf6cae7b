//! A backup that follows a cluster while it serves.

use super::*;

#[tokio::test]
async fn a_stream_that_only_an_orphan_had_leaves_with_it() {
    let mut old = old().await;
    old.create("brief", None);
    let group = old.slots.group_of(&key("brief"));

    // The leader stores a pack, and is deposed before it commits that.
    let uncommitted = old.groups.clone();
    old.pack(1 << 20).await;
    let mut backup = Backup::read(&old.store, OLD, None).await.expect("read");
    assert!(backup.named(&key("brief")).expect("read").is_some());
    (old.groups, old.term) = (uncommitted, 1);

    old.delete("brief");
    let neighbours = (0..).map(|number| format!("later-{number}"));
    let neighbours: Vec<String> = neighbours.filter(|name| old.slots.group_of(&key(name)) == group).take(2).collect();
    for name in &neighbours {
        old.create(name, None);
        old.pack(1 << 20).await;
    }
    backup.update(&old.store, false, &mut |_| Ok(())).await.expect("read");

    assert!(backup.named(&key("brief")).expect("read").is_none());
    for name in neighbours.iter().map(String::as_str).chain(["a", "b", "c", "d"]) {
        assert!(backup.named(&key(name)).expect("read").is_some(), "{name}");
    }
}
