//! A client follows many streams while every process of a cluster is restarted. It receives every event.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use serde_json::Value;
use ursula_tests::{Cluster, Http, Member, Options, PATIENCE, Proxy, Stopwatch, eventually};

use super::Follower;

const WRITERS: usize = 3;
/// Appends to each stream before it is closed.
const APPENDS: u64 = 20;

/// What the client knows of a stream.
#[derive(Debug, Default)]
struct Seen {
    is_created: bool,
    messages: Vec<u64>,
    is_closed: bool,
    is_deleted: bool,
    next: String,
}

/// Retries a request until it succeeds. Each can be repeated.
fn ask(front: &str, method: &str, path: &str, headers: &[(&str, &str)], body: &str) {
    eventually(&format!("{method} {path}"), || {
        let mut request = format!("{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n", body.len());
        headers.iter().for_each(|(name, value)| request.push_str(&format!("{name}: {value}\r\n")));
        let mut http = Http::connect(front);
        http.try_send(request + "\r\n" + body).ok()?;
        let answer = http.try_response(false).ok()?;
        // Deleted by an earlier attempt.
        ((200..300).contains(&answer.status) || method == "DELETE" && answer.status == 404).then_some(())
    });
}

/// Creates, fills, closes and deletes one stream after another. Returns how many.
fn write(front: &str, writer: usize, stop: &AtomicBool, written: &AtomicU64) -> u64 {
    let json = ("Content-Type", "application/json");
    for stream in 0.. {
        let path = format!("/default/run/{writer}/{stream}");
        ask(front, "PUT", &path, &[json], "");
        for seq in 0..APPENDS {
            let text = seq.to_string();
            let producer = [json, ("Producer-Id", "w"), ("Producer-Epoch", "0"), ("Producer-Seq", &*text)];
            ask(front, "POST", &path, &producer, &text);
            written.fetch_add(1, Ordering::Relaxed);
        }
        ask(front, "POST", &path, &[("Stream-Closed", "true")], "");
        // An empty stream ends at once, so that no record is deleted before it is sent.
        let short = format!("/default/run/{writer}/{stream}-short");
        ask(front, "PUT", &short, &[json], "");
        ask(front, "DELETE", &short, &[], "");
        if stop.load(Ordering::Relaxed) {
            return stream + 1;
        }
    }
    unreachable!("streams are numbered without end")
}

fn note(seen: &mut BTreeMap<String, Seen>, kind: &str, data: &Value) {
    let name = data["stream"].as_str().unwrap_or_else(|| panic!("{kind} {data}"));
    let stream = seen.entry(name.to_owned()).or_default();
    match kind {
        "created" => stream.is_created = true,
        "closed" => stream.is_closed = true,
        "deleted" => stream.is_deleted = true,
        "data" => {
            let next = data["next"].as_str().expect("a position");
            // The client recognises repetitions by stream and offset.
            if next > stream.next.as_str() {
                stream.messages.push(data["data"].as_u64().expect("a number"));
                stream.next = next.to_owned();
            }
        }
        other => panic!("{other}: {data}"),
    }
}

/// What the client has not received yet, if each writer has written this number of streams.
fn missing(seen: &BTreeMap<String, Seen>, counts: &[u64]) -> Vec<String> {
    let mut missing = Vec::new();
    for (writer, count) in counts.iter().enumerate() {
        for stream in 0..*count {
            let (full, short) = (format!("run/{writer}/{stream}"), format!("run/{writer}/{stream}-short"));
            let is_full = |seen: &Seen| {
                seen.is_created && seen.messages.iter().copied().eq(0..APPENDS) && seen.is_closed && !seen.is_deleted
            };
            let is_short = |seen: &Seen| seen.is_created && seen.messages.is_empty() && seen.is_deleted;
            missing.extend((!seen.get(&full).is_some_and(is_full)).then(|| format!("{full}: {:?}", seen.get(&full))));
            missing
                .extend((!seen.get(&short).is_some_and(is_short)).then(|| format!("{short}: {:?}", seen.get(&short))));
        }
    }
    missing
}

#[test]
#[ignore = "slow"]
fn no_event_is_missing_while_every_process_is_restarted() {
    let mut cluster = Cluster::start(Options::default());
    let link = Arc::default();
    let proxy = Proxy::start(move |_| Some(Arc::clone(&link)));
    let lead = |cluster: &Cluster| {
        let gateways = cluster.gateways().into_iter().flatten().map(|address| address.parse().expect("an address"));
        proxy.lead_to(&gateways.collect::<Vec<_>>());
    };
    lead(&cluster);
    let front = format!("http://{}", proxy.address());
    let mut follower = Follower::new(&front, "/default?live=sse&prefix=run/");
    assert_eq!(follower.connect(), Ok(()));
    let (stop, written, seen) = (AtomicBool::new(false), AtomicU64::new(0), Mutex::new(BTreeMap::new()));
    thread::scope(|scope| {
        let write = |writer| {
            let (front, stop, written) = (&front, &stop, &written);
            scope.spawn(move || write(front, writer, stop, written))
        };
        let writers: Vec<_> = (0..WRITERS).map(write).collect();
        let follows = scope.spawn(|| {
            loop {
                let (kind, data) = follower.next();
                if data["stream"] == "run/end" {
                    return;
                }
                note(&mut seen.lock().expect("no panic"), &kind, &data);
            }
        });
        for member in cluster.members() {
            let wait_for = |count, what| {
                let before = written.load(Ordering::Relaxed);
                eventually(what, || (written.load(Ordering::Relaxed) >= before + count).then_some(()));
            };
            wait_for(30, "appends");
            match member {
                // As in a rolling upgrade.
                Member::Gateway(_) => cluster.stop(member),
                Member::Node(_) => cluster.kill(member),
            }
            lead(&cluster);
            wait_for(30, "appends without a process");
            cluster.start_member(member);
            lead(&cluster);
            cluster.wait_until_ready();
        }
        stop.store(true, Ordering::Relaxed);
        let counts: Vec<u64> = writers.into_iter().map(|writer| writer.join().expect("no panic")).collect();
        // Events of different streams have no order, so no event could tell the end.
        let (watch, mut left) = (Stopwatch::start(), missing(&seen.lock().expect("no panic"), &counts));
        while !left.is_empty() && watch.elapsed() < PATIENCE {
            thread::sleep(Duration::from_millis(20));
            left = missing(&seen.lock().expect("no panic"), &counts);
        }
        ask(&front, "PUT", "/default/run/end", &[("Content-Type", "text/plain")], "");
        follows.join().expect("no panic");
        assert!(left.is_empty(), "{} streams are incomplete:\n{}", left.len(), left.join("\n"));
    });
}
