//! Erasures and garbage collection touch only the objects that they must, and a lost object stops neither.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};
use tempfile::TempDir;
use ursula_tests::{Matches, Process, Response, Server, eventually, example, noise, run};

const BINARY: (&str, &str) = ("Content-Type", "application/octet-stream");
/// More than half of `store_object_bytes`, so that no merge takes the pack with it.
const LARGE: usize = 600_000;

/// A single server whose replies wait for their packs.
struct World {
    folder: TempDir,
    server: Server,
}

impl World {
    fn start(settings: &str) -> World {
        let world = World::start_in(tempfile::tempdir().expect("a folder"), settings);
        let create = || world.server.request("PUT", "/app", &[("Bucket-Ack", "offloaded")], "");
        eventually("a bucket", || (create().status < 300).then_some(()));
        world
    }

    fn start_in(folder: TempDir, settings: &str) -> World {
        let (config, data) = (folder.path().join("dev.toml"), folder.path().join("data"));
        let common = "store_object_bytes = 1048576\ngc_grace_ms = 200\nerase_deadline_ms = 4000";
        fs::write(&config, format!("[node]\n{common}\n{settings}\n")).expect("settings");

        let [data, config] = [&data, &config].map(|path| path.to_str().expect("text"));
        let server = Server::dev_with_one_group(&["--config", config, "--data-dir", data, "--store", "local"]);
        World { folder, server }
    }

    /// A server with the same streams, which only its store has.
    fn restored(self, settings: &str) -> World {
        self.server.gateway().terminate();
        assert!(self.server.gateway().wait().success());

        let folder = tempfile::tempdir().expect("a folder");
        let data = folder.path().join("data");
        let output =
            run("ursula", &["restore", "--from", &self.url(), "--to-data-dir", data.to_str().expect("text")], &[]);
        assert!(output.status.success(), "{output:?}");
        World::start_in(folder, settings)
    }

    fn store(&self) -> PathBuf {
        self.folder.path().join("data/store")
    }

    fn url(&self) -> String {
        format!("file://{}", self.store().display())
    }

    #[track_caller]
    fn send(&self, method: &str, name: &str, headers: &[(&str, &str)], body: &[u8]) -> Response {
        let response = self.server.request(method, &format!("/app/{name}"), headers, body);
        assert!(response.status < 300, "{method} {name}: {}", response.text());
        response
    }

    /// Stores a large record of a stream that nothing erases, which keeps earlier and later packs apart.
    fn separate(&self, number: u64) {
        self.send("PUT", &format!("large/{number}"), &[BINARY], &noise(number, LARGE));
    }

    /// Stores streams with this content, in one pack.
    fn create_together(&self, streams: impl IntoIterator<Item = Value>) {
        let lines: String = streams.into_iter().map(|stream| format!("{stream}\n")).collect();
        let reply = self.send("POST", "__ds/append", &[("Content-Type", "application/x-ndjson")], lines.as_bytes());
        assert!(!reply.text().contains("error"), "{}", reply.text());
    }

    /// Returns the path of the erasure.
    fn request_erasure(&self, name: &str) -> String {
        let requested = self.send("POST", &format!("__ds/erasures?stream={name}"), &[], b"");
        let id = serde_json::from_slice::<Value>(&requested.body).expect("JSON")["id"].clone();
        format!("__ds/erasures/{}", id.as_str().expect("an id"))
    }

    fn is_done(&self, erasure: &str) -> bool {
        self.send("GET", erasure, &[], b"").text().contains("done")
    }

    fn erase(&self, name: &str) {
        let erasure = self.request_erasure(name);
        eventually("the erasure", || self.is_done(&erasure).then_some(()));
    }

    /// Flips a bit of this text, which must be literal in its object. Returns that object.
    fn damage(&self, text: &str) -> PathBuf {
        let object = self.objects_with(text).pop_first().expect("an object");
        let mut bytes = fs::read(&object).expect("an object");

        let at = bytes.windows(text.len()).position(|window| window == text.as_bytes()).expect("literal text");
        bytes[at] ^= 1;
        fs::write(&object, bytes).expect("damaged");
        object
    }

