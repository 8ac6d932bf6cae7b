//! A restored stream has either a timer or its event, wherever the backup ends.

use ursula_common::verb::{ChangeTimer, FireTimer, Timer, TimerChange, TimerClock, TimerTime};

use super::*;

const GROUP: GroupId = GroupId(1);
const EVENT: &str = "event;";

/// A stream with a timer in the pack of 1000, and with its event in that of 2000.
async fn fired() -> Old {
    let mut old = Old { slots: SlotTable::spread(1), ..Old::new() };
    old.create("a", None);
    old.append("a", "first;");
    let time = TimerTime::After(1);
    let timer = Timer { id: "t".into(), time, body: text(EVENT), attributes: None, close: false, condition: None };
    let set = ChangeTimer {
        key: key("a"),
        change: TimerChange::Set(timer),
        content_type: Some(ContentType::parse("text/plain")),
        idempotency_key: Some("k".into()),
        producer: None,
    };
    old.apply(GROUP, Op::ChangeTimer(Box::new(set)));
    assert!(old.pack_next(GROUP, 1 << 20, 100).await);
    old.now.0 += 1;
    let clock = TimerClock { now: old.now, available_since: NOW };
    old.apply(GROUP, Op::FireTimer(FireTimer { key: key("a"), body: text(EVENT), clock }));
    assert!(old.pack_next(GROUP, 1 << 20, 100).await);
    old
}

/// The number of pending timers and the content after a restore.
async fn outcome(old: &Old, backup: &Backup) -> (usize, Bytes) {
    let (store, group, _) = restored(old, backup).await;
    let again = Backup::read(&store, NEW, None).await.expect("it is read");
    let timers = group.stats().timers;
    assert_eq!(timers > 0, group.next_timer().is_some());

    (timers, texts(&store, &again).await[&key("a")].clone())
}

#[tokio::test]
async fn a_restore_has_either_the_timer_or_its_event() {
    let old = fired().await;
    let mut before = Backup::read(&old.store, OLD, Some(Millis(1000))).await.expect("it is read");
    assert_eq!(outcome(&old, &before).await, (1, text("first;")));

    let after = Backup::read(&old.store, OLD, None).await.expect("it is read");
    assert_eq!(outcome(&old, &after).await, (0, text("first;event;")));

    // A pack has the event without the record of its stream if it is full, or if its metadata is damaged.
    before.groups.clone_from(&after.groups);
    assert_eq!(outcome(&old, &before).await, (1, text("first;")));
}
