//! History that only the store has: it opens in few round trips and within its memory, also after faults.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::NamedTempFile;
use ursula_test_s3::{Fault, S3};
use ursula_tests::{Cluster, Member, Response, eventually, noise};

use super::{BINARY, connect, sum};
use crate::history::restore::{OLD, command, options};

const NODE: Member = Member::Node(1);
const JSON: (&str, &str) = ("Content-Type", "application/json");
const CHAT: &str = "/default/chat";
const FORK: &str = "/default/fork";
/// An append to it is answered when the store has a new pack.
const FILLER: &str = "/offloaded/filler";
const ZEROS: &str = "/default/zeros";
const ZEROS_BYTES: usize = 4 << 20;
/// So many records of zeros are more than the log retains.
const LOG_RECORDS: usize = 32;
const SETTINGS: &str = "store_object_bytes = 1048576\ncache_bytes = 16777216\nscrub_interval_ms = 0\n\
                        checkpoint_bytes = 1048576\nlog_retain_entries = 1\ngc_grace_ms = 500\n";
/// A pack with so much noise is merged with no other.
const LARGE_BYTES: usize = 520 << 10;
/// The end of an object, a page of rows, and a block.
const GETS_PER_OBJECT: usize = 3;

/// A node with one group.
struct World {
    cluster: Cluster,
    s3: S3,
    _config: NamedTempFile,
}

/// The result of a read with an empty cache.
struct Cold {
    records: Vec<Value>,
    gets: usize,
    round_trips: usize,
}

impl World {
    fn start() -> World {
        let s3 = S3::start();
        let config = NamedTempFile::new().expect("a file");
        fs::write(&config, SETTINGS).expect("settings");
        let mut options = options(&s3, OLD, 1, "1", "1000");
        options.gateways = 1;
        options.node_flags.extend(["--config".to_owned(), config.path().display().to_string()]);
        let world = World { cluster: Cluster::start(options), s3, _config: config };
        eventually("a bucket", || {
            let response = connect(&world.cluster, 0).request("PUT", "/offloaded", &[("Bucket-Ack", "offloaded")], "");
            (response.status < 300).then_some(())
        });
        for (path, content_type) in [(CHAT, JSON), (ZEROS, BINARY), (FILLER, BINARY)] {
            world.must("PUT", path, &[content_type], "");
        }
        world
    }

    #[track_caller]
    fn must(&self, method: &str, path: &str, headers: &[(&str, &str)], body: impl AsRef<[u8]>) -> Response {
        let response = connect(&self.cluster, 0).request(method, path, headers, body);
        assert!(response.status < 300, "{method} {path}: {}", response.text());
        response
    }

    fn pack(&self, bytes: usize) {
        self.must("POST", FILLER, &[BINARY], noise(1, bytes));
    }

    /// Writes each message into another pack, and returns the records as the log has them.
    fn write_chat(&self, messages: usize, pack_bytes: usize) -> Vec<Value> {
        for number in 0..messages {
            self.must("POST", CHAT, &[JSON], json!({ "number": number, "text": "word ".repeat(200) }).to_string());
            self.pack(pack_bytes);
        }
        let records = self.records(CHAT, "");
        assert_eq!(records.len(), messages);
        records
    }

    fn records(&self, path: &str, query: &str) -> Vec<Value> {
        let response = self.must("GET", &format!("{path}?format=records{query}"), &[], "");
        response.text().lines().map(|line| serde_json::from_str(line).expect("a record")).collect()
    }

    /// Appends records of zeros, and waits until the log has lost all earlier records.
    fn write_zeros(&self, records: usize) {
        let log = fs::read_dir(self.cluster.data_folder(1).join("log")).expect("a log").flatten();
        let segments: Vec<PathBuf> =
            log.map(|file| file.path()).filter(|path| path.extension() == Some("log".as_ref())).collect();
        assert!(!segments.is_empty());
        for _ in 0..records {
            self.must("POST", ZEROS, &[BINARY], vec![0; ZEROS_BYTES]);
        }
        self.pack(1);
        // The first segment can outlast later ones, because it also has entries of the meta group.
        eventually("a log without the old records", || segments.iter().all(|path| !path.exists()).then_some(()));
    }

    fn restart(&mut self) {
        self.cluster.kill(NODE);
        self.start_node();
    }

    fn start_node(&mut self) {
        self.cluster.start_member(NODE);
        eventually("a leader", || {
            (connect(&self.cluster, 0).request("HEAD", CHAT, &[], "").status == 200).then_some(())
        });
    }

    fn read_cold(&mut self, path: &str, query: &str) -> Cold {
        self.restart();
        let before = self.s3.faults().round_trips();
        let records = self.records(path, query);
        let round_trips = (self.s3.faults().round_trips() - before) as usize;
        // The node updates this metric periodically.
        let gets = eventually(&format!("GETs, because only the store has {path}"), || {
            Some(sum(&self.cluster, "ursula_node_pack_gets_total") as usize).filter(|gets| *gets > 0)
        });
        Cold { records, gets, round_trips }
    }

    /// The objects of the group, the oldest first.
    fn packs(&self) -> Vec<PathBuf> {
        let folder = self.s3.folder(OLD).join("packs/00000001");
        self.s3.objects().into_iter().filter(|path| path.starts_with(&folder)).collect()
    }

    fn kill_and_verify(&mut self) {
        self.cluster.kill(NODE);
        let (is_whole, report) = command(&self.s3, &["backup", "verify"], &[]);
        assert!(is_whole, "{report}");
    }