    fn objects_with(&self, text: &str) -> BTreeSet<PathBuf> {
        let Matches { stored, compressed } = Matches::of(text, &self.store());
        stored.into_iter().chain(compressed).collect()
    }

    fn stored_bytes(&self) -> u64 {
        let objects = fs::read_dir(self.store().join("packs/00000001")).expect("packs").flatten();
        objects.filter_map(|object| object.metadata().ok()).map(|metadata| metadata.len()).sum()
    }
}

/// A stream that keeps the garbage in its object from being due.
fn large_stream(number: u64) -> Value {
    let text: String = noise(number, LARGE * 3 / 2).into_iter().map(|byte| char::from(b'#' + byte % 56)).collect();
    json!({ "stream": format!("large/{number}"), "data": text, "create": {} })
}

#[test]
#[ignore = "slow"]
fn an_erasure_finds_earlier_streams_and_forks_and_leaves_other_garbage() {
    let world = World::start("");
    world.create_together([json!({ "stream": "chats/other", "data": "deleted text", "create": {} }), large_stream(0)]);
    world.send("PUT", "chats/ada", &[BINARY], b"SECRET of the first stream");
    world.separate(1);
    world.send("PUT", "copies/1", &[("Stream-Forked-From", "/app/chats/ada")], b"");
    world.separate(2);
    for name in ["copies/1", "chats/ada", "chats/other"] {
        world.send("DELETE", name, &[], b"");
    }
    world.separate(3);
    let create = || world.server.request("PUT", "/app/chats/ada", &[BINARY], "SECRET of the second stream");
    eventually("a free name", || (create().status == 201).then_some(()));
    world.separate(4);
    let others = world.objects_with("deleted text");
    assert_eq!(others.len(), 1);

    world.erase("chats/ada");

    assert_eq!(world.objects_with("SECRET"), BTreeSet::new());
    assert_eq!(world.objects_with("chats/ada"), BTreeSet::new());
    assert_eq!(world.objects_with("deleted text"), others, "that object waits for its own deadline");
}

#[test]
#[ignore = "slow"]
fn an_erasure_of_a_fork_removes_what_only_it_had_kept() {
    let world = World::start("");
    let source = |name: &str| json!({ "stream": name, "data": format!("SECRET of {name}"), "create": {} });
    world.create_together([source("deleted"), large_stream(0)]);
    world.create_together([source("trimmed"), large_stream(1)]);

    for name in ["deleted", "trimmed"] {
        world.send("PUT", &format!("forks/{name}"), &[("Stream-Forked-From", &format!("/app/{name}"))], b"");
    }
    let tail = world.send("HEAD", "trimmed", &[], b"").header("stream-next-offset").expect("a tail").to_owned();
    world.send("DELETE", &format!("trimmed?before={tail}"), &[], b"");
    world.send("DELETE", "deleted", &[], b"");

    for name in ["deleted", "trimmed"] {
        assert_eq!(world.objects_with(&format!("SECRET of {name}")).len(), 1);
        world.erase(&format!("forks/{name}"));
        assert_eq!(world.objects_with(&format!("SECRET of {name}")), BTreeSet::new());
    }
}

#[test]
#[ignore = "slow"]
fn an_erasure_finds_the_name_in_the_log_of_a_subscription() {
    let world = World::start("");
    let subscription = json!({ "type": "pull-wake", "streams": ["chats/SECRET"], "wake_stream": "wakes" });
    let send = |method: &str, name: &str, body: &str| {
        let json = [("Content-Type", "application/json")];
        let response = world.server.request(method, &format!("/default/{name}"), &json, body);
        assert!(response.status < 300, "{}", response.text());
        serde_json::from_slice::<Value>(&response.body).unwrap_or_default()
    };

    // This bucket does not wait for packs. So its log shares one with a large stream, and no round finds that due.
    send("PUT", "wakes", "");
    send("PUT", "__ds/subscriptions/mail", &subscription.to_string());
    (0..3).for_each(|number| world.separate(number));
    world.erase("nobody");
    assert!(!world.objects_with("SECRET").is_empty());

    send("PUT", "chats/SECRET", "");
    let erasure = send("POST", "__ds/erasures?stream=chats/SECRET", "");
    let path = format!("__ds/erasures/{}", erasure["id"].as_str().expect("an id"));
    eventually("the erasure", || (send("GET", &path, "")["status"] == "done").then_some(()));

    assert_eq!(world.objects_with("SECRET"), BTreeSet::new());
}

