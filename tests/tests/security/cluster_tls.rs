//! TLS between processes: who is refused, and what operators read about it.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::process::Output;

use ursula_tests::{Authority, PATIENCE, Server, WallClock, eventually, run};

const STREAM: &str = "/v1/stream/secure";
const TEXT: (&str, &str) = ("Content-Type", "text/plain");
const DAY_MS: i64 = 86_400_000;

fn as_flags(flags: &[String]) -> Vec<&str> {
    flags.iter().map(String::as_str).collect()
}

/// A gateway and a storage node that use TLS with each other.
fn server(authority: &Authority, mode: &str) -> Server {
    let flags = authority.cluster_flags(mode);
    let server = Server::tiers_with(&as_flags(&flags), &as_flags(&flags));
    assert_eq!(server.request("PUT", STREAM, &[TEXT], "encrypted").status, 201);
    server
}

fn status(server: &Server, flags: &[String], env: &[(&str, &str)]) -> Output {
    let address = server.node_address.as_deref().expect("a node");
    run("ursula", &[&["cluster", "status", "--address", address], &as_flags(flags)[..]].concat(), env)
}

#[track_caller]
fn assert_done(output: &Output) {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// The command fails with `said`, and the node logs that it refuses a connection with `logged`.
#[track_caller]
fn assert_refused(server: &Server, output: &Output, said: &str, logged: &str) {
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains(said), "{said:?} is not in: {error}");
    server.node().line_with(logged);
}

#[test]
#[ignore = "slow"]
fn only_processes_with_a_certificate_of_the_cluster_are_served() {
    let (ours, theirs) = (Authority::new(), Authority::new());
    let server = server(&ours, "required");
    let connections = |kind: &str| server.node_metrics().value(&format!("ursula_node_connections{{kind=\"{kind}\"}}"));
    assert!(connections("tls") > 0.0 && connections("plain") == 0.0);
    assert_done(&status(&server, &ours.cluster_flags("required"), &[]));
    // Flags of commands may also be variables.
    let flags = ours.cluster_flags("required");
    let variable =
        |pair: &[String]| (format!("URSULA_{}", pair[0][2..].replace('-', "_").to_uppercase()), pair[1].clone());
    let env: Vec<(String, String)> = flags.chunks(2).map(variable).collect();
    let env: Vec<(&str, &str)> = env.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
    assert_done(&status(&server, &[], &env));

    let output = status(&server, &[], &[]);
    let hint = "it accepts only TLS: add --cluster-certificate, --cluster-key and --cluster-ca";
    assert_refused(&server, &output, hint, "it does not use TLS, which `cluster_tls` requires");

    let stranger = ours.cluster_flags_with("required", &theirs.sign("stranger", "ursula-cluster", -1..1));
    let said = "it refuses the certificate of this process: an unknown authority has signed it";
    assert_refused(&server, &status(&server, &stranger, &[]), said, "an unknown authority has signed its certificate");

    let said = "an unknown authority has signed its certificate";
    let logged = "it refuses the certificate of this process: an unknown authority has signed it";
    assert_refused(&server, &status(&server, &theirs.cluster_flags("required"), &[]), said, logged);

    // The clock of the command is late, so that it does not notice this itself.
    let expired = ours.cluster_flags_with("required", &ours.sign("expired", "ursula-cluster", -20..-10));
    let folder = tempfile::tempdir().expect("a folder");
    let clock = WallClock::prepare(folder.path(), "late");
    clock.jump(-15 * DAY_MS);
    let late = clock.variables().map(|(key, path)| (key, path.to_str().expect("a path of text")));
    let said = "it refuses the certificate of this process: it has expired";
    assert_refused(&server, &status(&server, &expired, &late), said, "its certificate has expired");
    assert_refused(&server, &status(&server, &expired, &[]), "expired.pem has expired on", "");

    let refused = |reason| format!("ursula_node_connections_refused_total{{reason=\"{reason}\"}}");
    assert!(server.node_metrics().value(&refused("plain")) >= 1.0);
    assert!(server.node_metrics().value(&refused("handshake")) >= 3.0);
    assert_eq!(server.request("GET", STREAM, &[], "").text(), "encrypted");
}

