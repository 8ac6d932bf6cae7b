//! The last messages, filters, searches, lists with details and attributes, against whole servers. The simulation has their models;
//! here are the sizes, the tokens and the stores that it lacks.

mod large;
mod lists;
mod work;

use serde_json::{Value, json};
use ursula_tests::{Events, Http, Response, Server, eventually};

const JSON: (&str, &str) = ("Content-Type", "application/json");
const TEXT: (&str, &str) = ("Content-Type", "text/plain");

#[track_caller]
fn must(http: &mut Http, method: &str, path: &str, headers: &[(&str, &str)], body: impl AsRef<[u8]>) -> Response {
    let response = http.request(method, path, headers, body);
    assert!(response.status < 300, "{method} {path}: {}", response.text());
    response
}

#[track_caller]
fn get(http: &mut Http, path: &str) -> Response {
    must(http, "GET", path, &[], "")
}

/// The lines of a response, or its one value.
fn values(response: &Response) -> Vec<Value> {
    serde_json::Deserializer::from_slice(&response.body).into_iter().map(|value| value.expect("JSON")).collect()
}

#[track_caller]
fn header(response: &Response, name: &str) -> String {
    response.header(name).unwrap_or_else(|| panic!("no {name}")).to_owned()
}

fn has_more(response: &Response) -> bool {
    header(response, "stream-has-more").parse().expect("true or false")
}

fn with_settings(gateway: &str) -> Server {
    Server::dev_with_settings(&format!("[gateway]\n{gateway}"))
}

/// The data of the next event of a type.
fn next(events: &mut Events, kind: &str) -> Value {
    let event = std::iter::from_fn(|| events.next_event()).find(|event| event.kind == kind).expect("an event");
    serde_json::from_str(&event.data).expect("JSON")
}