#[test]
#[ignore = "slow"]
fn an_erasure_finds_the_text_in_a_dead_letter() {
    let world = World::start("");
    let json = [("Content-Type", "application/json")];
    let dead_letter = json!({ "stream": "dead", "max_attempts": 1 });
    let subscription =
        json!({ "type": "pull-wake", "pattern": "chats/*", "wake_stream": "wakes", "dead_letter": dead_letter });
    world.send("PUT", "__ds/subscriptions/mail", &json, subscription.to_string().as_bytes());
    world.send("PUT", "wakes", &json, b"");

    // The letter shares its pack with a large stream, so no round finds that pack due.
    let letter =
        json!({ "subscription_id": "mail", "stream": "chats/ada", "offset": "", "next": "", "data": "SECRET" });
    let large = String::from_iter(noise(7, 1_000_000).iter().map(|byte| char::from(b'a' + byte % 26)));
    world.create_together(
        [("dead", letter), ("large", large.into())]
            .map(|(name, data)| json!({ "stream": name, "data": data, "create": {} })),
    );
    world.separate(1);
    world.erase("nobody");
    assert!(!world.objects_with("SECRET").is_empty());

    world.erase("chats/ada");

    assert_eq!(world.objects_with("SECRET"), BTreeSet::new());
}

#[test]
#[ignore = "slow"]
fn an_erasure_finds_the_name_in_a_wake_stream() {
    let world = World::start("");
    let json = [("Content-Type", "application/json")];
    let subscription = json!({ "type": "pull-wake", "pattern": "chats/*", "wake_stream": "wakes" });
    world.send("PUT", "__ds/subscriptions/mail", &json, subscription.to_string().as_bytes());

    // The wake shares its pack with a large stream, so no round finds that pack due.
    let wake = json!({ "type": "wake", "subscription_id": "mail", "stream": "chats/SECRET", "generation": 1 });
    let large = String::from_iter(noise(7, 1_000_000).iter().map(|byte| char::from(b'a' + byte % 26)));
    world.create_together(
        [("wakes", wake), ("large", large.into())]
            .map(|(name, data)| json!({ "stream": name, "data": data, "create": {} })),
    );
    world.separate(1);
    world.erase("nobody");
    assert!(!world.objects_with("SECRET").is_empty());

    world.erase("chats/SECRET");

    assert_eq!(world.objects_with("SECRET"), BTreeSet::new());
}

#[test]
#[ignore = "slow"]
fn an_erasure_finds_a_restored_stream() {
    let old = World::start("");
    old.send("PUT", "chats/ada", &[BINARY], b"SECRET");
    old.separate(1);
    let world = old.restored("");
    assert!(!world.objects_with("SECRET").is_empty());

    world.erase("chats/ada");

    assert_eq!(world.objects_with("SECRET"), BTreeSet::new());
    assert_eq!(world.objects_with("chats/ada"), BTreeSet::new());
}

#[test]
#[ignore = "slow"]
fn deleted_streams_leave_nothing_and_stay_deleted() {
    let world = World::start("gc_interval_ms = 500");
    let run = |name: String| json!({ "stream": name, "data": 1, "create": { "ttl": 1 } });
    world.create_together((0..30).map(|number| run(format!("runs/early-{number}"))).chain([large_stream(0)]));
    let before = world.stored_bytes();

    // Replies in this bucket do not wait for packs.
    for (method, body) in [("PUT", "a step"), ("DELETE", "")] {
        for number in 0..1000 {
            assert!(world.server.request(method, &format!("/default/runs/{number}"), &[BINARY], body).status < 300);
        }
        world.send("PUT", &format!("after/{method}"), &[BINARY], b"");
    }

    // Their removals alone take 8,000 bytes.
    eventually("a store without the later runs", || (world.stored_bytes() < before + 6000).then_some(()));
    assert!(!world.objects_with("runs/early-0").is_empty(), "their removals are still needed");

    let restored = world.restored("");
    let list = ["/app?list", "/default?list"].map(|path| restored.server.request("GET", path, &[], "").text()).concat();
    assert!(list.contains("large/0") && !list.contains("runs/"), "{list}");
}

