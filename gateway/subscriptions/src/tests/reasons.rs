//! Why an attempt has failed.

use super::*;

fn world() -> World {
    let mut world =
        World::new(pull(r#""pattern":"*","leases":"stream","dead_letter":{"stream":"d","max_attempts":2}"#), &[]);
    world.put("a", 1);
    world
}

fn fail(world: &mut World, reason: &str) {
    let claimed = world.claim_short().expect("a lease");
    let mut report = failure("a", Some(0));
    report.failed[0].reason = Some(reason.to_owned());

    assert_eq!(world.renew(&claimed, report), Ok(()));
}

fn described(world: &World) -> serde_json::Value {
    let listed = Listed::only("a", &world.state, &world.tails, false);
    let id = SubscriptionId::parse("s").expect("an id");

    serde_json::to_value(View::new(&id, &world.state, Some(listed), None, String::new(), Sizes::default()))
        .expect("JSON")
}

#[test]
fn the_last_reason_reaches_the_description_and_the_dead_letter() {
    let mut world = world();
    fail(&mut world, "first");
    assert_eq!(described(&world)["streams"][0]["reason"], "first");
    assert_eq!(described(&world)["retry_reason"], "first");

    fail(&mut world, "second");
    let letter = world.state.dead_letters(Millis(world.now)).next().expect("a dead letter");
    assert_eq!(letter.reason.as_deref(), Some("second"));
}

#[test]
fn a_dead_letter_waits_for_an_erasure_but_not_for_ever() {
    let mut world = world();
    fail(&mut world, "first");
    fail(&mut world, "second");
    world.decide(|transition| transition.set_copying_letters(true));

    let due = world.state.next_check(&world.tails).expect("a time");
    assert_eq!(world.state.dead_letters(Millis(due.0 - 1)).count(), 0);
    assert_eq!(world.state.dead_letters(due).count(), 1);
}

#[test]
fn an_expired_lease_names_its_worker() {
    let mut world = world();
    world.claim_short().expect("a lease");
    world.now += LEASE_MS;
    world.check();

    assert_eq!(
        described(&world)["retry_reason"],
        "the lease has expired: the worker w has crashed, hangs or is cut off"
    );
}

#[test]
fn a_reason_is_one_short_line() {
    assert_eq!(reason_of(" a\r\nb\u{1b}[2J\u{202e}<c> ").as_deref(), Some("a  b [2J <c>"));
    assert_eq!(reason_of("\0\n"), None);
    assert_eq!(reason_of(&"x".repeat(256)).map(|reason| reason.len()), Some(256));
    assert_eq!(reason_of(&"ü".repeat(1 << 20)).as_deref(), Some(&*format!("{}…", "ü".repeat(126))));
}
