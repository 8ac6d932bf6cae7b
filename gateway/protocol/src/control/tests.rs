//! Routes under `__ds`, and responses to refused requests.

use http::Uri;

use super::*;
use crate::{Request, Route, parse, route};

fn ask(method: &str, path: &str) -> Result<ControlAction, ProtocolError> {
    let headers = HeaderMap::from_iter([(headers::AUTHORIZATION, "Bearer t".parse().expect("a value"))]);
    let method = Method::from_bytes(method.as_bytes()).expect("a method");
    match parse(&method, &path.parse::<Uri>().expect("a path"), &headers)? {
        Request::Control(ControlParts { action, token, .. }) => {
            assert_eq!(token.as_deref(), Some("t"));
            Ok(action)
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn both_mounts_have_the_same_routes() {
    let id = |text| SubscriptionId::parse(text).expect("an id");
    let table = [
        ("GET", "jwks.json", ControlAction::Jwks),
        ("GET", "subscriptions", ControlAction::List(None, 100)),
        ("GET", "subscriptions?limit=2&after=a%20b", ControlAction::List(Some("a b".to_owned()), 2)),
        ("GET", "subscriptions?after=", ControlAction::List(None, 100)),
        ("GET", "subscriptions?limit=5000", ControlAction::List(None, 100)),
        ("PUT", "subscriptions/a%20b", ControlAction::Create(id("a b"))),
        ("HEAD", "subscriptions/a", ControlAction::Describe(id("a"), false, None)),
        ("GET", "subscriptions/a?pending_only=true", ControlAction::Describe(id("a"), true, None)),
        ("GET", "subscriptions/a?stream=x%2Fy", ControlAction::Describe(id("a"), false, Some("x/y".to_owned()))),
        ("DELETE", "subscriptions/a", ControlAction::Delete(id("a"))),
        ("POST", "subscriptions/a/streams", ControlAction::Link(id("a"))),
        ("DELETE", "subscriptions/a/streams/x%2Fy", ControlAction::Unlink(id("a"), "x/y".to_owned())),
        ("DELETE", "subscriptions/a/streams/x/y", ControlAction::Unlink(id("a"), "x/y".to_owned())),
        ("DELETE", "subscriptions/a/streams/x%252Fy", ControlAction::Unlink(id("a"), "x%2Fy".to_owned())),
        ("POST", "subscriptions/a/claim", ControlAction::Work(id("a"), WorkerAction::Claim)),
        ("POST", "subscriptions/a/ack", ControlAction::Work(id("a"), WorkerAction::Ack)),
        ("POST", "subscriptions/a/release", ControlAction::Work(id("a"), WorkerAction::Release)),
        ("POST", "subscriptions/a/callback", ControlAction::Work(id("a"), WorkerAction::Callback)),
    ];
    for (method, path, action) in table {
        for root in ["/v1/stream/__ds", "/logs/__ds", "/logs/%5F_ds"] {
            assert_eq!(ask(method, &format!("{root}/{path}")), Ok(action.clone()), "{method} {path}");
        }
    }
}

#[test]
fn only_the_first_segment_is_reserved() {
    for path in ["/logs/a/__ds/b", "/logs/__dsx", "/logs/_", "/logs/__ds.x/subscriptions"] {
        assert!(matches!(route(path), Ok(Route::Stream(_))), "{path}");
    }
}

#[test]
fn unknown_routes_methods_and_ids_are_refused() {
    for path in [
        "",
        "/",
        "/other",
        "/foldsx",
        "/folds%2Fx",
        "/state",
        "/jwks.json/x",
        "/subscriptions/a/other",
        "/subscriptions/a/claim/x",
    ] {
        assert_eq!(route(&format!("/logs/__ds{path}")), Err(ProtocolError::NotFound), "{path}");
    }
    for (method, path) in [("GET", "claim"), ("PUT", "ack"), ("GET", "streams"), ("POST", "streams/a")] {
        let refused = ask(method, &format!("/logs/__ds/subscriptions/a/{path}"));
        assert!(matches!(refused, Err(ProtocolError::Method { .. })), "{method} {path}: {refused:?}");
    }
    for id in ["", "%2E%2E", "..", "a%00", "a%2Fb"] {
        let refused = ask("GET", &format!("/logs/__ds/subscriptions/{id}"));
        assert!(matches!(refused, Err(ProtocolError::Subscription(_))), "{id}: {refused:?}");
    }
}

#[test]
fn no_path_names_an_internal_stream() {
    let name = ursula_common::InternalKind::Subscription.name("a").expect("a name").to_string();
    for rest in ["", "/snapshot", "/bootstrap", "/snapshot/0000000000000000_0000000000000000"] {
        let found = route(&format!("/logs/{name}{rest}"));
        let is_other = matches!(&found, Ok(Route::Bootstrap(key)) if key.name.as_str() == "~ds/subscriptions/a");
        assert!(is_other || found.is_err(), "{rest}: {found:?}");
    }
}

#[test]
fn a_refused_claim_names_the_holder() {
    let response = crate::Refusal::from(ursula_subscriptions::SubscriptionError::AlreadyClaimed {
        holder: "w\"1".into(),
        generation: 3,
    })
    .response();
    assert_eq!(status::status_number(response.status()), 409);
    let body: serde_json::Value = serde_json::from_slice(response.body()).expect("JSON");
    let error = &body["error"];
    let seen = (&error["code"], &error["current_holder"], &error["generation"], &error["retry"]);
    assert_eq!(seen, (&"ALREADY_CLAIMED".into(), &"w\"1".into(), &3.into(), &"no".into()));
}
