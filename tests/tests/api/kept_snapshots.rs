//! Streams that keep several snapshots, as clients see them: found by offset and time, also after a restart and after a
//! restore.

use serde_json::Value;
use ursula_test_s3::S3;
use ursula_tests::{Cluster, Http, Member, Options, Response, Server, eventually, run};

const STREAM: &str = "/v1/stream/history";
const JSON: (&str, &str) = ("Content-Type", "application/json");

fn next(response: &Response) -> String {
    response.header("stream-next-offset").unwrap_or_else(|| panic!("no offset: {}", response.text())).to_owned()
}

/// Creates the stream, and publishes a snapshot after each of `count` records. Returns the offsets of the snapshots.
fn fill(http: &mut Http, settings: &[(&str, &str)], count: u32) -> Vec<String> {
    let created = http.request("PUT", STREAM, &[&[JSON][..], settings].concat(), "");
    assert_eq!(created.status, 201, "{}", created.text());
    let publish = |number: u32| {
        let at = next(&http.request("POST", STREAM, &[JSON], format!("[{number}]")));
        let published =
            http.request("PUT", &format!("{STREAM}/snapshot/{at}"), &[JSON], format!("{{\"last\":{number}}}"));
        assert_eq!(published.status, 201, "{}", published.text());
        at
    };
    (1..=count).map(publish).collect()
}

fn get(http: &mut Http, query: &str) -> Response {
    http.request("GET", &format!("{STREAM}/snapshot{query}"), &[], "")
}

/// The offsets and the times of all snapshots.
fn listed(http: &mut Http) -> Vec<(String, String)> {
    let listed: Value = serde_json::from_slice(&get(http, "?list").body).expect("JSON");
    let text = |value: &Value| value.as_str().expect("a text").to_owned();
    let listed = listed["snapshots"].as_array().expect("a list");
    listed.iter().map(|known| (text(&known["offset"]), text(&known["time"]))).collect()
}

#[track_caller]
fn assert_refused(response: &Response, status: u16, code: &str) {
    assert!(response.status == status && response.has_code(code), "{} {}", response.status, response.text());
}

/// Waits until the records before the oldest snapshot are gone.
fn begins_at(http: &mut Http, offset: &str) {
    eventually("the stream to begin at its oldest snapshot", || {
        let head = http.request("HEAD", STREAM, &[], "");
        (head.header("stream-earliest-offset") == Some(offset)).then_some(())
    });
}

/// Each snapshot is found by its offset and its time, with the number of the record before it.
fn check(http: &mut Http, kept: &[(&String, u32)]) {
    let known = listed(http);
    assert_eq!(known.iter().map(|(at, _)| at).collect::<Vec<_>>(), kept.iter().map(|(at, _)| *at).collect::<Vec<_>>());
    for (place, (at, number)) in kept.iter().enumerate() {
        let state = format!("{{\"last\":{number}}}");
        for query in [format!("/{at}"), format!("?before={at}")] {
            assert_eq!(get(http, &query).text(), state, "{query}");
        }
        let time = &known[place].1;
        // Several can be from the same millisecond.
        let last = known.iter().rposition(|(_, other)| other == time).expect("it is there");
        assert_eq!(get(http, &format!("?at={time}")).header("stream-snapshot-offset"), Some(&**kept[last].0));
    }
    assert_eq!(get(http, "?at=2100-01-31T13:00:00%2B01:00").text(), get(http, "").text());
    assert_refused(&get(http, "?at=2000-01-31T12:00:00Z"), 404, "snapshot_not_found");
}

#[test]
#[ignore = "slow"]
fn a_stream_keeps_several_snapshots_after_a_restart() {
    let mut cluster = Cluster::start(Options { nodes: 0, gateways: 1, ..Options::default() });
    let connect = |cluster: &Cluster| {
        Http::connect(&format!("http://{}", cluster.gateways()[0].as_deref().expect("a gateway that runs")))
    };
    let mut http = connect(&cluster);
    let settings = [("Stream-Retention-Max-Snapshots", "3"), ("Stream-Retention-Snapshot", "true")];
    let at = fill(&mut http, &settings, 5);
    let kept = [(&at[2], 3), (&at[3], 4), (&at[4], 5)];
    check(&mut http, &kept);
    let times = listed(&mut http);
    cluster.kill(Member::Gateway(1));
    cluster.start_member(Member::Gateway(1));
    let mut http = connect(&cluster);
    check(&mut http, &kept);
    assert_eq!(listed(&mut http), times);
    assert_eq!(http.request("HEAD", STREAM, &[], "").header("stream-retention-max-snapshots"), Some("3"));
    // What follows the oldest snapshot stays, so the state at any later moment can be computed.
    begins_at(&mut http, &at[2]);
    let middle = format!("{STREAM}/snapshot/{}", at[3]);
    assert_eq!(http.request("DELETE", &middle, &[], "").status, 204);
    check(&mut http, &[(&at[2], 3), (&at[4], 5)]);
}

