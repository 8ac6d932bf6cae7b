//! Tests that need the machine for themselves: the official suites against each deployment (see `js/README.md`), and the
//! fan-out of one stream to many readers.

mod fanout;
mod isolated;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use tempfile::TempDir;
use ursula_tests::{Cluster, Member, Options, Proxy, Server, program};

/// Tests of each suite, without the optional ones of subscriptions. A suite that grows or shrinks must be looked at.
const CONFORMANCE: usize = 332;
const CLIENT: usize = 26;
const YJS: usize = 8;

/// Matches every test name.
const ALL: &str = "";

/// The suite takes it as a bound, and the servers under test answer sooner.
const LONG_POLL_TIMEOUT_MS: &str = "5000";

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("js")
}

/// Tests of this program hold this lock, because `cargo test` runs them in parallel.
fn turn() -> File {
    let lock = File::create(Path::new(env!("CARGO_TARGET_TMPDIR")).join("official.lock")).expect("a lock file");
    lock.lock().expect("the lock of the official suites");
    lock
}

/// Installs the packages unless those of the lock file are installed.
fn install() {
    let wanted = fs::read(folder().join("package-lock.json")).expect("the lock file of npm");
    let installed = folder().join("node_modules/.installed");
    if fs::read(&installed).ok() != Some(wanted.clone()) {
        let output = run(Command::new("npm").arg("ci"));
        assert!(output.status.success(), "npm ci failed:\n{}", text(&output));
        fs::write(&installed, wanted).expect("a note of what is installed");
    }
}

fn run(command: &mut Command) -> Output {
    let name = format!("{command:?}");
    command.current_dir(folder()).output().unwrap_or_else(|error| panic!("{name}: {error}; node and npm are needed"))
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned()
}

/// The server under test.
#[derive(Clone, Copy)]
struct Target<'a> {
    base_url: &'a str,
    /// Sent with each request, unless it is empty.
    token: &'a str,
    /// Whether the suite includes its optional tests of subscriptions.
    has_subscriptions: bool,
}

impl<'a> From<&'a String> for Target<'a> {
    fn from(base_url: &'a String) -> Target<'a> {
        Target { base_url, token: "", has_subscriptions: false }
    }
}

/// Runs a suite, checks its count of tests, and leaves the count in a file for `.ci/run`.
fn suite<'a>(deployment: &str, target: impl Into<Target<'a>>, project: &str, root: &str, count: usize) {
    filtered_suite(deployment, target.into(), project, root, ALL, count);
}

/// The same for tests whose names match a pattern.
fn filtered_suite(deployment: &str, target: Target<'_>, project: &str, root: &str, pattern: &str, count: usize) {
    install();
    let name = format!("{project}{}-{deployment}", root.replace('/', "-"));
    let output = run_suite(&name, target, project, root, pattern);
    let stdout = String::from_utf8_lossy(&output.stdout);
    let (counted, wanted) = (stdout.lines().last().unwrap_or_default(), format!("{count} passed, 0 failed"));
    fs::write(reports().join(format!("{name}.count")), format!("{counted}\n")).expect("a report");
    assert!(counted == wanted && output.status.success(), "{name}: {counted} instead of {wanted}\n{}", text(&output));
}

fn reports() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("official")
}

fn run_suite(name: &str, target: Target<'_>, project: &str, root: &str, pattern: &str) -> Output {
    fs::create_dir_all(reports()).expect("a folder for reports");
    let mut vitest = Command::new("npx");
    vitest
        .args(["--no-install", "vitest", "run", "--project", project, "--testNamePattern", pattern])
        .env("BASE_URL", target.base_url)
        .env("TOKEN", target.token)
        .env("STREAM_ROOT", root)
        .env("LONG_POLL_TIMEOUT_MS", LONG_POLL_TIMEOUT_MS)
        .env("REPORT", reports().join(format!("{name}.json")))
        .env("NO_COLOR", "1")
        .env("SUBSCRIPTIONS", if target.has_subscriptions { "1" } else { "" });
    run(&mut vitest)
}

const ROOT: &str = "/v1/stream";

#[test]
#[ignore = "nightly"]
fn nightly_conformance_of_two_processes() {
    let _turn = turn();
    suite("tiers", &Server::tiers().base_url, "conformance", ROOT, CONFORMANCE);
}

