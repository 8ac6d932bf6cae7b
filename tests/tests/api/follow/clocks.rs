//! A client follows many streams while the time of their group is ahead of the clock.

use std::path::Path;

use serde_json::Value;
use tempfile::TempDir;
use ursula_tests::{Http, Process, Stopwatch, WallClock};

use super::{Follower, JSON};

/// A single server with this clock, and its URL.
fn start(folder: &Path, clock: &WallClock) -> (Process, String) {
    let data = folder.join("data");
    let mut args = vec!["dev", "--store", "none", "--data-dir", data.to_str().expect("text")];
    let listen = ["--listen", "--operations-listen", "--node-operations-listen"];
    args.extend(listen.into_iter().flat_map(|flag| [flag, "127.0.0.1:0"]));
    let mut variables = clock.variables().map(|(name, path)| (name, path.to_str().expect("text"))).to_vec();
    variables.push(("URSULA_DEV_NODE", "{groups=1}"));

    let process = Process::start("ursula", &args, &variables);
    let line = process.line_with("serves streams on ");
    let url = line.split_whitespace().find(|word| word.starts_with("http://")).expect("a URL").to_owned();
    (process, url)
}

fn send(url: &str, method: &str, body: &str) {
    let response = Http::connect(url).request(method, "/default/run", &[JSON], body);
    assert!(response.status < 300, "{}", response.text());
}

#[test]
#[ignore = "slow"]
fn a_search_repeats_nothing_while_the_time_of_its_group_stands_still() {
    let folder = TempDir::new().expect("a folder");
    let clock = WallClock::prepare(folder.path(), "server");
    let (server, url) = start(folder.path(), &clock);
    send(&url, "PUT", "1");
    let since_last_entry = Stopwatch::start();
    server.kill();

    // Clocks that differ by less than 5 s agree, so the group waits for this one.
    clock.jump(-4900 - since_last_entry.elapsed().as_millis() as i64);
    let (_server, url) = start(folder.path(), &clock);
    let mut follower = Follower::new(&url, "/default?live=sse&after=start");
    follower.connect().expect("a response");
    send(&url, "POST", "2");

    let mut messages: Vec<Value> = Vec::new();
    while messages.last().is_none_or(|last| *last != 3) {
        let event = follower.next_of_any_kind();
        match event.kind.as_str() {
            "control" => send(&url, "POST", "3"),
            "data" => messages.push(serde_json::from_str::<Value>(&event.data).expect("JSON")["data"].take()),
            _ => {}
        }
    }
    assert_eq!(messages, [1, 2, 3]);
}
