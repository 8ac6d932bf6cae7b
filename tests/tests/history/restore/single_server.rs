//! Moves `ursula dev` to a cluster with the commands of the manual. The cluster must answer as the server did.

mod ahead;
mod clocks;
mod new_directory;
mod outdated;
mod timers;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;

use serde_json::json;
use tempfile::TempDir;
use ursula_tests::tree::{self, Tree};
use ursula_tests::{Matches, Response, WallClock, example, program};

use super::*;

const PAGE: &str = "docs/operate/moving.md";
/// The streams that random requests change.
const RANDOM: usize = 12;
const RUN: &str = "/v1/stream/run/1";
const ERASED: &str = "name-of-an-erased-stream";

/// A folder with the data directory `data`, and an S3 server.
struct Machine {
    s3: S3,
    folder: TempDir,
    /// The clock of the programs, if it may be wrong.
    clock: Option<WallClock>,
}

/// A running `ursula dev`.
struct Dev {
    process: Process,
    url: String,
}

impl Dev {
    fn connect(&self) -> Http {
        Http::connect(&self.url)
    }

    fn stop(self) {
        self.process.terminate();
        assert!(self.process.wait().success(), "{}", self.process.output());
    }
}

impl Machine {
    fn new() -> Machine {
        Machine { s3: S3::start(), folder: tempfile::tempdir().expect("a folder"), clock: None }
    }

    fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    /// The folders that can have the objects of a server.
    fn stores(&self) -> impl Iterator<Item = PathBuf> {
        [self.folder.path().to_owned(), self.s3.folder("")].into_iter()
    }

    /// A command line with the programs of this workspace, and the credentials of the store.
    fn command(&self, line: &str) -> Command {
        let line = line.replace("s3://streams/", &format!("s3://{}/", S3::BUCKET));
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "--"]).arg(program("ursula"));
        command.args(line.strip_prefix("ursula ").expect("a command").split_whitespace());
        command.current_dir(self.folder.path()).env_clear().envs(S3::env());
        command.env("PATH", std::env::var("PATH").expect("a PATH"));
        command.envs(self.clock.iter().flat_map(WallClock::variables));
        command
    }

    /// Starts a server that offloads only when it stops, and has checkpoints.
    fn spawn(&self, line: &str) -> Process {
        let listen = "--listen 127.0.0.1:0 --operations-listen 127.0.0.1:0 --node-operations-listen 127.0.0.1:0";
        let settings = format!(
            "{{groups=2, cores=1, offload_interval_ms=3600000, checkpoint_bytes=65536, segment_bytes=25165824, \
             store_endpoint=\"{}\", store_region=\"eu-central-1\", store_path_style=true}}",
            self.s3.endpoint()
        );
        let mut command = self.command(&format!("{line} {listen}"));
        command.env("URSULA_DEV_NODE", settings);
        Process::spawn("ursula dev", command)
    }

    fn serve(&self, line: &str) -> Dev {
        let process = self.spawn(line);
        let url = process.line_with("serves streams on ").rsplit(' ').next().expect("a URL").to_owned();
        let dev = Dev { process, url };
        eventually("a ready server", || (dev.connect().request("GET", "/ready", &[], "").status == 200).then_some(()));
        dev
    }

    fn dev(&self, flags: &str) -> Dev {
        self.serve(&format!("ursula dev --data-dir data {flags}"))
    }

    fn cluster(&self, nodes: u32) -> Cluster {
        Cluster::start(Options { gateways: 1, ..options(&self.s3, "main", nodes, "3", "1000") })
    }

    /// Runs a restore into `cluster`. Returns its output, which is an error if it ends with 1.
    fn restore(&self, line: &str, cluster: &Cluster) -> Result<String, String> {
        let line = line.replace("node-1.example:4438", &cluster.node_address(1));
        self.run(&self.with_s3(&line))
    }

    /// Adds the flags with which a command reaches the S3 server.
    fn with_s3(&self, line: &str) -> String {
        format!("{line} {}", self.s3.flags("main")[2..].join(" "))
    }

    /// Returns the output of a command, which is an error if it ends with 1.
    fn run(&self, line: &str) -> Result<String, String> {
        let output = self.command(line).output().expect("it runs");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        match output.status.code() {
            Some(0) => Ok(text),
            Some(1) => Err(text),
            _ => panic!("{line}: {}\n{text}", output.status),
        }
    }

    /// Checks that a restore is refused with these words, and changes no file of the stopped server.
    #[track_caller]
    fn assert_refused(&self, line: &str, cluster: &Cluster, words: &str) {
        let before = Tree::of(&self.data());
        let said = self.restore(line, cluster).expect_err("a refusal");
        assert!(said.contains(words), "{words:?} is not in: {said}");
        assert!(Tree::of(&self.data()) == before, "{line} has changed the directory");
    }

    /// The restore of the store within the directory.
    fn restore_of_store(&self) -> String {
        the_move().replace("--from-data-dir data", &format!("--from file://{}/store", self.data().display()))
    }
}

