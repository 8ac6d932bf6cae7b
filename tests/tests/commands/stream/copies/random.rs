//! Random streams with forks, trims, snapshots and folds are exported and imported. The source is the model of its copy.

use std::collections::BTreeSet;
use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::*;

const STEPS: usize = 150;
/// The kinds of streams that must occur.
const CASES: usize = 8;

/// Makes random changes. The server refuses some of them, such as an append to a closed stream.
struct Changes {
    http: Http,
    random: u64,
    prefix: String,
    names: Vec<String>,
    /// The number of edits so far. Each is that of another editor of Yjs.
    edits: u32,
}

impl Changes {
    /// Xorshift.
    fn below(&mut self, end: usize) -> usize {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        (self.random >> 16) as usize % end
    }

    fn send(&mut self, method: &str, path: &str, headers: &[(&str, &str)], body: impl AsRef<[u8]>) -> bool {
        let response = self.http.request(method, &format!("/v1/stream/{path}"), headers, body);
        assert!(response.status < 500, "{method} {path}: {}", response.text());
        response.status < 300
    }

    fn create(&mut self, headers: &[(&str, &str)]) {
        let number = self.below(1000);
        let name = format!("{}{number}", self.prefix);
        if !self.names.contains(&name) && self.send("PUT", &name, headers, "") {
            self.names.push(name);
        }
    }

    /// A message with an update of Yjs that inserts a text. A long one takes a trim beyond the latest start of a copy.
    fn edit(&mut self) -> Value {
        self.edits += 1;
        let editor = [(self.edits % 128) as u8 | 0x80, (self.edits / 128 + 1) as u8];
        let update = [&[1, 1][..], &editor, &[0, 4, 1, 4], b"body", &[1, b'a' + (self.edits % 26) as u8, 0]].concat();
        json!({ "update": STANDARD.encode(update), "note": "x".repeat(if self.below(8) == 0 { 9000 } else { 0 }) })
    }

    /// Applies the retention by snapshot. After a trim between two snapshots, the server does that only with the next snapshot,
    /// and so at once in a copy.
    fn settle(&mut self) {
        for name in self.names.clone() {
            let head = self.http.request("HEAD", &format!("/v1/stream/{name}"), &[], "");
            if head.header("stream-retention-snapshot").is_some()
                && let Some(oldest) = snapshots(&mut self.http, &name).first().and_then(|it| it["offset"].as_str())
            {
                self.send("DELETE", &format!("{name}?before={oldest}"), &[], "");
            }
        }
    }

    fn step(&mut self) {
        if self.names.len() < 3 || self.below(20) == 0 {
            let kinds = [&[JSON, COUNTED][..], &[JSON, COUNTED], &[JSON, ("Stream-Fold", "yjs")], &[JSON], &[TEXT]];
            let mut headers = kinds[self.below(kinds.len())].to_vec();
            headers.extend((self.below(3) == 0).then_some(("Stream-Retention-Max-Snapshots", "3")));
            headers.extend((self.below(3) == 0).then_some(("Stream-Retention-Snapshot", "true")));
            return self.create(&headers);
        }
        let index = self.below(self.names.len());
        let name = self.names[index].clone();
        let head = self.http.request("HEAD", &format!("/v1/stream/{name}"), &[], "");
        let content_type = [("Content-Type", head.header("content-type").expect("a type"))];
        let mut offsets: Vec<Value> = records(&mut self.http, &name).iter().map(|it| it["offset"].clone()).collect();
        offsets.push(head.header("stream-next-offset").into());
        let at = offsets[self.below(offsets.len())].as_str().expect("an offset").to_owned();
        match self.below(40) {
            0..18 => {
                let edits: Value = (0..=self.below(3) / 2 * 2).map(|_| self.edit()).collect();
                self.send("POST", &name, &content_type, edits.to_string());
            }
            18..26 => _ = self.send("DELETE", &format!("{name}?before={at}"), &[], ""),
            26..30 => {
                self.create(&[("Stream-Forked-From", &format!("/v1/stream/{name}")), ("Stream-Fork-Offset", &at)])
            }
            30..36 if head.header("stream-fold").is_none() || self.below(4) == 0 => {
                self.send("PUT", &format!("{name}/snapshot/{at}"), &[TEXT], format!("{name} up to {at}"));
            }
            30..38 => {
                // A gateway gives such a fork a new snapshot at any time, which would trim it after the export.
                let is_due = head.header("stream-source").and(head.header("stream-retention-snapshot")).is_some();
                if let Some(newest) = head.header("stream-snapshot-offset").filter(|_| !is_due) {
                    self.send("DELETE", &format!("{name}/snapshot/{newest}"), &[], "");
                }
            }
            38 => _ = self.send("POST", &name, &[("Stream-Closed", "true")], ""),
            _ => {
                self.send("DELETE", &name, &[], "");
                self.names.remove(index);
            }
        }
    }
}

