//! HTTPS: certificates and their errors, clients that are slow or not allowed, and the commands that use it.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use tempfile::TempDir;
use ursula_tests::{Http, Server, TlsClient, address_of, eventually, run};

const STREAM: &str = "/v1/stream/https/log";
const TEXT: (&str, &str) = ("Content-Type", "text/plain");
const FAILURES: &str = "ursula_gateway_tls_handshake_failures_total";

/// A folder with certificates that the program creates for 127.0.0.1.
struct Folder(TempDir);

impl Folder {
    fn new() -> Folder {
        let folder = Folder::empty();
        folder.create(&["server", "127.0.0.1"]);
        folder
    }

    fn empty() -> Folder {
        Folder(tempfile::tempdir().expect("a folder"))
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).to_str().expect("a path of text").to_owned()
    }

    fn certificate(&self, arguments: &[&str]) -> Output {
        run("ursula", &[&["certificate"], arguments, &["--out", &self.path("")]].concat(), &[])
    }

    /// Runs `ursula certificate` with success.
    fn create(&self, arguments: &[&str]) -> String {
        let output = self.certificate(arguments);
        assert!(output.status.success(), "{}", stderr(&output));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Trusts the authority in the folder.
    fn client(&self) -> TlsClient {
        TlsClient::trusting(Path::new(&self.path("ca.pem")))
    }

    /// A single process with this certificate and further lines for the gateway.
    fn serve(&self, settings: &str) -> Server {
        let file = self.path("ursula.toml");
        let (certificate, key) = (self.path("server.pem"), self.path("server.key"));
        let text = format!("[gateway]\ntls_certificate = '{certificate}'\ntls_key = '{key}'\n{settings}");
        fs::write(&file, text).expect("a file");
        let mut server = Server::dev_with(&["--config", &file]);
        server.tls = Some(self.client());
        server
    }
}

