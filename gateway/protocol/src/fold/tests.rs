//! Which fold a stream has, and what requests for folds and states may say.

use http::{HeaderValue, Method};
use ursula_common::verb::ReadFrom;
use ursula_common::{InternalKind, Millis, Offset, StreamKey};

use super::*;
use crate::{Reconnect, Request, parse};

fn entry(name: &str, prefix: &str) -> FoldEntry {
    let (name, prefix) = (name.to_owned(), Some(prefix.to_owned()));
    FoldEntry { name, prefix, version: "count".to_owned(), module: None, skip_refused: false }
}

fn table(folds: &[(&str, &str)]) -> FoldTable {
    let mut table = FoldTable::default();
    for (name, prefix) in folds {
        assert_eq!(table.put(entry(name, prefix)), Ok(None));
    }
    table
}

#[test]
fn the_longest_prefix_selects_the_fold() {
    let table = table(&[("runs", "agent/"), ("all", ""), ("one", "agent/run-7")]);
    let select = |stream| table.select(stream, None).map(|fold| fold.name.as_str());
    assert_eq!(select("agent/run-7"), Some("one"));
    assert_eq!(select("agent/run-8"), Some("runs"));
    assert_eq!(select("agen"), Some("all"));
    assert_eq!(self::table(&[("runs", "agent/")]).select("agent", None), None);
}

#[test]
fn internal_streams_have_no_fold() {
    let table = table(&[("all", ""), ("internal", "~ds/")]);
    for (kind, id) in
        [(InternalKind::Subscription, "s"), (InternalKind::WebhookKeys, "all"), (InternalKind::FoldTable, "table")]
    {
        let name = kind.name(id).expect("a name");
        assert_eq!(table.select(name.as_str(), None), None, "{name}");
        assert_eq!(table.select(name.as_str(), Some("all")), None, "{name}");
    }
    assert_eq!(table.select("~ds/a", None).map(|fold| fold.name.as_str()), Some("internal"), "an ordinary stream");
}

#[test]
fn a_table_survives_storage_and_refuses_what_is_ambiguous() {
    let mut table = table(&[("b", "b/"), ("a", "a/")]);
    assert_eq!(FoldTable::parse(&table.message()), Some(table.clone()));
    assert_eq!(FoldTable::parse(b"[]x"), None);
    assert_eq!(table.put(entry("c", "a/")), Err(ProtocolError::FoldPrefixTaken { name: "a".to_owned() }));
    assert_eq!(table.put(entry("a", "c/")), Ok(Some(entry("a", "a/"))));
    assert_eq!(table.get("a"), Some(&entry("a", "c/")));
    assert_eq!((table.remove("a"), table.remove("a")), (Some(entry("a", "c/")), None));
    for number in 0..FOLDS_MAX - 1 {
        assert_eq!(table.put(entry(&format!("n{number}"), &format!("{number}/"))), Ok(None));
    }
    assert_eq!(table.put(entry("more", "more/")), Err(ProtocolError::TooManyFolds));
    assert_eq!(table.put(entry("b", "more/")), Ok(Some(entry("b", "b/"))), "a full table can be changed");
}

fn request(method: Method, uri: &str, headers: &[(&str, &str)]) -> Result<Request, ProtocolError> {
    let value = |text: &str| HeaderValue::from_str(text).expect("a value");
    let headers = headers.iter().map(|(name, text)| (name.parse().expect("a name"), value(text)));
    parse(&method, &uri.parse().expect("a path"), &headers.collect())
}

