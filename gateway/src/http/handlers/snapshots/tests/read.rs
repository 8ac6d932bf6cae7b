//! Snapshots are read page by page, and never look complete when bytes are missing.

use std::sync::atomic::Ordering;

use ursula_common::limits::PAGE_BYTES_MAX;

use super::*;
use crate::tests::{quiet, within};

const AT: &str = "0000000000000000_0000000000000004";

fn tag(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().fold("\"".to_owned(), |tag, byte| tag + &format!("{byte:02x}")) + "\""
}

#[tokio::test(start_paused = true)]
async fn finds_the_newest_snapshot_and_the_one_at_an_offset() {
    let world = World::new();
    for path in ["/snapshot", &path(4)] {
        assert_eq!(refused(world.get(path, &[]).await).await, (404, "snapshot_not_found".into()));
    }
    world.publish(1, 4, &[b"{\"a\":", b"1}"]);
    for asked in ["/snapshot", &path(4)] {
        let response = world.get(asked, &[]).await;
        assert_eq!(response.status(), 200);
        let location = (asked == "/snapshot").then(|| format!("http://here/v1/stream/stream/snapshot/{AT}"));
        assert_eq!(header(&response, "content-location"), location.as_deref());
        let expected = [
            ("content-type", "application/json"),
            ("content-length", "7"),
            ("cache-control", "no-cache"),
            ("etag", &tag(b"{\"a\":1}")),
            ("stream-snapshot-offset", AT),
            ("stream-next-offset", AT),
        ];
        for (name, value) in expected {
            assert_eq!(header(&response, name), Some(value), "{asked}: {name}");
        }
        assert_eq!(text(response.into_body()).await, "{\"a\":1}");
        let visits = world.stream.visits.load(Ordering::Relaxed);
        let known = world.get(asked, &[("if-none-match", &tag(b"{\"a\":1}"))]).await;
        assert_eq!((known.status().as_u16(), header(&known, "stream-next-offset")), (304, Some(AT)));
        assert_eq!(world.stream.visits.load(Ordering::Relaxed), visits + 1, "counts as an access");
        let other = world.get(asked, &[("if-none-match", &tag(b""))]).await;
        assert_eq!(text(other.into_body()).await, "{\"a\":1}");
    }
    assert_eq!(refused(world.get(&path(8), &[]).await).await, (404, "snapshot_not_found".into()));
    world.publish(2, 8, &[]);
    assert_eq!(refused(world.get(&path(4), &[]).await).await, (404, "snapshot_not_found".into()));
    assert_eq!(text(world.get(&path(8), &[]).await.into_body()).await, "");
}

#[tokio::test(start_paused = true)]
async fn holds_one_page_at_a_time() {
    let world = World::new();
    let pieces = [vec![1; PAGE_BYTES_MAX], vec![2; PAGE_BYTES_MAX], vec![3; 100]];
    world.publish(1, 4, &pieces.each_ref().map(Vec::as_slice));
    for path in ["/snapshot", "/bootstrap"] {
        let mut body = world.get(path, &[]).await.into_body();
        let (mut whole, mut most) = (Vec::new(), 0);
        while let Some(frame) = body.frame().await {
            whole.extend_from_slice(&frame.expect("no error").into_data().expect("data"));
            most = most.max(world.metric("ursula_gateway_page_bytes"));
        }
        let all = pieces.concat();
        assert!(whole == all || whole.windows(all.len()).any(|window| window == all), "{path}");
        assert_eq!(most, PAGE_BYTES_MAX, "{path}");
        drop(body);
        assert_eq!(world.metric("ursula_gateway_page_bytes"), 0, "{path}");
    }
}