fn the_move() -> String {
    example(PAGE, "--from-data-dir data --store")
}

#[track_caller]
fn accepted(http: &mut Http, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Response {
    let response = http.request(method, path, headers, body);
    assert!(response.status < 300, "{method} {path}: {}", response.text());
    response
}

fn next_offset(response: &Response) -> String {
    response.header("stream-next-offset").expect("an offset").to_owned()
}

fn produce(http: &mut Http, seq: usize) -> Response {
    let text = seq.to_string();
    let headers = [JSON, ("Producer-Id", "p"), ("Producer-Epoch", "0"), ("Producer-Seq", &text)];
    accepted(http, "POST", RUN, &headers, &json!({ "model": "a", "tokens": seq }).to_string())
}

/// Claims the subscription, and acknowledges everything. Returns the messages that were pending.
fn work(http: &mut Http) -> String {
    let subscription = "/v1/stream/__ds/subscriptions/runs";
    let claim = accepted(http, "POST", &format!("{subscription}/claim"), &[], r#"{"worker":"w","pending_only":true}"#);
    let claim: Value = serde_json::from_str(&claim.text()).expect("JSON");
    let text = |value: &Value| value.as_str().unwrap_or_else(|| panic!("no text in {claim}")).to_owned();
    let stream = &claim["streams"][0];
    let pending = accepted(http, "GET", &format!("{RUN}?offset={}", text(&stream["acked_offset"])), &[], "");
    let acks = [json!({ "stream": "run/1", "offset": next_offset(&pending) })];
    let ack = json!({ "wake_id": claim["wake_id"], "generation": claim["generation"], "done": true, "acks": acks });
    let token = format!("Bearer {}", text(&claim["token"]));
    accepted(http, "POST", &format!("{subscription}/ack"), &[("Authorization", &token)], &ack.to_string());
    pending.text()
}

/// Creates, appends to, forks, trims, closes and deletes streams, and publishes snapshots. Some requests are refused.
fn change_at_random(http: &mut Http, mut seed: u64) {
    let mut below = |limit: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) as usize % limit
    };
    for step in 0..120 {
        let (path, other) = (busy(below(RANDOM)), busy(below(RANDOM)));
        let tail = http.request("HEAD", &path, &[], "").header("stream-next-offset").map(str::to_owned);
        let content = format!("{step};").repeat(1 + below(2000));
        let response = match (tail, below(20)) {
            (None, 0..10) => http.request("PUT", &path, &[("Stream-Forked-From", &other)], ""),
            (None, _) => http.request("PUT", &path, &[TEXT], content),
            (Some(_), 0) => http.request("DELETE", &path, &[], ""),
            (Some(_), 1) => http.request("POST", &path, &[("Stream-Closed", "true")], ""),
            (Some(tail), 2..4) => http.request("DELETE", &format!("{path}?before={tail}"), &[], ""),
            (Some(tail), 4..7) => http.request("PUT", &format!("{path}/snapshot/{tail}"), &[TEXT], content),
            (Some(_), _) => http.request("POST", &path, &[TEXT], content),
        };
        assert!(response.status < 500, "step {step}: {}", response.text());
    }
}

