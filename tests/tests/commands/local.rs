//! `ursula cluster local` offloads to a directory, and ends its processes even when it is killed.

use std::fs;

use ursula_tests::{Http, Process, Server, eventually, run};

/// Whether a process runs, and is not a zombie.
fn lives(process: &str) -> bool {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    let state = stat.rsplit_once(')').and_then(|(_, rest)| rest.trim_start().chars().next());
    state.is_some_and(|state| !matches!(state, 'Z' | 'X'))
}

#[test]
#[ignore = "slow"]
fn all_processes_end_when_the_parent_is_killed() {
    let folder = tempfile::tempdir().expect("a folder");
    // The ports are fixed, so the cluster gets an address that no other test uses.
    let [_, a, b, c] = std::process::id().to_be_bytes();
    let address = format!("127.{}.{b}.{}", a.saturating_add(100), c.max(1));
    let listen = format!("{address}:4437");
    let dir = folder.path().to_str().expect("a path of text");
    let args = ["cluster", "local", "--dir", dir, "--listen", &listen, "--gateways", "1"];
    let cluster = Process::start("ursula", &args, &[]);
    cluster.line_with("Ursula serves streams on ");
    assert_eq!(Http::connect(&format!("http://{listen}")).request("GET", "/health", &[], "").status, 200);
    let processes: Vec<String> = eventually("the list of processes", || {
        let output = cluster.output();
        let found = output.lines().filter_map(|line| Some(line.split_once(" process ")?.1.trim().to_owned()));
        let found: Vec<String> = found.filter(|id| id.parse::<u32>().is_ok()).collect();
        (found.len() == 4).then_some(found)
    });
    assert!(processes.iter().all(|process| lives(process)), "{processes:?}");
    cluster.kill();
    eventually("the end of all", || processes.iter().all(|process| !lives(process)).then_some(()));
}

#[test]
#[ignore = "slow"]
fn history_moves_to_a_directory() {
    let folder = tempfile::tempdir().expect("a folder");
    let [_, a, b, c] = std::process::id().to_be_bytes();
    let address = format!("127.{}.{b}.{}", a.saturating_add(100), c.max(1));
    let (listen, node) = (format!("{address}:7437"), format!("{address}:7457"));
    let dir = folder.path().to_str().expect("a path of text");

    let cluster = Process::start("ursula", &["cluster", "local", "--dir", dir, "--listen", &listen], &[]);
    cluster.line_with(&format!("History is offloaded to {dir}/store"));
    assert_eq!(Http::connect(&format!("http://{listen}")).request("PUT", "/v1/stream/a", &[], "kept").status, 201);

    // This waits until the store has everything.
    assert!(run("ursula", &["cluster", "stop-writes", "--address", &node], &[]).status.success());
    assert!(run("ursula", &["backup", "verify", "--from", &format!("file://{dir}/store")], &[]).status.success());
}

#[test]
#[ignore = "slow"]
fn the_store_has_everything_after_a_stop() {
    let folder = tempfile::tempdir().expect("a folder");
    let [_, a, b, c] = std::process::id().to_be_bytes();
    let listen = format!("127.{}.{b}.{}:10437", a.saturating_add(100), c.max(1));
    let [dir, restored] = ["cluster", "restored"].map(|name| folder.path().join(name).display().to_string());

    // The second start shows that the cluster accepts writes again.
    for (method, status) in [("PUT", 201), ("POST", 204)] {
        let args = ["cluster", "local", "--dir", &dir, "--listen", &listen, "--gateways", "1"];
        let cluster =
            Process::start("ursula", &args, &[("URSULA_NODE_OFFLOAD_INTERVAL_MS", "1h"), ("URSULA_NODE_GROUPS", "1")]);
        cluster.line_with("Status: ");
        let mut http = Http::connect(&format!("http://{listen}"));
        assert_eq!(http.request(method, "/default/a", &[("Content-Type", "text/plain")], method).status, status);

        cluster.terminate();
        assert!(cluster.wait().success(), "{}", cluster.output());
    }

    let restore =
        run("ursula", &["restore", "--from", &format!("file://{dir}/store"), "--to-data-dir", &restored], &[]);
    assert!(restore.status.success(), "{restore:?}");
    let server = Server::dev_with_one_group(&["--data-dir", &restored]);
    assert_eq!(server.request("GET", "/default/a", &[], "").text(), "PUTPOST");
}

#[test]
#[ignore = "slow"]
fn a_signal_stops_the_cluster_at_any_time_and_another_address_is_refused() {
    let folder = tempfile::tempdir().expect("a folder");
    let [_, a, b, c] = std::process::id().to_be_bytes();
    let address = format!("127.{}.{b}.{}", a.saturating_add(100), c.max(1));
    let (listen, other) = (format!("{address}:8437"), format!("{address}:9437"));
    let dir = folder.path().to_str().expect("a path of text");
    let start = || Process::start("ursula", &["cluster", "local", "--dir", dir, "--listen", &listen], &[]);

    let starting = start();
    eventually("the first node", || folder.path().join("node-1.log").exists().then_some(()));
    starting.terminate();
    assert!(starting.wait().success(), "{}", starting.output());

    // As if that node had just created its directory.
    std::fs::create_dir_all(folder.path().join("node-3")).expect("a folder");

    let serving = start();
    serving.line_with("Status: ");
    serving.terminate();
    assert!(serving.wait().success(), "{}", serving.output());
    assert!(!serving.output().contains("lacks"), "{}", serving.output());

    let refused = run("ursula", &["cluster", "local", "--dir", dir, "--listen", &other], &[]);
    let error = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && error.contains(&format!("continue it with --listen {listen}")), "{error}");
}
