//! A server loses or exposes data only if a setting accepts that.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use tempfile::TempDir;
use ursula_tests::{Cluster, Http, Options, Process, Server, eventually, run};

use super::{assert_says, ursula};

const STREAM: &str = "/default/orders";

/// The status of a request for a host.
fn status_for_host(url: &str, path: &str, host: &str) -> u16 {
    let mut http = Http::connect(url);
    http.send(format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n"));
    http.response(false).status
}

#[test]
fn each_risk_needs_its_own_flag() {
    let folder = TempDir::new().expect("a directory");
    for command in ["token key backend", "certificate server localhost", "certificate cluster"] {
        assert!(ursula(&folder, command, &[]).status.success(), "{command}");
    }
    // No machine has this address, so a start that is not refused fails, too.
    let network = "--listen 192.0.2.1:4437";
    let https = "--tls-certificate server.pem --tls-key server.key";
    let tls = "--cluster-certificate cluster.pem --cluster-key cluster.key --cluster-ca ca.pem --cluster-tls";

    for (command, flag, remedy) in [
        (format!("gateway {network} {https}"), "--without-tokens", "--token-keys backend.json"),
        (format!("gateway {network} --token-keys backend.json"), "--without-tls", https),
        (format!("gateway {network} --without-tokens"), "--without-tls", https),
        (format!("dev {network} --tls --data-dir data"), "--without-tokens", "--token-keys backend.json"),
        (format!("dev {network} --token-keys backend.json --in-memory"), "--without-tls", "--tls"),
        (format!("dev {network} --token-keys backend.json --tls"), "--in-memory", "--data-dir data"),
        ("dev --public-url https://streams.example.com".to_owned(), "--without-tokens", "--token-keys backend.json"),
        (format!("storage-node {network} --data-dir data"), "--without-tls", &format!("{tls} required")),
        ("storage-node".to_owned(), "--in-memory", "--data-dir data"),
        ("storage-node --data-dir data --peer a:1 --peer b:1".to_owned(), "--without-replication", "--peer c:1"),
    ] {
        assert_says(&ursula(&folder, &format!("{command} --check"), &[]), 1, flag);
        assert_says(&ursula(&folder, &format!("{command} --print-config"), &[]), 0, flag);
        if command.contains(network) {
            assert_says(&ursula(&folder, &command, &[]), 1, flag);
        }

        for choice in [flag, remedy] {
            let checked = ursula(&folder, &format!("{command} {choice} --check"), &[]);
            assert!(checked.status.success(), "{command} {choice}: {checked:?}");
        }
    }

    for (command, words) in [
        (format!("storage-node {network} --data-dir data {tls} optional --check"), "--without-tls"),
        ("storage-node --data-dir data --in-memory --check".to_owned(), "contradicts"),
        (format!("cluster local --dir data {network} --without-tls"), "--without-tokens"),
        (format!("cluster local --dir data {network} --nodes 2"), "--without-replication"),
    ] {
        assert_says(&ursula(&folder, &command, &[]), 1, words);
    }
    assert!(!folder.path().join("data").exists());
}

#[test]
fn a_directory_remembers_that_it_needs_tokens() {
    let folder = TempDir::new().expect("a directory");
    let path = |name| folder.path().join(name).display().to_string();
    assert!(ursula(&folder, "token key backend", &[]).status.success());
    drop(Server::dev_with_one_group(&["--data-dir", &path("data"), "--token-keys", &path("backend.json")]));

    assert_says(&ursula(&folder, "dev --data-dir data --check", &[]), 1, "were protected by access tokens");

    for choice in ["--without-tokens", "--token-keys backend.json"] {
        assert!(ursula(&folder, &format!("dev --data-dir data {choice} --check"), &[]).status.success(), "{choice}");
    }
}

#[test]
fn a_restored_directory_needs_tokens_if_the_old_one_did() {
    let folder = TempDir::new().expect("a directory");
    let path = |name| folder.path().join(name).display().to_string();
    assert!(ursula(&folder, "token key backend", &[]).status.success());
    let open = Server::dev_with_one_group(&["--data-dir", &path("data")]);
    assert_eq!(open.request("PUT", STREAM, &[], "").status, 201);
    open.gateway().terminate();
    assert!(open.gateway().wait().success());

    let restore_and_check = |name| {
        let restored =
            ursula(&folder, &format!("restore --from file://{} --to-data-dir {name}", path("data/store")), &[]);
        assert!(restored.status.success(), "{restored:?}");
        ursula(&folder, &format!("dev --data-dir {name} --check"), &[])
    };
    assert!(restore_and_check("open").status.success());

    drop(Server::dev_with_one_group(&["--data-dir", &path("data"), "--token-keys", &path("backend.json")]));

    assert_says(&restore_and_check("protected"), 1, "were protected by access tokens");
}

#[test]
fn other_users_cannot_read_the_data() {
    let folder = TempDir::new().expect("a directory");
    let [single, store, node] = ["single", "store", "node"].map(|name| folder.path().join(name).display().to_string());
    fs::create_dir(&single).expect("a directory");
    fs::set_permissions(&single, fs::Permissions::from_mode(0o755)).expect("a mode");

    let _single = Server::dev_with_one_group(&["--data-dir", &single, "--store", &format!("file://{store}")]);
    let listen = ["--listen", "127.0.0.2:0", "--operations-listen", "127.0.0.2:0", "--segment-bytes", "24MiB"];
    let process = Process::start("ursula-storage-node", &[&listen[..], &["--data-dir", &node]].concat(), &[]);
    process.line_with("storage node ready");

    for dir in [single, store, node] {
        assert_eq!(fs::metadata(&dir).expect("a directory").permissions().mode() & 0o777, 0o700, "{dir}");
    }
}

#[test]
fn a_server_without_keys_serves_only_local_pages() {
    let server = Server::dev();
    let (local, foreign) = ([("Origin", "http://localhost:5173")], [("Origin", "https://site.example")]);
    assert_eq!(server.request("PUT", STREAM, &local, "secret").status, 201);

    let allowed = |page: &[_]| server.request("GET", STREAM, page, "").header("access-control-allow-origin").is_some();
    assert_eq!([allowed(&local), allowed(&foreign)], [true, false]);

    assert!(server.request("POST", "/default/__ds/erasures?all=true", &foreign, "").has_code("origin_not_allowed"));
    assert_eq!(server.request("GET", STREAM, &[], "").text(), "secret");
}

#[test]
fn a_server_without_keys_serves_only_known_hosts() {
    let (default, named) = (Server::dev(), Server::dev_with(&["--allowed-host", "streams"]));
    let statuses = |path, host| [&default, &named].map(|server| status_for_host(&server.base_url, path, host));

    assert_eq!(statuses("/default", "site.example:4437"), [400, 400]);
    assert_eq!(statuses("/default", "streams:4437"), [400, 200]);
    assert_eq!(statuses("/default", "10.0.0.7:4437"), [200, 200]);
    assert_eq!(statuses("/ready", "site.example"), [200, 200]);

    for url in [&default.gateway_metrics_url, &default.node_metrics_url] {
        let pages = ["/metrics", "/settings", "/log"];
        assert_eq!(pages.map(|page| status_for_host(url, page, "site.example")), [200, 401, 401], "{url}");
        assert_eq!(pages.map(|page| status_for_host(url, page, "localhost")), [200, 200, 200], "{url}");
    }
}

#[test]
#[ignore = "slow"]
fn two_nodes_need_a_flag_and_are_not_healthy() {
    let cluster = Cluster::start(Options { nodes: 3, unclaimed: 2, gateways: 1, ..Options::default() });
    let [second, third] = [2, 3].map(|id| format!("{id}={}", cluster.node_address(id)));
    assert_says(
        &run("ursula", &["cluster", "init", "--node", &second, "--node", &third], &[]),
        1,
        "--without-replication",
    );

    cluster.command(&["add-node", "--node", &second], 1).expect("a second node");
    let problem = cluster.command(&["status", "--check"], 1).expect_err("no replication");
    assert!(problem.contains("single replica"), "{problem}");

    cluster.command(&["add-node", "--node", &third], 1).expect("a third node");
    eventually("a healthy cluster", || cluster.command(&["status", "--check"], 1));
}
