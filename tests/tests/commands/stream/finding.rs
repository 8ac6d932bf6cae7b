//! The last messages, filters, lists, searches and attributes.

use std::collections::BTreeSet;

use super::*;

const JSON: (&str, &str) = ("Content-Type", "application/json");

/// A server whose scans need many requests.
fn slow_scanner(folder: &tempfile::TempDir) -> Server {
    let config = folder.path().join("config.toml");
    std::fs::write(&config, "[gateway]\nscan_bytes_max = 16\nlong_poll_timeout_ms = 100\n").expect("a file");
    Server::dev_with(&["--config", config.to_str().expect("a path of text")])
}

/// Creates a stream with an append for each body. Returns the offset after each.
pub(super) fn fill(server: &Server, name: &str, headers: &[(&str, &str)], bodies: &[impl AsRef<[u8]>]) -> Vec<String> {
    let (mut http, path) = (server.connect(), format!("/v1/stream/{name}"));
    assert_eq!(http.request("PUT", &path, headers, "").status, 201, "{name}");
    let append = |body| {
        let response = http.request("POST", &path, &headers[..1], body);
        assert_eq!(response.status, 204, "{}", response.text());
        response.header("stream-next-offset").expect("an offset").to_owned()
    };
    bodies.iter().map(append).collect()
}

fn lines(numbers: impl IntoIterator<Item = u32>) -> String {
    numbers.into_iter().map(|number| format!("{number}\n")).collect()
}

#[test]
fn read_prints_the_last_messages_and_those_before_them() {
    let server = Server::dev();
    let url = &server.base_url;
    let batch = |numbers: std::ops::Range<u32>| format!("{:?}", numbers.collect::<Vec<_>>());
    let ends = fill(&server, "a", &[JSON], &[batch(0..5), batch(5..25_000)]);
    let (code, out, err) = stream(url, &["read", "a", "-n", "2"]);
    assert_eq!((code, out, err), (0, lines(24_998..25_000), format!("next offset {}\n", ends[1])));
    assert!(done(url, &["read", "a", "--last", "20001"]) == lines(4999..25_000));
    assert_eq!(done(url, &["read", "a", "-n", "0"]), "");
    assert_eq!(done(url, &["read", "a", "-n", "2", "--until", &ends[0]]), lines(3..5));
    assert_eq!(done(url, &["read", "a", "--until", &ends[0]]), lines(0..5));
    assert_eq!(json(&done(url, &["read", "a", "-n", "1", "--records"]))["next"], *ends[1]);
    for (flags, expected) in
        [(&["--until", "10m"][..], ""), (&["-n", "1", "--until", "10m"], ""), (&["--at", "1h", "--limit", "1"], "0\n")]
    {
        assert_eq!(done(url, &[&["read", "a"], flags].concat()), expected, "{flags:?}");
    }

    done(url, &["trim", "a", "--before", &ends[0]]);
    let (_, out, err) = stream(url, &["read", "a", "-n", "99999", "--where", "<7"]);
    assert!(out == lines(5..7) && err.contains("earlier messages are gone"), "{out}{err}");
    fails(url, &["read", "a", "-n", "1", "--until", "soon"], 1, &["no offset and no time"]);
    fails(url, &["read", "a", "-n", "1", "--at", "10m"], 2, &["cannot be used with"]);
    fails(url, &["tail", "missing", "-n", "1"], 1, &["stream_not_found"]);
}

#[test]
fn filters_continue_beyond_the_budget_of_a_request() {
    let folder = tempfile::tempdir().expect("a folder");
    let server = slow_scanner(&folder);
    let url = &server.base_url;
    let records: Vec<String> =
        (0..40).map(|n| format!("{} {n}\r\n", if n % 10 == 9 { "Error" } else { "fine" })).collect();
    fill(&server, "log", &[("Content-Type", "text/plain")], &records);
    let errors = |flags: &[&str]| done(url, &[&["read", "log", "--contains", "error", "-i"], flags].concat());
    assert_eq!(errors(&[]), "Error 9\r\nError 19\r\nError 29\r\nError 39\r\n");
    assert_eq!(errors(&["--limit", "2"]), "Error 9\r\nError 19\r\n");
    assert_eq!(errors(&["-n", "2"]), "Error 29\r\nError 39\r\n");
    assert_eq!(done(url, &["read", "log", "--contains", "error"]), "");
    fails(url, &["read", "log", "--where", "/a=1"], 1, &["not_json"]);
    fails(url, &["read", "log", "--where", "a=1"], 1, &["invalid_query"]);
}