#[test]
fn init_without_a_certificate_does_not_advise_to_start_the_node() {
    let authority = Authority::new();
    let server = server(&authority, "required");
    let node = format!("1={}", server.node_address.as_deref().expect("a node"));
    let output = run("ursula", &["cluster", "init", "--node", &node], &[]);
    assert_refused(&server, &output, "add --cluster-certificate, --cluster-key and --cluster-ca\n", "");
    assert!(!String::from_utf8_lossy(&output.stderr).contains("start it"));
}

#[test]
#[ignore = "slow"]
fn an_unfinished_handshake_delays_no_other_connection() {
    let authority = Authority::new();
    let server = server(&authority, "required");
    let mut silent = TcpStream::connect(server.node_address.as_deref().expect("a node")).expect("it listens");
    silent.write_all(&[0x16]).expect("it is open");
    assert_done(&status(&server, &authority.cluster_flags("required"), &[]));
    silent.set_read_timeout(Some(PATIENCE)).expect("a socket takes a timeout");
    let end = silent.read(&mut [0]).map_err(|error| error.kind());
    assert!(matches!(end, Ok(0) | Err(ErrorKind::ConnectionReset)), "{end:?}");
    server.node().line_with("it did not finish the TLS handshake within 5 s");
}

#[test]
#[ignore = "slow"]
fn a_certificate_is_replaced_without_a_restart() {
    let authority = Authority::new();
    let server = server(&authority, "required");
    let expiry = || {
        let gateway = server.gateway_metrics().value("ursula_gateway_cluster_certificate_expires_timestamp_seconds");
        (gateway, server.node_metrics().value("ursula_node_cluster_certificate_expires_timestamp_seconds"))
    };
    let before = expiry();
    assert!(before.0 > 0.0 && before.0 == before.1);
    authority.sign("ursula-cluster", "ursula-cluster", -1..1000);
    eventually("the new certificate to be used", || {
        let now = expiry();
        (now.0 > before.0 && now.1 > before.1).then_some(())
    });
    assert_done(&status(&server, &authority.cluster_flags("required"), &[]));
}

#[test]
#[ignore = "slow"]
fn the_status_and_the_logs_warn_before_a_certificate_expires() {
    let authority = Authority::new();
    authority.sign("ursula-cluster", "ursula-cluster", -350..13);
    let server = server(&authority, "required");
    for process in [server.node(), server.gateway()] {
        process.line_with("the certificate for other processes expires on ");
    }
    let check = [authority.cluster_flags("required"), vec!["--check".to_owned()]].concat();
    assert_refused(&server, &status(&server, &check, &[]), "the `cluster_certificate` of node 1 expires on ", "");
    authority.sign("ursula-cluster", "ursula-cluster", -1..365);
    eventually("the warning to end", || status(&server, &check, &[]).status.success().then_some(()));
}

#[test]
fn processes_with_different_settings_say_so() {
    let authority = Authority::new();
    let mut server = Server::tiers();
    let output = status(&server, &authority.cluster_flags("required"), &[]);
    assert_refused(&server, &output, "it does not use TLS; --cluster-tls optional also calls nodes without TLS", "");
    assert_done(&status(&server, &authority.cluster_flags("optional"), &[]));
    let incomplete = ["--cluster-certificate", "a.pem"].map(str::to_owned);
    assert_refused(&server, &status(&server, &incomplete, &[]), "also needs --cluster-key", "");

    let flags = authority.cluster_flags("required");
    server.restart_node(&as_flags(&flags));
    server.gateway().line_with("it accepts only TLS: see the setting `cluster_tls`");
}
