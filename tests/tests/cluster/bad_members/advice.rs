//! Each error and alert about a damaged disk has advice that leads to a healthy cluster.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;
use ursula_test_s3::S3;
use ursula_tests::{Cluster, Member, Metrics, Options, eventually, run, tree};

use super::world::{SMALL, STREAMS, TEXT, World, stream};
use crate::history::restore::{self, NEW, OLD};

/// Modes of files: see `unreadable.c`.
const UNREADABLE: u32 = 0o700;
const SECOND_PAGE_UNREADABLE: u32 = 0o610;
const REPAIR: &str = "`ursula cluster repair`";
const REPLACE: &str = "`ursula cluster replace-node`";
const RESTORE: &str = "`ursula restore`";

/// Three members, and node 4 as a spare one.
fn with_spare() -> Options {
    let node_flags = SMALL.iter().chain(&["--cores", "1", "--groups", "1"]).map(|flag| (*flag).to_owned()).collect();
    Options { nodes: 4, unclaimed: 1, node_flags, ..Options::default() }
}

/// A cluster whose files can become unreadable, and the folder of the library for that.
fn start(mut options: Options) -> (World, TempDir) {
    let folder = TempDir::new().expect("a folder");
    let source = folder.path().join("unreadable.c");
    let library = folder.path().join("unreadable.so");
    fs::write(&source, include_str!("unreadable.c")).expect("a file");
    let compiled = Command::new("cc").args(["-shared", "-fPIC", "-o"]).arg(&library).arg(&source).status();
    assert!(compiled.expect("a C compiler").success());
    options.gateways = 1;
    options.node_env.push(("LD_PRELOAD".to_owned(), library.display().to_string()));
    options.node_flags.extend(["--checkpoint-bytes", "65536"].map(str::to_owned));
    (World::on(Cluster::start(options)), folder)
}

fn files(dir: &Path, folder: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir.join(folder)).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).collect()
}

fn segments(dir: &Path) -> Vec<PathBuf> {
    let mut segments = files(dir, "log");
    segments.retain(|path| path.extension().is_some_and(|end| end == "log"));
    segments.sort();
    segments
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("a file");
}

/// Appends until each member has a checkpoint that names tables.
fn write_tables(world: &World) {
    let mut http = world.connect();
    assert_eq!(http.request("PUT", &stream(STREAMS), &[TEXT], "").status, 201);
    let has_tables =
        |node| fs::read(world.cluster.data_folder(node).join("checkpoints/00000001")).is_ok_and(|bytes| bytes[7] > 1);
    eventually("tables", || {
        http.request("POST", &stream(STREAMS), &[TEXT], "x".repeat(4000));
        (1..=3).all(has_tables).then_some(())
    });
}

/// Makes the tables of a running node unreadable, and waits for the metrics of both alerts.
fn break_tables(world: &World, node: u32) {
    eventually("the damage to be reported", || {
        for table in files(&world.cluster.data_folder(node), "tables") {
            // A merge may have removed it.
            drop(fs::set_permissions(table, Permissions::from_mode(UNREADABLE)));
        }
        let alerts = ["ursula_node_refused_replicas", "ursula_node_table_failures_total"];
        alerts.iter().all(|name| metric(world, node, name) > 0.0).then_some(())
    });
    assert_reports(world, node, &["/tables/", "os error 5", REPAIR, REPLACE]);
}

fn metric(world: &World, node: u32, name: &str) -> f64 {
    Metrics::fetch(world.cluster.metrics_url(Member::Node(node)).expect("it runs")).value(name)
}

fn assert_reports(world: &World, node: u32, words: &[&str]) {
    eventually(&format!("{words:?} from node {node}"), || {
        let text = world.ready(node).text();
        words.iter().all(|word| text.contains(word)).then_some(())
    });
}

fn replace_node_3(world: &World) {
    world.command(&["replace-node", "3", "--node", &format!("4={}", world.cluster.node_address(4))], 1);
}

/// The other nodes must do without node 1, which was never damaged.
fn assert_healthy(world: &mut World) {
    eventually("a healthy cluster", || world.cluster.command(&["status", "--check"], 1).ok());
    world.cluster.kill(Member::Node(1));
    world.append("last ");
    world.assert_all_there();
}

#[test]
#[ignore = "slow"]
fn of_two_nodes_with_unreadable_tables_one_is_repaired_and_one_replaced() {
    let (mut world, _library) = start(with_spare());
    write_tables(&world);
    break_tables(&world, 2);
    break_tables(&world, 3);
    assert!(world.cluster.command(&["status", "--check"], 1).is_err());
    eventually("the whole replica to lead", || (world.cluster.leaders().get(&1) == Some(&1)).then_some(()));
    world.append("second ");
    world.assert_all_there();

    world.refusal(&["drain", "1"], 1, "first run `ursula cluster repair ");
    world.command(&["repair", "2"], 1);
    let failures = metric(&world, 2, "ursula_node_table_failures_total");
    replace_node_3(&world);
    assert_healthy(&mut world);
    assert_eq!(metric(&world, 2, "ursula_node_refused_replicas"), 0.0);
    assert_eq!(metric(&world, 2, "ursula_node_table_failures_total"), failures);
}

