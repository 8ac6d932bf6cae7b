//! Restores chains of forks whose members are trimmed or deleted.

use ursula_common::verb::Trim;

use super::extract::extracted;
use super::*;

impl Old {
    /// Trims a stream up to its tail.
    fn trim(&mut self, name: &str) {
        let group = self.slots.group_of(&key(name));
        let info = self.groups[&group].read(|state| state.info(&key(name), NOW)).expect("read").expect("it is there");
        let answer = self.apply(group, Op::Trim(Trim { key: key(name), to: info.tail, cut: None }));
        assert_eq!(answer, Answer::Done(Ok(Reply::Trimmed(info.tail))));
    }

    /// Each stream is a fork of the one before, and has one record of its own.
    fn chain(names: &[&str]) -> Old {
        let (mut old, mut source) = (Old::new(), None);
        for name in names {
            old.create(name, source);
            old.append(name, &format!("{name};"));
            source = Some(*name);
        }
        old
    }
}

/// The bytes that a stream has lost at its beginning, and those that each of its sources no longer gives to forks.
fn missing_bytes(group: &State, name: &str) -> Vec<u64> {
    let mut info = group.read(|state| state.info(&key(name), NOW)).expect("read").expect("it is there");
    let mut missing = vec![info.earliest.bytes()];
    while let Some(link) = info.fork {
        info = group.read(|state| state.info_for_fork(&link.source, link.source_id)).expect("read").expect("a source");
        missing.push(info.earliest.bytes());
    }
    missing
}

#[tokio::test]
async fn a_fork_of_forks_keeps_what_its_sources_have_trimmed() {
    let mut old = Old::chain(&["a", "b", "c", "d"]);
    for name in ["a", "b", "c"] {
        old.trim(name);
    }
    old.delete("b");
    old.pack(1 << 20).await;

    // The second restore reads what the first one has written.
    for _ in 0..2 {
        let backup = Backup::read(&old.store, old.cluster, None).await.expect("it is whole");
        assert_eq!(extracted(&old, &backup, "d").await.expect("it is read"), ["a;", "b;", "c;", "d;"].map(text));

        let (store, group, plan) = restored(&old, &backup).await;
        assert_eq!(missing_bytes(&group, "d"), [0, 0, 0, 0]);
        assert_eq!((plan.skipped, plan.shortened), (Vec::new(), Vec::new()));
        (old.store, old.cluster) = (store, NEW);
    }
}

#[tokio::test]
async fn a_fork_whose_source_was_released_begins_later_and_is_named() {
    let slots = SlotTable::spread(2);
    let group = slots.group_of(&key("a"));
    let fork = ["b", "c", "d", "e"].into_iter().find(|name| slots.group_of(&key(name)) != group).expect("a name");
    let mut old = Old::chain(&["a", fork]);
    old.trim("a");
    old.pack(1 << 20).await;

    // Only the group of the source offloads what follows the deletion.
    old.delete(fork);
    for body in ["second;", "third;"] {
        old.append("a", body);
        assert!(old.pack_next(group, 1 << 20, 2).await);
    }

    let backup = Backup::read(&old.store, OLD, None).await.expect("it is whole");
    let (store, group, plan) = restored(&old, &backup).await;
    assert_eq!(missing_bytes(&group, fork), [2, 2]);
    assert_eq!(Vec::from_iter(plan.shortened.into_iter().map(|it| it.key)), [key(fork)]);

    let again = Backup::read(&store, NEW, None).await.expect("it is whole");
    assert_eq!(texts(&store, &again).await[&key(fork)], text(&format!("{fork};")));
}