#[test]
#[ignore = "slow"]
fn a_pack_has_only_the_buckets_that_it_needs() {
    let world = World::start("offload_interval_ms = 50");
    for tenant in ["first-tenant", "second-tenant"] {
        assert_eq!(world.server.request("PUT", &format!("/{tenant}"), &[("Bucket-Public", "true")], "").status, 201);
    }
    world.separate(1);
    world.erase("large/1");
    world.send("PUT", "chat", &[BINARY], b"a short message");

    assert!(world.objects_with("a short message").is_disjoint(&world.objects_with("first-tenant")));
    let restored = world.restored("");
    assert!(restored.server.request("GET", "/first-tenant", &[], "").text().contains("\"public\":true"));
}

#[test]
#[ignore = "slow"]
fn an_accepted_loss_leaves_a_gap_that_survives_erasures_and_restores() {
    let old = World::start("");
    let chat = [noise(1, 100_000), b"the lost record".to_vec(), noise(2, 100_000)];
    old.send("PUT", "chat", &[BINARY], &chat[0]);
    old.send("POST", "chat", &[BINARY], &[chat[1].as_slice(), &[0; 60_000]].concat());
    old.send("POST", "chat", &[BINARY], &chat[2]);
    old.send("PUT", "neighbour", &[BINARY], b"SECRET");
    let world = old.restored("scrub_interval_ms = 1");

    // The block in the middle is the only small one.
    let object = world.damage("the lost record");
    let name = object.strip_prefix(world.store()).expect("in the store").to_str().expect("text");
    let line = example("docs/reference/object-store.md", "accept-loss").replace("s3://streams/main", &world.url());
    let words = line.split(' ').skip(1).map(|word| if word.starts_with("packs/") { name } else { word });
    let arguments: Vec<&str> = words.collect();

    let accept = || run("ursula", &arguments, &[]);
    eventually("an accepted loss", || accept().status.success().then_some(()));
    assert_eq!(accept().status.code(), Some(1), "nothing is damaged any more");
    world.erase("neighbour");
    assert_eq!(world.objects_with("SECRET"), BTreeSet::new());

    let verified = run("ursula", &["backup", "verify", "--from", &world.url()], &[]);
    let report = String::from_utf8_lossy(&verified.stdout);
    assert!(verified.status.success() && report.contains("app/chat") && report.contains("was accepted"), "{report}");

    let assert_gap = |world: &World| {
        let next = |response: &Response| {
            format!("/app/chat?offset={}", response.header("stream-next-offset").expect("an offset"))
        };
        let first = world.send("GET", "chat?offset=-1&limit=1", &[], b"");
        let gap = world.server.request("GET", &next(&first), &[], "");
        assert!(first.body == chat[0] && gap.has_code("history_damaged"), "{}", gap.status);
        assert_eq!(gap.header("stream-lost"), Some("true"));
        assert!(world.server.request("GET", &next(&gap), &[], "").body == chat[2]);
    };
    assert_gap(&world);
    assert_gap(&world.restored(""));
}

