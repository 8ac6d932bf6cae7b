//! Requests for timers become the right ops, and listings show what was sent. The refusals are in the system tests.

use http::{HeaderMap, Method};
use ursula_common::verb::{ListedTimer, Op, Timer, TimerChange, TimerList, TimerTime};
use ursula_common::{ContentType, Error, Millis};

use super::*;
use crate::{Request, parse};

const JSON: &str = "application/json";

fn new_timer(query: &str, body: &str) -> NewTimer {
    let uri = format!("/shop/__ds/timers/a?id=t{query}").parse().expect("a URI");
    let Ok(Request::SetTimer(parts)) = parse(&Method::PUT, &uri, &HeaderMap::new()) else { panic!("{uri}") };
    NewTimer::parse(parts, body.as_bytes()).expect(body)
}

fn timer(content_type: &str, body: &str) -> Timer {
    let Ok(Op::ChangeTimer(op)) = new_timer("", body).op(&ContentType::parse(content_type)) else { panic!("{body}") };
    let TimerChange::Set(timer) = op.change else { panic!("{body}") };
    timer
}

#[test]
fn times_are_never_rounded_down() {
    for (body, time) in [
        (r#"{"after_ms":0}"#, TimerTime::After(0)),
        (r#"{"after_ms":1500.0,"at":null,"close":null}"#, TimerTime::After(1500)),
        ("\u{feff} {\"idle_ms\": 100}\r\n", TimerTime::Idle(100)),
        (r#"{"at":"1970-01-01T01:00:01.0001+01:00"}"#, TimerTime::At(Millis(1001))),
        (r#"{"at":"1900-01-01T00:00:00Z"}"#, TimerTime::At(Millis(0))),
        (r#"{"at":"9999-12-31T23:59:59.999Z"}"#, TimerTime::At(crate::at::LATEST)),
    ] {
        assert_eq!(timer(JSON, body).time, time, "{body}");
    }
}

#[test]
fn data_is_one_message_or_a_text_and_is_listed_as_it_was_sent() {
    for (content_type, data, stored) in [
        (JSON, "null", "null,"),
        (JSON, "[]", "[],"),
        (JSON, "[1,2]", "[1,2],"),
        (JSON, r#"{"b":1e999,"a":1.0}"#, r#"{"b":1e999,"a":1.0},"#),
        (JSON, r#""""#, r#""","#),
        ("text/plain", r#""ü\n,""#, "ü\n,"),
        (ContentType::DEFAULT, r#""\u0000""#, "\0"),
    ] {
        let timer = timer(content_type, &format!(r#"{{"after_ms":1,"data":{data}}}"#));
        assert_eq!(timer.body, stored);
        let pending = vec![ListedTimer { timer, due: Millis(2) }];
        let list = TimerList {
            content_type: ContentType::parse(content_type),
            now: Millis(1),
            pending,
            incomplete: None,
            ahead_ms: 0,
        };
        let entry = format!(r#"{{"id":"t","due_at":"1970-01-01T00:00:00.002Z","data":{data}}}"#);
        assert_eq!(*listed(&list, None).body(), format!(r#"{{"now":"1970-01-01T00:00:00.001Z","timers":[{entry}]}}"#));
    }
}

#[test]
fn clients_repeat_an_unknown_outcome_only_with_a_key() {
    let status = |query, body| new_timer(query, body).refusal(Error::OutcomeUnknown).status();
    assert_eq!(status("", r#"{"after_ms":1}"#), 424);
    assert_eq!(status("&key=k", r#"{"after_ms":1}"#), 504);
    assert_eq!(status("", r#"{"after_ms":1,"key":"k"}"#), 504);
}
