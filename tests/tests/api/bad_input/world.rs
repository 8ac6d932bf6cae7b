//! The streams and buckets that the rows refer to, and a snapshot of their state.

use ursula_tests::{Http, eventually};

pub(crate) const TEXT: &str = "/v1/stream/bad/text";
pub(crate) const JSON: &str = "/v1/stream/bad/json";
pub(crate) const BYTES: &str = "/v1/stream/bad/bytes";
pub(crate) const EMPTY: &str = "/v1/stream/bad/empty";
pub(crate) const CLOSED: &str = "/v1/stream/bad/closed";
pub(crate) const CLOSED_JSON: &str = "/v1/stream/bad/closed-json";
/// Closed by the producer `p` with sequence number 1 in epoch 5.
pub(crate) const CLOSED_BY: &str = "/v1/stream/bad/closed-by";
/// Deleted, but kept for its fork.
pub(crate) const GONE: &str = "/v1/stream/bad/gone";
pub(crate) const GONE_FORK: &str = "/v1/stream/bad/gone-fork";
/// Expired when it was created.
pub(crate) const EXPIRED: &str = "/v1/stream/bad/expired";
/// The producer `p` is in epoch 5, with sequence number 2.
pub(crate) const PRODUCER: &str = "/v1/stream/bad/producer";
/// The last `Stream-Seq` was `2`.
pub(crate) const SEQ: &str = "/v1/stream/bad/seq";
pub(crate) const TTL: &str = "/v1/stream/bad/ttl";
pub(crate) const EXPIRES: &str = "/v1/stream/bad/expires";
/// Knows as many producers as a stream may.
/// Has a snapshot behind the first of its two records.
pub(crate) const SNAPPED: &str = "/v1/stream/bad/snapped";
/// Streams and a bucket that change only if a row fails.
pub(crate) const SPARE: &str = "/v1/stream/bad/spare";
pub(crate) const OTHER_SPARE: &str = "/v1/stream/bad/other-spare";
pub(crate) const SPARE_BUCKET: &str = "/bad-spare";
/// Never created.
pub(crate) const MISSING: &str = "/v1/stream/bad/missing";

/// A bucket with streams.
pub(crate) const BUCKET: &str = "/bad-input";
pub(crate) const BUCKET_STREAM: &str = "/bad-input/held";
/// In a bucket that may have no other stream, and no more bytes.
pub(crate) const FULL: &str = "/bad-full/only";
/// The folds of a bucket: one for streams whose names begin with `sums/`.
pub(crate) const FOLDS: &str = "/bad-folds/__ds/folds";
/// A stream of that fold, and its stored bytes: `1,2,`.
pub(crate) const FOLDED: &str = "/bad-folds/sums/json";
pub(crate) const FOLDED_BYTES: u64 = 4;
/// A stream in which that fold stops after the first message. Its stored bytes are `1,"two",3,`.
pub(crate) const FOLD_STOPPED: &str = "/bad-folds/sums/stopped";
/// A subscription without work, and one whose work a worker has.
pub(crate) const IDLE: &str = "/bad-subscribed/__ds/subscriptions/idle";
pub(crate) const HELD: &str = "/bad-subscribed/__ds/subscriptions/held";
/// Never created.
pub(crate) const MISSING_BUCKET: &str = "/bad-missing";

pub(crate) const PLAIN: &str = "Content-Type: text/plain";
pub(crate) const AS_JSON: &str = "Content-Type: application/json";
pub(crate) const FAR_DATE: &str = "2100-01-31T12:00:00Z";

/// Stored bytes of the first record of [`TEXT`], which has two.
pub(crate) const TEXT_BYTES: u64 = 11;
pub(crate) const TEXT_FIRST: u64 = 6;
/// Stored bytes in [`JSON`]: `1,{"a":[2,3]},` and `3,`.
pub(crate) const JSON_BYTES: u64 = 16;
pub(crate) const JSON_FIRST: u64 = 14;

/// Stored bytes of [`SNAPPED`] before its snapshot, and the tag of the snapshot.
pub(crate) const SNAPPED_FIRST: u64 = 4;
pub(crate) const SNAPPED_TAG: &str = "\"09f5ffef28309853265c4a98d0e56e1be522b6b402d8193594fd05103064fc6a\"";

/// Maximum depth of forks.
pub(crate) const FORK_DEPTH_MAX: usize = 64;

/// An offset in the form of the server.
pub(crate) fn offset(bytes: u64) -> String {
    format!("{:016}_{bytes:016}", 0)
}

/// A well-formed offset that no stream has.
pub(crate) const ELSEWHERE: &str = "0000000000001843_0000000000000006";