/// What the server gets in its first run.
fn write_first_part(machine: &Machine, dev: &Dev) {
    let mut http = dev.connect();
    accepted(&mut http, "PUT", "/default/__ds/folds/usage?prefix=run/", &[], "sum /tokens by /model");
    accepted(&mut http, "PUT", "/v1/stream/wakes", &[JSON], "");
    let subscribe = format!("ursula subscription create runs --pattern run/1 --wake-stream wakes --url {}", dev.url);
    assert!(machine.command(&subscribe).output().expect("it runs").status.success());
    accepted(&mut http, "PUT", RUN, &[JSON], "");
    produce(&mut http, 0);
    accepted(&mut http, "PUT", "/shop", &[("Bucket-Keep-Deleted", "36000"), ("Bucket-Max-Streams", "9")], "");
    for name in ["kept", "live", ERASED] {
        accepted(&mut http, "PUT", &format!("/shop/{name}"), &[TEXT], name);
    }
    accepted(&mut http, "POST", &format!("/shop/{ERASED}"), &[TEXT], &ERASED.repeat(20));
    change_at_random(&mut http, 1);
}

/// What only the log has after a crash. Returns the offset of a reader that lacks the last append.
fn write_second_part(dev: &Dev) -> String {
    let mut http = dev.connect();
    change_at_random(&mut http, 2);
    let offset = next_offset(&produce(&mut http, 1));
    assert_eq!(work(&mut http), r#"[{"model":"a","tokens":0},{"model":"a","tokens":1}]"#);
    accepted(&mut http, "PUT", "/v1/stream/run/fork", &[("Stream-Forked-From", RUN)], "");
    accepted(&mut http, "PUT", "/v1/stream/counter", &[JSON], "[1,2]");
    let tail = next_offset(&accepted(&mut http, "HEAD", "/v1/stream/counter", &[], ""));
    accepted(&mut http, "PUT", &format!("/v1/stream/counter/snapshot/{tail}"), &[JSON], "3");
    accepted(&mut http, "DELETE", &format!("/v1/stream/counter?before={tail}"), &[], "");
    accepted(&mut http, "DELETE", "/shop/kept", &[], "");
    accepted(&mut http, "POST", &format!("/shop/__ds/erasures?stream={ERASED}"), &[], "");
    accepted(&mut http, "PATCH", "/shop", &[("Bucket-Max-Streams", "2"), ("Bucket-Public", "true")], "");
    produce(&mut http, 2);
    offset
}

/// The responses to reads of everything: records with their offsets and times, snapshots, states and buckets.
fn observe(http: &mut Http) -> BTreeMap<String, String> {
    let named = [RUN, "/v1/stream/run/fork", "/v1/stream/counter", "/shop/kept", "/shop/live"].map(str::to_owned);
    let streams = (0..RANDOM).map(busy).chain(named).chain([format!("/shop/{ERASED}")]);
    let reads = streams.flat_map(|path| ["?format=records", "/snapshot"].map(|rest| format!("{path}{rest}")));
    let others = ["/shop", "/v1/stream/run/1/state", "/v1/stream/run/fork/state"].map(str::to_owned);
    // A fold publishes its snapshots at any time.
    let paths = reads.filter(|path| !(path.contains("/run/") && path.ends_with("/snapshot"))).chain(others);
    let describe = |path: String| {
        let response = http.request("GET", &path, &[], "");
        let headers = ["stream-next-offset", "stream-earliest-offset", "stream-closed"].map(|it| response.header(it));
        (path, format!("{} {headers:?} {}", response.status, response.text()))
    };
    paths.map(describe).collect()
}

/// Runs a server with `flags` twice, ends it with `end`, and moves it with `the_move`. Clients continue in the cluster.
fn assert_moves(machine: &Machine, cluster: &Cluster, flags: &str, end: impl FnOnce(Dev), the_move: &str) {
    let dev = machine.dev(flags);
    write_first_part(machine, &dev);
    dev.stop();
    if flags != "--store none" {
        assert!(machine.stores().any(|store| !Matches::of(ERASED, &store).compressed.is_empty()));
    }
    let dev = machine.dev(flags);
    let offset = write_second_part(&dev);
    let before = observe(&mut dev.connect());
    end(dev);
    machine.restore(the_move, cluster).expect("the move");

    let mut http = connect(cluster, 0);
    // The gateway was started before the fold arrived.
    eventually("the fold", || (http.request("GET", &format!("{RUN}/state"), &[], "").status == 200).then_some(()));
    for (path, response) in observe(&mut http) {
        assert_eq!(response, before[&path], "{path}");
    }
    assert_eq!([2, 3].map(|seq| produce(&mut http, seq).status), [204, 200], "the producer continues");
    let new = r#"[{"model":"a","tokens":2},{"model":"a","tokens":3}]"#;
    assert_eq!(accepted(&mut http, "GET", &format!("{RUN}?offset={offset}"), &[], "").text(), new);
    assert_eq!(work(&mut http), new);
    assert_eq!(accepted(&mut http, "GET", &format!("{RUN}/state"), &[], "").text(), r#"{"a":6}"#);
    accepted(&mut http, "POST", "/shop/__ds/undelete/kept", &[], "");
    assert_eq!(read(&mut http, "/shop/kept"), "kept");
    assert!(http.request("PUT", "/shop/third", &[TEXT], "").has_code("quota_exceeded"));
    assert!(!Matches::of("counter", &machine.s3.folder("main")).is_empty());
    assert_eq!(Matches::of(ERASED, &machine.s3.folder("main")), Matches::default());

    let again = machine.restore(the_move, cluster).expect("the same move");
    assert!(again.contains("already restored"), "{again}");
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_server_moves_after_a_clean_stop_and_refuses_writes_until_they_are_resumed() {
    let machine = Machine::new();
    let cluster = machine.cluster(3);
    let end = |dev: Dev| {
        for line in [the_move(), machine.restore_of_store()] {
            let said = machine.restore(&line, &cluster).expect_err("the server runs");
            assert!(said.contains("a server still runs in"), "{said}");
        }
        dev.stop();
        let before = Tree::of(&machine.data());
        for line in [the_move(), machine.restore_of_store()] {
            machine.restore(&format!("{line} --dry-run"), &cluster).expect("a dry run");
        }
        assert!(Tree::of(&machine.data()) == before, "a dry run has changed the directory");
    };
    assert_moves(&machine, &cluster, "", end, &the_move());

    let append = |dev: &Dev| dev.connect().request("POST", "/shop/live", &[TEXT], "!");
    let dev = machine.dev("");
    dev.process.line_with("Writes are stopped");
    assert!(append(&dev).has_code("writes_stopped"));
    dev.stop();
    let dev = machine.serve(&example(PAGE, "--resume-writes"));
    assert_eq!((append(&dev).status, read(&mut dev.connect(), "/shop/live")), (204, "live!".to_owned()));
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_killed_server_moves_but_its_store_alone_is_refused() {
    let machine = Machine::new();
    let cluster = machine.cluster(3);
    let end = |dev: Dev| {
        dev.process.kill();
        machine.assert_refused(&machine.restore_of_store(), &cluster, "lacks the last changes");
        machine.restore(&format!("{} --at 0s --dry-run", machine.restore_of_store()), &cluster).expect("its way out");
    };
    assert_moves(&machine, &cluster, "", end, &the_move());
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_killed_server_without_a_store_moves() {
    let machine = Machine::new();
    assert_moves(&machine, &machine.cluster(1), "--store none", |dev| dev.process.kill(), &the_move());
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_killed_server_with_a_store_elsewhere_moves_once_that_is_named() {
    let machine = Machine::new();
    let cluster = machine.cluster(1);
    let line = example(PAGE, "--from-data-dir data --from");
    let end = |dev: Dev| {
        dev.process.kill();
        machine.assert_refused(&the_move(), &cluster, "name the `store` that it ran with");
        machine.assert_refused(&line.replace("streams/dev", "streams/main"), &cluster, "belongs to another server");
    };
    assert_moves(&machine, &cluster, "--store s3://streams/dev", end, &line);
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_store_is_restored_alone_only_while_it_has_everything() {
    let machine = Machine::new();
    let cluster = machine.cluster(1);
    let write = |method: &str, path: &str, headers: &[(&str, &str)], body: &str| {
        let dev = machine.dev("");
        accepted(&mut dev.connect(), method, path, headers, body);
        dev
    };
    write("PUT", &busy(0), &[TEXT], "a").stop();
    let [old_store, new_store] = ["old", "new"].map(|name| machine.folder.path().join(name));
    let store = machine.data().join("store");
    tree::copy(&store, &old_store);
    for (method, path, body) in [("PUT", "/shop", ""), ("POST", &busy(0), "b")] {
        write(method, path, &[TEXT], body).process.kill();
        machine.assert_refused(&machine.restore_of_store(), &cluster, "lacks the last changes");
        machine.dev("").stop();
    }

    let swap = |from: &Path, to: &Path| fs::rename(&store, to).and_then(|()| fs::rename(from, &store)).expect("moved");
    swap(&old_store, &new_store);
    machine.assert_refused(&machine.restore_of_store(), &cluster, "lacks the last changes");
    machine.assert_refused(&the_move(), &cluster, "lacks history");
    swap(&new_store, &old_store);
    machine.restore(&machine.restore_of_store(), &cluster).expect("a restore");
    assert_eq!(read(&mut connect(&cluster, 0), &busy(0)), "ab");
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_refused_move_leaves_the_server_as_it_is() {
    let machine = Machine::new();
    let cluster = machine.cluster(1);
    let dev = machine.dev("");
    accepted(&mut dev.connect(), "PUT", &busy(0), &[TEXT], "a");
    dev.stop();
    tree::copy(&machine.data(), &machine.folder.path().join("copy"));
    for _ in 0..2 {
        let dev = machine.dev("");
        accepted(&mut dev.connect(), "POST", &busy(0), &[TEXT], "b");
        dev.stop();
    }
    let from = |dir: &str| the_move().replace("--from-data-dir data", &format!("--from-data-dir {dir}"));
    machine.assert_refused(
        &from(&format!("copy --from file://{}/store", machine.data().display())),
        &cluster,
        "outdated",
    );
    machine.assert_refused(&from("typo"), &cluster, "not a data directory");
    let member = cluster.data_folder(1).display().to_string();
    machine.assert_refused(&from(&member), &cluster, "not the data directory of `ursula dev`");
    accepted(&mut connect(&cluster, 0), "PUT", &busy(1), &[TEXT], "");
    machine.assert_refused(&the_move(), &cluster, "streams of its own");
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_second_move_into_one_cluster_leaves_its_server_as_it_is() {
    let machine = Machine::new();
    let cluster = machine.cluster(1);
    let fill = |text: &str| {
        let dev = machine.dev("");
        accepted(&mut dev.connect(), "PUT", &busy(0), &[TEXT], text);
        dev.stop();
    };
    fill("first");
    machine.restore(&the_move(), &cluster).expect("a move");
    fs::remove_dir_all(machine.data()).expect("removed");
    fill("second");
    machine.assert_refused(&the_move(), &cluster, "streams of another restore");
    assert_eq!(read(&mut connect(&cluster, 0), &busy(0)), "first");
}

/// Checks that a server ends with an error that names the restore.
#[track_caller]
fn assert_names_the_restore(server: &Process) {
    assert_eq!(server.wait().code(), Some(1), "{}", server.output());
    let error = server.line_with("error: the object store");
    assert!(error.contains("`ursula restore --from "), "{error}");
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_server_that_has_lost_its_directory_but_not_its_store_does_not_start() {
    let machine = Machine::new();
    let dev = machine.dev("");
    accepted(&mut dev.connect(), "PUT", &busy(0), &[TEXT], "a");
    dev.stop();
    let lost = machine.folder.path().join("lost");
    fs::rename(machine.data(), &lost).expect("moved");
    fs::create_dir(machine.data())
        .and_then(|()| fs::rename(lost.join("store"), machine.data().join("store")))
        .expect("moved");
    let before = Tree::of(&machine.data());
    assert_names_the_restore(&machine.spawn("ursula dev --data-dir data"));
    assert!(Tree::of(&machine.data()) == before, "the start has changed the directory");
    let cluster = machine.cluster(1);
    machine.restore(&machine.restore_of_store(), &cluster).expect("a restore");
    assert_eq!(read(&mut connect(&cluster, 0), &busy(0)), "a");
    machine.dev("--store s3://streams/unused").stop();

    let on_a_used_store = "ursula dev --data-dir empty --store s3://streams/unused";
    assert_names_the_restore(&machine.spawn(on_a_used_store));
    drop(cluster);
    machine.s3.faults().plan(&[Fault::Away], 1);
    let dev = machine.serve(on_a_used_store);
    machine.s3.faults().plan(&[], 1);
    assert_names_the_restore(&dev.process);
}
