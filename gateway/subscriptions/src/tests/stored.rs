//! The literal records in logs.

use super::*;

/// Each kind of record of the first version.
const FIRST_VERSION: &str = concat!(
    r#"{"state":{"config":{"kind":{"pull-wake":"w"},"pattern":"*","streams":["x/1"],"lease_ttl_ms":1000},"created_at":5,"#,
    r#""secret":"c2VjcmV0","explicit":["x/1"],"cursors":{"a":{"o":10},"f":{"o":12,"f":9},"gone":{"o":1}},"generation":6,"#,
    r#""wake":{"id":"wake_6","since":6,"stream":"a","is_delivered":false}}},"#,
    r#"{"failed":{"reason":"closed","retry_at":9}},"retried",{"delivered":{"until":null}},"ended","#,
    r#"{"linked":{"streams":["x/2"],"cursors":{"x/2":{"o":3}}}},{"unlinked":{"stream":"x/1","is_matched":false}},"#,
    r#"{"forgotten":{"streams":["gone"]}},{"woken":{"id":"wake_7","at":7,"stream":"a","snapshot":{}}},"#,
    r#"{"claimed":{"worker":"w","until":1007}},{"acked":{"cursors":{"a":{"o":15}},"until":1008}},"#,
);

#[test]
fn a_log_of_the_first_version_opens_and_its_lease_goes_on() {
    let state = State::fold(None, decode(FIRST_VERSION.as_bytes()).expect("records")).expect("a state");
    let streams = [("a", tail(20)), ("f", fork(9, 10, 14)), ("x/2", tail(4)), ("g", fork(11, 10, 14))];
    let tails = streams.into_iter().map(|(name, tail)| (name.into(), tail)).collect();
    let mut world =
        World { tails, state, ages: LeaseAges::default(), clock_error_ms: 0, now: 8, turn: 0, stored: Vec::new() };
    let pending = [("a", 15), ("f", 12), ("g", 10), ("x/2", 3)].map(|(name, at)| (name.to_owned(), at));
    assert_eq!((world.pending(), world.state.cursor_count()), (pending.to_vec(), 3));
    let token = world.state.secret.sign(7, None);
    let body = ack_body("wake_7", 7, &[("a", 20), ("f", 14), ("g", 14), ("x/2", 4)], true);
    assert_eq!(world.decide(|transition| transition.ack(Some(&token), &body)), Ok(false));
}

