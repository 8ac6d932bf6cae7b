//! Following many streams on one connection: events, positions, and what a client may select.

mod clocks;
mod large_appends;
mod restarts;

use serde_json::{Value, json};
use ursula_tests::{Event, EventParser, Http, Server, eventually};

const TEXT: (&str, &str) = ("Content-Type", "text/plain");
const JSON: (&str, &str) = ("Content-Type", "application/json");

/// A client like `EventSource`: keeps the id of the last event, and connects again with it.
struct Follower {
    url: String,
    query: String,
    last_id: Option<String>,
    connection: Option<(Http, EventParser)>,
}

impl Follower {
    fn new(url: &str, query: &str) -> Follower {
        Follower { url: url.to_owned(), query: query.to_owned(), last_id: None, connection: None }
    }

    /// Opens a connection. Returns the status if the server refuses.
    fn connect(&mut self) -> Result<(), u16> {
        let mut http = Http::connect(&self.url);
        let last = self.last_id.iter().map(|id| format!("Last-Event-ID: {id}\r\n")).collect::<String>();
        let request =
            format!("GET {} HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n{last}\r\n", self.query);
        let head = http.try_send(request).and_then(|()| http.try_head(false)).map_err(|_| 0u16)?;
        if head.status != 200 {
            return Err(head.status);
        }
        self.connection = Some((http, EventParser::default()));
        Ok(())
    }

    /// The next event, except `control`. Connects again when a response ends.
    fn next(&mut self) -> (String, Value) {
        loop {
            let event = self.next_of_any_kind();
            if event.kind != "control" {
                return (event.kind, serde_json::from_str(&event.data).expect("JSON"));
            }
        }
    }

    fn next_of_any_kind(&mut self) -> Event {
        eventually("an event", || {
            if self.connection.is_none() {
                self.connect().ok()?;
            }
            let (http, parser) = self.connection.as_mut()?;
            if let Some(event) = parser.next_event() {
                if let Some(id) = &event.id {
                    assert!(id.len() < 200, "{id}");
                    self.last_id = Some(id.clone());
                }
                return Some(event);
            }
            match http.body_part() {
                Ok(Some(part)) => parser.push(&part),
                Ok(None) | Err(_) => self.connection = None,
            }
            None
        })
    }

    /// Ends the connection. The next event comes over another one.
    fn disconnect(&mut self) {
        self.connection = None;
    }

    /// The next event as `kind stream data`.
    fn line(&mut self) -> String {
        let (kind, data) = self.next();
        let value = data.get("data").map_or_else(|| "".to_owned(), |value| format!(" {value}"));
        format!("{kind} {}{value}", data["stream"].as_str().unwrap_or_default())
    }

    fn lines(&mut self, count: usize) -> Vec<String> {
        (0..count).map(|_| self.line()).collect()
    }
}

fn send(server: &Server, method: &str, path: &str, headers: &[(&str, &str)], body: &str) {
    let answer = server.request(method, path, headers, body);
    assert!((200..300).contains(&answer.status), "{method} {path}: {}", answer.text());
}

#[test]
fn events_name_their_streams() {
    let server = Server::dev();
    let query = "/default?live=sse&prefix=agent/";
    // A reader can also get earlier changes, unless all feeds are open and have passed them.
    let mut earlier = Follower::new(&server.base_url, query);
    while !earlier.next_of_any_kind().data.contains("upToDate") {}
    send(&server, "PUT", "/default/agent/old", &[TEXT], "before");
    assert_eq!(earlier.lines(2), ["created agent/old", "data agent/old \"before\""]);
    let mut follower = Follower::new(&server.base_url, query);
    assert_eq!(follower.connect(), Ok(()));
    send(&server, "PUT", "/default/other", &[TEXT], "hidden");
    send(&server, "POST", "/default/agent/old", &[TEXT], "after");
    assert_eq!(follower.line(), "data agent/old \"after\"");
    send(&server, "PUT", "/default/agent/new", &[JSON], "[{\"n\":1},2]");
    send(&server, "POST", "/default/agent/new", &[("Stream-Closed", "true")], "");
    let expected = ["created agent/new", "data agent/new {\"n\":1}", "data agent/new 2", "closed agent/new"];
    assert_eq!(follower.lines(4), expected);
    let tail =
        server.request("HEAD", "/default/agent/old", &[], "").header("stream-next-offset").expect("a tail").to_owned();
    send(&server, "DELETE", &format!("/default/agent/old?before={tail}"), &[], "");
    let trimmed = follower.next();
    assert_eq!(trimmed, ("trimmed".to_owned(), json!({ "stream": "agent/old", "offset": tail })));
    // A fork does not repeat what it inherits.
    let fork = [("Stream-Forked-From", "/default/agent/new")];
    send(&server, "PUT", "/default/agent/fork", &fork, "");
    assert_eq!(follower.line(), "created agent/fork");
    send(&server, "POST", "/default/agent/fork", &[JSON], "3");
    assert_eq!(follower.line(), "data agent/fork 3");
    send(&server, "DELETE", "/default/agent/old", &[], "");
    assert_eq!(follower.line(), "deleted agent/old");
}