/// Waits until this many handshakes have failed for a reason.
fn assert_failures(server: &Server, reason: &str, count: f64) {
    let name = format!("{FAILURES}{{reason=\"{reason}\"}}");
    eventually(&format!("{count} in {name}"), || (server.gateway_metrics().value(&name) == count).then_some(()));
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[track_caller]
fn assert_fails_with(output: &Output, code: i32, message: &str) {
    let said = stderr(output);
    assert_eq!(output.status.code(), Some(code), "{said}");
    let is_said = |line: &str| line.starts_with("error: ") && line.contains(message);
    assert!(said.lines().any(is_said), "no {message:?} in {said}");
}

/// The version of HTTP that curl negotiates, and the status.
fn curl(ca: &str, version: &str, url: &str) -> String {
    let format = ["--silent", "--output", "/dev/null", "--write-out", "%{http_version} %{http_code}"];
    let output = Command::new("curl").args(format).args([version, "--cacert", ca, url]).output().expect("curl runs");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
#[ignore = "needs curl"]
fn serves_both_versions_of_http_and_nothing_else() {
    let folder = Folder::new();
    let server = folder.serve("");
    let created = server.request("PUT", STREAM, &[TEXT], "hello");
    assert_eq!((created.status, created.header("location")), (201, Some(&*format!("{}{STREAM}", server.base_url))));
    assert!(server.base_url.starts_with("https://"));
    let url = format!("{}{STREAM}", server.base_url);
    assert_eq!(curl(&folder.path("ca.pem"), "--http1.1", &url), "1.1 200");
    assert_eq!(curl(&folder.path("ca.pem"), "--http2", &url), "2 200");

    // An upload that continues does not hide the answer.
    let refused = Http::connect(&server.base_url).request("POST", STREAM, &[TEXT], vec![b'x'; 8 << 20]);
    assert_eq!((refused.status, refused.header("connection")), (400, Some("close")));
    assert!(refused.has_code("https_required"), "{}", refused.text());
    assert_eq!(server.request("GET", STREAM, &[], "").text(), "hello");
    assert_failures(&server, "not_tls", 1.0);
    let days = (server.gateway_metrics().value("ursula_gateway_certificate_expires_timestamp_seconds") - now_seconds())
        / 86400.0;
    assert!((364.0..=365.0).contains(&days), "valid for {days} days");
}

#[expect(clippy::disallowed_methods, reason = "compared with the time in a certificate")]
fn now_seconds() -> f64 {
    std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("after 1970").as_secs_f64()
}

#[test]
fn unusable_certificates_are_refused_at_the_start() {
    let (folder, other) = (Folder::new(), Folder::new());
    let (certificate, key) = (folder.path("server.pem"), folder.path("server.key"));
    let old = folder.path("old.pem");
    let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).expect("an address");
    (params.not_before, params.not_after) = (date_time_ymd(2020, 1, 1), date_time_ymd(2021, 1, 1));
    let pair = KeyPair::from_pem(&fs::read_to_string(&key).expect("a key")).expect("a key");
    fs::write(&old, params.self_signed(&pair).expect("a certificate").pem()).expect("a file");

    let (missing, foreign) = (folder.path("none.pem"), other.path("server.key"));
    let cases: [(&[&str], String); 7] = [
        (&[&old, &key], format!("the certificate in {old} has expired on ")),
        (
            &[&certificate, &foreign],
            format!("the key in {foreign} does not belong to the certificate in {certificate}"),
        ),
        (&[&missing, &key], format!("cannot read {missing}: No such file or directory")),
        (&[&key, &key], format!("{key} has no certificate in PEM format")),
        (&[&certificate, &certificate], format!("{certificate} has no private key in PEM format")),
        (&[&certificate], "tls_certificate needs tls_key: the private key of the certificate".to_owned()),
        (&[&certificate, &key, &missing], format!("cannot read {missing}: No such file or directory")),
    ];
    for (files, message) in cases {
        let flags = ["--tls-certificate", "--tls-key", "--tls-client-ca"];
        let listen = ["--listen", "127.0.0.1:0", "--operations-listen", "127.0.0.1:0"];
        let files = flags.iter().zip(files).flat_map(|(flag, file)| [*flag, *file]);
        let arguments: Vec<&str> = listen.into_iter().chain(files).collect();
        assert_fails_with(&run("ursula-gateway", &arguments, &[]), 1, &message);
    }
    let only_key = run("ursula-gateway", &["--check", "--tls-key", &key], &[]);
    assert_fails_with(&only_key, 1, "tls_key needs tls_certificate");
}

#[test]
#[ignore = "slow"]
fn a_replaced_certificate_interrupts_no_request() {
    let (folder, new) = (Folder::new(), Folder::new());
    let server = folder.serve("");
    let mut open = server.connect();
    assert_eq!(open.request("PUT", STREAM, &[TEXT], "").status, 201);
    for name in ["server.pem", "server.key"] {
        fs::copy(new.path(name), folder.path(name)).expect("a copy");
    }
    let mut appends = 0;
    eventually("the new certificate", || {
        appends += 1;
        assert_eq!(open.request("POST", STREAM, &[TEXT], "x").status, 204, "the connection stays open");
        let http = Http::connect(&server.base_url);
        match http.encrypt(&new.client()) {
            Ok(mut http) => {
                assert_eq!(http.request("GET", "/health", &[], "").status, 200);
                Some(())
            }
            // Until the new files are read, the earlier certificate is served.
            Err(_) => {
                let mut http = Http::connect(&server.base_url).encrypt(&folder.client()).ok()?;
                assert_eq!(http.request("GET", "/health", &[], "").status, 200);
                None
            }
        }
    });
    let error = Http::connect(&server.base_url).encrypt(&folder.client()).expect_err("another authority");
    assert!(error.to_string().contains("UnknownIssuer"), "{error}");
    assert_eq!(open.request("GET", STREAM, &[], "").body.len(), appends);
    assert!(server.gateway_metrics().value(&format!("{FAILURES}{{reason=\"certificate_refused\"}}")) >= 1.0);
}

#[test]
fn client_certificates_can_be_required() {
    let (folder, other) = (Folder::new(), Folder::empty());
    folder.create(&["client", "laptop"]);
    other.create(&["client", "stranger"]);
    let server = folder.serve(&format!("tls_client_ca = '{}'\n", folder.path("client-ca.pem")));
    let request = |client: &TlsClient| {
        let mut http = Http::connect(&server.base_url).encrypt(client)?;
        http.try_send("GET /health HTTP/1.1\r\nHost: h\r\n\r\n")?;
        http.try_response(false).map(|response| response.status)
    };
    let with = |from: &Folder, name: &str| {
        let [certificate, key] =
            ["pem", "key"].map(|extension| PathBuf::from(from.path(&format!("{name}.{extension}"))));
        TlsClient::with_certificate(Path::new(&folder.path("ca.pem")), &certificate, &key)
    };
    assert_eq!(request(&with(&folder, "laptop")).expect("an answer"), 200);
    let error = request(&folder.client()).expect_err("no certificate");
    assert!(error.to_string().contains("CertificateRequired"), "{error}");
    let error = request(&with(&other, "stranger")).expect_err("another authority");
    assert!(error.to_string().contains("UnknownCA"), "{error}");
    // Its authority is known, but it is the certificate of a server.
    request(&with(&folder, "server")).expect_err("another purpose");
    assert_failures(&server, "client_certificate", 3.0);

    let list = ["stream", "ls", "--url", &server.base_url, "--ca", &folder.path("ca.pem")];
    let output = run("ursula", &list, &[]);
    assert_fails_with(&output, 1, "the gateway requires a certificate of the client: use --client-certificate");
    let (certificate, key) = (folder.path("laptop.pem"), folder.path("laptop.key"));
    let env = [("URSULA_CLIENT_CERTIFICATE", &*certificate), ("URSULA_CLIENT_KEY", &*key)];
    let output = run("ursula", &list, &env);
    assert!(output.status.success(), "{}", stderr(&output));
}

/// Sends `bytes` one by one until the server closes the connection.
fn trickle(http: &mut Http, bytes: impl IntoIterator<Item = u8>) {
    let mut bytes = bytes.into_iter();
    eventually("the end of the connection", || {
        let byte = bytes.next().expect("the connection ends before");
        http.try_send([byte]).err()
    });
}

#[test]
fn slow_clients_are_disconnected() {
    let folder = Folder::new();
    // One place for connections: each of these clients has to lose it before the next one is served.
    let server = folder.serve("header_timeout_ms = 300\nconnections_max = 1\n");
    let mut silent = Http::connect(&server.base_url);
    assert!(silent.read_to_end().is_ok_and(|rest| rest.is_empty()), "an end without an answer");
    assert_failures(&server, "timeout", 1.0);

    // The beginning of a handshake of 16 KiB.
    trickle(&mut Http::connect(&server.base_url), [22, 3, 1, 64, 0, 1].into_iter().chain([0].into_iter().cycle()));
    assert_failures(&server, "timeout", 2.0);

    let head = b"GET /health HTTP/1.1\r\nx: ".iter().copied().chain(std::iter::repeat(b'x'));
    trickle(&mut server.connect(), head);
    assert_eq!(server.request("GET", "/health", &[], "").status, 200);
    // The handshake of the last one was complete.
    assert_failures(&server, "timeout", 2.0);
}

#[test]
#[ignore = "slow"]
fn a_slow_handshake_makes_way_for_a_waiting_connection() {
    let folder = Folder::new();
    let server = folder.serve("header_timeout_ms = 3600000\nconnections_max = 1\n");
    let _silent = Http::connect(&server.base_url);
    assert_eq!(server.request("GET", "/health", &[], "").status, 200);
}

#[test]
fn a_client_that_does_not_read_is_disconnected() {
    let server = Folder::new().serve("write_timeout_ms = 300\n");
    let mut writer = server.connect();
    assert_eq!(writer.request("PUT", STREAM, &[TEXT], vec![b'x'; 15 << 20]).status, 201);
    let mut reader = server.connect();
    reader.send_request("GET", STREAM, &[], "");
    drop(writer);
    // The connection of the request for the metrics counts, too.
    let open = || server.gateway_metrics().value("ursula_gateway_connections");
    eventually("the reader to be disconnected", || (open() == 1.0).then_some(()));
    let error = reader.try_response(false).expect_err("only a part of it");
    assert!(matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset), "{error}");
}