#[test]
fn new_records_keep_their_form() {
    let stored = concat!(
        r#"{"claimed":{"worker":"w","until":9,"snapshot":{"a":{"o":5,"i":1}}}},"#,
        r#"{"acked":{"cursors":{},"until":null,"note":{"stalled":{"stream":"a","#,
        r#""stalled":{"cursor":{"o":0,"i":1},"attempts":1,"retry_at":0},"retry_at":0}}}},"#,
        r#"{"acked":{"cursors":{},"until":null,"note":{"dead_letter_failed":{"stream":"a","reason":"r","retry_at":3}}}},"#,
        r#"{"acked":{"cursors":{},"until":null,"note":{"dead_lettered":"a"}}},"#,
        r#"{"acked":{"cursors":{},"until":null,"note":{"vanished":["a"]}}},"#,
        r#"{"acked":{"cursors":{},"until":null,"note":{"short_list":256}}},"#,
        r#"{"acked":{"cursors":{},"until":null,"note":{"exceeded":"a limit"}}},"#,
        r#"{"retired":{"horizon":20,"streams":["a"],"cursors":{}}},"#,
    );
    let events = decode(stored.as_bytes()).expect("records");
    assert_eq!(String::from_utf8_lossy(&encode(&events)), stored);
    let state = State::fold(Some(World::new(pull(r#""pattern":"*""#), &[]).state), events).expect("a state");
    assert_eq!(state.low_watermark, 20);
}

#[test]
fn a_whole_state_is_read_under_each_of_its_names() {
    let whole = [Event::whole(&World::new(pull(r#""pattern":"*""#), &[]).state)];
    let stored = String::from_utf8(encode(&whole)).expect("text");
    let content = stored.strip_prefix(r#"{"state_v5":"#).expect("the newest name");

    for name in ["state", "state_v2", "state_v3", "state_v4", "state_v5"] {
        assert_eq!(decode(format!(r#"{{"{name}":{content}"#).as_bytes()).expect(name), whole);
    }
}

#[test]
fn leases_of_single_streams_keep_their_form() {
    let stored = concat!(
        r#"{"lease":{"generation":1,"event":{"woken":{"id":"wake_1","at":7,"stream":"a","snapshot":{}}}}},"#,
        r#"{"lease":{"generation":1,"event":{"claimed":{"worker":"w","until":9,"snapshot":{"a":{"o":5,"i":1}}}}}},"#,
        r#"{"lease":{"generation":2,"event":{"woken":{"id":"wake_2","at":7,"stream":"b","snapshot":{}}}}},"#,
        r#"{"lease":{"generation":2,"event":"ended"}},"#,
    );
    let events = decode(stored.as_bytes()).expect("records");
    assert_eq!(String::from_utf8_lossy(&encode(&events)), stored);
    let first = World::new(pull(r#""pattern":"*","leases":"stream""#), &[]).state;
    let state = State::fold(Some(first), events).expect("a state");
    let leases = r#""leases":{"1":{"wake":{"id":"wake_1","#;
    assert!(String::from_utf8_lossy(&encode(&[Event::whole(&state)])).contains(leases));
    assert_eq!((state.generation, state.leases.len()), (2, 1));
}

#[test]
fn wakes_in_a_log_are_skipped() {
    let log = br#""ended",{"type":"wake","subscription_id":"a","stream":"b","generation":1,"ts":2},"retried","#;
    assert_eq!(decode(log).expect("two records"), [Event::Ended, Event::Retried]);
    assert!(decode(br#"{"of_a_later_version":{}},"#).is_err());
}

#[test]
fn sweeps_and_replays_keep_their_form() {
    let stored = concat!(
        r#"{"swept":{"window":{"from":"","until":"m"},"horizon":20,"streams":["a"],"cursors":{"b":{"o":0,"i":1,"t":9}}}},"#,
        r#"{"replaying":{"stream":"c","replay":{"messages":[{"from":{"o":1,"i":2},"until":{"o":3,"i":2},"#,
        r#""letter":{"o":90,"i":7}}],"resume":{"o":8,"i":2}}}},{"replayed":["dead",{"o":90,"i":7}]},"#,
    );
    let events = decode(stored.as_bytes()).expect("records");
    assert_eq!(String::from_utf8_lossy(&encode(&events)), stored);
    let state = State::fold(Some(World::new(pull(r#""pattern":"*""#), &[]).state), events).expect("a state");
    let whole = String::from_utf8_lossy(&encode(&[Event::whole(&state)])).into_owned();
    assert!(whole.contains(r#""sweep":{"horizons":{"":20,"m":0},"mark":"m","moves":1}"#), "{whole}");
}

/// A snapshot in two parts, with a decision between them.
const SNAPSHOT: [&str; 5] = [
    r#"{"snapshot_begin":{"config":{"kind":{"pull-wake":"w"},"pattern":"*","lease_ttl_ms":1000},"created_at":5,"secret":"c2VjcmV0","generation":6}},"#,
    r#"{"snapshot_part":{"cursors":{"a":{"o":1,"i":1},"b":{"o":2,"i":1}}}},"#,
    r#"{"acked":{"cursors":{"a":{"o":7,"i":1}},"until":null,"note":{"vanished":["c"]}}},"#,
    r#"{"snapshot_part":{"stalls":{"b":{"cursor":{"o":2,"i":1},"attempts":1,"retry_at":9,"reason":"r"},"c":{"cursor":{"o":0},"attempts":1,"retry_at":0}}}},"#,
    r#"{"snapshot_end":{"parts":2}},"#,
];

#[test]
fn a_state_in_several_records_keeps_its_form() {
    let head = concat!(
        r#"{"head":{"state":{"config":{"kind":{"pull-wake":"w"},"pattern":"*","lease_ttl_ms":2000},"created_at":5,"#,
        r#""secret":"c2VjcmV0","omits_idle":true,"generation":6},"erased":{"names":["x"],"prefixes":["y/"]}}},"#,
    );
    let stored = SNAPSHOT.concat() + head;
    assert_eq!(String::from_utf8_lossy(&encode(&decode(stored.as_bytes()).expect("records"))), stored);

    let mut log = Log::default();
    assert_eq!(log.read(Offset(100), stored.as_bytes()), Ok(()));

    let state = log.state().expect("a state");
    assert_eq!((state.config.lease_ttl_ms, log.base().from), (2000, Offset(100)));
    assert_eq!(state.cursors.get("a").map(Cursor::offset), Some(Offset(7)));
    assert_eq!((state.stalls.attempts("b"), state.stalls.attempts("c")), (Some(1), None));
}

#[test]
fn a_snapshot_that_lacks_a_part_is_refused() {
    let stored = [SNAPSHOT[0], SNAPSHOT[1], SNAPSHOT[4]].concat();
    assert_eq!(Log::default().read(Offset(0), stored.as_bytes()), Err(Unreadable));
}
