//! A subscription of each release continues with its cursors, and the last release continues after this build.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use ursula_tests::{Cluster, Http, Options, Release, eventually, old_release};

use super::JSON;
use super::releases::{RELEASES, connect, restart_with};

const PATH: &str = "/default/__ds/subscriptions/s";
/// More than a batch, so that a low watermark replaces their cursors.
const FINISHED: usize = 1100;

/// A worker that uses only the requests of the protocol.
struct Worker {
    http: Http,
    /// Where the work of each stream must begin, and where it ends.
    pending: BTreeMap<String, (Option<String>, String)>,
    tails: BTreeMap<String, String>,
}

impl Worker {
    /// Appends to a stream, or creates it.
    fn write(&mut self, name: &str, is_closed: bool) {
        let method = if self.tails.contains_key(name) { "POST" } else { "PUT" };
        let closed = ("Stream-Closed", if is_closed { "true" } else { "false" });
        let response = self.http.request(method, &format!("/default/{name}"), &[JSON, closed], "[1]");
        assert!(response.status < 300, "{}", response.text());

        let tail = response.header("stream-next-offset").expect("a tail").to_owned();
        let before = self.tails.insert(name.to_owned(), tail.clone());
        self.pending.insert(name.to_owned(), (before, tail));
    }

    /// Checks that claims have exactly the pending work, and acknowledges it.
    fn drain(&mut self) {
        loop {
            let response = self.http.request("POST", &format!("{PATH}/claim"), &[], r#"{"worker":"w"}"#);
            let claim: Value = serde_json::from_slice(&response.body).expect("JSON");
            if response.status != 200 {
                assert_eq!(claim["error"]["code"], "NO_PENDING_WORK");
                return assert_eq!(self.pending, BTreeMap::new());
            }

            let mut acks = Vec::new();
            for link in claim["streams"].as_array().expect("links").iter().filter(|link| link["has_pending"] == true) {
                let (from, until) = self.pending.remove(link["path"].as_str().expect("a name")).expect("pending work");
                assert!(from.is_none_or(|from| link["acked_offset"] == from) && link["tail_offset"] == until, "{link}");
                acks.push(json!({ "stream": link["path"], "offset": until }));
            }

            let ack =
                json!({ "wake_id": claim["wake_id"], "generation": claim["generation"], "acks": acks, "done": true });
            let token = format!("Bearer {}", claim["token"].as_str().expect("a token"));
            let acked =
                self.http.request("POST", &format!("{PATH}/ack"), &[("Authorization", &token)], ack.to_string());
            assert_eq!(acked.status, 200, "{}", acked.text());
        }
    }

    /// Finishes many streams, and leaves work of each kind for the next server.
    fn work_a_while(&mut self, round: usize) {
        self.drain();
        for number in 0..FINISHED {
            self.write(&format!("runs/{round}-{number}"), true);
        }
        self.write("runs/chat", false);
        self.write(&format!("runs/{round}-idle"), false);
        self.drain();

        self.write("runs/chat", false);
        self.write(&format!("runs/{round}-closed"), true);
        self.write(&format!("runs/{round}-open"), false);
    }
}

#[test]
#[ignore = "builds five releases"]
fn nightly_subscriptions_of_all_releases_continue_with_their_cursors() {
    // The first release has no subscriptions.
    for commit in &RELEASES[1..] {
        println!("{commit}");
        let is_last = Some(commit) == RELEASES.last();
        let node_flags = if is_last { ["--feature-level-max", "4"].map(str::to_owned).into() } else { Vec::new() };
        let earlier = Some(old_release(Some(commit)));
        let mut cluster = Cluster::start(Options { nodes: 1, gateways: 1, earlier, node_flags, ..Options::default() });

        let mut worker = Worker { http: connect(&cluster), pending: BTreeMap::new(), tails: BTreeMap::new() };
        let settings = json!({ "type": "pull-wake", "pattern": "runs/*", "wake_stream": "wakes" });
        assert_eq!(worker.http.request("PUT", "/default/wakes", &[JSON], "").status, 201);
        assert_eq!(worker.http.request("PUT", PATH, &[JSON], settings.to_string()).status, 201);
        worker.work_a_while(0);

        let back = if is_last { Release::Earlier } else { Release::Current };
        for (round, release) in [(1, Release::Current), (2, back), (3, Release::Current)] {
            restart_with(&mut cluster, release);
            worker.http = connect(&cluster);
            eventually("the subscription", || (worker.http.request("GET", PATH, &[], "").status == 200).then_some(()));

            worker.write(&format!("runs/{}-idle", round - 1), false);
            worker.work_a_while(round);
        }

        // A small subscription lists its idle streams, whichever release has moved its low watermark.
        let described = worker.http.request("GET", PATH, &[], "").text();
        assert!(described.contains("runs/0-idle") && !described.contains("omits_idle"), "{described}");
    }
}
