//! Records with their positions and times, and limits: for every content type and kind of read. Each returned position
//! continues a read, forks and trims.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tempfile::TempDir;
use ursula_tests::{Event, EventParser, Http, Response, Server, run};

/// A content type, and the bodies of appends.
struct Sample {
    content_type: &'static str,
    appends: &'static [&'static [u8]],
}

static SAMPLES: [Sample; 4] = [
    Sample {
        content_type: "application/json",
        appends: &[
            b"[1,[2,\"x,]\"],{\"a\":{\"b\":[]}}]",
            b"{\"line\\nfeed\": \"\\\\\\\"\"}",
            "[\"\u{2028}\u{85}\u{1F600}\", null, 1.50]".as_bytes(),
            b"[[4,5]]",
        ],
    },
    Sample {
        content_type: "text/plain",
        // The third and the fourth contain the parts of one character.
        appends: &[b"one\n", b"{\"two\":\n\n2}\r", b"a\xE2\x82", b"\xAC", "\0\u{2028}".as_bytes()],
    },
    Sample { content_type: "text/plain; charset=windows-1252", appends: &[b"caf\xE9", b"\x80 5"] },
    Sample { content_type: "application/octet-stream", appends: &[b"\n", b"\xFF\0\xFE", b"text", b","] },
];

/// A stream with the appends of a sample.
struct World<'a> {
    http: Http,
    path: String,
    sample: &'a Sample,
}

impl World<'_> {
    fn create<'a>(server: &Server, name: &str, sample: &'a Sample) -> World<'a> {
        let (mut http, path) = (server.connect(), format!("/v1/stream/records/{name}"));
        let headers = [("Content-Type", sample.content_type)];
        assert_eq!(http.request("PUT", &path, &headers, "").status, 201);
        for append in sample.appends {
            assert_eq!(http.request("POST", &path, &headers, append).status, 204);
        }
        World { http, path, sample }
    }

    fn is_json(&self) -> bool {
        self.sample.content_type == "application/json"
    }

    fn get(&mut self, query: &str) -> Response {
        let response = self.http.request("GET", &format!("{}?{query}", self.path), &[], "");
        assert!(matches!(response.status, 200 | 204), "{query}: {}", response.text());
        response
    }

    /// The objects from an offset to the tail.
    fn objects(&mut self, from: &str) -> Vec<Value> {
        let response = self.get(&format!("offset={from}&format=records"));
        assert_eq!(response.header("content-type"), Some("application/x-ndjson"));
        assert_eq!(response.header("stream-up-to-date"), Some("true"));
        objects(&response.text())
    }

    /// Reads page by page.
    fn pages(&mut self, query: &str) -> Vec<Response> {
        let (mut from, mut pages) = ("-1".to_owned(), Vec::<Response>::new());
        while pages.last().is_none_or(|page| page.header("stream-up-to-date").is_none()) {
            assert!(pages.len() < 100, "{query} makes no progress");
            let page = self.get(&format!("offset={from}&{query}"));
            next(&page).clone_into(&mut from);
            pages.push(page);
        }
        pages
    }

    /// The events of a response that a limit ends.
    fn events(&mut self, query: &str) -> Vec<Event> {
        let response = self.get(&format!("live=sse&{query}"));
        let mut parser = EventParser::default();
        parser.push(&response.body);
        std::iter::from_fn(|| parser.next_event()).filter(|event| event.kind == "data").collect()
    }
}

fn next(response: &Response) -> &str {
    response.header("stream-next-offset").expect("an offset")
}

fn objects(lines: &str) -> Vec<Value> {
    assert!(lines.is_empty() || lines.ends_with('\n'), "{lines}");
    lines.split_terminator('\n').map(|line| serde_json::from_str(line).expect(line)).collect()
}

fn text<'a>(object: &'a Value, field: &str) -> &'a str {
    object[field].as_str().unwrap_or_else(|| panic!("{field} in {object}"))
}

/// What a plain read returns for these objects.
fn content(sample: &Sample, objects: &[Value]) -> Vec<u8> {
    let bytes = |object: &Value| match object["base64"].as_str() {
        Some(encoded) => STANDARD.decode(encoded).expect("base64"),
        None if sample.content_type.contains("1252") => {
            text(object, "data").chars().map(|char| if char == '\u{20ac}' { 0x80 } else { char as u8 }).collect()
        }
        None => text(object, "data").as_bytes().to_vec(),
    };
    objects.iter().flat_map(bytes).collect()
}

#[track_caller]
fn assert_content(world: &World<'_>, response: &Response, expected: &[Value]) {
    if world.is_json() {
        let data: Vec<&Value> = expected.iter().map(|object| &object["data"]).collect();
        assert_eq!(serde_json::from_slice::<Value>(&response.body).expect("an array"), json!(data));
    } else {
        assert_eq!(response.body, content(world.sample, expected));
    }
}

