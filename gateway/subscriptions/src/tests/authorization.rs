//! The secret for the receiver of a webhook.

use serde_json::json;

use super::*;

const SECRET: &str = "Bearer madeup";

fn body(authorization: &str) -> String {
    let webhook = json!({ "url": "u", "authorization": authorization });
    json!({ "type": "webhook", "pattern": "*", "webhook": webhook }).to_string()
}

fn world() -> World {
    World::new(config(&body(SECRET)), &[])
}

fn stored(world: &World) -> Option<&str> {
    world.state.config.authorization.as_ref().map(Authorization::expose)
}

#[test]
fn descriptions_and_debug_output_lack_the_secret() {
    let world = world();
    let id = SubscriptionId::parse("hook").expect("an id");
    let view =
        serde_json::to_value(View::new(&id, &world.state, None, None, String::new(), Sizes::default())).expect("JSON");

    assert_eq!(view["webhook"], json!({ "url": "u", "has_authorization": true }));
    assert!(!format!("{view} {:?}", world.state).contains("madeup"));
}

#[test]
fn the_secret_is_stored_until_it_is_removed() {
    let mut world = world();
    let whole = |world: &World| String::from_utf8(encode(&[Event::whole(&world.state)])).expect("text");
    let expected = r#"{"state_v5":{"config":{"kind":{"webhook":"u"},"authorization":"Bearer madeup","pattern":"*","#;
    assert!(whole(&world).starts_with(expected), "{}", whole(&world));

    assert_eq!(world.update(r#"{"webhook":{"authorization":null}}"#), Ok(()));
    assert!(whole(&world).starts_with(r#"{"state_v5":{"config":{"kind":{"webhook":"u"},"pattern":"*","#));
}

#[test]
fn a_patch_keeps_the_secret_but_never_sends_it_to_another_url() {
    let mut world = world();
    assert_eq!(world.update(r#"{"description":"d","webhook":{"url":"u"}}"#), Ok(()));
    assert_eq!(stored(&world), Some(SECRET));

    let before = world.state.clone();
    let refused = world.update(r#"{"webhook":{"url":"other"}}"#).expect_err("the secret is for the first URL");
    assert!(refused.to_string().contains("needs webhook.authorization"), "{refused}");
    assert_eq!(world.state, before);

    assert_eq!(world.update(r#"{"webhook":{"url":"other","authorization":"Basic new"}}"#), Ok(()));
    assert_eq!((&world.state.config.kind, stored(&world)), (&Kind::Webhook("other".into()), Some("Basic new")));
}

#[test]
fn a_repeated_creation_needs_the_same_secret() {
    let mut world = world();
    let mut confirm = |authorization| world.decide(|transition| transition.confirm(&config(&body(authorization))));
    assert_eq!(confirm(SECRET), Ok(()));
    assert_eq!(confirm("Bearer other"), Err(SubscriptionError::Exists));
}

#[test]
fn invalid_values_are_refused_without_being_repeated() {
    for value in ["", " ", "madeup\r\nHost: other", "madeup\n", "madeup\u{e4}", &"madeup".repeat(1400)] {
        let created = Config::parse(body(value).as_bytes()).map(drop);
        let patched = world().update(&json!({ "webhook": { "authorization": value } }).to_string());
        for refused in [created, patched] {
            let refused = refused.expect_err("no header value").to_string();
            assert!(refused.contains("webhook.authorization must") && !refused.contains("madeup"), "{refused}");
        }
    }
}