#[test]
#[ignore = "slow"]
fn a_node_starts_with_an_unreadable_checkpoint_or_log_and_is_repaired() {
    let (mut world, _library) = start(Options { nodes: 3, unclaimed: 0, ..with_spare() });
    write_tables(&world);
    let dir = world.cluster.data_folder(3);
    world.spoil(3, |_| set_mode(&dir.join("checkpoints/00000001"), UNREADABLE));
    assert_reports(&world, 3, &["checkpoints/00000001", "os error 5", REPAIR]);
    world.spoil(3, |_| segments(&dir).iter().for_each(|segment| set_mode(segment, SECOND_PAGE_UNREADABLE)));
    assert_reports(&world, 3, &["group 0 is not served", "group 1 is not served", "its log is damaged", REPAIR]);
    world.append("second ");
    world.command(&["repair", "3"], 1);
    // The sectors are still unreadable.
    world.cluster.restart(Member::Node(3));
    world.until_ready(3);
    assert_healthy(&mut world);
}

/// The error of node 3 on a copy of its directory with some damage.
fn error_after(world: &World, damage: fn(&Path)) -> String {
    let folder = TempDir::new().expect("a folder");
    let dir = folder.path().join("node");
    tree::copy(&world.cluster.data_folder(3), &dir);
    damage(&dir);
    let options = world.cluster.options();
    let mut args = vec!["--node-id", "3", "--data-dir", dir.to_str().expect("text")];
    args.extend(["--listen", "127.0.0.1:0", "--operations-listen", "127.0.0.1:0"]);
    args.extend(options.node_flags.iter().map(String::as_str));
    let env: Vec<(&str, &str)> = options.node_env.iter().map(|(name, value)| (&**name, &**value)).collect();
    let output = run("ursula-storage-node", &args, &env);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
#[ignore = "slow"]
fn a_node_that_does_not_start_says_how_to_go_on() {
    let (mut world, _library) = start(with_spare());
    world.until_ready(3);
    world.cluster.kill(Member::Node(3));
    let error = error_after(&world, |dir| set_mode(&dir.join("peers.toml"), UNREADABLE));
    assert!(error.contains("peers.toml") && error.contains("delete it"), "{error}");
    fs::remove_file(world.cluster.data_folder(3).join("peers.toml")).expect("a file");
    world.cluster.start_member(Member::Node(3));
    world.until_ready(3);
    world.append("second ");

    world.cluster.kill(Member::Node(3));
    let damages: [fn(&Path); 9] = [
        |dir| set_mode(&dir.join("identity.toml"), UNREADABLE),
        |dir| fs::write(dir.join("identity.toml"), "").expect("a file"),
        |dir| fs::remove_file(dir.join("identity.toml")).expect("a file"),
        |dir| set_mode(&segments(dir)[0], UNREADABLE),
        |dir| tree::change(&segments(dir)[0], 20, |headers: &mut [u8; 4000]| headers.fill(1)),
        |dir| fs::write(&segments(dir)[0], "").expect("a file"),
        |dir| fs::remove_file(&segments(dir)[0]).expect("a file"),
        |dir| segments(dir).iter().try_for_each(fs::remove_file).expect("files"),
        |dir| fs::remove_dir_all(dir.join("log")).expect("a folder"),
    ];
    for damage in damages {
        let error = error_after(&world, damage);
        assert!(error.contains(REPLACE), "{error}");
    }
    replace_node_3(&world);
    assert_healthy(&mut world);
}

#[test]
#[ignore = "slow"]
fn a_group_without_a_whole_copy_or_a_quorum_is_restored_from_the_store() {
    let s3 = S3::start();
    let (mut world, _library) = start(restore::options(&s3, OLD, 3, "1", "200"));
    write_tables(&world);
    world.cluster.wait_until_offloaded();
    for node in 1..=3 {
        break_tables(&world, node);
    }
    world.refusal(&["repair", "2"], 1, "all replicas of group 1 are damaged");
    world.refusal(&["repair", "3"], 1, RESTORE);
    for node in [2, 3] {
        let checkpoint = world.cluster.data_folder(node).join("checkpoints/00000001");
        world.spoil(node, |_| set_mode(&checkpoint, UNREADABLE));
    }
    world.refusal(&["repair", "2"], 1, "too many of its replicas are damaged");
    world.refusal(&["repair", "3"], 1, RESTORE);

    world.cluster = Cluster::start(Options { gateways: 1, ..restore::options(&s3, NEW, 3, "1", "200") });
    let (is_restored, report) = restore::command(&s3, &["restore"], &restore::target(&s3, &world.cluster, &[]));
    assert!(is_restored, "{report}");
    assert_healthy(&mut world);
}