/// A copy of the suite with another root: the suite itself knows no buckets.
#[test]
#[ignore = "nightly"]
fn nightly_conformance_of_a_bucket() {
    let _turn = turn();
    suite("tiers", &Server::tiers().base_url, "conformance", "/bkt1", CONFORMANCE);
}

#[test]
#[ignore = "needs Node"]
fn client_with_one_process() {
    let _turn = turn();
    suite("dev", &Server::dev().base_url, "client", ROOT, CLIENT);
}

#[test]
#[ignore = "nightly"]
fn nightly_client_with_a_bucket_of_two_processes() {
    let _turn = turn();
    suite("tiers", &Server::tiers().base_url, "client", "/bkt1", CLIENT);
}

#[test]
#[ignore = "needs Node"]
fn yjs_with_one_process() {
    let _turn = turn();
    suite("dev", &Server::dev().base_url, "yjs", ROOT, YJS);
}

#[test]
#[ignore = "nightly"]
fn nightly_yjs_with_two_processes() {
    let _turn = turn();
    suite("tiers", &Server::tiers().base_url, "yjs", ROOT, YJS);
}

/// The files of a key, and a token that permits everything.
struct Access {
    folder: TempDir,
    token: String,
}

impl Access {
    fn new() -> Access {
        let folder = tempfile::tempdir().expect("a folder");
        let ursula = |arguments: &[&str]| {
            let output = run(Command::new(program("ursula")).arg("token").args(arguments));
            assert!(output.status.success(), "{}", text(&output));
            String::from_utf8(output.stdout).expect("text").trim_end().to_owned()
        };
        let path = |name: &str| folder.path().join(name).to_str().expect("a path of text").to_owned();
        ursula(&["key", &path("key")]);
        let all = "create,append,read,delete,manage";
        let token = ursula(&["create", "--key", &path("key.pem"), "--allow", all]);
        Access { folder, token }
    }

    fn target<'a>(&'a self, base_url: &'a str) -> Target<'a> {
        Target { base_url, token: &self.token, has_subscriptions: false }
    }
}

/// Three nodes and two gateways that need a token, behind a proxy that distributes connections to the gateways in turn.
/// `settings` are lines of the configuration file of the gateways.
fn cluster(access: &Access, settings: &str) -> (Cluster, Proxy) {
    let link = Arc::default();
    let front = Proxy::start(move |_| Some(Arc::clone(&link)));
    let [keys, config] = ["key.json", "gateway.toml"].map(|name| access.folder.path().join(name).display().to_string());
    fs::write(&config, format!("public_url = \"{}\"\n{settings}", base_url(&front))).expect("a file");
    let gateway_flags = ["--long-poll-timeout-ms", "1000", "--token-keys", &keys, "--config", &config];
    let cluster =
        Cluster::start(Options { gateway_flags: gateway_flags.map(str::to_owned).into(), ..Options::default() });
    let gateways = cluster.gateways().into_iter().flatten().map(|address| address.parse().expect("an address"));
    front.lead_to(&gateways.collect::<Vec<_>>());
    (cluster, front)
}

fn base_url(front: &Proxy) -> String {
    format!("http://{}", front.address())
}

/// Excludes tests that let streams expire within one or two seconds, and give a request half a second: a leader election
/// takes longer. A cluster without faults passes them.
const WITHOUT_DEADLINES: &str = "^(?!.*(TTL Expiration Behavior|Fork - TTL and Expiry))";
const DEADLINES: usize = 23;
/// Between two kills.
const KILL_EVERY: Duration = Duration::from_secs(10);
/// How long a killed node is down.
const DOWN: Duration = Duration::from_secs(2);

#[test]
#[ignore = "nightly"]
fn nightly_conformance_of_a_cluster_whose_leaders_are_killed() {
    let _turn = turn();
    let access = Access::new();
    let (mut cluster, front) = cluster(&access, "");
    let base_url = base_url(&front);
    thread::scope(|scope| {
        let run = scope.spawn(|| {
            filtered_suite(
                "kills",
                access.target(&base_url),
                "conformance",
                ROOT,
                WITHOUT_DEADLINES,
                CONFORMANCE - DEADLINES,
            )
        });
        // In this thread, because processes end with the thread that started them.
        while !run.is_finished() {
            if let Some(node) = cluster.leader() {
                cluster.kill(Member::Node(node));
                thread::sleep(DOWN);
                cluster.start_member(Member::Node(node));
            }
            thread::sleep(KILL_EVERY - DOWN);
        }
        run.join().expect("the suite passes");
    });
}