#[test]
fn a_scan_without_a_match_ends_at_its_budget_and_says_where_to_continue() {
    const BUDGET: f64 = 1_000_000.0;
    let server = with_settings("scan_bytes_max = 1000000\nscan_timeout_ms = 600000");
    let (mut http, path) = (server.connect(), "/default/run");
    must(&mut http, "PUT", path, &[JSON], r#""first""#);
    let filler = json!(vec!["x".repeat(997); 100]).to_string();
    (0..50).for_each(|_| drop(must(&mut http, "POST", path, &[JSON], &filler)));
    must(&mut http, "POST", path, &[JSON], r#""last""#);
    let scanned = || server.gateway_metrics().value("ursula_gateway_scanned_bytes_total");
    for (url, parameter, continues_at, wanted) in [
        ("/default/run?contains=last", "offset", "stream-next-offset", "last"),
        ("/default/run?contains=first&last=1", "before", "stream-start-offset", "first"),
        ("/default?contains=last", "after", "stream-next-page", "last"),
        ("/default?contains=first&last=1", "after", "stream-next-page", "first"),
    ] {
        let (mut rest, mut requests) = (String::new(), 0);
        let found = loop {
            let before = scanned();
            let response = get(&mut http, &format!("{url}&format=records{rest}"));
            assert!(scanned() - before <= BUDGET + 2.0 * filler.len() as f64, "{url} exceeds its budget");
            requests += 1;
            if let Some(found) = values(&response).pop() {
                break found;
            }
            assert!(has_more(&response), "{url}");
            rest = format!("&{parameter}={}", header(&response, continues_at));
        };
        assert!(found["data"] == wanted && (5..=6).contains(&requests), "{url}: {found} after {requests}");
    }
}

#[test]
fn scanned_bytes_count_as_requests_in_a_quota() {
    let server = Server::dev();
    let mut http = server.connect();
    must(&mut http, "PUT", "/metered", &[], "");
    must(&mut http, "PUT", "/metered/run", &[TEXT], "x".repeat(16 << 20));
    (0..3).for_each(|_| drop(must(&mut http, "POST", "/metered/run", &[TEXT], "x".repeat(16 << 20))));
    must(&mut http, "PATCH", "/metered", &[("Bucket-Max-Requests-Per-Second", "1")], "");
    get(&mut http, "/metered/run?contains=y");
    let refused = http.request("HEAD", "/metered/run", &[], "");
    assert!(refused.status == 429 && header(&refused, "retry-after").parse::<u32>().expect("seconds") > 1);
}

#[test]
fn live_readers_with_one_filter_share_their_frames() {
    let server = Server::dev();
    let (mut http, path) = (server.connect(), "/default/run");
    must(&mut http, "PUT", path, &[JSON], r#"[{"n":1,"type":"call"},{"n":2,"type":"call"},{"n":3}]"#);
    let open = |_| Events::open_url(&server, &format!("{path}?live=sse&last=1&where=/type=call"));
    let mut readers: Vec<Events> = (0..5).map(open).collect();
    readers.iter_mut().for_each(|reader| assert_eq!(next(reader, "data")[0]["n"], 2));
    let metric = |name: &str| server.gateway_metrics().value(&format!("ursula_gateway_{name}"));
    eventually("all readers at the tail", || (metric("tail_readers") == 5.0).then_some(()));
    let scanned = metric("scanned_bytes_total");
    must(&mut http, "POST", path, &[JSON], r#"[{"n":4},{"n":5,"type":"call"}]"#);
    readers.iter_mut().for_each(|reader| assert_eq!(next(reader, "data"), json!([{ "n": 5, "type": "call" }])));
    assert_eq!([metric("tail_frames_total"), metric("scanned_bytes_total")], [1.0, scanned]);
    // A large append is scanned by each reader instead.
    let large = json!([{ "n": 6, "text": "x".repeat(100_000) }, { "n": 7, "type": "call" }]).to_string();
    must(&mut http, "POST", path, &[JSON, ("Stream-Closed", "true")], large);
    for mut reader in readers {
        assert_eq!(next(&mut reader, "data")[0]["n"], 7);
        assert_eq!(next(&mut reader, "control")["streamClosed"], true);
        assert!(reader.next_event().is_none());
    }
}

#[test]
fn a_long_poll_waits_for_a_match() {
    // Only the match may end the poll.
    let server = Server::dev_with(&["--long-poll-timeout-ms", "600000"]);
    let (mut http, mut poll, path) = (server.connect(), server.connect(), "/default/log");
    must(&mut http, "PUT", path, &[TEXT], "fine\n");
    poll.send_request("GET", &format!("{path}?offset=-1&live=long-poll&contains=error"), &[], "");
    eventually("the wait", || (server.gateway_metrics().value("ursula_gateway_tail_readers") == 1.0).then_some(()));
    must(&mut http, "POST", path, &[TEXT], "fine again\n");
    let tail = header(&must(&mut http, "POST", path, &[TEXT], "an error\n"), "stream-next-offset");
    let response = poll.response(false);
    assert_eq!((response.text(), header(&response, "stream-next-offset")), ("an error\n".to_owned(), tail));
}

#[test]
fn a_reader_that_waits_for_its_stream_gets_all_of_it() {
    let server = Server::dev();
    let open = |filter| {
        Events::open_url(&server, &format!("/default/run?live=sse&missing=wait&last=1&format=records{filter}"))
    };
    let (mut all, mut matches) = (open(""), open("&where=%3E1"));
    must(&mut server.connect(), "PUT", "/default/run", &[JSON], "[1,2,3]");
    assert_eq!([&mut all, &mut matches].map(|events| next(events, "data")["data"].clone()), [1, 2]);
}

#[test]
fn readers_of_many_streams_get_their_matches_and_attributes() {
    let server = Server::dev();
    let mut http = server.connect();
    let open = |query: &str| Events::open_url(&server, &format!("/default?live=sse&prefix=run/{query}"));
    let (mut plain, mut chosen) = (open(""), open("&attributes=true&where=%3E1"));
    must(&mut http, "PUT", "/default/run/a", &[JSON, ("Stream-Attributes", r#"{"title":"ü"}"#)], "[1,2]");
    assert_eq!(next(&mut chosen, "attributes"), json!({ "stream": "run/a", "attributes": { "title": "ü" } }));
    assert_eq!(next(&mut chosen, "data")["data"], 2);
    must(&mut http, "PATCH", "/default/__ds/attributes/run/a", &[], r#"{"title":null}"#);
    assert_eq!(next(&mut chosen, "attributes")["attributes"], json!({}));
    assert_eq!(next(&mut open("&attributes=true&after=start"), "attributes")["attributes"], json!({}));
    must(&mut http, "POST", "/default/run/a", &[("Stream-Closed", "true")], "");
    let kinds = std::iter::from_fn(|| plain.next_event()).map(|event| event.kind).filter(|kind| kind != "control");
    assert_eq!(kinds.take(4).collect::<Vec<_>>(), ["created", "data", "data", "closed"]);
}

#[test]
fn the_short_path_of_a_state_ignores_no_parameter() {
    let server = Server::dev();
    let mut http = server.connect();
    must(&mut http, "PUT", "/default/__ds/folds/n?prefix=", &[], "count");
    must(&mut http, "PUT", "/default/doc", &[JSON], "[1,2]");
    assert_eq!(get(&mut http, "/default/doc/state?colour=red").text(), "2");
    assert!(http.request("GET", "/default/doc/state?where==1", &[], "").has_code("invalid_query"));
    assert!(http.request("GET", "/default/doc/state?format=records&limit=1", &[], "").has_code("stream_not_found"));
}