#[test]
#[ignore = "slow"]
fn exports_searches_followers_and_folds_get_past_an_accepted_loss() {
    const JSON: (&str, &str) = ("Content-Type", "application/json");
    let message = |text: &str, padding: usize| json!({ "text": text, "padding": "-".repeat(padding) }).to_string();

    let old = World::start("");
    old.send("PUT", "chat", &[JSON], message("first word", 100_000).as_bytes());
    old.send("POST", "chat", &[JSON], message("the lost record", 60_000).as_bytes());
    old.send("POST", "chat", &[JSON], message("last word", 100_000).as_bytes());
    let world = old.restored("scrub_interval_ms = 1");

    let object = world.damage("the lost record");
    let name = object.strip_prefix(world.store()).expect("in the store").to_str().expect("text");
    let accept = ["backup", "accept-loss", name, "--store", world.store().to_str().expect("text")].map(str::to_owned);
    eventually("an accepted loss", || run("ursula", &accept, &[]).status.success().then_some(()));

    let command = |words: &[&str]| {
        let output =
            run("ursula", &[&["stream"], words, &["--url", &world.server.base_url, "--bucket=app"]].concat(), &[]);
        let [out, errors] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("text"));
        (output.status.code(), out, errors)
    };

    let (code, matches, errors) = command(&["grep", "word"]);
    assert!(code == Some(1) && matches.contains("last word") && errors.contains("chat cannot be searched"), "{errors}");
    assert_eq!(command(&["grep", "word", "-c"]).1.lines().count(), command(&["grep", "word", "-l"]).1.lines().count());

    let (code, export, errors) = command(&["export", "--prefix=chat"]);
    assert!(code == Some(0) && errors.contains("chat has lost its records"), "{errors}");
    let file = world.folder.path().join("export.jsonl");
    fs::write(&file, export).expect("written");
    let (code, said, errors) = command(&["import", file.to_str().expect("text"), "--as=copy"]);
    assert!(code == Some(0) && said.contains("1 gap"), "{said}{errors}");
    let copy = world.send("GET", "copy", &[], b"").json();
    assert_eq!(
        [&copy[0]["text"], &copy[1]["text"], &copy[2]],
        [&json!("first word"), &json!("last word"), &Value::Null]
    );

    let follower = Process::start(
        "ursula",
        &["stream", "tail", "--prefix=chat", "--at=1h", "--url", &world.server.base_url, "--bucket=app"],
        &[],
    );
    follower.line_with("records of chat are damaged");
    follower.line_with("last word");

    world.send("PUT", "__ds/folds/count?prefix=chat", &[], b"count");
    assert!(world.server.request("GET", "/app/chat/state", &[], "").has_code("state_incomplete"));
    assert_eq!(world.send("GET", "chat/state?partial=true", &[], b"").json(), 1);
}

#[test]
#[ignore = "slow"]
fn a_damaged_object_delays_only_the_erasures_of_its_streams() {
    let old = World::start("");
    old.send("PUT", "neighbour", &[BINARY], &[b"the damaged record".as_slice(), &noise(1, LARGE)].concat());
    old.send("PUT", "early", &[BINARY], b"early SECRET");

    // After a restore, no log can repair the object.
    let world = old.restored("");
    let intact = fs::read(world.objects_with("early SECRET").pop_first().expect("an object")).expect("an object");
    let object = world.damage("the damaged record");
    let refusal = world.server.request("GET", "/app/neighbour", &[], "");
    assert!(refusal.has_code("history_damaged") && refusal.header("stream-lost").is_none());

    world.separate(2);
    let held = world.request_erasure("early");
    eventually("its purge", || world.server.gateway().output().contains("a purge has").then_some(()));
    world.send("PUT", "late", &[BINARY], b"late SECRET");
    world.erase("late");
    assert_eq!(world.objects_with("late SECRET"), BTreeSet::new());

    // A repetition must not be done either.
    let repeated = world.request_erasure("early");
    let purges = || world.server.gateway().output().matches("a purge has").count();
    let before = purges();
    eventually("its purge", || (purges() >= before + 2).then_some(()));
    assert!(!world.is_done(&held) && !world.is_done(&repeated));

    fs::write(&object, intact).expect("put back");
    eventually("both erasures", || (world.is_done(&held) && world.is_done(&repeated)).then_some(()));
    assert_eq!(world.objects_with("SECRET"), BTreeSet::new());
    assert_eq!(world.server.request("GET", "/app/neighbour", &[], "").status, 200);
}
