//! Events of many streams, on one connection or on one for each.

use serde_json::{Value, json};

use super::*;
use crate::scripted::{Scripted, error, events, record, response, vectors};

fn of(stream: &str, record: &str) -> String {
    record.replacen('{', &format!(r#"{{"stream":"{stream}","#), 1)
}

async fn next(events: &mut ManyEvents) -> String {
    let event = events.next().await.expect("an event").expect("no error");
    format!("{} {} {:?}", event.stream, event.next, event.data)
}

#[tokio::test]
async fn follows_many_streams_on_one_connection() {
    let first = [("data", of("a/1", &record(1, "1"))), ("closed", r#"{"stream":"a/1","offset":"2"}"#.to_owned())];
    let second = [("new", "?".to_owned()), ("data", of("a/2", &record(5, "5")))];
    let server = Scripted::start([events(70, &first), events(80, &second)]).await;
    let mut events = server.client.follow(Follow::prefix("a/").from(Position::Start));
    assert_eq!(next(&mut events).await, r#"a/1 2 Json(b"1")"#);
    assert_eq!(events.resume().as_deref(), Some("70"));
    assert_eq!(next(&mut events).await, r#"a/2 6 Json(b"5")"#);
    assert_eq!(events.resume().as_deref(), Some("81"));
    let follow = "GET /default?live=sse&prefix=a%2F&after=";
    assert_eq!(server.requests(), [format!("{follow}start&heartbeat=active"), format!("{follow}71&heartbeat=active")]);

    let server = Scripted::start([self::events(70, &first)]).await;
    let mut events = server.client.follow(Follow::streams(["a/1", "b"]).after("69").with_changes());
    next(&mut events).await;
    assert_eq!(next(&mut events).await, "a/1 2 Closed");
    assert_eq!(server.requests(), ["GET /default?live=sse&stream=a%2F1&stream=b&after=69&heartbeat=active"]);
}

/// Messages of the stream `a` that were stored together. Only the last has an id.
fn append(offsets: std::ops::Range<u32>, id: u32) -> String {
    let events: Vec<String> = offsets.map(|at| format!("event: data\ndata: {}\n", of("a", &record(at, "1")))).collect();
    format!("{}id: {id}\n\n", events.join("\n"))
}

#[tokio::test]
async fn continues_within_any_append_of_a_connection() {
    let (control, time) =
        ("event: control\ndata: {}\nid: 71\n\n", std::time::UNIX_EPOCH + std::time::Duration::from_millis(5));
    let live = |body: String| response(200, &["content-type: text/event-stream"], &body);
    for (from, before, messages, query) in [
        (Position::Start, String::new(), 2, "after=start"),
        (Position::Time(time), String::new(), 2, "at=5"),
        (Position::Now, control.to_owned(), 2, "after=71"),
        (Position::Start, append(0..1, 70), 3, "after=70"),
        (Position::Start, append(0..1, 70) + control, 3, "after=71"),
    ] {
        let server = Scripted::start([live(before + &append(1..4, 72)), live(append(1..4, 72))]).await;
        let mut events = server.client.follow(Follow::prefix("a").from(from));
        for _ in 0..messages {
            next(&mut events).await;
        }
        let resume = events.resume().expect("a position");
        assert_eq!(next(&mut server.client.follow(Follow::prefix("a").after(&resume))).await, r#"a 4 Json(b"1")"#);
        assert_eq!(server.requests()[1], format!("GET /default?live=sse&prefix=a&{query}&heartbeat=active"));
    }
}

#[tokio::test]
async fn a_change_does_not_move_the_position_back() {
    let data = format!("event: data\ndata: {}\n\n", of("a", &record(3, "1")));
    let body = data + "event: trimmed\ndata: {\"stream\":\"a\",\"offset\":\"1\"}\n\n";
    let server = Scripted::start([response(200, &["content-type: text/event-stream"], &body)]).await;
    let mut events = server.client.follow(Follow::prefix("a").after("70").with_changes());
    next(&mut events).await;
    assert_eq!(next(&mut events).await, "a 1 Trimmed");
    assert_eq!(events.resume().as_deref(), Some(r#"{"after":"70","streams":{"\na":"trimmed 1;","a":"4"}}"#));
}

#[tokio::test]
async fn marks_the_first_message_after_trimmed_ones() {
    let trimmed = |offset: u32| ("trimmed", format!(r#"{{"stream":"a","offset":"{offset}"}}"#));
    let data = |offset| ("data", of("a", &record(offset, "1")));
    let server =
        Scripted::start([events(70, &[trimmed(1), data(1), trimmed(2), data(2), trimmed(5), data(5), data(6)])]).await;
    let mut events = server.client.follow(Follow::prefix("a").from(Position::Start));
    for expected in [true, false, true, false] {
        assert_eq!(events.next().await.expect("an event").expect("no error").after_trim, expected);
    }
}

/// An event of `gaps.json`, as the server sends it.
fn gap_event(event: &Value) -> (&str, String) {
    let kind = event[0].as_str().expect("a type");
    let stream = event[1].as_str().expect("a stream");
    let offset = u32::deserialize(&event[2]).expect("an offset");
    match kind {
        "data" => (kind, of(stream, &record(offset, "1"))),
        _ => (kind, json!({"stream": stream, "offset": offset.to_string()}).to_string()),
    }
}

#[tokio::test]
async fn a_position_keeps_open_gaps() {
    let vectors = vectors("gaps");
    for case in vectors["cases"].as_array().expect("cases") {
        let mut connections = Vec::<Vec<Value>>::deserialize(&case["connections"]).expect("connections");
        for stream in 0..case["trimmed"].as_u64().expect("a count") {
            connections[0].insert(0, json!(["trimmed", stream.to_string(), 3]));
        }
        let mut responses = Vec::new();
        for (connection, number) in connections.iter().zip(1_u32..) {
            let sent: Vec<_> = connection.iter().map(gap_event).collect();
            responses.push(events(number * 1000, &sent));
        }
        for restarts in [false, true] {
            let server = Scripted::start(responses.clone()).await;
            let follow = |resume: &str| server.client.follow(Follow::prefix("").after(resume));
            let mut reader = follow("A");
            for connection in &connections {
                for sent in connection.iter().filter(|sent| sent[0] == "data") {
                    let message = reader.next().await.expect("an event").expect("no error");
                    let expected = sent[3] == "always" || (restarts && sent[3] == "restarted");
                    assert_eq!(message.after_trim, expected, "{}: {sent}, restarts: {restarts}", case["name"]);
                }
                if restarts {
                    reader = follow(&reader.resume().expect("a position"));
                }
            }
            let is_id = !reader.resume().expect("a position").contains('{');
            assert_eq!(case["settled"], is_id, "{}", case["name"]);
        }
    }
}

#[tokio::test]
async fn an_empty_list_selects_no_stream() {
    let server = Scripted::start([events(70, &[("data", of("a", &record(1, "1")))]), error(403, "forbidden")]).await;
    let mut events = server.client.follow(Follow::streams([""; 0]));
    assert_eq!(events.next().await.expect("an end").expect_err("no event").code(), Some("forbidden"));
}

#[tokio::test]
async fn events_that_are_sent_again_are_left_out() {
    let without_id =
        |response: String, id: &str| response.replace(&format!("id: {id}\n"), "").replace("content-length", "x");
    let both =
        [("data", of("a", &record(1, "1"))), ("data", of("b", &record(5, "5"))), ("data", of("a", &record(2, "2")))];
    let first = without_id(without_id(events(70, &both[..2]), "70"), "71");
    let second = without_id(without_id(events(70, &both), "70"), "71");
    let server = Scripted::start([first, second]).await;
    let mut events = server.client.follow(Follow::prefix("").after("69"));
    assert_eq!(next(&mut events).await, r#"a 2 Json(b"1")"#);
    assert_eq!(events.resume().as_deref(), Some(r#"{"after":"69","streams":{"a":"2"}}"#));
    assert_eq!(next(&mut events).await, r#"b 6 Json(b"5")"#);
    assert_eq!(next(&mut events).await, r#"a 3 Json(b"2")"#);
    assert_eq!(events.resume().as_deref(), Some("72"));

    let again = self::events(70, &both);
    let server = Scripted::start([again]).await;
    let mut events = server.client.follow(Follow::prefix("").after(r#"{"after":"69","streams":{"a":"2"}}"#));
    assert_eq!(next(&mut events).await, r#"b 6 Json(b"5")"#);
    assert_eq!(server.requests(), ["GET /default?live=sse&prefix=&after=69&heartbeat=active"]);
}

#[tokio::test]
async fn recognises_repeats() {
    let vectors: Value = serde_json::from_str(include_str!("../../../../testing/vectors/repeats.json")).expect("JSON");
    for case in vectors["cases"].as_array().expect("cases") {
        let event = |event: &Value| format!("event: {}\ndata: {}\n\n", event[0].as_str().expect("a type"), event[1]);
        let body: String = case["events"].as_array().expect("events").iter().map(event).collect();
        let server = Scripted::start([response(200, &["content-type: text/event-stream"], &body)]).await;
        let resume = json!({"after": "A", "streams": case["resume"]}).to_string();
        let (mut events, mut returned) =
            (server.client.follow(Follow::prefix("").after(&resume).with_changes()), Vec::new());
        loop {
            returned.push(match events.next().await.expect("an event").expect("no error").data {
                EventData::Closed => break,
                EventData::Json(text) => serde_json::from_slice(&text).expect("JSON"),
                change => Value::from(format!("{change:?}").to_lowercase()),
            });
        }
        assert_eq!(Value::from(returned), case["returned"], "{}", case["name"]);
    }
}

#[tokio::test]
async fn continues_between_any_two_events() {
    let list = |value: &Value| value.as_array().expect("a list").clone();
    let text = |event: &Value| {
        let id = event[2].as_str().map(|id| format!("id: {id}\n")).unwrap_or_default();
        format!("event: {}\ndata: {}\n{id}\n", event[0].as_str().expect("a type"), event[1])
    };
    let live = |connection: &Value| {
        let body: String = list(&connection["events"]).iter().map(text).collect();
        response(200, &["content-type: text/event-stream"], &body)
    };
    for case in list(&vectors("reconnects")["cases"]) {
        let connections = list(&case["connections"]);
        for restarts in [false, true] {
            let server = Scripted::start(connections.iter().map(live)).await;
            let follow = |resume: &str| server.client.follow(Follow::prefix("").after(resume).with_changes());
            let mut events = follow("A");
            for connection in &connections {
                for expected in list(&connection["returned"]) {
                    let returned = match events.next().await.expect("an event").expect("no error").data {
                        EventData::Json(text) => serde_json::from_slice(&text).expect("JSON"),
                        change => Value::from(format!("{change:?}").to_lowercase()),
                    };
                    assert_eq!(returned, expected, "{}, restarts: {restarts}", case["name"]);
                }
                if restarts {
                    events = follow(&events.resume().expect("a position"));
                }
            }
            let last = connections.last().and_then(|last| list(&last["events"]).pop()).expect("an event");
            assert_eq!(events.resume().as_deref(), last[2].as_str(), "{}", case["name"]);
        }
    }
}

#[tokio::test]
async fn follows_more_names_than_fit_into_a_request() {
    let name = |number: u32| format!("run/{number:04}/{}", "\u{e4}".repeat(20));
    let sent = [("data", of("run/0007/other", &record(1, "1"))), ("data", of(&name(7), &record(2, "2")))];
    let server = Scripted::start([events(70, &sent)]).await;
    let mut events = server.client.follow(Follow::streams((0..5000).map(name).chain(["a".to_owned()])));
    assert_eq!(next(&mut events).await, format!(r#"{} 3 Json(b"2")"#, name(7)));
    let prefixes: String = (0..500).map(|number| format!("&prefix=run%2F{number:03}")).collect();
    assert_eq!(server.requests(), ["POST /default?live=sse&heartbeat=active"]);
    assert_eq!(server.bodies(), [format!("&stream=a{prefixes}")]);
}

#[test]
fn skipped_messages_are_an_error() {
    let skipped = |code: &str| super::change(b"skipped", format!(r#"{{"code":"{code}","message":"why"}}"#).as_bytes());
    assert!(matches!(skipped("old_position"), Ok(Some(crate::Event { data: crate::EventData::Skipped, .. }))));
    let error = skipped("history_damaged").expect_err("messages are missing");
    assert_eq!((error.code(), error.message(), error.is_temporary()), (Some("history_damaged"), "why", false));
}

#[test]
fn an_accepted_loss_is_passed_over() {
    let lost = super::change(b"skipped", br#"{"code":"history_damaged","message":"why","lost":true}"#);
    assert!(matches!(lost, Ok(None)));
}
