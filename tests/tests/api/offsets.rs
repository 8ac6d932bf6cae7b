//! An offset belongs to one stream. A fork has those of its source up to its start, and every response spells them alike.

use serde_json::{Value, json};
use ursula_tests::{Events, Http, Response, Server, eventually};

const JSON: (&str, &str) = ("Content-Type", "application/json");
const FROM_SOURCE: (&str, &str) = ("Stream-Forked-From", "/default/source");

struct Client(Http);

impl Client {
    /// Waits until new streams get checks, and creates `source` with two messages.
    fn connect(server: &Server) -> Client {
        let mut client = Client(server.connect());
        eventually("feature level 5", || {
            client.ask("DELETE", "source", &[], "");
            let tail = client.next("PUT", "source", &[], "[1,2]");
            (!tail.starts_with("000000000000")).then_some(())
        });
        client
    }

    fn ask(&mut self, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Response {
        self.0.request(method, &format!("/default/{path}").replace("/?", "?"), &[&[JSON], headers].concat(), body)
    }

    #[track_caller]
    fn header(&mut self, name: &str, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> String {
        let response = self.ask(method, path, headers, body);
        response.header(name).unwrap_or_else(|| panic!("{method} {path}: {}", response.text())).to_owned()
    }

    #[track_caller]
    fn next(&mut self, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> String {
        self.header("stream-next-offset", method, path, headers, body)
    }

    fn json(&mut self, method: &str, path: &str, body: &str) -> Value {
        let response = self.ask(method, path, &[], body);
        serde_json::from_slice(&response.body).unwrap_or_else(|_| panic!("{method} {path}: {}", response.status))
    }

    /// The offsets before and after each message.
    fn offsets(&mut self, path: &str) -> Vec<String> {
        let text = self.ask("GET", &format!("{path}?format=records"), &[], "").text();
        let records = text.lines().map(|line| serde_json::from_str::<Value>(line).expect("a record"));

        let mut offsets = Vec::from_iter(records.flat_map(|record| ["offset", "next"].map(|it| text_of(&record[it]))));
        offsets.dedup();
        offsets
    }

    /// Asserts that no request takes an offset for one of the stream `trial`, and that none changes it.
    #[track_caller]
    fn assert_refuses(&mut self, offset: &str) {
        let before = self.offsets("trial");
        let reads = ["", "&live=sse", "&live=long-poll", "&format=records", "&contains=1"];
        let gone = reads.map(|query| format!("trial?offset={offset}{query}")).into_iter().chain([
            format!("trial?until={offset}"),
            format!("trial?last=1&before={offset}"),
            format!("trial/snapshot?before={offset}"),
            format!("__ds/state/trial?offset={offset}"),
        ]);
        for path in gone {
            assert!(self.ask("GET", &path, &[], "").has_code("offset_gone"), "{path}");
        }

        let resumed = self.ask("GET", "trial?offset=-1&live=sse", &[("Last-Event-ID", offset)], "");
        let forked = [("Stream-Forked-From", "/default/trial"), ("Stream-Fork-Offset", offset)];
        let line = json!({ "stream": "trial", "data": 9, "if_match": offset }).to_string();
        let refusals = [
            (resumed, "offset_gone"),
            (self.ask("DELETE", &format!("trial?before={offset}"), &[], ""), "offset_gone"),
            (self.ask("PUT", &format!("trial/snapshot/{offset}"), &[], "{}"), "offset_gone"),
            (self.ask("PUT", "other", &forked, ""), "fork_offset_invalid"),
            (self.ask("POST", "trial", &[("Stream-Expected-Offset", offset)], "9"), "offset_mismatch"),
            (self.ask("POST", "__ds/append", &[], &line), "offset_mismatch"),
        ];
        for (response, code) in refusals {
            assert!(response.text().contains(&format!(r#""code":"{code}""#)), "{code}: {}", response.text());
        }
        assert_eq!(self.offsets("trial"), before);
    }
}

fn text_of(value: &Value) -> String {
    value.as_str().expect("a text").to_owned()
}

#[test]
fn a_fork_refuses_the_offsets_of_an_earlier_fork_and_the_later_ones_of_its_source() {
    let server = Server::dev();
    let mut client = Client::connect(&server);
    assert!(client.ask("PUT", "__ds/folds/count?prefix=trial", &[], "count").status < 300);

    let earlier = client.next("PUT", "trial", &[FROM_SOURCE], "[3,4]");
    assert_eq!(client.ask("DELETE", "trial", &[], "").status, 204);
    let own = client.next("PUT", "trial", &[FROM_SOURCE], "[5,6]");
    let of_source = client.next("POST", "source", &[], "[7,8]");

    for offset in [earlier, of_source] {
        assert_eq!(offset[12..], own[12..], "only the checks differ");
        client.assert_refuses(&offset);
    }
}

#[test]
fn a_stream_refuses_the_offsets_of_an_earlier_one_with_the_same_number() {
    let server = Server::dev();
    let mut client = Client::connect(&server);
    assert!(client.ask("PUT", "__ds/folds/count?prefix=trial", &[], "count").status < 300);

    let earlier = client.next("PUT", "trial", &[], "[1,2]");
    assert_eq!(client.ask("DELETE", "trial", &[], "").status, 204);
    let own = client.next("PUT", "trial", &[], "[3,4]");

    client.assert_refuses(&format!("{}{}", &earlier[..12], &own[12..]));
    let unchecked = format!("{}{}", "0".repeat(12), &own[12..]);
    assert_eq!(client.next("GET", &format!("trial?offset={unchecked}"), &[], ""), own);
}

#[test]
fn every_response_has_the_same_offset_for_a_position_of_a_fork() {
    let server = Server::dev();
    let mut client = Client::connect(&server);
    assert!(client.ask("PUT", "__ds/folds/count?prefix=trial", &[], "count").status < 300);
    let subscription = json!({ "type": "pull-wake", "wake_stream": "wakes", "pattern": "trial" }).to_string();
    assert!(client.ask("PUT", "wakes", &[], "").status < 300);
    assert!(client.ask("PUT", "__ds/subscriptions/all", &[], &subscription).status < 300);

    let start = client.next("PUT", "trial", &[FROM_SOURCE], "");
    let mut live = Events::open(&server, "/default/trial", &start);
    let tail = client.next("POST", "trial", &[("Stream-Expected-Offset", &start)], "3");

    let offsets = client.offsets("trial");
    assert_eq!(offsets, [client.offsets("source"), vec![tail.clone()]].concat());
    assert!(offsets.is_sorted() && offsets[2] == start, "{offsets:?}");

    for offset in &offsets {
        for path in [format!("trial?until={offset}"), format!("__ds/state/trial?offset={offset}")] {
            assert_eq!(&client.next("GET", &path, &[], ""), offset, "{path}");
        }
    }
    assert_eq!(client.header("stream-source-offset", "HEAD", "trial", &[], ""), start);
    assert_eq!(client.header("stream-start-offset", "GET", "trial?last=1", &[], ""), start);
    assert_eq!(client.next("POST", "trial", &[("Stream-Expected-Offset", &start)], "4"), tail);

    let ids = std::iter::from_fn(|| live.next_event()).filter_map(|event| event.id);
    assert!(ids.take_while(|id| *id != tail).all(|id| id == start));

    let mut followed = Events::open_url(&server, "/default?live=sse&prefix=trial&after=start");
    let record = std::iter::from_fn(|| followed.next_event()).find(|event| event.data.contains("\"next\""));
    let record: Value = serde_json::from_str(&record.expect("a record").data).expect("JSON");
    let listed = &client.json("GET", "?list&order=name&prefix=trial", "")["streams"][0];
    let found = client.json("GET", "?prefix=trial&contains=3", "");
    let link = &client.json("POST", "__ds/subscriptions/all/claim", r#"{"worker":"w"}"#)["streams"][0];
    for (object, fields) in [
        (&record, ["offset", "next"]),
        (listed, ["fork_offset", "tail"]),
        (&found, ["offset", "next"]),
        (link, ["acked_offset", "tail_offset"]),
    ] {
        assert_eq!(fields.map(|field| text_of(&object[field])), [&*start, &*tail], "{object}");
    }

    assert_eq!(client.header("stream-snapshot-offset", "PUT", &format!("trial/snapshot/{start}"), &[], "2"), start);
    assert_eq!(client.next("GET", "trial/snapshot", &[], ""), start);
    assert_eq!(
        client.header("stream-earliest-offset", "DELETE", &format!("trial?before={start}&lose-state=true"), &[], ""),
        start
    );
    assert_eq!(client.json("GET", &format!("trial?offset={}", offsets[1]), "")["error"]["earliest_offset"], start);
}

#[test]
fn a_deletion_with_a_body_is_refused() {
    let server = Server::dev();
    let mut client = Client::connect(&server);
    let offsets = client.offsets("source");

    let refused = client.ask("DELETE", "source", &[], &json!({ "before": offsets[1] }).to_string());
    assert!(refused.status == 400 && refused.text().contains("?before="), "{}", refused.text());
    assert_eq!(client.offsets("source"), offsets);
}