/// Compares a copy with its source, and notes which cases they are.
fn compare(http: &mut Http, [old, new]: [&str; 2], has_room: bool, cases: &mut BTreeSet<&str>) {
    let seen = view(http, old);
    assert_eq!(view(http, new), seen, "{new}");
    let (newest, listed) = (state(http, old, "now"), snapshots(http, old));
    let (has_state, is_complete, is_trimmed) = (newest.0 == 200, newest.2, seen["is_trimmed"] == true);
    if !has_room {
        assert!(!state(http, new, "now").2, "{new} says that its state is incomplete");
        return;
    }
    assert_eq!(state(http, new, "now"), newest, "{new}");
    // Before the oldest state among the snapshots, a source may know more than it stores.
    let oldest = listed.iter().find(|it| is_state(it)).map(|it| position(&it["offset"]));
    let from = if is_trimmed { oldest } else { Some(0) }.filter(|_| has_state).unwrap_or(u64::MAX);
    for (record, copied) in records(http, old).iter().zip(records(http, new)) {
        let [at, copied_at] = [record, &copied].map(|it| it["offset"].as_str().expect("an offset"));
        if position(&record["offset"]) >= from {
            assert_eq!(state(http, new, copied_at), state(http, old, at), "{new} at {copied_at}");
        }
    }
    let head = http.request("HEAD", &format!("/v1/stream/{old}"), &[], "");
    let is_fork = head.header("stream-source-offset").is_some();
    let earliest = head.header("stream-earliest-offset").map_or(0, |at| position(&at.into()));
    let found: [_; CASES] = [
        ("a document without history", is_trimmed && !seen["document"].is_null()),
        ("a document with history", !is_trimmed && !seen["document"].is_null()),
        ("several snapshots", listed.len() > 1),
        ("a complete state", is_trimmed && has_state && is_complete),
        ("an incomplete state", has_state && !is_complete),
        ("a trimmed document of Yjs", is_trimmed && is_complete && head.header("stream-fold") == Some("yjs")),
        ("a trimmed fork with a state", is_fork && is_trimmed && has_state && is_complete),
        ("a long trim", earliest > 8192),
    ];
    cases.extend(found.into_iter().filter_map(|(case, applies)| applies.then_some(case)));
}

/// Checks these seeds, and further ones until all cases have occurred.
fn check(seeds: Range<u64>) {
    let (server, mut cases) = (with_folds(), BTreeSet::new());
    let (url, http) = (&server.base_url, &mut server.connect());
    for seed in seeds.start..seeds.end + 20 {
        if seed >= seeds.end && cases.len() == CASES {
            break;
        }
        let [old, new] = ["old", "new"].map(|side| format!("{seed}/{side}/"));
        let random = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut changes = Changes { http: server.connect(), random, prefix: old.clone(), names: Vec::new(), edits: 0 };
        (0..STEPS).for_each(|_| changes.step());
        changes.settle();
        let (code, export, notes) = stream(url, &["export", "--prefix", &old]);
        assert_eq!(code, 0, "{notes}");
        for _ in 0..2 {
            let (code, _, err) = import(url, &["--as", &new], &export);
            assert_eq!(code, 0, "seed {seed}: {err}");
        }
        let names = recent(url, &old);
        assert_eq!(recent(url, &new), names, "seed {seed}");
        for name in names {
            let has_room = !notes.contains(&format!("{old}{name} has no room"));
            compare(http, [&format!("{old}{name}"), &format!("{new}{name}")], has_room, &mut cases);
        }
    }
    assert_eq!(cases.len(), CASES, "the seeds reach only {cases:?}");
}

#[test]
#[ignore = "slow"]
fn copies_of_random_streams_equal_their_sources() {
    check(1..4);
}

#[test]
#[ignore = "nightly"]
fn nightly_copies_of_many_random_streams_equal_their_sources() {
    check(4..60);
}