    /// The most memory that the node has had.
    fn peak_bytes(&self) -> usize {
        let process = self.cluster.process(NODE).expect("it runs").id();
        let status = fs::read_to_string(format!("/proc/{process}/status")).expect("a status");
        let kib = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1).expect("a peak");
        kib.parse::<usize>().expect("a number") << 10
    }
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_chat_in_many_objects_opens_in_few_round_trips_and_also_while_the_store_throttles() {
    const MESSAGES: usize = 48;
    let mut world = World::start();
    let chat = world.write_chat(MESSAGES, LARGE_BYTES);
    world.must("PUT", FORK, &[("Stream-Forked-From", CHAT)], "");
    world.pack(1);
    eventually("objects with references", || {
        (sum(&world.cluster, "ursula_node_store_merged_total") as usize >= MESSAGES - 2).then_some(())
    });
    world.write_zeros(LOG_RECORDS);

    // The delay lets concurrent GETs overlap on a busy machine, too.
    world.s3.faults().delay_gets(Duration::from_millis(50));
    let at = format!("&at={}&until={}", chat[5]["time"], chat[6]["next"]).replace('"', "");
    for (path, query, expected) in
        [(CHAT, "", &chat[..]), (CHAT, "&last=5", &chat[MESSAGES - 5..]), (CHAT, &at, &chat[5..7]), (FORK, "", &chat)]
    {
        let Cold { records, gets, round_trips } = world.read_cold(path, query);
        assert_eq!(records, expected, "{path} {query}");
        // A walk from object to object takes two round trips for each. The compactor may add one beside the read.
        assert!(round_trips < 3 * MESSAGES / 2, "{round_trips} round trips for {path} {query}");
        let objects_max = MESSAGES.min(expected.len() + 16);
        assert!(gets <= GETS_PER_OBJECT * objects_max, "{gets} GETs for {path} {query}");
    }

    world.s3.faults().delay_gets(Duration::ZERO);
    world.restart();
    world.s3.faults().plan(&[Fault::SlowDown], 3);
    let whole = eventually("an answer", || {
        Some(connect(&world.cluster, 0).request("GET", CHAT, &[], "")).filter(|response| response.status != 503)
    });
    let messages: Value = chat.iter().map(|record| record["data"].clone()).collect();
    assert_eq!(whole.text(), messages.to_string());
    assert!(world.s3.faults().happened(Fault::SlowDown) as usize >= MESSAGES / 2);
    assert_eq!(sum(&world.cluster, "ursula_node_store_damaged_objects"), 0.0);
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn kills_during_a_merge_lose_no_record_and_leave_no_object() {
    let mut world = World::start();
    let chat = world.write_chat(4, 1);
    let old = world.packs();
    let key = old[2].strip_prefix(world.s3.folder("")).expect("an object").display().to_string();

    // A large pack starts the merge of those before it. The node is killed while it reads them.
    world.s3.faults().pin(&key, Some(Fault::Silent));
    world.pack(LARGE_BYTES);
    eventually("a read of an old pack", || (world.s3.faults().happened(Fault::Silent) > 0).then_some(()));
    world.s3.faults().plan(&[Fault::UnansweredMerge], 1);
    world.s3.faults().pin(&key, None);
    world.kill_and_verify();

    // Now it is killed between the PUT of the new object and its commit.
    world.start_node();
    let is_merged = |path: &PathBuf| path.to_string_lossy().contains("/0000000000000001-") && !old.contains(path);
    let orphan = eventually("a merged object", || world.packs().into_iter().find(is_merged));
    world.kill_and_verify();
    assert!(old.iter().all(|object| object.exists()));

    world.s3.faults().plan(&[], 1);
    world.start_node();
    world.write_zeros(LOG_RECORDS);
    eventually("a store without old packs", || {
        old.iter().chain([&orphan]).all(|object| !object.exists()).then_some(())
    });
    assert_eq!(world.read_cold(CHAT, "").records, chat);
    world.kill_and_verify();
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn records_that_shrink_a_thousandfold_are_merged_and_read_in_bounded_memory() {
    const RECORDS: usize = 48;
    const BYTES: usize = RECORDS * ZEROS_BYTES;
    let mut world = World::start();
    world.write_zeros(RECORDS);
    world.restart();
    let before = world.peak_bytes();

    // A large pack starts the merge of all those before it.
    world.pack(LARGE_BYTES);
    let size = |path: &PathBuf| fs::metadata(path).map_or(0, |about| about.len() as usize);
    let merged = eventually("one object with all zeros", || {
        let sizes: Vec<usize> = world.packs().iter().map(size).collect();
        (sizes.iter().position(|bytes| *bytes > LARGE_BYTES) == Some(1)).then(|| sizes[0])
    });
    assert!(1000 * merged < BYTES, "{merged} bytes");

    let mut http = connect(&world.cluster, 0);
    http.send_request("GET", ZEROS, &[], "");
    assert_eq!(http.try_head(false).expect("a response").status, 200);
    let mut read = 0;
    while let Some(part) = http.body_part().expect("a whole body") {
        assert!(part == vec![0; part.len()], "wrong bytes after {read}");
        read += part.len();
    }
    assert_eq!(read, BYTES);
    assert!(sum(&world.cluster, "ursula_node_pack_gets_total") > 0.0);
    let growth = world.peak_bytes() - before;
    assert!(growth < BYTES / 2, "the node took {growth} bytes more");
}