#[test]
fn an_idle_connection_ends_with_a_notice() {
    let server = Folder::new().serve("idle_timeout_ms = 300\n");
    let mut http = server.connect();
    assert_eq!(http.request("GET", "/health", &[], "").status, 200);
    // Without the notice, this would be an error of the TLS library.
    assert_eq!(http.read_to_end().expect("close_notify"), b"");
}

#[test]
fn the_address_of_the_client_comes_before_the_handshake() {
    let folder = Folder::new();
    let server = folder.serve("trusted_proxies = ['127.0.0.0/8']\nproxy_protocol = true\nwithout_tokens = true\n");
    let mut http = Http::connect(&server.base_url);
    http.send("PROXY TCP4 203.0.113.9 10.0.0.1 49152 443\r\n");
    let mut http = http.encrypt(&folder.client()).expect("a handshake");
    let created = http.request("PUT", STREAM, &[TEXT, ("X-Forwarded-Proto", "http")], "");
    assert!(created.header("location").is_some_and(|url| url.starts_with("https://")), "no proxy, so no header");
    Http::connect(&server.base_url).encrypt(&folder.client()).expect_err("a trusted proxy sends the address");
    assert_eq!(server.gateway_metrics().value("ursula_gateway_proxy_header_missing_total"), 1.0);
}

