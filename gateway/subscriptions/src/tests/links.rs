//! Linked streams: where work begins, deleted and recreated streams, forks, trims, many links.

use super::*;

fn events(streams: &[(&str, u64)]) -> World {
    World::new(pull(r#""pattern":"events/**","streams":["manual/x"]"#), streams)
}

#[test]
fn work_begins_at_the_end_of_old_streams_and_at_the_beginning_of_new_ones() {
    let mut world = events(&[("events/old", 10), ("manual/x", 4)]);
    assert_eq!(world.pending(), []);
    world.put("events/new", 3);
    world.put("manual/x", 9);
    assert_eq!(world.pending(), [("events/new".to_owned(), 0), ("manual/x".to_owned(), 4)]);
    let links = world.state.links(&world.tails, false);
    let kinds: Vec<_> = links.iter().map(|link| (&*link.path, link.link_type)).collect();
    assert_eq!(kinds, [("events/new", "glob"), ("events/old", "glob"), ("manual/x", "explicit")]);
}

#[test]
fn a_stream_that_does_not_exist_can_be_linked() {
    let mut world = events(&[]);
    let link = &world.state.links(&world.tails, false)[0];
    assert_eq!((&*link.path, &*link.tail_offset, link.has_pending), ("manual/x", &*text(0), false));
    world.put("manual/x", 1);
    assert_eq!(world.pending(), [("manual/x".to_owned(), 0)]);
}

#[test]
fn links_can_be_added_and_removed() {
    let mut world = events(&[("manual/x", 4)]);
    world.put("manual/y", 7);
    world.put("events/a", 2);
    let add = |names: &[&str]| AddBody(names.iter().map(|name| Arc::from(*name)).collect());
    assert_eq!(world.decide(|transition| transition.link(add(&["manual/y", "events/a", "later"]))), Ok(()));
    assert_eq!(world.pending(), [("events/a".to_owned(), 0)], "what the pattern links keeps its place");
    let before = world.state.clone();
    assert_eq!(world.decide(|transition| transition.link(add(&["manual/y"]))), Ok(()));
    assert_eq!(world.state, before, "adding a link again changes nothing");
    assert!(matches!(
        world.decide(|transition| transition.link(add(&["wake/all"]))),
        Err(SubscriptionError::Invalid(_))
    ));
    for name in ["manual/y", "events/a", "unknown"] {
        world.decide(|transition| transition.unlink(name));
    }
    world.tails.remove("manual/y");
    let links = world.state.links(&world.tails, false);
    let kinds: Vec<_> = links.iter().map(|link| (&*link.path, link.link_type)).collect();
    assert_eq!(kinds, [("events/a", "glob"), ("later", "explicit"), ("manual/x", "explicit")]);
}

#[test]
fn a_recreated_stream_begins_anew_and_old_offsets_do_not_fit() {
    let mut world = events(&[("events/a", 10)]);
    world.put("events/a", 20);
    let claimed = world.claim("w").expect("a lease");
    let first = Offset::first_of(3).0;
    world.tails.insert("events/a".into(), Tail { start: Offset(first), earliest: Offset(first), ..tail(first + 5) });
    assert_eq!(world.pending(), [("events/a".to_owned(), first)]);
    let refused = world.ack(&claimed, &[("events/a", 20)], true);
    assert!(matches!(refused, Err(SubscriptionError::InvalidOffset { .. })));
    assert_eq!(world.ack(&claimed, &[("events/a", first + 5)], true), Ok(false));
}

#[test]
fn acks_for_deleted_streams_do_not_stop_the_others() {
    let mut world = events(&[]);
    world.put("events/a", 1);
    world.put("events/b", 1);
    let claimed = world.claim("w").expect("a lease");
    world.tails.remove("events/a");
    assert_eq!(world.ack(&claimed, &[("events/a", 1), ("events/b", 1)], true), Ok(false));
}

#[test]
fn a_fork_begins_after_what_it_inherited() {
    let mut world = events(&[("events/source", 10)]);
    world.tails.insert("events/fork".into(), fork(9, 10, 10));
    assert_eq!(world.pending(), []);
    world.tails.insert("events/fork".into(), fork(9, 10, 15));
    assert_eq!(world.pending(), [("events/fork".to_owned(), 10)]);
    let claimed = world.claim("w").expect("a lease");
    assert_eq!(world.ack(&claimed, &[("events/fork", 15)], true), Ok(false));
    // Another fork of the same source has the same offsets.
    world.tails.insert("events/fork".into(), fork(10, 4, 12));
    assert_eq!(world.pending(), [("events/fork".to_owned(), 4)]);
}

#[test]
fn a_late_ack_does_not_count_for_a_recreated_fork() {
    let mut world = events(&[]);
    world.tails.insert("events/job".into(), fork(9, 10, 15));
    let claimed = world.claim("w").expect("a lease");
    world.tails.insert("events/job".into(), fork(10, 10, 15));
    let refused = world.ack(&claimed, &[("events/job", 15)], true);
    assert!(matches!(refused, Err(SubscriptionError::InvalidOffset { .. })), "{refused:?}");
    assert_eq!(world.pending(), [("events/job".to_owned(), 10)]);
}

#[test]
fn an_ack_for_a_fork_that_was_not_handed_out_moves_nothing() {
    let mut world = events(&[]);
    world.put("events/a", 1);
    let claimed = world.claim("w").expect("a lease");
    world.tails.insert("events/job".into(), fork(10, 10, 15));
    assert_eq!(world.ack(&claimed, &[("events/a", 1), ("events/job", 15)], true), Ok(true));
    assert_eq!(world.pending(), [("events/job".to_owned(), 10)]);
}

#[test]
fn trimmed_bytes_are_no_work() {
    let mut world = events(&[("events/a", 10)]);
    world.tails.insert("events/a".into(), Tail { earliest: Offset(30), ..tail(30) });
    assert_eq!(world.pending(), []);
    world.put("events/a", 31);
    assert_eq!(world.pending(), [("events/a".to_owned(), 10)], "readers learn from the stream that it was trimmed");
}

#[test]
fn a_restored_stream_that_lost_bytes_is_not_skipped() {
    let mut world = events(&[("events/a", 50)]);
    world.put("events/a", 40);
    world.check();
    world.put("events/a", 45);
    assert_eq!(world.pending(), [("events/a".to_owned(), 40)]);
}

#[test]
fn cursors_of_deleted_streams_are_forgotten() {
    let names: Vec<String> = (0..4096).map(|number| format!("events/{number}")).collect();
    let streams: Vec<(&str, u64)> = names.iter().map(|name| (&**name, 1)).collect();
    let mut world = events(&streams);
    assert_eq!(world.state.cursors.len(), 4096);
    names.iter().take(4000).for_each(|name| world.tails.remove(name));
    assert!(world.tails.should_tidy());
    world.tidy();
    assert_eq!(world.state.cursors.len(), 96);
}

#[test]
fn a_subscription_keeps_its_format_until_earlier_versions_would_stop() {
    for (streams, name_bytes) in [(LINKS_MAX, 16), (4096, 1024)] {
        let mut world = World::new(pull(r#""pattern":"*""#), &[]);
        world.tails = (0..streams).map(|number| (format!("{number:0name_bytes$}").into(), tail(0))).collect();
        assert!(!world.tails.is_overfull(&world.state));
        world.put("one-more", 0);
        assert!(world.tails.is_overfull(&world.state));
    }
}

#[test]
fn long_names_are_refused_for_their_size() {
    let names = (0..21_000).map(|number| format!("{number:0205}").into()).collect();
    let linked = events(&[]).decide(|transition| transition.link(AddBody(names)));
    assert!(linked.expect_err("too long").to_string().contains("more than 4 MiB"));
}

#[test]
fn a_recreated_stream_whose_offsets_have_wrapped_around_begins_anew() {
    let mut world = events(&[("events/a", 10)]);
    world.tails.insert("events/a".into(), Tail { id: StreamId(1844), ..tail(10) });
    assert_eq!(world.pending(), [("events/a".to_owned(), 0)]);
}

#[test]
fn short_lists_are_bounded_and_starve_no_busy_stream() {
    let mut world = events(&[]);
    let mut unseen: std::collections::BTreeSet<String> = (0..600).map(|number| format!("events/{number}")).collect();
    let names = unseen.clone();
    for round in 1..=12 {
        names.iter().for_each(|name| world.put(name, round));
        world.turn += 97;
        let claimed = world.claim_short().expect("a lease");
        assert_eq!(claimed.streams.len(), 256);
        claimed.streams.iter().for_each(|link| _ = unseen.remove(&*link.path));
        assert_eq!(world.finish(&claimed), Ok(true));
    }
    assert!(unseen.is_empty(), "{unseen:?}");
    let mut world = events(&[]);
    (0..600).for_each(|number| world.put(&format!("events/{number:01000}"), 1));
    assert!(serde_json::to_vec(&world.claim_short().expect("a lease")).expect("JSON").len() < 66_000);
}
