//! Work that expires or is trimmed before a worker handles it.

use super::*;

const EXPIRES_AT: u64 = 100;

/// The stream `a` has work up to the offset 10, and the subscription has seen that.
fn waiting(stream: Tail) -> World {
    let mut world = World::new(pull(r#""pattern":"*","leases":"stream","dead_letter":{"stream":"d"}"#), &[]);
    world.tails.insert("a".into(), Tail { created: Millis(world.now), ..stream });
    world.review();
    world
}

fn expiring() -> Tail {
    Tail { expiry: Some(Expiry { at: Millis(EXPIRES_AT), ttl_ms: 0 }), ..tail(10) }
}

fn retaining() -> Tail {
    Tail { has_retention: true, ..tail(10) }
}

impl World {
    fn review(&mut self) {
        self.decide(|transition| transition.review());
    }

    fn trim(&mut self, to: u64) {
        let before = self.tails.get("a").cloned().expect("a stream");
        self.tails.insert("a".into(), Tail { earliest: Offset(to), ..before });
        self.review();
    }

    fn end_at(&mut self, now: u64) {
        self.now = now;
        self.tails.remove("a");
        self.review();
    }

    fn missed(&self) -> Vec<(Removal, u64, u64)> {
        self.state.missed_letters().iter().map(|(_, work)| (work.reason, work.from, work.until)).collect()
    }
}

#[test]
fn expired_work_fails_the_subscription_until_a_client_clears_it() {
    let mut world = waiting(expiring());
    world.end_at(EXPIRES_AT);
    world.review();
    assert_eq!((world.missed(), world.state.status()), (vec![(Removal::Expired, 0, 0)], Status::Failed));

    assert!(world.update(r#"{"missed":{"count":0}}"#).is_err());
    assert_eq!(world.update(r#"{"missed":null}"#), Ok(()));
    assert_eq!((world.missed().len(), world.state.status()), (1, Status::Active));

    world.decide(|transition| transition.report_missed_letters(1));
    assert_eq!(world.missed(), []);
}

#[test]
fn what_a_client_removes_is_not_missed() {
    let mut deleted = waiting(expiring());
    deleted.end_at(EXPIRES_AT - 1);
    deleted.end_at(EXPIRES_AT);

    let mut trimmed = waiting(expiring());
    trimmed.trim(10);
    trimmed.end_at(EXPIRES_AT);

    assert_eq!([deleted.state.status(), trimmed.state.status()], [Status::Active; 2]);
}

#[test]
fn the_time_of_the_groups_corrects_a_clock_that_is_behind() {
    let mut world = waiting(expiring());
    world.tails.set_latest_time(Millis(EXPIRES_AT));
    world.end_at(10);
    assert!(world.state.has_missed_work());
}

#[test]
fn work_that_is_removed_during_its_lease_is_missed_only_if_it_is_not_acknowledged() {
    for (stream, is_handled) in [(expiring(), true), (expiring(), false), (retaining(), true), (retaining(), false)] {
        let mut world = waiting(stream.clone());
        let claimed = world.claim_short().expect("a lease");
        if stream.has_retention {
            world.trim(10)
        } else {
            world.end_at(EXPIRES_AT)
        }
        assert!(!world.state.has_missed_work());

        let acks: &[(&str, u64)] = if is_handled { &[("a", 10)] } else { &[] };
        assert!(world.ack(&claimed, acks, true).is_ok());
        assert_eq!(world.state.has_missed_work(), !is_handled, "{stream:?}");
    }
}

#[test]
fn a_growing_gap_counts_again_after_a_clearing_and_when_the_stream_is_empty() {
    let mut world = waiting(retaining());
    world.trim(2);
    world.trim(4);
    assert_eq!(world.missed(), [(Removal::Trimmed, 0, 2)]);
    assert_eq!(world.pending(), [("a".to_owned(), 0)], "the worker learns of the gap");

    assert_eq!(world.update(r#"{"missed":null}"#), Ok(()));
    world.review();
    world.trim(10);
    world.review();
    assert_eq!(world.missed()[1..], [(Removal::Trimmed, 2, 4), (Removal::Trimmed, 4, 10)]);
}

#[test]
fn a_trim_from_before_the_subscription_is_not_missed() {
    let mut world = World::new(pull(r#""pattern":"*","from":"start","dead_letter":{"stream":"d"}"#), &[]);
    world.tails.insert("a".into(), Tail { earliest: Offset(4), ..retaining() });
    world.review();
    assert_eq!(world.missed(), []);

    world.trim(6);
    assert_eq!(world.missed(), [(Removal::Trimmed, 4, 6)]);
}

#[test]
fn nothing_new_is_stored_below_feature_level_5() {
    let mut world = World::new(pull(r#""pattern":"*""#), &[]);
    world.tails.set_sizes(Sizes { counts_missed: false, ..Sizes::default() });
    world.tails.insert("a".into(), Tail { created: Millis(world.now), has_retention: true, ..expiring() });

    world.review();
    world.trim(4);
    world.end_at(EXPIRES_AT);
    assert_eq!(String::from_utf8_lossy(&world.stored), "");
}

#[test]
fn marks_and_missed_work_have_their_stored_form() {
    let mut world = waiting(Tail { has_retention: true, ..expiring() });
    world.trim(4);
    world.decide(|transition| transition.report_missed_letters(1));

    let records = [
        r#"{"acked":{"cursors":{"a":{"o":0,"i":1,"x":100}},"until":null}},"#,
        r#"{"acked":{"cursors":{"a":{"o":0,"i":1,"x":100,"m":4}},"until":null}},"#,
        r#"{"missed":[{"stream":"a","reason":"trimmed","from":0,"until":4}]},"#,
        r#"{"missed_letters":1},"#,
    ];
    assert_eq!(String::from_utf8_lossy(&world.stored), records.concat());
}
