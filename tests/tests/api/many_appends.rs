//! One request that appends to many streams.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::{Value, json};
use ursula_common::placement::SlotTable;
use ursula_common::{BucketName, StreamKey, StreamName};
use ursula_tests::{Cluster, Http, Member, Options, Server, eventually};

const JSON: (&str, &str) = ("Content-Type", "application/json");

/// Sends the lines, of which texts stay as they are, and returns the results.
fn send(http: &mut Http, target: &str, lines: &[Value]) -> Vec<Value> {
    let text = |line: &Value| line.as_str().map_or_else(|| line.to_string(), str::to_owned) + "\n";
    let response = http.request("POST", target, &[], lines.iter().map(text).collect::<String>());
    assert_eq!(response.status, 200, "{}", response.text());
    response.text().lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

/// The status of each result, and the code of its error.
fn outcomes(results: &[Value]) -> Vec<String> {
    let outcome = |result: &Value| format!("{} {}", result["status"], result["error"]["code"].as_str().unwrap_or("ok"));
    results.iter().map(outcome).collect()
}

fn producer(stream: &str, epoch: u32, seq: u32) -> Value {
    json!({ "stream": stream, "data": seq, "producer": { "id": "p", "epoch": epoch, "seq": seq } })
}

#[test]
fn each_line_has_its_own_result_and_a_refused_one_changes_nothing() {
    let server = Server::tiers();
    let mut http = server.connect();
    for name in ["good", "repeat", "gap", "fenced", "moved", "large"] {
        assert_eq!(http.request("PUT", &format!("/default/{name}"), &[JSON], "").status, 201);
    }
    http.request("PUT", "/default/closed", &[JSON, ("Stream-Closed", "true")], "");
    http.request("PUT", "/default/text", &[("Content-Type", "text/plain")], "");
    send(&mut http, "/default/__ds/append", &["repeat", "gap", "fenced", "moved"].map(|name| producer(name, 2, 0)));
    let (lines, expected): (Vec<Value>, Vec<&str>) = [
        (json!("{not json"), "400 invalid_json"),
        (json!({ "stream": "good", "data": [1, [2]] }), "204 ok"),
        (json!({ "stream": "good", "date": 3 }), "400 invalid_line"),
        (json!({ "stream": "good", "data": 4 }), "409 earlier_line_failed"),
        (producer("repeat", 2, 0), "204 ok"),
        (producer("gap", 2, 5), "409 producer_gap"),
        (producer("fenced", 1, 1), "403 producer_epoch_stale"),
        (json!({ "stream": "moved", "data": 1, "if_match": format!("{0:016}_{0:016}", 0) }), "412 offset_mismatch"),
        (json!({ "stream": "large", "data": "x".repeat(1 << 20) }), "413 body_too_large"),
        (json!({ "stream": "missing", "data": 1 }), "404 stream_not_found"),
        (json!({ "stream": "closed", "data": 1 }), "409 stream_closed"),
        (json!({ "stream": "text", "data": 1 }), "409 content_type_mismatch"),
    ]
    .into_iter()
    .unzip();
    let results = send(&mut http, "/v1/stream/__ds/append", &lines);
    assert_eq!(outcomes(&results), expected);
    assert!((1..).zip(&results).all(|(line, result)| result["line"] == line));
    let details = [&results[5]["producer_expected_seq"], &results[6]["producer_epoch"], &results[10]["closed"]];
    assert_eq!(details, [&json!(1), &json!(2), &json!(true)]);
    for (name, text) in [("good", "[1,[2]]"), ("repeat", "[0]"), ("gap", "[0]"), ("moved", "[0]"), ("large", "[]")] {
        assert_eq!(http.request("GET", &format!("/default/{name}"), &[], "").text(), text);
    }
    assert_eq!(
        http.request("HEAD", "/default/moved", &[], "").header("stream-next-offset"),
        results[7]["next_offset"].as_str()
    );
}

#[test]
fn a_line_that_creates_and_closes_its_stream_can_be_repeated() {
    let server = Server::dev();
    let (mut http, mut line) = (server.connect(), producer("run", 0, 0));
    (line["create"], line["close"]) = (json!({ "ttl": 600, "attributes": { "user": "ädä" } }), true.into());
    let [first, again] = [0; 2].map(|_| send(&mut http, "/default/__ds/append", &[line.clone()]).remove(0));
    let summary = |result: &Value| json!([result["status"], result["created"], result["closed"]]);
    assert_eq!([summary(&first), summary(&again)], [json!([200, true, true]), json!([204, null, true])]);
    assert_eq!(http.request("GET", "/default/run", &[], "").text(), "[0]");
    assert_eq!(http.request("HEAD", "/default/run", &[], "").header("stream-ttl"), Some("600"));
    assert!(http.request("GET", "/default/__ds/attributes/run", &[], "").text().contains("user"));
}

#[test]
fn the_lines_of_a_stream_are_records_in_their_order_until_one_fails() {
    let server = Server::dev();
    let mut http = server.connect();
    let text = |data: &str| json!({ "stream": "log", "content_type": "text/plain", "data": data });
    let frame =
        |seq: u32| json!({ "stream": "audio", "base64": "AAEC", "producer": { "id": "p", "epoch": 0, "seq": seq } });
    let mut lines =
        vec![text("a\n"), frame(0), text("b\n"), frame(1), text("c\n"), frame(2), text("d\n"), frame(4), frame(5)];
    (lines[0]["create"], lines[1]["create"]) = (json!({}), json!({}));
    lines[4]["if_match"] = format!("{0:016}_{0:016}", 0).into();

    let results = send(&mut http, "/default/__ds/append", &lines);

    let of_log = [0, 2, 4, 6].map(|at| results[at].clone());
    assert_eq!(outcomes(&of_log), ["204 ok", "204 ok", "412 offset_mismatch", "409 earlier_line_failed"]);
    assert_eq!(http.request("GET", "/default/log", &[], "").text(), "a\nb\n");

    let of_audio = [1, 3, 5, 7, 8].map(|at| results[at].clone());
    assert_eq!(outcomes(&of_audio), ["200 ok", "200 ok", "200 ok", "409 producer_gap", "409 earlier_line_failed"]);
    let repeated = send(&mut http, "/default/__ds/append", &[frame(1), frame(2), frame(3)]);
    assert_eq!(outcomes(&repeated), ["204 ok", "204 ok", "200 ok"]);
    assert_eq!(http.request("GET", "/default/audio?format=records", &[], "").text().lines().count(), 4);
}

#[test]
fn repeated_lines_that_close_their_stream_say_that_they_are_stored() {
    let server = Server::dev();
    let (mut http, mut lines) = (server.connect(), [0, 1, 2].map(|seq| producer("run", 0, seq)));
    (lines[0]["create"], lines[2]["close"]) = (json!({}), true.into());
    send(&mut http, "/default/__ds/append", &lines);

    let repeated = send(&mut http, "/default/__ds/append", &lines);

    assert_eq!(outcomes(&repeated), ["409 stream_closed", "409 stream_closed", "204 ok"]);
    assert!(repeated.iter().all(|result| result["producer_seq"] == 2));
}

#[test]
fn ordered_lines_give_their_streams_that_order_of_activity() {
    let server = Server::tiers();
    let mut http = server.connect();
    let names: Vec<String> = (0..40).map(|number| format!("runs/{}", number * 7 % 40)).collect();
    let lines: Vec<Value> = names.iter().map(|name| json!({ "stream": name, "create": {}, "data": 1 })).collect();

    send(&mut http, "/default/__ds/append?order=lines", &lines);

    let list: Value = serde_json::from_slice(&http.request("GET", "/default?list&order=recent", &[], "").body).unwrap();
    let listed =
        list["streams"].as_array().expect("a list").iter().rev().map(|stream| stream["name"].as_str().unwrap());
    assert_eq!(listed.collect::<Vec<_>>(), names);
}

#[test]
fn a_request_that_is_cut_off_stores_nothing() {
    let server = Server::dev();
    let mut http = server.connect();
    let line = "{\"stream\":\"a\",\"data\":1,\"create\":{}}\n";
    http.send(format!("POST /default/__ds/append HTTP/1.1\r\nHost: localhost\r\nContent-Length: 99\r\n\r\n{line}"));
    http.finish_sending().expect("a connection");
    drop(http.read_to_end());
    assert_eq!(server.request("GET", "/default/a", &[], "").status, 404);
}

#[test]
fn each_line_counts_for_the_quotas() {
    let server = Server::dev();
    let mut http = server.connect();
    let lines: Vec<Value> = (0..500).map(|n| json!({ "stream": n.to_string(), "data": 1, "create": {} })).collect();
    for (bucket, quota) in [("few", "Bucket-Max-Streams"), ("slow", "Bucket-Max-Requests-Per-Second")] {
        assert_eq!(http.request("PUT", &format!("/{bucket}"), &[(quota, "5")], "").status, 201);
        if bucket == "slow" {
            eventually("the quota", || http.request("HEAD", "/slow/a", &[], "").header("ratelimit").map(drop));
        }
        let target = format!("/{bucket}/__ds/append");
        let results = eventually("a request within the quota", || {
            let response =
                http.request("POST", &target, &[], lines.iter().map(|line| format!("{line}\n")).collect::<String>());
            (response.status == 200).then(|| response.text())
        });
        let (stored, refused) = (results.matches("\"status\":204").count(), results.matches("\"status\":429").count());
        assert!(stored > 0 && refused > 0 && stored + refused == lines.len(), "{bucket}: {results}");
        let listed = eventually("a list", || {
            Some(http.request("GET", &format!("/{bucket}?list"), &[], "")).filter(|list| list.status == 200)
        });
        assert_eq!(listed.text().matches("\"name\"").count(), stored, "{bucket}");
    }
}

/// Appends to all streams of the first argument, and ends when those of the second have ten messages.
const WRITERS: &str = "
import asyncio, os, sys
from ursula_client import AsyncUrsula

async def write(stream):
    for number in range(10):
        await stream.append(number)

async def main():
    client = AsyncUrsula(sys.argv[3], timeout=3600)
    writers = {name: asyncio.ensure_future(write(client.stream(name))) for name in sys.argv[1].split()}
    await asyncio.wait_for(asyncio.gather(*(writers.pop(name) for name in sys.argv[2].split())), 150)
    os._exit(any(writer.done() for writer in writers.values()))

asyncio.run(main())
";

#[test]
#[ignore = "slow"]
fn writers_of_other_groups_go_on_while_a_group_has_no_leader() {
    const GROUPS: u32 = 4;
    let flags = format!("--segment-bytes 25165824 --disk-reserve-bytes 0 --cores 1 --groups {GROUPS}");
    let node_flags = flags.split(' ').map(str::to_owned).collect();
    // A request that waits for the group would never end.
    let gateway_flags = ["--op-timeout-ms", "600000"].map(str::to_owned).to_vec();
    let mut cluster =
        Cluster::start(Options { nodes: 5, gateways: 1, node_flags, gateway_flags, ..Options::default() });
    let url = format!("http://{}", cluster.gateways()[0].as_ref().expect("it runs"));
    let (mut http, names) = (Http::connect(&url), (0..60).map(|n| n.to_string()).collect::<Vec<_>>());
    let lines: Vec<Value> = names.iter().map(|name| json!({ "stream": name, "data": -1, "create": {} })).collect();
    assert_eq!(outcomes(&send(&mut http, "/default/__ds/append", &lines)), ["204 ok"; 60]);

    let status = cluster.command(&["status", "--output", "json"], 1).expect("a status");
    let status: Value = serde_json::from_str(&status).expect("JSON");
    let without_quorum = |down: [u32; 2]| -> BTreeSet<u32> {
        let has =
            |group: &Value, node: u32| group["replicas"].as_array().expect("replicas").contains(&Value::from(node));
        let groups = status["groups"].as_array().expect("groups").iter();
        // The meta group has a replica on every node.
        let groups = groups.filter(|group| group["id"] != 0 && down.into_iter().all(|node| has(group, node)));
        groups.map(|group| group["id"].as_u64().expect("an id") as u32).collect()
    };
    let pairs = (1..=5).flat_map(|one| (1..one).map(move |other| [one, other]));
    let (down, lost) = pairs
        .map(|down| (down, without_quorum(down)))
        .find(|(_, lost)| (1..GROUPS as usize).contains(&lost.len()))
        .unwrap_or_else(|| panic!("no two nodes share only some groups of streams: {status}"));
    cluster.kill_all(&down.map(Member::Node));

    let slots = SlotTable::spread(GROUPS);
    let key =
        |name: &str| StreamKey { bucket: BucketName::default_bucket(), name: StreamName::parse(name).expect("a name") };
    let healthy: Vec<&str> =
        names.iter().map(String::as_str).filter(|name| !lost.contains(&slots.group_of(&key(name)).0)).collect();
    assert!((1..names.len()).contains(&healthy.len()));
    let mut python = Command::new("python3");
    python.args(["-B", "-c", WRITERS, &names.join(" "), &healthy.join(" "), &url]);
    let output =
        python.env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/../clients/python")).output().expect("it runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    for name in healthy {
        assert_eq!(http.request("GET", &format!("/default/{name}"), &[], "").text(), "[-1,0,1,2,3,4,5,6,7,8,9]");
    }
}
