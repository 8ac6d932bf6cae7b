//! Exports and imports: nothing is lost or stored twice, and input that is not a complete export changes nothing.

use ursula_tests::{Process, blocks, python};

use super::finding::fill;
use super::inputs::gzip;
use super::*;

const JSON: (&str, &str) = ("Content-Type", "application/json");
const TEXT: (&str, &str) = ("Content-Type", "text/plain");
const NAMES: [&str; 9] = ["bytes", "closed", "empty", "fork", "json", "sub/%C3%BC%20%3F", "text", "trimmed", "utf16"];

/// Streams of every kind below `old/`, and their export.
pub(super) fn exported(server: &Server) -> String {
    let attributes = ("Stream-Attributes", r#"{"cost":0.10,"id":12345678901234567890123,"tags":[null,"\u00fc"]}"#);
    let messages =
        ["[1.0e5,12345678901234567890123,null,[[]]]", "{\"b\":\"\u{2028}\\u2028\\ud800 \",\"a\":-0,\"a\":1}"];
    let ends = fill(server, "old/json", &[JSON, attributes], &messages);
    fill(
        server,
        "old/fork",
        &[JSON, ("Stream-Forked-From", "/v1/stream/old/json"), ("Stream-Fork-Offset", &ends[0])],
        &["7"],
    );
    fill(server, "old/text", &[TEXT], &[&b"a\r\n\0\xe2\x80\xa8"[..], b"\xc3", b"\xbc\n"]);
    fill(server, "old/utf16", &[("Content-Type", "text/plain; charset=utf-16le")], &[&b"a\0\x2d\x4e"[..], b"\xfc\0"]);
    fill(server, "old/bytes", &[("Content-Type", "image/png")], &[(0..=255).collect(), vec![0]]);
    fill(server, "old/empty", &[JSON, ("Stream-TTL", "86400"), ("Stream-Retention-Max-Bytes", "9000")], &[""; 0]);
    fill(server, "old/closed", &[TEXT], &["end"]);
    fill(server, "old/sub/%C3%BC%20%3F", &[JSON], &["\"x\""]);
    let ends = fill(server, "old/trimmed", &[JSON], &["1", "2", "3"]);
    fill(server, "other", &[JSON], &["0"]);
    done(&server.base_url, &["trim", "old/trimmed", "--before", &ends[0]]);
    done(&server.base_url, &["close", "old/closed"]);
    let (code, out, err) = stream(&server.base_url, &["export", "--prefix", "old/"]);
    assert!(code == 0 && err.starts_with("exported 9 streams with 21 records, ") && err.lines().count() == 1, "{err}");
    out
}

pub(super) fn import(url: &str, flags: &[&str], input: impl AsRef<[u8]>) -> (i32, String, String) {
    let mut shell = Shell::start(url, &[&["import"], flags].concat());
    shell.type_in(input.as_ref());
    shell.end()
}

/// Compares the content, the records, the attributes and the settings of the streams below a prefix with those below `old/`.
#[track_caller]
fn assert_copied(server: &Server, prefix: &str) {
    let mut http = server.connect();
    for name in NAMES {
        let [old, new] = ["old/", prefix].map(|prefix| {
            let path = format!("/v1/stream/{prefix}{name}");
            let head = http.request("HEAD", &path, &[], "");
            let headers = ["content-type", "stream-closed", "stream-ttl", "stream-retention-max-bytes"];
            let headers = headers.map(|name| head.header(name).map(str::to_owned));
            let records = http.request("GET", &format!("{path}?format=records"), &[], "").text().lines().count();
            let attributes = http.request("GET", &format!("/v1/stream/__ds/attributes/{prefix}{name}"), &[], "").text();
            (headers, records, attributes, http.request("GET", &path, &[], "").body)
        });
        assert_eq!(new, old, "{name}");
    }
}

/// Loses the responses of an import from each request with this method on, and repeats it. Returns the number of those requests.
pub(super) fn interrupt_each_request(
    server: &Server,
    proxy: &str,
    method: &str,
    export: &str,
    assert_copied: fn(&Server, &str),
) -> usize {
    let is_interrupted = |skip: &usize| {
        // A plain append follows a request with lines that has failed.
        script(proxy, &serde_json::json!([{ "method": method, "fault": "drop-after", "skip": skip, "times": 99 }]));
        let prefix = format!("{method}-{skip}/");
        let (code, _, err) = import(proxy, &["--as", &prefix, "--patience", "0"], export);
        assert!(code == 0 || code == 3 && err.contains("run it again"), "{prefix} {code} {err}");

        let (again, _, err) = import(&server.base_url, &["--as", &prefix], export);
        assert_eq!(again, 0, "{prefix} {err}");
        assert_copied(server, &prefix);
        code != 0
    };

    (0..).take_while(is_interrupted).count()
}

#[test]
#[ignore = "slow"]
fn an_import_has_the_bytes_of_the_exported_streams() {
    let server = Server::dev();
    let (url, export) = (&server.base_url, exported(&server));
    let described = |name: &str| json(export.lines().find(|line| line.contains(name)).expect("a line"));
    assert_eq!(
        described("old/fork")["fork_offset"],
        json(&done(url, &["head", "old/fork", "--output", "json"]))["fork_offset"]
    );
    let mut record = json(&done(url, &["read", "old/closed", "--records"]));
    (record["kind"], record["stream"]) = ("record".into(), "old/closed".into());
    assert_eq!(described(r#""data":"end""#), record);

    let windows = format!("\u{feff}{}\r\n", export.replace('\n', "\r\n"));
    let utf16 = |bytes: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
    let spaced = export.replace("[[]]", "[ [ ] ]").trim_end().to_owned();
    // As `jq` prints it, which leaves no line with both brackets of a value.
    let indented = export.replace("{\"kind\"", "{\n  \"kind\"").replace(",\"stream\"", ",\n  \"stream\"");
    let indented = indented.replace("}\n", "\n}\n").replace("[[]]", "[\n    []\n  ]");
    let inputs = [
        export.clone().into(),
        spaced.into(),
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
        gzip(&utf16(u16::to_le_bytes)),
        windows.into_bytes(),
        export.replace('\n', "\r").into(),
        indented.into(),
        [gzip(&export.as_bytes()[..100]), gzip(&export.as_bytes()[100..])].concat(),
    ];
    for (number, input) in inputs.iter().enumerate() {
        let prefix = format!("new-{number}/");
        assert_eq!(
            import(url, &["--as", &prefix], input),
            (0, "imported 9 streams with 21 records\n".into(), String::new())
        );
        assert_copied(&server, &prefix);
        let again = json(&import(url, &["--as", &prefix, "--output", "json"], input).1);
        assert_eq!(again, serde_json::json!({ "streams": 9, "records": 21, "new_streams": 0, "new_records": 0 }));
        assert_copied(&server, &prefix);
    }
    assert_eq!(import(url, &["--as", "plain/", "--no-settings"], &export).0, 0);
    assert!(!done(url, &["head", "plain/empty"]).contains("ttl"));
    assert_eq!(import(url, &[], done(url, &["export", "--prefix", "none/"])).1, "imported 0 streams with 0 records\n");
}

#[test]
#[ignore = "slow"]
fn invalid_input_names_its_line_and_changes_nothing() {
    let server = Server::dev();
    let (url, export) = (&server.base_url, exported(&server));
    let lines: Vec<&str> = export.split_inclusive('\n').collect();
    let refused = |input: &[u8], words: &[&str]| {
        let (code, out, err) = import(url, &["--as", "new/"], input);
        assert!((code, &*out) == (1, "") && words.iter().all(|word| err.contains(word)), "no {words:?} in {err}");
        assert!(err.ends_with("; nothing was imported\n"), "{err}");
    };
    for count in 1..lines.len() {
        refused(lines[..count].concat().as_bytes(), &[&format!("cut off after line {count}:")]);
        let without = [&lines[..count - 1], &lines[count..]].concat().concat();
        let repeated = [&lines[..count], &lines[count - 1..]].concat().concat();
        refused(without.as_bytes(), &["line "]);
        refused(repeated.as_bytes(), &[&format!("line {}: ", count + 1)]);
    }
    refused(&export.as_bytes()[..export.len() - 5], &[&format!("line {}: the export is cut off", lines.len())]);
    refused(export.repeat(2).as_bytes(), &["one export at a time"]);
    refused(b"", &["empty"]);
    refused(&gzip(export.as_bytes())[..200], &["gzip", "cut off"]);
    refused(b"\x28\xb5\x2f\xfd\0", &["line 1 is not UTF-8", "unpack"]);
    refused(format!("[\n{}]", lines.join(",")).as_bytes(), &["line 1: ", "array", "jq -c"]);
    refused(b"{\"id\":1}\n", &["line 1: the input is no export"]);
    refused(&[lines[0].as_bytes(), b"\xff\n"].concat(), &["line 2", "not UTF-8"]);
    let deep = format!("{}{}", "[".repeat(127), "]".repeat(127));
    for (old, new, why) in [
        (r#""version":2"#, r#""version":3"#, "version 3"),
        (r#""kind":"end""#, r#""kind":"fin\u001b""#, "unknown"),
        (r#""data":7"#, r#""data":7x"#, "not JSON"),
        (r#","data":7"#, "", "needs `data`"),
        ("[[]]", &deep, "126 levels"),
        (r#""data":"end""#, r#""data":1"#, "must be a string"),
        (r#""data":"end""#, r#""data":"""#, "empty"),
        (r#""base64":"AA==""#, r#""base64":"A""#, "`base64` is not valid"),
        (r#""stream":"old/utf16""#, r#""stream":"old/utf16/../a""#, "new/utf16/../a"),
        (r#""stream":"old/utf16""#, r#""stream":"other""#, "lacks the prefix"),
        (r#""stream":"old/utf16""#, r#""stream":"old/utf16/bootstrap""#, "cannot end in"),
        (r#""max_bytes":9000"#, r#""max_bytes":0"#, "out of range"),
        ("image/png", "png", "no content type"),
        (r#""closed":true,"#, "", "missing field `closed`"),
        (r#""attributes":{}"#, r#""attributes":[]"#, "must be a JSON object"),
        (r#""ttl_seconds":86400"#, r#""expires_at":"2020-01-01T00:00:00Z""#, "--no-settings"),
    ] {
        let line = 1 + lines.iter().position(|line| line.contains(old)).expect("a line");
        refused(export.replacen(old, new, 1).as_bytes(), &[&format!("line {line}: "), why]);
    }
    fails(url, &["import", "no-such-file"], 1, &["cannot read no-such-file"]);
    assert_eq!(done(url, &["ls", "--prefix", "new/"]), "");
}

#[test]
fn an_import_continues_a_copy_and_refuses_other_streams() {
    let server = Server::dev();
    let (url, export) = (&server.base_url, exported(&server));
    for (prefix, headers, body, why) in [
        ("a/", &[JSON][..], "[0,2,4]", "other content"),
        ("b/", &[JSON], "[0,23]", "other content"),
        ("c/", &[TEXT], "0,2,", "the type text/plain"),
        ("d/", &[JSON, ("Stream-Closed", "true")], "[0,2]", "closed before"),
        ("g/", &[JSON], "[2,3]", "does not begin where"),
    ] {
        // The first message stands for the trimmed one.
        let (path, (first, rest)) = (format!("/v1/stream/{prefix}trimmed"), body.split_once(',').expect("two parts"));
        let is_json = headers[0] == JSON;
        let ends = fill(&server, &format!("{prefix}trimmed"), &headers[..1], &[first.trim_start_matches('[')]);
        assert_eq!(
            server.request("POST", &path, headers, if is_json { format!("[{rest}") } else { rest.into() }).status,
            204
        );
        if prefix != "g/" {
            done(url, &["trim", &format!("{prefix}trimmed"), "--before", &ends[0]]);
        }
        let (code, _, err) = import(url, &["--as", prefix], &export);
        assert!(code == 1 && err.contains(why) && err.contains("nothing was imported"), "{err}");
        assert_eq!(done(url, &["ls", "--prefix", prefix]), format!("{prefix}trimmed\n"));
    }
    fill(&server, "f/text", &[("Content-Type", "text/plain; charset=iso-8859-1")], &[""; 0]);
    assert!(import(url, &["--as", "f/"], &export).2.contains("it has the type text/plain; charset=iso-8859-1"));
    fill(&server, "e/json", &[JSON], &["1.0e5"]);
    let (code, out, err) = import(url, &["--as", "e/"], &export);
    assert!(code == 0 && out.ends_with("of which 1 stream and 1 record existed already\n"), "{out}{err}");
    assert_copied(&server, "e/");

    let end = tail_of(&server, "e/trimmed");
    done(url, &["append", "e/trimmed", "4"]);
    done(url, &["attributes", "e/json", r#"{"cost":2}"#]);
    let (code, _, err) = import(url, &["--as", "e/"], &export);
    assert!(code == 0 && err.contains("e/json keeps its attributes"), "{err}");
    assert_eq!(done(url, &["read", "e/trimmed"]), "2\n3\n4\n");
    done(url, &["trim", "e/trimmed", "--before", &end]);
    assert!(import(url, &["--as", "e/"], &export).2.contains("cannot be compared"));
}

/// The URL of the faulty proxy of the client libraries with this script, and its process.
pub(super) fn faulty(server: &Server, faults: &Value) -> (String, Process) {
    let mut command = Command::new("python3");
    command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../clients/testing/faulty_proxy.py"));
    command.args(["--server", &server.base_url]);
    let process = Process::spawn("the faulty proxy", command);
    let url = process.line_with("http://");
    script(&url, faults);
    (url, process)
}

pub(super) fn script(proxy: &str, faults: &Value) {
    assert!(ursula_tests::Http::connect(proxy).request("PUT", "/_faults", &[], faults.to_string()).status < 300);
}

#[test]
#[ignore = "needs Python"]
fn an_import_that_fails_at_any_request_can_be_repeated() {
    let server = Server::dev();
    let export = exported(&server);
    let (url, _proxy) = faulty(&server, &serde_json::json!([]));
    for (method, requests_min) in [("PUT", 9), ("POST", 3)] {
        let requests = interrupt_each_request(&server, &url, method, &export, assert_copied);
        assert!(requests >= requests_min, "{requests} of {method}");
    }
    let faults =
        ["PUT", "POST"].map(|method| serde_json::json!({ "method": method, "fault": "duplicate", "times": 99 }));
    script(&url, &faults.into());
    assert_eq!(import(&url, &["--as", "doubled/"], &export).0, 0);
    assert_copied(&server, "doubled/");
}

#[test]
fn an_import_puts_many_streams_and_records_into_a_request_and_keeps_the_order_of_activity() {
    let server = Server::dev();
    let runs = (0..120).map(|number| format!(r#"{{"stream":"old/{}","create":{{}},"data":1}}"#, number * 7 % 120));
    let log = (0..100).map(|_| r#"{"stream":"old/log","create":{},"content_type":"text/plain","data":"x"}"#.to_owned());
    server.request("POST", "/v1/stream/__ds/append?order=lines", &[], runs.chain(log).collect::<Vec<_>>().join("\n"));
    let export = done(&server.base_url, &["export", "--prefix", "old/"]);

    let (code, _, err) = import(&server.base_url, &["--as", "new/"], &export);

    assert_eq!(code, 0, "{err}");
    let [old, new] =
        ["old/", "new/"].map(|prefix| done(&server.base_url, &["ls", "--recent", prefix]).replace(prefix, ""));
    assert_eq!(new, old);
    assert_eq!(server.request("GET", "/v1/stream/new/log?format=records", &[], "").text().lines().count(), 100);

    // The first has written the sources. A request that is slow may get a copy.
    let shared =
        server.gateway_metrics().value(r#"ursula_gateway_requests_total{operation="multi_append",status="200"}"#);
    assert!((3.0..10.0).contains(&shared), "{shared} requests with lines");
}

#[test]
#[ignore = "needs Python"]
fn a_failed_export_has_no_last_line() {
    let server = Server::dev();
    let numbers = format!("{:?}", (0..25_000).collect::<Vec<u32>>());
    fill(&server, "long", &[JSON], &[&numbers]);
    let gone = serde_json::json!({ "error": { "code": "offset_gone", "message": "gone", "retry": "no" } });
    let fault =
        serde_json::json!([{ "path": "format=records", "fault": "status", "status": 410, "body": gone, "skip": 1 }]);
    let (url, _proxy) = faulty(&server, &fault);
    let (code, out, err) = stream(&url, &["export"]);
    assert!(code == 1 && err.contains("long: the stream was trimmed") && err.contains("incomplete"), "{err}");
    assert!(import(&url, &["--as", "a/"], out).2.contains("cut off after line 10002"));
    assert_eq!(import(&url, &["--as", "a/"], done(&url, &["export"])).0, 0);
    assert!(server.request("GET", "/v1/stream/a/long", &[], "").text() == numbers.replace(' ', ""));
}

#[test]
fn an_export_does_not_join_two_forks_of_one_name() {
    let server = Server::dev();
    let fork = |message: u32| {
        let messages = format!("{:?}", vec![message; 25_000]);
        fill(&server, "forks/a", &[JSON, ("Stream-Forked-From", "/v1/stream/source")], &[&messages]);
    };
    fill(&server, "source", &[JSON], &["0"]);
    fork(1);
    let mut export = Shell::start(&server.base_url, &["export", "--prefix", "forks/"]);
    // The pipe does not hold the first page, so the export waits within it.
    export.written(1000);
    done(&server.base_url, &["delete", "forks/a"]);
    fork(2);
    let (code, out, err) = export.end();
    assert!(code == 1 && err.contains("deleted and created again") && !out.contains(r#""kind":"end""#), "{err}");
}

#[test]
#[ignore = "needs Python"]
fn a_server_that_ignores_the_request_is_an_error() {
    let server = Server::dev();
    fill(&server, "a", &[JSON], &["1"]);
    let headers = serde_json::json!({ "Stream-Next-Offset": tail_of(&server, "a"), "Stream-Up-To-Date": "true" });
    let fault = serde_json::json!([{ "path": "/a[?]", "fault": "status", "status": 200, "headers": headers, "body": "1", "times": 9 }]);
    let (url, _proxy) = faulty(&server, &fault);
    for flags in [
        &["read", "a", "--where", "=2"][..],
        &["read", "a", "--until", "1h"],
        &["tail", "a", "-n", "1"],
        &["tail", "a", "--contains", "2"],
    ] {
        fails(&url, flags, 1, &["Stream-Has-More"]);
    }
    assert!(stream(&url, &["export"]).2.contains("Stream-Has-More"));
}

#[test]
#[ignore = "needs Python"]
fn an_export_shows_progress_on_a_terminal() {
    let server = Server::dev();
    fill(&server, "a", &[JSON], &["1"]);
    let script = "import os, subprocess, sys\n\
                  screen, terminal = os.openpty()\n\
                  subprocess.run(sys.argv[1:], stdout=subprocess.DEVNULL, stderr=terminal, check=True)\n\
                  shown = b''\n\
                  while b'\\n' not in shown: shown += os.read(screen, 4096)\n\
                  sys.stdout.buffer.write(shown)";
    let mut command = Command::new("python3");
    command.args(["-c", script]).arg(program("ursula")).args(["stream", "export", "--url", &server.base_url]);
    let (code, shown, err) = result(command.output().expect("python runs"));
    assert!(code == 0 && shown.starts_with("\r\x1b[Kexporting: "), "{shown:?} {err}");
    assert!(shown.contains("\r\x1b[Kexported 1 stream with 1 record"), "{shown:?}");
}

#[test]
fn the_example_of_the_format_can_be_imported() {
    let server = Server::dev_on_disk(&[]);
    let (code, _, err) = import(&server.base_url, &[], &blocks("docs/formats/export.md", "json")[0]);
    assert_eq!(code, 0, "{err}");
    let without_times = |export: &str| -> Vec<Value> {
        let lines = export.lines().map(json).map(|mut line| {
            line.as_object_mut()
                .expect("an object")
                .retain(|key, _| key != "time" && key != "source" && !key.ends_with("_at"));
            line
        });
        lines.collect()
    };
    let export = done(&server.base_url, &["export", "--prefix", "run/"]);
    let export = ursula_tests::without_checks(&export);
    assert_eq!(without_times(&export), without_times(&blocks("docs/formats/export.md", "json")[0]));
}

#[test]
#[ignore = "downloads packages"]
fn online_the_guide_queries_an_export_with_duckdb() {
    const GUIDE: &str = "docs/guides/duckdb.md";
    let (server, folder) = (Server::dev(), tempfile::tempdir().expect("a folder"));
    let programs = [python().join("bin"), program("")].map(|folder| folder.display().to_string()).join(":");
    let path = format!("{programs}:{}", std::env::var("PATH").expect("a path"));
    let printed = |program: &str, script: &str| {
        let mut command = Command::new(program);
        command.args(["-c", script]).current_dir(folder.path()).env("PATH", &path).env("URSULA_URL", &server.base_url);
        let (code, out, err) = result(command.output().expect("it runs"));
        assert_eq!(code, 0, "{err}");
        out
    };
    printed("bash", &format!("set -e\n{}", blocks(GUIDE, "sh").concat()));
    // The runs move to the day of the guide, also if midnight has passed between them.
    printed("bash", "sed -i -E 's/[0-9]{4}-[0-9]{2}-[0-9]{2}T/2030-01-31T/g' list.ndjson");
    assert_eq!(printed("python3", &blocks(GUIDE, "python").concat()), blocks(GUIDE, "text output").concat());
}