fn state(query: &str, headers: &[(&str, &str)]) -> Result<StateParts, ProtocolError> {
    match request(Method::GET, &format!("/logs/__ds/state/a/b{query}"), headers)? {
        Request::State(parts) => Ok(parts),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_state_is_that_of_the_tail_or_an_earlier_one() {
    let at = |query: &str| state(query, &[]).map(|parts| (parts.at, parts.is_live));
    let offset = Offset(7);
    assert_eq!(at(""), Ok((ReadFrom::Now, false)));
    assert_eq!(at("?offset=now"), Ok((ReadFrom::Now, false)));
    assert_eq!(at("?offset=-1"), Ok((ReadFrom::Start, false)));
    let at_offset = format!("?offset={offset}");
    assert_eq!(at(&at_offset), Ok((ReadFrom::At(offset), false)));
    assert_eq!(at("?at=1970-01-01T00:00:05Z"), Ok((ReadFrom::Time(Millis(5000)), false)));
    assert_eq!(at("?live=sse"), Ok((ReadFrom::Now, true)));
    for query in [
        "?offset=soon",
        "?at=noon",
        "?at=1&offset=-1",
        "?offset=-1&offset=-1",
        "?live=long-poll",
        "?live=sse&at=1",
        "?patch=true",
        "?partial=yes",
        "?live=sse&patch=yes",
    ] {
        assert!(matches!(at(query), Err(ProtocolError::InvalidQuery { .. })), "{query}");
    }
}

#[test]
fn a_live_client_continues_after_the_state_that_it_has() {
    let seen = |query: &str, headers: &[_]| state(query, headers).map(|parts| (parts.seen, parts.reconnect));
    let (old, newer) = (StateId { at: Offset(7).into(), tag: None }, StateId { at: Offset(9).into(), tag: Some(0xab) });
    let (from_old, new) = (format!("?live=sse&offset={old}"), newer.to_string());
    let data_id = newer.at.to_string();
    assert_eq!(
        seen(&from_old, &[("last-event-id", &data_id)]),
        Ok((None, Reconnect::FetchClient)),
        "the rest of this state is missing"
    );
    assert_eq!(seen(&from_old, &[]), Ok((Some(old), Reconnect::No)));
    assert_eq!(seen(&from_old, &[("last-event-id", &new)]), Ok((Some(newer), Reconnect::FetchClient)));
    let events = ("accept", "text/event-stream");
    assert_eq!(seen("?live=sse", &[("last-event-id", &new), events]), Ok((Some(newer), Reconnect::EventSourceClient)));
    let ended = Reconnect::AfterEnd { is_polyfill: false };
    assert_eq!(seen("?live=sse", &[("last-event-id", "end")]), Ok((None, ended)));
    assert!(matches!(seen("?live=sse", &[("last-event-id", "x")]), Err(ProtocolError::InvalidHeader { .. })));
    assert!(matches!(seen("?live=sse&lastEventId=x", &[]), Err(ProtocolError::InvalidQuery { .. })));
}

#[test]
fn a_push_names_its_streams() {
    let push = |path: &str| request(Method::PUT, path, &[]);
    let Ok(Request::PushFold(parts)) = push("/v1/stream/__ds/folds/usage?prefix=a%2Fb") else { panic!("no push") };
    assert_eq!(
        (parts.bucket.as_str(), parts.name.as_str(), parts.prefix.as_deref()),
        ("default", "usage", Some("a/b"))
    );
    assert!(matches!(push("/logs/__ds/folds/usage"), Err(ProtocolError::InvalidQuery { name: "prefix", .. })));
    assert!(matches!(push("/logs/__ds/folds/a%20b?prefix="), Err(ProtocolError::FoldName)));
    assert!(matches!(push("/logs/__ds/folds/?prefix="), Err(ProtocolError::FoldName)));
    assert!(matches!(push("/logs/__ds/folds?prefix="), Err(ProtocolError::Method { .. })));
    let long = format!("/logs/__ds/folds/a?prefix={}", "x".repeat(STREAM_NAME_BYTES_MAX + 1));
    assert!(matches!(push(&long), Err(ProtocolError::InvalidQuery { .. })));
}

#[test]
fn no_request_names_the_streams_of_the_server() {
    let name = InternalKind::FoldTable.name("table").expect("a name");
    assert_eq!(StreamKey::parse("logs", name.as_str()), Err(ursula_common::name::InvalidName::InternalStream));
    for path in ["/logs/{}", "/logs/__ds/state/{}", "/logs/{}/state", "/logs/{}/snapshot", "/logs/{}/bootstrap"] {
        let path = path.replace("{}", name.as_str());
        for method in [Method::GET, Method::PUT, Method::POST, Method::DELETE] {
            let named = match request(method.clone(), &path, &[("content-type", "application/json")]) {
                Ok(Request::Read(parts)) => Some(parts.key),
                Ok(Request::State(parts)) => Some(parts.key),
                Ok(Request::Create(parts)) => Some(parts.key),
                Ok(Request::Append(parts)) => Some(parts.key),
                Ok(Request::Delete(key) | Request::Bootstrap(key, _)) => Some(key),
                Ok(Request::ReadSnapshot(parts)) => Some(parts.key),
                _ => None,
            };
            assert!(named.is_none_or(|key| key.name.kind().is_visible()), "{method} {path}");
        }
    }
}