/// The last stream of the longest chain of forks.
pub(crate) fn deepest_fork() -> String {
    chain(FORK_DEPTH_MAX)
}

fn chain(depth: usize) -> String {
    format!("/bad-chain/fork-{depth:02}")
}

/// Requests that show the whole state.
const STREAMS: [&str; 23] = [
    TEXT,
    JSON,
    BYTES,
    EMPTY,
    CLOSED,
    CLOSED_JSON,
    CLOSED_BY,
    GONE_FORK,
    PRODUCER,
    SEQ,
    TTL,
    EXPIRES,
    SNAPPED,
    "/v1/stream/bad/snapped/snapshot",
    SPARE,
    OTHER_SPARE,
    BUCKET_STREAM,
    FULL,
    FOLDED,
    FOLD_STOPPED,
    FOLDS,
    IDLE,
    HELD,
];
const LISTINGS: [&str; 8] = [
    "/default/__ds/attributes/bad/json",
    "/default?list",
    "/bad-input?list",
    "/bad-spare?list",
    "/bad-full?list",
    "/bad-folds?list",
    // These would be created by rows that should fail.
    "/bad-missing?list",
    "/bad-chain?list",
];

type Header<'a> = (&'a str, &'a str);

/// Creates all streams and buckets.
pub(crate) fn build(http: &mut Http) {
    let plain = ("Content-Type", "text/plain");
    let json = ("Content-Type", "application/json");
    let forked_from = |path| ("Stream-Forked-From", path);
    let p = |seq| [plain, ("Producer-Id", "p"), ("Producer-Epoch", "5"), ("Producer-Seq", seq)];
    let closed = ("Stream-Closed", "true");
    let subscription = "{\"type\":\"pull-wake\",\"wake_stream\":\"w\",\"streams\":[\"a\"],\"lease_ttl_ms\":600000}";
    #[rustfmt::skip]
    let steps: &[(u16, &str, &str, &[Header], &str)] = &[
        (201, "PUT", "/bad-folds", &[], ""),
        (201, "PUT", &format!("{FOLDS}/sums?prefix=sums/"), &[], "sum"),
        (201, "PUT", FOLDED, &[json], "[1,2]"),
        (201, "PUT", FOLD_STOPPED, &[json], "[1,\"two\",3]"),
        (201, "PUT", "/bad-folds/sums/text", &[plain], "1"),
        (201, "PUT", "/bad-folds/other", &[json], "[1]"),
        (201, "PUT", TEXT, &[plain], "hello "),
        (204, "POST", TEXT, &[plain], "world"),
        (201, "PUT", JSON, &[json], "[1, {\"a\": [2, 3]}]"),
        (204, "POST", JSON, &[json], "3"),
        (201, "PUT", BYTES, &[], "0123"),
        (201, "PUT", EMPTY, &[plain], ""),
        (201, "PUT", CLOSED, &[plain, closed], "the end"),
        (201, "PUT", CLOSED_JSON, &[json, closed], "[0]"),
        (201, "PUT", CLOSED_BY, &[plain], ""),
        (200, "POST", CLOSED_BY, &p("0"), "0"),
        (200, "POST", CLOSED_BY, &[&p("1")[..], &[closed]].concat(), "1"),
        (201, "PUT", GONE, &[plain], "gone"),
        (201, "PUT", GONE_FORK, &[forked_from(GONE)], ""),
        (204, "DELETE", GONE, &[], ""),
        (201, "PUT", EXPIRED, &[plain, ("Stream-TTL", "1")], ""),
        (201, "PUT", PRODUCER, &[plain], ""),
        (200, "POST", PRODUCER, &p("0"), "0"),
        (200, "POST", PRODUCER, &p("1"), "1"),
        (200, "POST", PRODUCER, &p("2"), "2"),
        (201, "PUT", SEQ, &[plain], ""),
        (204, "POST", SEQ, &[plain, ("Stream-Seq", "2")], "2"),
        (201, "PUT", TTL, &[plain, ("Stream-TTL", "3600")], ""),
        (201, "PUT", EXPIRES, &[plain, ("Stream-Expires-At", FAR_DATE)], ""),
        (201, "PUT", SNAPPED, &[plain], "1+2="),
        (204, "POST", SNAPPED, &[plain], "3+4="),
        (201, "PUT", &format!("{SNAPPED}/snapshot/{}", offset(SNAPPED_FIRST)), &[plain], "sum"),
        (201, "PUT", BUCKET, &[], ""),
        (201, "PUT", BUCKET_STREAM, &[plain], "held"),
        (201, "PUT", "/bad-full", &[("Bucket-Max-Streams", "1"), ("Bucket-Max-Bytes", "4")], ""),
        (201, "PUT", FULL, &[plain], "full"),
        (201, "PUT", SPARE_BUCKET, &[], ""),
        (201, "PUT", SPARE, &[plain], "spare"),
        (201, "PUT", OTHER_SPARE, &[plain], "spare"),
        (201, "PUT", "/bad-subscribed", &[], ""),
        (201, "PUT", "/bad-subscribed/w", &[json], ""),
        (201, "PUT", HELD, &[], subscription),
        (201, "PUT", "/bad-subscribed/a", &[plain], "work"),
        (201, "PUT", IDLE, &[], subscription),
        (200, "POST", &format!("{HELD}/claim"), &[], "{\"worker\":\"w\"}"),
        (201, "PUT", "/bad-chain", &[], ""),
        (201, "PUT", &chain(0), &[plain], "chain"),
    ];
    for (status, method, path, headers, body) in steps {
        let made = http.request(method, path, headers, body);
        assert_eq!(made.status, *status, "{method} {path} {headers:?}: {}", made.text());
    }
    for depth in 1..=FORK_DEPTH_MAX {
        let source = chain(depth - 1);
        let made = http.request("PUT", &chain(depth), &[("Stream-Forked-From", &source)], "");
        assert_eq!(made.status, 201, "fork {depth}: {}", made.text());
    }
    eventually("a short life to end", || (http.request("HEAD", EXPIRED, &[], "").status == 404).then_some(()));
}