#[test]
fn a_reader_learns_which_snapshot_to_continue_from() {
    let server = Server::tiers_on_disk(&[]);
    let mut http = server.connect();
    let at = fill(&mut http, &[("Stream-Retention-Snapshot", "true")], 2);
    let gone = http.request("GET", &format!("{STREAM}?offset=0000000000000000_0000000000000001"), &[], "");
    assert_refused(&gone, 410, "offset_gone");
    assert_eq!(gone.header("stream-snapshot-offset"), Some(&*at[1]));
    let detail = |text: &str| -> Value { serde_json::from_str::<Value>(text).expect("JSON")["error"].clone() };
    assert_eq!(detail(&gone.text())["snapshot_offset"], at[1].as_str());
    // An `EventSource` that reconnects sees no status and no headers.
    let seen = [("Last-Event-ID", "0000000000000000_0000000000000001"), ("Accept", "text/event-stream")];
    let events = http.request("GET", &format!("{STREAM}?offset=-1&live=sse"), &seen, "");
    let data = events.text().lines().find_map(|line| line.strip_prefix("data:").map(str::to_owned));
    let detail = detail(&data.expect("an event"));
    assert_eq!(
        (&detail["earliest_offset"], &detail["snapshot_offset"]),
        (&Value::from(&*at[1]), &Value::from(&*at[1]))
    );

    let whole = http.request("GET", &format!("{STREAM}/bootstrap?format=json"), &[], "");
    let whole: Value = serde_json::from_slice(&whole.body).expect("JSON");
    assert_eq!(
        (&whole["snapshot"]["data"]["last"], &whole["stream"]["next"]),
        (&Value::from(2), &Value::from(&*at[1]))
    );
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_restore_keeps_all_snapshots_and_their_times() {
    let s3 = S3::start();
    let start = |place| {
        let flags = ["--cores", "1", "--groups", "2", "--offload-interval-ms", "200"].map(str::to_owned);
        let node_flags = flags.into_iter().chain(s3.flags(place)).collect();
        Cluster::start(Options { nodes: 2, gateways: 1, node_flags, node_env: S3::env(), ..Options::default() })
    };
    let connect = |cluster: &Cluster| {
        Http::connect(&format!("http://{}", cluster.gateways()[0].as_deref().expect("a gateway that runs")))
    };
    let old = start("old");
    let mut http = connect(&old);
    let settings = [("Stream-Retention-Max-Snapshots", "2"), ("Stream-Retention-Snapshot", "true")];
    let at = fill(&mut http, &settings, 4);
    begins_at(&mut http, &at[2]);
    old.wait_until_offloaded();
    let times = listed(&mut http);
    drop(old);

    let new = start("new");
    let (from, address) = (s3.flags("old").swap_remove(1), new.node_address(1));
    let args = ["restore", "--from", &from, "--address", &address].map(str::to_owned);
    let env = S3::env();
    let env: Vec<(&str, &str)> = env.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let restored = run("ursula", &[&args[..], &s3.flags("new")].concat(), &env);
    assert!(restored.status.success(), "{}", String::from_utf8_lossy(&restored.stderr));
    let mut http = connect(&new);
    let restored = |at: &String| get(&mut http, &format!("/{at}")).header("stream-snapshot-offset").map(str::to_owned);
    let at: Vec<String> = at[2..].iter().map(restored).collect::<Option<_>>().expect("the old offsets find them");
    check(&mut http, &[(&at[0], 3), (&at[1], 4)]);
    assert_eq!(listed(&mut http), at.into_iter().zip(times.into_iter().map(|(_, time)| time)).collect::<Vec<_>>());
    assert_eq!(http.request("GET", STREAM, &[], "").text(), "[4]");
    assert_eq!(http.request("HEAD", STREAM, &[], "").header("stream-retention-max-snapshots"), Some("2"));
}