#[test]
fn a_client_continues_after_the_last_event() {
    let server = Server::dev();
    let mut follower = Follower::new(&server.base_url, "/default?live=sse&stream=a&stream=b");
    assert_eq!(follower.connect(), Ok(()));
    for round in 0..20 {
        send(&server, "PUT", "/default/a", &[TEXT], "");
        send(&server, "POST", "/default/a", &[TEXT], &format!("{round}"));
        let first = if round == 0 { vec!["created a"] } else { vec![] };
        assert_eq!(follower.lines(first.len()), first);
        assert_eq!(follower.line(), format!("data a \"{round}\""));
        follower.disconnect();
        send(&server, "PUT", &format!("/default/b{round}"), &[TEXT], "hidden");
        send(&server, "POST", "/default/a", &[TEXT], &format!("{round} while away"));
        assert_eq!(follower.line(), format!("data a \"{round} while away\""), "nothing is missing or repeated");
    }
}

#[test]
fn a_client_can_begin_in_the_past() {
    let server = Server::dev();
    for name in ["a/1", "a/2", "a/3"] {
        send(&server, "PUT", &format!("/default/{name}"), &[TEXT], "one");
        send(&server, "POST", &format!("/default/{name}"), &[TEXT], "two");
    }
    let fork = [("Stream-Forked-From", "/default/a/1")];
    send(&server, "PUT", "/default/a/4", &fork, "own");
    let mut follower = Follower::new(&server.base_url, "/default?live=sse&prefix=a/&after=start");
    let mut lines = follower.lines(11);
    lines.sort();
    let mut expected = vec!["created a/4".to_owned(), "data a/4 \"own\"".to_owned()];
    for name in ["a/1", "a/2", "a/3"] {
        expected.extend([format!("created {name}"), format!("data {name} \"one\""), format!("data {name} \"two\"")]);
    }
    expected.sort();
    assert_eq!(lines, expected);
    send(&server, "POST", "/default/a/2", &[TEXT], "three");
    assert_eq!(follower.line(), "data a/2 \"three\"");
}

#[test]
fn refuses_positions_of_others() {
    let server = Server::dev();
    send(&server, "PUT", "/other", &[], "");
    let mut follower = Follower::new(&server.base_url, "/default?live=sse");
    send(&server, "PUT", "/default/a", &[TEXT], "");
    follower.query.push_str("&after=start");
    follower.lines(1);
    let id = follower.last_id.clone().expect("a position");
    for (path, status) in [
        (format!("/other?live=sse&after={id}"), 400),
        (format!("/default?live=sse&after={}", &id[..id.len() - 1]), 400),
        ("/default?live=long-poll".to_owned(), 400),
        ("/missing?live=sse".to_owned(), 404),
    ] {
        assert_eq!(Follower::new(&server.base_url, &path).connect(), Err(status), "{path}");
    }
    // A browser that reconnects after the server lost everything must not give up.
    let mut lost = Follower::new(&server.base_url, "/other?live=sse");
    lost.last_id = Some(id);
    let (kind, data) = lost.next();
    assert_eq!((kind.as_str(), data["code"].as_str()), ("skipped", Some("unknown_position")));
    send(&server, "PUT", "/other/b", &[TEXT], "new");
    assert_eq!(lost.lines(2), ["created b", "data b \"new\""]);
}

#[test]
#[ignore = "slow"]
fn follows_a_thousand_streams_on_one_connection() {
    const STREAMS: usize = 1000;
    let server = Server::dev();
    let mut http = server.connect();
    let mut follower = Follower::new(&server.base_url, "/default?live=sse&prefix=many/");
    assert_eq!(follower.connect(), Ok(()));
    for number in 0..STREAMS {
        let answer = http.request("PUT", &format!("/default/many/{number}"), &[JSON], format!("{number}"));
        assert_eq!(answer.status, 201, "{}", answer.text());
    }
    let mut seen = vec![0; STREAMS];
    for _ in 0..2 * STREAMS {
        let (kind, data) = follower.next();
        let stream: usize = data["stream"].as_str().and_then(|name| name[5..].parse().ok()).expect("a number");
        seen[stream] += 1;
        assert!(kind == "created" || data["data"] == json!(stream), "{kind} {data}");
    }
    assert_eq!(seen, vec![2; STREAMS]);
    let feeds = server.gateway_metrics().value("ursula_gateway_change_feeds");
    assert!(feeds <= 64.0, "{feeds} feeds");
}