/// The visible state: a line for each request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Snapshot(Vec<String>);

impl Snapshot {
    pub(crate) fn take(http: &mut Http) -> Snapshot {
        let streams = STREAMS.iter().flat_map(|path| [("HEAD", *path), ("GET", *path)]);
        let others = [("HEAD", GONE), ("HEAD", EXPIRED), ("HEAD", MISSING)];
        let requests: Vec<_> = streams.chain(others).chain(LISTINGS.map(|path| ("GET", path))).collect();
        for (method, path) in &requests {
            http.send_request(method, path, &[], "");
        }
        let mut lines = Vec::new();
        for (method, path) in requests {
            let shown = http.response(method == "HEAD");
            let headers = shown.head.headers.iter().filter(|(name, _)| name.starts_with("stream-"));
            let headers: Vec<_> = headers.map(|(name, value)| format!("{name}: {value}")).collect();
            let text = without_age(shown.text());
            let body = if text.len() > 300 { format!("{} bytes, {:?}", text.len(), &text[..300]) } else { text };
            lines.push(format!("{method} {path}: {} {headers:?} {body}", shown.status));
        }
        Snapshot(lines)
    }

    /// The differences; empty if there are none.
    pub(crate) fn changes(&self, before: &Snapshot) -> String {
        let differing = before.0.iter().zip(&self.0).filter(|(old, new)| old != new);
        differing.map(|(old, new)| format!("\n    was {old}\n    now {new}")).collect()
    }
}

/// The backlog of a subscription grows older by itself.
fn without_age(text: String) -> String {
    match text.split_once("\"age_seconds\":") {
        Some((before, after)) => format!("{before}{}", after.trim_start_matches(|digit: char| digit.is_ascii_digit())),
        None => text,
    }
}

/// Checks invisible state, such as producers, `Stream-Seq` and references of forks: the next valid request of each
/// kind must succeed. Changes the streams.
pub(crate) fn check_hidden_state(http: &mut Http) {
    let plain = ("Content-Type", "text/plain");
    let p = [plain, ("Producer-Id", "p"), ("Producer-Epoch", "5"), ("Producer-Seq", "3")];
    let tail = offset(TEXT_BYTES);
    let steps: [(u16, &str, &[Header]); 5] = [
        (200, PRODUCER, &p),
        (204, SEQ, &[plain, ("Stream-Seq", "3")]),
        (204, TEXT, &[plain, ("Stream-Expected-Offset", &tail), ("Stream-Seq", "0")]),
        (204, EMPTY, &[plain, ("Stream-Seq", "0")]),
        (204, BUCKET_STREAM, &[plain, ("Stream-Seq", "0")]),
    ];
    for (status, path, headers) in steps {
        let appended = http.request("POST", path, headers, "x");
        assert_eq!(appended.status, status, "{path}: {}", appended.text());
    }
    for source in [TEXT, JSON, BYTES, EMPTY, CLOSED, GONE_FORK] {
        assert_eq!(http.request("DELETE", source, &[], "").status, 204, "{source}");
        eventually("a deleted stream without forks to free its name", || {
            let head = http.request("HEAD", source, &[], "");
            (head.status == 404).then_some(())
        });
    }
    eventually("the name of a deleted stream to be free after its last fork", || {
        (http.request("HEAD", GONE, &[], "").status == 404).then_some(())
    });
}