/// The number of bytes before the body fails; it must not end normally.
async fn broken(mut body: Body) -> usize {
    let mut bytes = 0;
    loop {
        match within(body.frame()).await.expect("no end") {
            Ok(frame) => bytes += frame.into_data().expect("data").len(),
            Err(_) => return bytes,
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_breaks_off_when_the_rest_is_gone() {
    for path in ["/snapshot", "/bootstrap"] {
        let world = World::new();
        let companion = world.publish(1, 4, &[&[1; PAGE_BYTES_MAX], b"rest"]);
        let response = world.get(path, &[]).await;
        assert_eq!(response.status(), 200);
        companion.delete();
        assert!(broken(response.into_body()).await >= PAGE_BYTES_MAX, "{path}");
    }
    // The bytes after a snapshot must not come from another incarnation.
    let world = World::new();
    world.publish(1, 4, &[b"[1]"]);
    let response = world.get("/bootstrap", &[]).await;
    world.stream.replace();
    world.stream.append(b"another one");
    assert!(broken(response.into_body()).await > 0);
}

#[tokio::test(start_paused = true)]
async fn bootstrap_returns_everything_after_the_snapshot() {
    let world = World::new();
    world.publish(1, 4, &[b"one"]);
    let long = "x".repeat(PAGE_BYTES_MAX);
    (0..3).for_each(|_| world.stream.append(long.as_bytes()));
    let parts = parts(world.get("/bootstrap", &[]).await).await;
    let (head, body) = &parts[1];
    assert!(*body == format!("two three{}", long.repeat(3)), "{} bytes", body.len());
    let length = format!("content-length: {}", body.len());
    for line in ["stream-up-to-date: true", &length] {
        assert!(head.iter().any(|header| header == line), "{head:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn ignores_a_snapshot_with_missing_bytes() {
    type Loss = fn(&World);
    let gone: Loss = |world| world.publish(1, 4, &[b"lost"]).delete();
    let short: Loss = |world| {
        world.publish(1, 4, &[b"not ", b"whole"]);
        world.node.store(&companion(1), "application/octet-stream").append(b"not ");
    };
    let long: Loss = |world| world.publish(1, 4, &[b"more"]).append(b" than all");
    for lose in [gone, short, long] {
        let world = World::new();
        lose(&world);
        assert_eq!(refused(world.get("/snapshot", &[]).await).await, (404, "snapshot_not_found".into()));
        let whole = text(world.get("/bootstrap", &[]).await.into_body()).await;
        assert!(whole.contains("\r\n\r\none two three\r\n--ursula-"), "{whole}");
    }
}

#[tokio::test(start_paused = true)]
async fn retries_a_snapshot_that_was_replaced() {
    let world = World::new();
    let old = world.publish(1, 4, &[b"old"]);
    old.fall_silent(true);
    let reading = tokio::spawn(world.ask(
        Request::get("/v1/stream/stream/snapshot").header("host", "here").body(Body::empty()).expect("a request"),
    ));
    quiet().await;
    world.publish(2, 8, &[b"new"]);
    old.delete();
    old.fall_silent(false);
    let response = within(reading).await.expect("no panic");
    assert_eq!(header(&response, "stream-snapshot-offset"), Some("0000000000000000_0000000000000008"));
    assert_eq!(text(response.into_body()).await, "new");
}

/// The parts of a bootstrap response, without its boundary.
async fn parts(response: Response<Body>) -> Vec<(Vec<String>, String)> {
    assert_eq!((response.status().as_u16(), header(&response, "cache-control")), (200, Some("no-store")));
    let content_type = header(&response, "content-type").expect("a type").to_owned();
    let boundary = content_type.strip_prefix("multipart/mixed; boundary=").expect("a boundary");
    let whole = text(response.into_body()).await;
    let end = format!("\r\n--{boundary}--\r\n");
    let whole = whole.strip_prefix(&format!("--{boundary}\r\n")).and_then(|whole| whole.strip_suffix(&end));
    let between = format!("\r\n--{boundary}\r\n");
    let parts = whole.expect("parts").split(&between).map(|part| {
        let (head, body) = part.split_once("\r\n\r\n").expect("a head");
        let mut head: Vec<String> = head.split("\r\n").map(str::to_owned).collect();
        head.sort();
        (head, body.to_owned())
    });
    parts.collect()
}

#[tokio::test(start_paused = true)]
async fn bootstrap_returns_the_snapshot_and_the_stream() {
    let world = World::new();
    let page = |length: usize, text: &str| {
        let next = "stream-next-offset: 0000000000000000_0000000000000013".to_owned();
        let head = [format!("content-length: {length}"), "content-type: text/plain".into(), next];
        ([&head[..], &["stream-up-to-date: true".into()]].concat(), text.to_owned())
    };
    assert_eq!(parts(world.get("/bootstrap", &[]).await).await, [page(13, "one two three")]);
    world.publish(1, 4, &[b"[1]"]);
    let snapshot = |at: &str, bytes: &[u8]| {
        let digest = world.stream.info().snapshot.expect("a snapshot").digest;
        assert_eq!(digest, Sha256::digest(bytes)[..]);
        [
            format!("content-length: {}", bytes.len()),
            "content-type: application/json".into(),
            format!("etag: {}", tag(bytes)),
            format!("stream-next-offset: {at}"),
            format!("stream-snapshot-offset: {at}"),
        ]
    };
    let mut found = parts(world.get("/bootstrap", &[]).await).await;
    found[0].0.retain(|line| !line.starts_with("repr-digest: sha-256=:"));
    assert_eq!(found, [(snapshot(AT, b"[1]").to_vec(), "[1]".into()), page(9, "two three")]);
    world.publish(2, 13, &[]);
    let mut found = parts(world.get("/bootstrap", &[]).await).await;
    found[0].0.retain(|line| !line.starts_with("repr-digest: sha-256=:"));
    let at = "0000000000000000_0000000000000013";
    assert_eq!(found, [(snapshot(at, b"").to_vec(), String::new()), page(0, "")]);
    world.stream.delete();
    assert!(broken(world.get("/bootstrap", &[]).await.into_body()).await > 0);
}

/// A stream with snapshots at 4, 8 and 13, from the seconds 1, 2 and 3.
fn several() -> World {
    let world = World::new();
    world.stream.retain_snapshots(3);
    for (upload, at) in [(1, 4), (2, 8), (3, 13)] {
        world.publish(upload, at, &[format!("of {at}").as_bytes()]);
    }
    world
}

#[tokio::test(start_paused = true)]
async fn finds_an_earlier_snapshot_by_offset_or_time() {
    let world = several();
    let before = |at: u64| format!("/snapshot?before={}", Offset(at));
    let table = [
        ("/snapshot".to_owned(), 13),
        (path(8), 8),
        (before(13), 13),
        (before(99), 13),
        (before(12), 8),
        (before(8), 8),
        (before(4), 4),
        ("/snapshot?at=1000".into(), 4),
        ("/snapshot?at=2999".into(), 8),
        ("/snapshot?at=2100-01-31T12:00:00Z".into(), 13),
    ];
    for (asked, at) in table {
        let response = world.get(&asked, &[]).await;
        assert_eq!(header(&response, "stream-next-offset"), Some(&*Offset(at).to_string()), "{asked}");
        let location = (asked != path(8)).then(|| format!("http://here/v1/stream/stream{}", path(at)));
        assert_eq!(header(&response, "content-location"), location.as_deref(), "{asked}");
        assert_eq!(text(response.into_body()).await, format!("of {at}"));
    }
    for asked in [before(3), path(5), "/snapshot?at=999".into()] {
        assert_eq!(refused(world.get(&asked, &[]).await).await, (404, "snapshot_not_found".into()), "{asked}");
    }
    // This offset belongs to another stream of the name.
    let gone = world.get(&before(Offset::first_of(7).0 + 8), &[]).await;
    assert_eq!(header(&gone, "stream-snapshot-offset"), Some(&*Offset(13).to_string()));
    assert_eq!(refused(gone).await, (410, "offset_gone".into()));
    world.stream.trim(8);
    assert_eq!(refused(world.get(&before(4), &[]).await).await, (404, "snapshot_not_found".into()), "it was trimmed");
}

#[tokio::test(start_paused = true)]
async fn takes_the_snapshot_before_one_with_missing_bytes() {
    let world = several();
    world.node.store(&companion(3), "application/octet-stream");
    for asked in ["/snapshot", "/snapshot?at=5000"] {
        assert_eq!(text(world.get(asked, &[]).await.into_body()).await, "of 8", "{asked}");
    }
}

#[tokio::test(start_paused = true)]
async fn lists_the_snapshots() {
    let world = several();
    world.stream.trim(8);
    let listed = text(world.get("/snapshot?list", &[]).await.into_body()).await;
    let listed: serde_json::Value = serde_json::from_str(&listed).expect("JSON");
    let known = |at: u64, second: u64| {
        serde_json::json!({
            "offset": Offset(at).to_string(),
            "time": format!("1970-01-01T00:00:0{second}.000Z"),
            "content_type": "application/json",
            "bytes": format!("of {at}").len(),
            "etag": tag(format!("of {at}").as_bytes()),
        })
    };
    assert_eq!(listed, serde_json::json!({ "snapshots": [known(8, 2), known(13, 3)] }));
    assert_eq!(refused(world.get("/snapshot?list&at=1", &[]).await).await, (400, "invalid_query".into()));
}

/// They have no older snapshots, but do not tell the time of the newest.
#[tokio::test(start_paused = true)]
async fn a_stream_with_one_snapshot_has_none_before_it() {
    let world = World::new();
    world.publish(1, 4, &[b"of 4"]);
    let before = |at: u64| format!("/snapshot?before={}", Offset(at));
    assert_eq!(text(world.get(&before(8), &[]).await.into_body()).await, "of 4");
    assert_eq!(refused(world.get(&before(3), &[]).await).await, (404, "snapshot_not_found".into()));
}

#[tokio::test(start_paused = true)]
async fn bootstrap_has_a_json_form() {
    let world = World::new();
    let ask = async || -> serde_json::Value {
        let response = world.get("/bootstrap?format=json", &[]).await;
        assert_eq!(header(&response, "content-type"), Some("application/json"));
        assert_eq!(header(&response, "cache-control"), Some("no-store"));
        serde_json::from_str(&text(response.into_body()).await).expect("JSON")
    };
    let whole = ask().await;
    assert_eq!((&whole["snapshot"], &whole["stream"]["data"]), (&serde_json::Value::Null, &"one two three".into()));
    // Longer than a page, so that it is read twice.
    let long = "x".repeat(PAGE_BYTES_MAX);
    world.publish(1, 4, &[b"[\"", long.as_bytes(), b"\", 1]"]);
    let whole = ask().await;
    assert_eq!(whole["snapshot"]["data"][1], 1);
    assert_eq!(whole["snapshot"]["data"][0].as_str().map(str::len), Some(PAGE_BYTES_MAX));
    assert_eq!(whole["stream"]["data"], "two three");
    world.publish(2, 8, &[b"[1", b",2"]);
    let whole = ask().await;
    assert_eq!((&whole["snapshot"]["base64"], whole["snapshot"].get("data")), (&"WzEsMg==".into(), None), "no JSON");
    assert_eq!(world.metric("ursula_gateway_page_bytes"), 0);
}

#[tokio::test(start_paused = true)]
async fn bootstrap_names_the_end_of_bytes_that_are_newer_than_their_description() {
    let world = World::new();
    // The leader described 13 bytes, and a follower had 18 by the time it was read.
    let head = v1::ReadHead { info: Some(world.stream.info()), start: 0, next: 18, proven: false, store_us: 0 };
    let pieces = vec![Bytes::from_static(b"one two three four")];
    *world.stream.scripted.lock() = Some(vec![v1::ReadChunk { head: Some(head), pieces, records: Vec::new() }]);
    let body = text(world.get("/bootstrap", &[]).await.into_body()).await;
    assert!(body.contains("one two three four"), "{body}");
    assert!(body.contains(&Offset(18).to_string()), "{body}");
}