#[test]
#[ignore = "slow"]
fn each_position_continues_every_kind_of_read() {
    let server = Server::tiers();
    for (number, sample) in SAMPLES.iter().enumerate() {
        let mut world = World::create(&server, &format!("read-{number}"), sample);
        let all = world.objects("-1");
        let items = if world.is_json() { 8 } else { sample.appends.len() };
        assert_eq!(all.len(), items, "{}: {all:?}", sample.content_type);
        let whole = world.get("offset=-1");
        assert_content(&world, &whole, &all);
        assert_eq!(text(&all[items - 1], "next"), next(&whole));
        let follows =
            |pair: &[Value]| pair[0]["next"] == pair[1]["offset"] && text(&pair[0], "time") <= text(&pair[1], "time");
        assert!(all.windows(2).all(follows));
        for (at, object) in all.iter().enumerate() {
            let (from, rest) = (text(object, "offset"), &all[at..]);
            assert_eq!(world.objects(from), rest);
            for live in ["", "&live=long-poll"] {
                let response = world.get(&format!("offset={from}{live}"));
                assert_content(&world, &response, rest);
            }
            assert_eq!(objects(&world.get(&format!("offset={from}&live=long-poll&format=records")).text()), rest);
            let events = world.events(&format!("offset={from}&format=records&limit={}", rest.len()));
            let found: Vec<Value> =
                events.iter().map(|event| serde_json::from_str(&event.data).expect("JSON")).collect();
            assert_eq!(found, rest);
            assert!(events.iter().zip(rest).all(|(event, object)| event.id.as_deref() == object["next"].as_str()));
        }
        let tail = text(&all[items - 1], "next");
        assert_eq!(world.objects(tail), [Value::Null; 0]);
        assert_eq!(world.get(&format!("offset={tail}&live=long-poll&format=records&limit=1")).status, 204);
    }
}

#[test]
fn limits_divide_a_stream_into_pages() {
    let server = Server::tiers();
    for (number, sample) in SAMPLES.iter().enumerate() {
        let mut world = World::create(&server, &format!("limited-{number}"), sample);
        let all = world.objects("-1");
        for limit in 1..=all.len() + 1 {
            let pages = world.pages(&format!("format=records&limit={limit}"));
            let pages: Vec<Vec<Value>> = pages.iter().map(|page| objects(&page.text())).collect();
            assert!(pages.iter().map(Vec::as_slice).eq(all.chunks(limit)), "{} {limit}", sample.content_type);
        }
        if world.is_json() {
            for limit in 1..=all.len() + 1 {
                for (page, expected) in world.pages(&format!("limit={limit}")).iter().zip(all.chunks(limit)) {
                    assert_content(&world, page, expected);
                }
                let events = world.events(&format!("offset=-1&limit={}", limit.min(all.len())));
                let messages =
                    events.iter().map(|event| serde_json::from_str::<Vec<Value>>(&event.data).expect("JSON"));
                let data = all.iter().take(limit).map(|object| object["data"].clone());
                assert!(messages.flatten().eq(data), "{limit}: {events:?}");
            }
            continue;
        }
        let ends: BTreeSet<&str> = all.iter().map(|object| text(object, "next")).collect();
        let whole = world.get("offset=-1").body;
        for limit in 1..=whole.len() + 1 {
            let pages = world.pages(&format!("limit={limit}"));
            assert!(pages.iter().all(|page| ends.contains(next(page))), "pages end between records");
            let records = sample.appends.iter().map(|record| record.len());
            let mut sizes: Vec<usize> = Vec::new();
            for record in records {
                match sizes.last_mut().filter(|size| **size + record <= limit) {
                    Some(size) => *size += record,
                    None => sizes.push(record),
                }
            }
            assert_eq!(pages.iter().map(|page| page.body.len()).collect::<Vec<_>>(), sizes, "limit {limit}");
            assert_eq!(pages.into_iter().flat_map(|page| page.body).collect::<Vec<u8>>(), whole);
        }
    }
}

