//! Object stores of all releases are verified, merged with new packs and restored.

use std::collections::{BTreeMap, BTreeSet};

use ursula_common::placement::SlotTable;
use ursula_common::{GroupId, StreamKey};
use ursula_test_s3::S3;
use ursula_tests::{Cluster, Options, eventually, noise, pack_version, run, tree};

use super::*;
use crate::history::restore;

const BINARY: (&str, &str) = ("Content-Type", "application/octet-stream");
const GROUPS: u32 = 8;
/// The group of the large stream.
const LARGE_GROUP: u32 = 4;
/// Replaced objects go at once. An object has room for the large stream, but not for [`OVERFLOW_BYTES`] more.
const MERGING: &str = "gc_grace_ms = 100\nstore_object_bytes = 38000000\n";
const OVERFLOW_BYTES: usize = 10 << 20;

/// An object in a store.
struct Object {
    path: PathBuf,
    /// The last pack for which it stands.
    last: u64,
}

/// The objects of a group in the store of a data directory.
fn objects(dir: &Path, group: u32) -> Vec<Object> {
    let parse = |file: fs::DirEntry| {
        let name = file.file_name().into_string().ok()?;
        let numbers: Option<Vec<u64>> = name.split('-').map(|part| u64::from_str_radix(part, 16).ok()).collect();
        let [_, last, _] = numbers?.try_into().ok()?;
        Some(Object { path: file.path(), last })
    };
    let files = fs::read_dir(dir.join(format!("store/packs/{group:08x}")));
    files.into_iter().flatten().flatten().filter_map(parse).collect()
}

/// The formats of the objects of a group.
fn versions_in(dir: &Path, group: u32) -> BTreeSet<u32> {
    let files = objects(dir, group).into_iter().filter_map(|object| fs::read(object.path).ok());
    files.map(|bytes| pack_version(&bytes).expect("a pack")).collect()
}

/// The same for all groups with streams.
fn versions(dir: &Path) -> BTreeSet<u32> {
    (1..=GROUPS).flat_map(|group| versions_in(dir, group)).collect()
}

fn store_url(dir: &Path) -> String {
    format!("file://{}", dir.join("store").display())
}

/// Runs a command on the store of a directory.
fn ursula(args: &[&str], from: &Path) {
    let env = S3::env();
    let env: Vec<(&str, &str)> = env.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let output = run("ursula", &[args, &["--from", &store_url(from)]].concat(), &env);
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{args:?}: {said}");
}

/// Restores into a new cluster with the prefix `to/store`, and reads what all recorded stores have.
fn restore_cluster(from: &Path, s3: &S3, to: &str) {
    let prefix = format!("{to}/store");
    let options = Options { gateways: 1, ..restore::options(s3, &prefix, 1, &GROUPS.to_string(), "1000") };
    let cluster = Cluster::start(options);
    let address = cluster.node_address(1);
    let store_flags = s3.flags(&prefix);
    let mut args = vec!["restore", "--address", &address];
    args.extend(store_flags.iter().map(String::as_str));
    ursula(&args, from);
    let mut http = restore::connect(&cluster, 0);
    let expected: String = (0..LARGE_APPENDS).map(large).collect();
    assert!(restore::read(&mut http, "/v1/stream/large") == expected, "the large stream");
    assert_eq!(restore::read(&mut http, "/offloaded/one"), "in a pack");
}

/// Streams whose appends each make a pack, with their content.
#[derive(Default)]
struct NewPacks(BTreeMap<String, Vec<u8>>);

impl NewPacks {
    fn add(&mut self, server: &Server, group: u32, bytes: usize) {
        let slots = SlotTable::spread(GROUPS);
        let group_of = |name: &str| slots.group_of(&StreamKey::parse("offloaded", name).expect("a name"));
        let name = (0..1000).map(|number| format!("new-{number}")).find(|name| group_of(name) == GroupId(group));
        let path = format!("/offloaded/{}", name.expect("a name in the group"));
        let content = self.0.entry(path.clone()).or_default();
        let body = noise(content.len() as u64, bytes);
        let response = server.request(if content.is_empty() { "PUT" } else { "POST" }, &path, &[BINARY], &body);
        assert!(response.status < 300, "{path}: {}", response.text());
        content.extend(body);
    }