#[test]
fn tail_begins_with_the_last_messages_and_follows() {
    let folder = tempfile::tempdir().expect("a folder");
    let server = slow_scanner(&folder);
    let url = &server.base_url;
    for (name, flags, first, rest) in
        [("all", &[][..], "3\n4\n", "5\n6\n7\n"), ("some", &["--where", "!=4", "--where", "!=6"], "2\n3\n", "5\n7\n")]
    {
        fill(&server, name, &[JSON], &["[1,2,3]", "4"]);
        let mut tail = Shell::start(url, &[&["tail", name, "-n", "2"], flags].concat());
        assert_eq!(tail.written(first.len()), first.as_bytes());
        done(url, &["append", name, "[5,6,7]"]);
        done(url, &["close", name]);
        let (code, out, err) = tail.end();
        assert_eq!((code, &*out, err), (0, rest, format!("closed at {}\n", tail_of(&server, name))));
    }
}

#[test]
fn tail_follows_a_prefix() {
    let server = Server::dev();
    fill(&server, "run/a", &[JSON], &["[1,2]"]);
    let mut tail = Shell::start(&server.base_url, &["tail", "--prefix", "run/", "--offset", "-1", "--where", ">1"]);
    let mut next = || String::from_utf8(tail.written("run/a  2030-01-31T12:00:00.000Z  2\n".len())).expect("text");
    assert!(matches!(next(), line if line.starts_with("run/a  ") && line.ends_with("Z  2\n")));
    fill(&server, "other", &[JSON], &["3"]);
    fill(&server, "run/b", &[JSON], &["4"]);
    assert!(matches!(next(), line if line.starts_with("run/b  ") && line.ends_with("Z  4\n")));
    tail.child.kill().expect("it runs");
    tail.end();
    fails(&server.base_url, &["tail", "--prefix", "run/", "--offset", "7"], 1, &["its own offsets"]);
}

