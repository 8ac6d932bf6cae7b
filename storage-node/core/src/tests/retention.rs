//! Changes of the lifetime and the retention of existing streams.

use ursula_common::verb::{ChangeRetention, Create, Incarnation, Lifetime, Op, Reply, Retention, RetentionChange};
use ursula_common::{Error, Millis, Offset, RecordEnd, StreamId};

use super::dice::{Dice, run_walks};
use super::world::*;
use crate::RetentionPreview;

fn op(world: &World, change: RetentionChange, boundaries: &[RecordEnd]) -> ChangeRetention {
    let stream = Incarnation { key: key("a"), id: world.info("a").unwrap().id };
    ChangeRetention { stream, change, boundaries: boundaries.to_vec() }
}

/// Applies a change, and returns its preview.
fn apply(world: &mut World, change: RetentionChange, boundaries: &[RecordEnd]) -> RetentionPreview {
    let op = op(world, change, boundaries);
    let preview = world.state(home(&key("a"))).view().preview_retention(&op, world.now).unwrap();

    assert_eq!(world.run(Op::ChangeRetention(Box::new(op))), Ok(Reply::Done));
    preview
}

fn lifetime(lifetime: Lifetime) -> RetentionChange {
    RetentionChange { lifetime, ..RetentionChange::default() }
}

#[test]
fn a_new_time_to_live_counts_from_the_last_use_but_leaves_a_minute() {
    let mut world = world_with("a");
    apply(&mut world, lifetime(Lifetime::Ttl(3000)), &[]);
    world.pass(1000.0);
    assert!(!apply(&mut world, lifetime(Lifetime::Ttl(2000)), &[]).expires);

    let preview = apply(&mut world, lifetime(Lifetime::Ttl(500)), &[]);
    assert_eq!(preview, RetentionPreview { expires: true, removed_bytes: 12 });
    world.pass(59.0);
    assert!(world.info("a").is_ok());

    world.pass(1.0);
    world.apply(home(&key("a")), Op::Expire, None);
    assert_eq!(world.state(home(&key("a"))).stats().streams, 0);
}

#[test]
fn a_first_time_to_live_counts_from_now_because_reads_were_not_recorded() {
    let mut world = world_with("a");
    world.pass(1000.0);
    assert!(!apply(&mut world, lifetime(Lifetime::Ttl(500)), &[]).expires);

    world.pass(499.0);
    assert!(world.info("a").is_ok());
    world.pass(1.0);
    assert!(world.info("a").is_err());
}

#[test]
fn a_lifetime_can_be_prolonged_and_removed() {
    let mut world = World::new();
    world.run(Create { lifetime: Lifetime::Ttl(10), ..create("a") }).unwrap();

    let at = Millis(world.now.0 + 100_000);
    apply(&mut world, lifetime(Lifetime::ExpiresAt { text: "later".into(), at }), &[]);
    world.pass(99.0);
    apply(&mut world, lifetime(Lifetime::NoDefault), &[]);

    world.pass(1e6);
    world.apply(home(&key("a")), Op::Expire, None);
    assert_eq!(world.info("a").unwrap().lifetime, Lifetime::Forever);
}

#[test]
fn the_creation_of_a_program_still_matches() {
    let mut world = World::new();
    let retention = Retention { max_age: Some(90), ..Retention::default() };
    world.run(Create { retention, ..create("a") }).unwrap();
    apply(&mut world, RetentionChange { max_age: Some(Some(30)), ..RetentionChange::default() }, &[]);

    assert_eq!(world.run(Create { retention, ..create("a") }), created(false, 0));
    assert_eq!(world.info("a").unwrap().retention.max_age, Some(30));
    assert!(matches!(world.run(Create { closed: true, ..create("a") }), Err(Error::StreamExists { .. })));

    let retention = Retention { snapshot: true, ..retention };
    assert!(matches!(world.run(Create { retention, ..create("a") }), Err(Error::StreamExists { .. })));
}

#[test]
fn spares_another_incarnation() {
    let mut world = world_with("a");
    let mut other = op(&world, lifetime(Lifetime::Ttl(1)), &[]);
    other.stream.id = StreamId(other.stream.id.0 + 1);

    assert_eq!(world.run(Op::ChangeRetention(Box::new(other))), Err(Error::StreamNotFound));
    assert_eq!(world.info("a").unwrap().lifetime, Lifetime::Forever);
}

/// The model knows each record with its time, and the beginnings that the limits have ever allowed and demanded.
#[test]
fn random_changes_trim_nothing_early_and_everything_in_time() {
    run_walks(5000, |seed| {
        let mut dice = Dice(seed);
        let mut world = World::new();
        world.run(create("a")).unwrap();
        let mut records: Vec<RecordEnd> = Vec::new();
        let mut retention = Retention::default();
        let (mut allowed, mut before) = (Offset::ZERO, Offset::ZERO);

        for _ in 0..600 {
            let mut removed_bytes = None;
            match dice.below(40) {
                0 => {
                    let mut limit =
                        |most| (dice.below(3) > 0).then(|| (dice.below(4) > 0).then(|| 1 + dice.below(most)));
                    let change = RetentionChange { max_age: limit(300), max_bytes: limit(1500), ..Default::default() };
                    let found = if change.trims_sooner(retention) { &records[..] } else { &[] };

                    retention = change.applied_to(retention);
                    removed_bytes = Some(apply(&mut world, change, found).removed_bytes);
                }
                1 => drop(world.apply(home(&key("a")), Op::Expire, None)),
                2..16 => world.pass(dice.below(4000) as f64 / 1000.0),
                _ => {
                    world.run(append("a", ["1", "1234", "123456789abc"][dice.below(3) as usize])).unwrap();
                    records.push(RecordEnd { end: world.info("a").unwrap().tail, time: world.now });
                }
            }

            let info = world.info("a").unwrap();
            // The end of the last record that is beyond a limit by this part of it.
            let beyond = |margin: f64, record_bytes: u64| {
                let exceeds =
                    |limit: Option<u64>, value: f64| limit.is_some_and(|max| value >= max as f64 * (1.0 + margin));
                let is_over = |record: &&RecordEnd| {
                    let bytes_after = (info.tail.0 - record.end.0).saturating_sub(record_bytes);
                    exceeds(retention.max_age, world.now.since(record.time).as_secs_f64())
                        || exceeds(retention.max_bytes, bytes_after as f64)
                };
                records.iter().rfind(is_over).map_or(Offset::ZERO, |record| record.end)
            };
            allowed = allowed.max(beyond(0.0, 0));

            assert!(before <= info.earliest && info.earliest <= allowed, "no record goes early, or comes back");
            assert!(info.earliest >= beyond(0.15, 24), "old records go");
            assert!(removed_bytes.is_none_or(|bytes| bytes == info.earliest.0 - before.0), "the preview is exact");
            before = info.earliest;
        }
    });
}