    /// Adds packs until merges have joined all present objects of these groups with new ones.
    fn merge(&mut self, server: &Server, dir: &Path, groups: &[u32]) {
        let newest = |group: &u32| Some((*group, objects(dir, *group).iter().map(|object| object.last).max()?));
        let mut unmerged: Vec<(u32, u64)> = groups.iter().filter_map(newest).collect();
        assert!(!unmerged.is_empty());
        if groups.contains(&LARGE_GROUP) {
            self.add(server, LARGE_GROUP, 100);
            self.add(server, LARGE_GROUP, OVERFLOW_BYTES);
        }
        eventually("merges", || {
            for (group, _) in &unmerged {
                self.add(server, *group, 16 << 10);
            }
            unmerged.retain(|(group, last)| objects(dir, *group).iter().any(|object| object.last <= *last));
            if unmerged.is_empty() { Ok(()) } else { Err(format!("groups and packs {unmerged:?} are left")) }
        });
    }

    fn check(&self, server: &Server) {
        for (path, content) in &self.0 {
            assert!(server.request("GET", path, &[], "").body == *content, "{path}");
        }
    }
}

/// Restores a store of this format as it was recorded, and again after its server has merged all its objects.
fn converts(name: &str, version: u32, check_directory: Check) {
    let s3 = S3::start();
    let folder = unpack(name);
    let [dir, copy, restored] = ["node", "copy", "restored"].map(|name| folder.path().join(name));
    assert_eq!(versions(&dir), [version].into());
    ursula(&["backup", "verify"], &dir);
    // A restore refuses a store within a directory whose log has more.
    fs::create_dir(&copy).expect("a folder");
    tree::copy(&dir.join("store"), &copy.join("store"));
    restore_cluster(&copy, &s3, "new");
    assert_eq!(versions(&s3.folder("new")), [3].into());

    let server = serve(&dir, MERGING);
    visit(&server);
    let mut new_packs = NewPacks::default();
    for group in 1..=GROUPS {
        new_packs.add(&server, group, 100);
        assert!(versions_in(&dir, group).contains(&3), "new packs have the latest format");
    }
    let mixed: Vec<u32> = (1..=GROUPS).filter(|group| versions_in(&dir, *group).len() > 1).collect();
    new_packs.merge(&server, &dir, &mixed);
    stop(&server);
    assert_eq!(versions(&dir), [3].into());
    ursula(&["backup", "verify"], &dir);

    ursula(&["restore", "--to-data-dir", text(&restored)], &dir);
    assert_eq!(versions(&restored), [3].into());
    let server = serve(&restored, "");
    check_directory(&server, 1);
    new_packs.check(&server);
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn the_store_of_480765f_is_merged_and_restored() {
    converts("directory-480765f", 1, check_all);
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn the_store_of_d08a7f4_is_merged_and_restored() {
    converts("directory-d08a7f4", 2, check_services);
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn the_store_of_8e8f8869_is_merged_and_restored() {
    converts("directory-8e8f8869", 2, check_all);
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn the_store_of_4f88abdd_is_merged_and_restored() {
    converts("directory-4f88abdd", 2, check_services);
}

/// These stores have today's packs, so no merge converts them.
#[test]
#[ignore = "slow"]
fn the_stores_of_347a938e_and_bccc6c04_are_restored() {
    for (name, _, check) in &RECORDED[6..] {
        let folder = unpack(name);
        let [dir, restored] = ["node", "restored"].map(|name| folder.path().join(name));
        assert_eq!(versions(&dir), [3].into());
        ursula(&["backup", "verify"], &dir);

        ursula(&["restore", "--to-data-dir", text(&restored)], &dir);
        check(&serve(&restored, ""), 0);
    }
}
