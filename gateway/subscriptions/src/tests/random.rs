//! Random workers, appends and delays: nothing is lost, and only the holder of the lease makes progress.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

#[derive(Debug, Clone)]
enum Step {
    Append(u8, u64),
    Recreate(u8),
    Wait(u64),
    Check,
    Claim(u8),
    /// The worker reports what it read, and perhaps that it is finished.
    Ack(u8, bool),
    Release(u8),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        (0..4u8, 1..9u64).prop_map(|(stream, bytes)| Step::Append(stream, bytes)),
        (0..4u8).prop_map(Step::Recreate),
        (0..2 * LEASE_MS).prop_map(Step::Wait),
        Just(Step::Check),
        (0..3u8).prop_map(Step::Claim),
        (0..3u8, any::<bool>()).prop_map(|(worker, done)| Step::Ack(worker, done)),
        (0..3u8).prop_map(Step::Release),
    ]
}

proptest! {
    #[test]
    fn every_append_reaches_a_worker_and_only_one_has_the_lease(steps in prop::collection::vec(step(), 1..80)) {
        let mut world = World::new(pull(r#""pattern":"*""#), &[]);
        let mut claims: BTreeMap<u8, Claimed> = BTreeMap::new();
        let mut incarnations = 0;
        for step in steps {
            match step {
                Step::Append(stream, bytes) => {
                    let name = stream.to_string();
                    let at = world.tails.get(&*name).map_or(0, |tail| tail.tail.0);
                    world.put(&name, at + bytes);
                }
                Step::Recreate(stream) => {
                    incarnations += 1;
                    let first = Offset::first_of(incarnations);
                    let new = Tail { start: first, earliest: first, tail: first, fork: None };
                    world.tails.insert(stream.to_string().into(), new);
                }
                Step::Wait(time) => world.now += time,
                Step::Check => world.check(),
                Step::Claim(worker) => {
                    let holder = world.state.wake.clone().filter(|wake| wake.until.is_some_and(|end| end > world.now));
                    match world.claim(&worker.to_string()) {
                        Ok(claimed) => {
                            prop_assert!(holder.is_none_or(|wake| wake.holder.is_none()), "two workers have the lease");
                            prop_assert!(claimed.streams.iter().any(|link| link.has_pending));
                            claims.insert(worker, claimed);
                        }
                        Err(SubscriptionError::NoPendingWork) => prop_assert_eq!(world.pending(), []),
                        Err(refusal) => prop_assert_eq!(refusal.code(), "ALREADY_CLAIMED"),
                    }
                }
                Step::Ack(worker, done) => {
                    let Some(claimed) = claims.get(&worker).cloned() else { continue };
                    let before = world.state.clone();
                    let read: Vec<_> = claimed.streams.iter().filter(|link| link.has_pending).collect();
                    let end = |link: &&Link| link.tail_offset.parse::<Offset>().expect("an offset").0;
                    let acks: Vec<(&str, u64)> = read.iter().map(|link| (&*link.path, end(link))).collect();
                    let is_holder = before.wake.as_ref().is_some_and(|wake| {
                        wake.id == claimed.wake_id && wake.until.is_some_and(|end| end > world.now)
                    });
                    match world.ack(&claimed, &acks, done) {
                        Ok(_) => prop_assert!(is_holder),
                        Err(_) => prop_assert_eq!(&world.state, &before, "a refused report changes nothing"),
                    }
                }
                Step::Release(worker) => {
                    if let Some(claimed) = claims.get(&worker).cloned() {
                        let _ = world.release(&claimed);
                    }
                }
            }
        }
        // After all leases ended, whatever is left wakes a worker.
        world.now += LEASE_MS;
        world.check();
        prop_assert!(world.is_woken() || world.pending().is_empty());
    }
}