#[test]
fn certificates_are_created_once_by_one_authority() {
    let folder = Folder::empty();
    let said = folder.create(&["server", "streams.example", "*.streams.example", "127.0.0.1", "::1"]);
    assert!(said.starts_with("created ca.key, ca.pem, server.key, server.pem in "), "{said}");
    let said = folder.create(&["cluster", "--days", "30"]);
    assert!(said.starts_with("created cluster.key, cluster.pem in "), "{said}");
    let year = |words: &str| said.split_once(words).and_then(|(_, date)| date[..4].parse::<u32>().ok()).expect(&said);
    assert!(year("its authority ca.pem until ") >= year("cluster.pem is valid until ") + 8, "{said}");
    for (name, mode) in [("ca.key", 0o600), ("server.key", 0o600), ("cluster.key", 0o600), ("ca.pem", 0o644)] {
        let permissions = fs::metadata(folder.path(name)).expect("a file").permissions();
        assert_eq!(permissions.mode() & 0o777, mode, "{name}");
    }

    let before = fs::read(folder.path("server.pem")).expect("a file");
    let again = folder.certificate(&["server", "localhost"]);
    assert_fails_with(&again, 1, "server.key exists already and is not overwritten: move it away, or choose another");
    assert_eq!(fs::read(folder.path("server.pem")).expect("a file"), before);
    fs::remove_file(folder.path("ca.key")).expect("the file is there");
    assert_fails_with(&folder.certificate(&["client", "laptop", "--days", "0"]), 2, "--days");
    assert_fails_with(&folder.certificate(&["cluster"]), 1, "ca.pem is there without ");
    for name in ["https://streams.example", "streams.example:443", "", "*", "a b"] {
        assert_fails_with(&folder.certificate(&["server", name]), 2, "use the host of a URL without scheme and port");
    }
}

#[test]
fn commands_trust_a_given_authority_and_explain_refusals() {
    let folder = Folder::new();
    let server = folder.serve("");
    let ca = folder.path("ca.pem");
    let ls = |url: &str, env: &[(&str, &str)]| run("ursula", &["stream", "ls", "--url", url], env);
    assert_eq!(server.request("PUT", "/v1/stream/a", &[TEXT], "").status, 201);
    let output = ls(&server.base_url, &[("URSULA_CA", &ca)]);
    assert_eq!((output.status.code(), &*output.stdout), (Some(0), &b"a\n"[..]), "{}", stderr(&output));

    assert_fails_with(
        &ls(&server.base_url, &[]),
        1,
        "name the file of the authority, such as ca.pem, with --ca or URSULA_CA",
    );
    let by_name = server.base_url.replace("127.0.0.1", "localhost");
    assert_fails_with(&ls(&by_name, &[("URSULA_CA", &ca)]), 1, "use a name of the certificate in the URL");
    let plain = server.base_url.replace("https://", "http://");
    assert_fails_with(&ls(&plain, &[]), 1, "use https:// instead of http:// in the URL (https_required)");
    let operations = format!("https://{}", address_of(&server.gateway_metrics_url).0);
    assert_fails_with(
        &ls(&operations, &[("URSULA_CA", &ca)]),
        1,
        "the server does not use TLS: use http:// in the URL",
    );
    assert_fails_with(&ls(&server.base_url, &[("URSULA_CA", "none.pem")]), 1, "cannot read none.pem");

    let lines = ["stream", "append", "a", "--lines", "--file", &ca, "--url", &server.base_url, "--ca", &ca];
    let output = run("ursula", &lines, &[]);
    assert!(output.status.success(), "over HTTP/2: {}", stderr(&output));
    let load = ["--streams", "2", "--connections", "2", "--warmup", "0s", "--duration", "100ms", "--output", "json"];
    let bench = [&["bench", "append", "--url", &*server.base_url, "--ca", &*ca], &load[..]].concat();
    let output = run("ursula", &bench, &[]);
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("a report");
    assert!(report["appends"].as_u64() > Some(0) && report["errors"] == serde_json::json!({}), "{report}");
}

#[test]
#[ignore = "slow"]
fn a_process_for_development_keeps_its_certificate() {
    let folder = Folder::empty();
    let dir = folder.path("data");
    let flags = ["--tls", "--data-dir", &*dir];
    let certificate = || fs::read(folder.path("data/tls/server.pem")).expect("a certificate");
    let first = {
        let server = Server::dev_with(&flags);
        assert_eq!(server.request("PUT", STREAM, &[TEXT], "kept").status, 201);
        certificate()
    };
    assert!(!Path::new(&folder.path("data/tls/ca.key")).exists(), "browsers can trust the authority");
    let server = Server::dev_with(&flags);
    assert_eq!(server.request("GET", STREAM, &[], "").text(), "kept");
    assert!(certificate() == first);
}
