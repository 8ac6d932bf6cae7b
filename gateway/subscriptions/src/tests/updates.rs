//! Settings that change in place.

use super::*;

fn world() -> World {
    let mut world = World::new(pull(r#""pattern":"*","streams":["x/1"]"#), &[("a", 4)]);
    world.put("a", 10);
    world
}

#[test]
fn a_patch_keeps_the_work_and_the_other_settings() {
    let mut world = world();
    assert_eq!(world.update(r#"{"leases":"stream","description":"d","dead_letter":{"stream":"/dead"}}"#), Ok(()));
    assert_eq!(world.update(r#"{"description":null,"dead_letter":{"max_attempts":9},"pattern":"/*"}"#), Ok(()));
    let expected =
        r#""pattern":"*","streams":["x/1"],"leases":"stream","dead_letter":{"stream":"dead","max_attempts":9}"#;
    assert_eq!(*world.state.config, pull(expected));
    assert_eq!(world.pending(), [("a".to_owned(), 4)]);
}

#[test]
fn a_refused_patch_names_its_cause_and_changes_nothing() {
    let mut world = world();
    let before = world.state.clone();
    for (field, cause) in [
        (r#""pattern":"b/*""#, "pattern cannot"),
        (r#""pattern":null"#, "pattern cannot"),
        (r#""type":"webhook""#, "type cannot"),
        (r#""wake_stream":"other""#, "wake_stream cannot"),
        (r#""streams":[]"#, "streams cannot"),
        (r#""from":"start""#, "from cannot"),
        (r#""webhook":{"url":"u"}"#, "type cannot"),
        (r#""lease":5000"#, "unknown field `lease`"),
        (r#""lease_ttl_ms":5"#, "lease_ttl_ms must"),
        (r#""pending_only":true"#, "belongs to webhooks"),
        (r#""dead_letter":{"max_attempts":2}"#, "needs a dead-letter stream"),
        (r#""dead_letter":{"stream":"x/1"}"#, "cannot link its own"),
        (r#""dead_letter":{"stream":"a"}"#, "a has work"),
    ] {
        let error = world.update(&format!(r#"{{"leases":"stream",{field}}}"#)).expect_err(field);
        assert!(error.to_string().contains(cause), "{error}");
        assert_eq!(world.state, before);
    }
}

#[test]
fn a_running_lease_keeps_its_length() {
    let mut world = world();
    assert_eq!(world.update(r#"{"lease_ttl_ms":9000}"#), Ok(()));
    let claimed = world.claim("w").expect("a lease");
    assert_eq!(world.update(r#"{"lease_ttl_ms":1000}"#), Ok(()));
    world.now += 8999;
    assert_eq!(world.ack(&claimed, &[("a", 5)], true), Ok(true));
    assert_eq!(world.claim("w").expect("a lease").lease_ttl_ms, 1000);
}