#[test]
fn each_position_forks_and_trims() {
    let server = Server::tiers();
    for (number, sample) in SAMPLES.iter().enumerate() {
        let mut world = World::create(&server, &format!("source-{number}"), sample);
        let (source, all) = (world.path.clone(), world.objects("-1"));
        for (at, object) in all.iter().enumerate() {
            let name = format!("/v1/stream/records/fork-{number}-{at}");
            let headers = [("Stream-Forked-From", source.as_str()), ("Stream-Fork-Offset", text(object, "next"))];
            let forked = world.http.request("PUT", &name, &headers, "");
            assert_eq!((forked.status, next(&forked)), (201, text(object, "next")), "{}", forked.text());
            world.path.clone_from(&name);
            assert_eq!(world.objects("-1"), all[..=at], "a fork at {object}");
            let own = if world.is_json() { "[6,7]" } else { "own" };
            let appended = world.http.request("POST", &name, &[("Content-Type", sample.content_type)], own);
            assert_eq!(appended.status, 204);
            let (forked, own) = (world.objects("-1"), if world.is_json() { 2 } else { 1 });
            assert_eq!((&forked[..=at], forked.len()), (&all[..=at], at + 1 + own));
            let pages = world.pages("format=records&limit=1");
            let pages: Vec<Value> = pages.iter().flat_map(|page| objects(&page.text())).collect();
            assert_eq!(pages, forked, "one object at a time");
        }
        world.path = source;
        for (at, object) in all.iter().enumerate() {
            let from = text(object, "offset");
            let trimmed = world.http.request("DELETE", &format!("{}?before={from}", world.path), &[], "");
            let earliest = trimmed.header("stream-earliest-offset").expect("an offset").to_owned();
            assert!(trimmed.status == 204 && *earliest <= *from, "{}", trimmed.text());
            assert_eq!(world.objects(from), all[at..], "after a trim to {from}");
            // The record with this position stays whole.
            let begin = all.iter().position(|object| text(object, "offset") == earliest).expect("a known position");
            assert_eq!(world.objects("-1"), all[begin..]);
        }
    }
}

#[test]
#[ignore = "slow"]
fn positions_and_times_survive_a_restart() {
    let folder = TempDir::new().expect("a folder");
    let start = || Server::dev_with(&["--data-dir", folder.path().to_str().expect("text")]);
    let server = start();
    let mut before = Vec::new();
    for (number, sample) in SAMPLES.iter().enumerate() {
        let mut world = World::create(&server, &format!("kept-{number}"), sample);
        before.push((world.objects("-1"), world.path));
    }
    assert!(before.iter().flat_map(|(objects, _)| objects).all(|object| text(object, "time").ends_with('Z')));
    server.gateway().kill();
    let server = start();
    for ((objects, path), sample) in before.into_iter().zip(&SAMPLES) {
        let mut world = World { http: server.connect(), path, sample };
        for (at, object) in objects.iter().enumerate() {
            assert_eq!(world.objects(text(object, "offset")), objects[at..], "{}", sample.content_type);
        }
    }
}

#[test]
#[ignore = "slow"]
fn large_records_are_returned_whole() {
    let server = Server::tiers();
    let mut http = server.connect();
    // Larger than a page; JSON needs six bytes for each.
    let large = "\u{1}".repeat(5 << 20);
    let headers = [("Content-Type", "text/plain")];
    assert_eq!(http.request("PUT", "/v1/stream/large", &headers, "small").status, 201);
    assert_eq!(http.request("POST", "/v1/stream/large", &headers, &large).status, 204);
    assert_eq!(http.request("POST", "/v1/stream/large", &headers, "small").status, 204);
    let response = http.request("GET", "/v1/stream/large?format=records", &[], "");
    let found = objects(&response.text());
    assert_eq!(found.len(), 3);
    assert!(found[1]["data"] == large.as_str());
    for query in ["limit=10", "limit=1&format=records"] {
        let path = format!("/v1/stream/large?offset={}&{query}", text(&found[1], "offset"));
        let page = http.request("GET", &path, &[], "");
        assert_eq!((page.status, next(&page)), (200, text(&found[2], "offset")), "{query}");
    }
}

#[test]
fn the_command_line_prints_limited_reads_and_records() {
    let server = Server::dev();
    let world = World::create(&server, "cli", &SAMPLES[0]);
    let bytes = World::create(&server, "cli-text", &SAMPLES[1]);
    let read = |world: &World<'_>, flags: &[&str]| {
        let name = world.path.trim_start_matches("/v1/stream/");
        let output = run("ursula", &[&["stream", "read", name], flags].concat(), &[("URSULA_URL", &server.base_url)]);
        let [out, err] = [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned());
        (output.status.code(), out, err)
    };
    let (code, all, _) = read(&world, &["--records"]);
    let all = objects(&all);
    assert_eq!((code, all.len()), (Some(0), 8));
    let (_, some, next) = read(&world, &["--limit", "2"]);
    assert_eq!((some.as_str(), next.trim()), ("1\n[2,\"x,]\"]\n", &*format!("next offset {}", text(&all[1], "next"))));
    let (_, rest, _) = read(&world, &["--records", "--limit", "3", "--offset", text(&all[1], "next")]);
    assert_eq!(objects(&rest), all[2..5]);
    // The next record does not fit.
    assert_eq!(read(&bytes, &["--limit", "5"]).1, "one\n");
    assert_eq!(read(&bytes, &["--limit", "1"]).1, "one\n");
    let (code, out, err) = read(&world, &["--limit", "0"]);
    assert!(code == Some(2) && out.is_empty() && err.contains("--limit"), "{code:?} {err}");
}