/// Three runs with attributes, each with a later append than the one before.
fn runs(server: &Server) {
    let mut last = String::new();
    for (name, attributes, body) in [
        ("run/b", r#"{"status":"failed","cost":1.10}"#, r#"[{"type":"call"},{"type":"error","text":"Timeout"}]"#),
        ("run/old/c", r#"{"status":"failed","title":"\u001b[2J\u009b"}"#, "{\"text\":\"timeout\u{9b}\u{202e}\"}"),
        ("run/a", "{}", r#"{"type":"call"}"#),
    ] {
        let path = format!("/v1/stream/{name}");
        last = eventually("a later time", || {
            server.request("DELETE", &path, &[], "");
            fill(server, name, &[JSON, ("Stream-Attributes", attributes)], &[body]);
            let head = server.request("HEAD", &path, &[], "");
            head.header("stream-appended-at").filter(|time| **time > *last).map(str::to_owned)
        });
    }
}

fn is_plain(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b'\n' | b' '..=b'~'))
}

#[test]
fn ls_sorts_filters_and_describes() {
    let server = Server::dev();
    let url = &server.base_url;
    runs(&server);
    done(url, &["close", "run/b"]);
    for (flags, expected) in [
        (&["--recent"][..], "run/a\nrun/old/c\nrun/b\n"),
        (&["--recent", "-n", "1", "--where", "/status=failed"], "run/old/c\n"),
        (&["--limit", "2"], "run/a\nrun/b\n"),
        (&["--folders", "--prefix", "run/"], "run/a\nrun/b\nrun/old/\n"),
        (&["--folders", "--output", "json"], "{\"folder\":\"run/\"}\n"),
    ] {
        assert_eq!(done(url, &[&["ls"], flags].concat()), expected, "{flags:?}");
    }
    let (long, head) = (done(url, &["ls", "--long"]), json(&done(url, &["head", "run/b", "--output", "json"])));
    let time = head["appended_at"].as_str().expect("a time");
    let row = format!("{time}      50 B  closed  run/b  {{\"cost\":1.10,\"status\":\"failed\"}}\n");
    assert!(long.contains(&row) && long.contains(r"\u001b[2J\u009b") && is_plain(&long), "{long}");
    let details = done(url, &["ls", "--long", "--prefix", "run/b", "--output", "json"]);
    assert!(details.contains(r#""attributes":{"cost":1.10,"#), "{details}");
    assert_eq!((&json(&details)["created_at"], &json(&details)["tail"]), (&head["created_at"], &head["next_offset"]));
    fails(url, &["ls", "--where", "status"], 1, &["invalid_query"]);
    fails(url, &["ls", "--recent", "--folders"], 2, &["cannot be used with"]);
    fails(url, &["ls", "--limit", "0"], 2, &["--limit"]);
}

#[test]
fn grep_searches_a_prefix_or_a_stream() {
    let server = Server::dev();
    let url = &server.base_url;
    runs(&server);
    fill(&server, "bytes", &[("Content-Type", "image/png")], &[b"\xff\x1bPNG"]);
    for (flags, expected) in [
        (&["timeout", "-i", "--prefix", "run/"][..], "run/old/c\nrun/b\n"),
        (&["Timeout"], "run/b\n"),
        (&["call", "--stream", "run/b"], "run/b\n"),
        (&["type", "--stream", "run/b"], ""),
        (&["--where", "/type=call", "--at", "10m"], "run/a\nrun/b\n"),
        (&["--where", "/type=call", "-n", "1"], "run/a\n"),
        (&["call", "--until", "10m"], ""),
        (&["call", "--until", "10m", "--stream", "run/b"], ""),
        (&["call", "--at", "2999-01-01T00:00:00Z", "--stream", "run/b"], ""),
    ] {
        assert_eq!(done(url, &[&["grep", "-l"], flags].concat()), expected, "{flags:?}");
    }
    let record = json(&done(url, &["read", "run/b", "-n", "1", "--records"]));
    let line =
        format!("run/b  {}  {{\"type\":\"error\",\"text\":\"Timeout\"}}\n", record["time"].as_str().expect("a time"));
    assert_eq!(done(url, &["grep", "Timeout"]), line);
    let mut found = json(&done(url, &["grep", "Timeout", "--stream", "run/b", "--output", "json"]));
    assert_eq!((found.as_object_mut().and_then(|found| found.remove("stream")), found), (Some("run/b".into()), record));
    for (text, shown) in [("timeout", r"timeout\u009b\u202e"), ("PNG", r"\xff\x1bPNG")] {
        let out = done(url, &["grep", text]);
        assert!(out.contains(shown) && is_plain(&out), "{out}");
    }
    assert_eq!(stream(url, &["grep", "absent"]), (0, String::new(), "nothing matches\n".to_owned()));
    fails(url, &["grep"], 2, &["TEXT"]);
    fails(url, &["grep", "a", "--at", "yesterday"], 2, &["10m (ago)"]);
}

#[test]
fn grep_shows_streamed_and_nested_texts_counts_and_context() {
    let folder = tempfile::tempdir().expect("a folder");
    let server = slow_scanner(&folder);
    let url = &server.base_url;
    let deltas = ["Our", " ref", "", "und", " period"].map(|delta| format!(r#"{{"delta":"{delta}"}}"#));
    fill(&server, "chat/ab12", &[JSON, ("Stream-Attributes", r#"{"user":"ada"}"#)], &deltas);
    fill(&server, "chat/tool", &[JSON], &[r#"{"output":"{\"city\":\"K\\u00f6ln\"}"}"#, r#"{"text":"a\nrefund"}"#]);
    fill(&server, "numbers", &[JSON], &["[1,2,70,71,3,4,5,6,72,8,9]"]);
    // Without the stream and the time.
    let shown = |arguments: &[&str]| -> Vec<String> {
        done(url, arguments).lines().map(|line| line.splitn(3, "  ").last().unwrap_or_default().to_owned()).collect()
    };
    assert_eq!(shown(&["grep", "refund", "--prefix", "chat/a"]), ["Our refund"]);
    assert_eq!(shown(&["grep", "refund", "--prefix", "chat/t"]), [r#"{"text":"a\nrefund"}"#]);
    assert_eq!(shown(&["grep", "r refun", "--stream", "chat/ab12"]), ["Our refund"]);
    assert_eq!(shown(&["grep", "refund", "--join", "none", "--excerpt"]), [r#"{"text":"a refund"}"#]);
    assert_eq!(shown(&["grep", "-i", "KÖLN"]), [r#"{"output":"{"city":"Köln"}"}"#]);
    assert_eq!(done(url, &["grep", "-l", "refund", "--having", "/user=ada"]), "chat/ab12\n");
    let counts = done(url, &["grep", "-c", "--where", "!==[1,2]"]);
    assert_eq!(counts.lines().collect::<BTreeSet<_>>(), ["numbers  9", "chat/tool  2", "chat/ab12  5"].into());
    assert_eq!(shown(&["grep", "7", "-C", "1"]), ["2", "70", "71", "3", "--", "6", "72", "8"]);
    assert_eq!(shown(&["grep", "7", "-C", "3"]), ["1", "2", "70", "71", "3", "4", "5", "6", "72", "8", "9"]);
    for (flags, names) in [
        (&["chat/"][..], "chat/ab12\nchat/tool\n"),
        (&["--contains", "B1"], "chat/ab12\n"),
        (&["--contains", "ada", "--recent", "--at", "10m"], "chat/ab12\n"),
        (&["--until", "10m"], ""),
    ] {
        assert_eq!(done(url, &[&["ls"], flags].concat()), names, "{flags:?}");
    }
}

#[test]
fn attributes_are_set_shown_and_patched() {
    let server = Server::dev();
    let url = &server.base_url;
    done(
        url,
        &["create", "a", "--attributes", r#"{"user": "Zoë", "id": 12345678901234567890123}"#, "--expires-at", "2h"],
    );
    assert_eq!(done(url, &["attributes", "a"]), "{\"id\":12345678901234567890123,\"user\":\"Zoë\"}\n");
    let shown = json(&done(url, &["attributes", "a", "--output", "json"]));
    let etag = shown["etag"].as_str().expect("an etag");
    done(url, &["attributes", "a", r#"{"id":null}"#, "--if-match", etag]);
    fails(url, &["attributes", "a", r#"{"user":null}"#, "--if-match", etag], 1, &["attributes_mismatch"]);
    let mut input = Shell::start(url, &["attributes", "a", "--file", "-"]);
    input.type_in("\u{feff}{\r\n\"n\": 1.50}\r\n".as_bytes());
    assert_eq!(input.end().0, 0);
    assert_eq!(done(url, &["attributes", "a"]), "{\"n\":1.50,\"user\":\"Zoë\"}\n");

    done(url, &["create", "b", "--fork-of", "a"]);
    let head = json(&done(url, &["head", "b", "--output", "json"]));
    assert!(head["forked_from"].as_str().is_some_and(|path| path.ends_with("/a")), "{head}");
    assert!(head["expires_at"].as_str() > head["created_at"].as_str(), "{head}");
    done(url, &["create", "c"]);
    let (code, _, err) = stream(url, &["create", "c", "--attributes", r#"{"a":1}"#]);
    assert!(code == 0 && err.contains("keeps the attributes"), "{err}");
    fails(url, &["attributes", "a", "[1]"], 2, &["must be a JSON object"]);
    fails(url, &["attributes", "a", "--if-match", etag], 2, &["required"]);
    fails(url, &["attributes", "missing"], 1, &["stream_not_found"]);
}
