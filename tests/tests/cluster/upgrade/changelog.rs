//! The upgrade steps of the changelog, on a cluster with access tokens and TLS. Commands of the last release write and follow
//! streams all the time, because servers upgrade before their clients.

use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Command};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use serde_json::json;
use tempfile::TempDir;
use ursula_common::FeatureLevel;
use ursula_tests::{
    Authority, Cluster, Http, Link, Member, Options, Process, Proxy, Release, Response, TlsClient, eventually,
    old_release,
};

use super::JSON;
use super::releases::restart_with;
use crate::security::access::{key_set, sign};

const RUNS: usize = 8;
/// Between the messages of a run.
const PACE: Duration = Duration::from_millis(25);

#[test]
#[ignore = "builds a release"]
fn nightly_the_steps_of_the_changelog_keep_a_secured_cluster_serving() {
    let mut site = Site::start();
    let grant = json!({ "bucket": "default", "permissions": ["create", "append", "read"] });
    let unconfirmed = sign(grant.clone());
    assert_eq!(site.request("PUT", "before", &unconfirmed).status, 201);

    // The backend confirms its wide grants, while the last release still runs.
    let mut claims = grant;
    claims["whole_buckets"] = json!(["default"]);
    let token = sign(claims);
    let runs: Vec<Run> = (0..RUNS).map(|number| Run::start(&site, &format!("run/{number}"), &token)).collect();

    site.roll_out(Release::Current, &runs);
    let refused = site.request("GET", "before", &unconfirmed);
    assert!(refused.status == 401 && refused.text().contains("whole_buckets"), "{}", refused.text());
    assert_eq!(site.cluster.feature_level(), Ok(4));

    site.roll_out(Release::Earlier, &runs);
    site.roll_out(Release::Current, &runs);

    site.cluster.remove_node_flag("--feature-level-max");
    site.roll_out(Release::Current, &runs);
    eventually("the new level", || (site.cluster.feature_level() == Ok(FeatureLevel::LATEST.0.into())).then_some(()));
    runs.iter().for_each(Run::await_progress);

    for run in runs {
        run.finish(&site, &token);
    }
}

#[test]
#[ignore = "builds a release"]
fn nightly_the_level_rises_only_after_the_last_gateway() {
    let mut site = Site::start();
    let token =
        sign(json!({ "bucket": "default", "permissions": ["create", "append", "read"], "whole_buckets": "default" }));
    let runs = [Run::start(&site, "run", &token)];

    site.cluster.remove_node_flag("--feature-level-max");
    for member in site.cluster.members() {
        assert_eq!(site.cluster.feature_level(), Ok(4), "before {member}");
        site.restart(member, Release::Current);
        // Longer than the meta group needs to raise the level.
        (0..20).for_each(|_| runs[0].await_progress());
    }

    eventually("the new level", || (site.cluster.feature_level() == Ok(FeatureLevel::LATEST.0.into())).then_some(()));
    runs.into_iter().for_each(|run| run.finish(&site, &token));
}

/// A cluster behind a load balancer.
struct Site {
    cluster: Cluster,
    balancer: Proxy,
    authority: Authority,
    earlier: PathBuf,
    _keys: TempDir,
}

impl Site {
    fn start() -> Site {
        let (authority, keys, earlier) = (Authority::new(), TempDir::new().expect("a folder"), old_release(None));
        let server = authority.sign("server", "127.0.0.1", -1..30);
        let key_file = keys.path().join("keys.json");
        std::fs::write(&key_file, key_set()).expect("a file");

        let files =
            [("--tls-certificate", &server.certificate), ("--tls-key", &server.key), ("--token-keys", &key_file)];
        let gateway_flags = files.iter().flat_map(|(flag, file)| [flag.to_string(), text(file)]).collect();
        let node_flags = ["--feature-level-max", "4"].map(str::to_owned).into();
        let options = Options { earlier: Some(earlier.clone()), gateway_flags, node_flags, ..Options::default() };

        let mut cluster = Cluster::start(options);
        for member in cluster.members() {
            cluster.set_tls(member, "required");
        }
        restart_with(&mut cluster, Release::Earlier);

        let link = Arc::<Link>::default();
        let balancer = Proxy::start(move |_| Some(link.clone()));
        let site = Site { cluster, balancer, authority, earlier, _keys: keys };
        site.balance();
        site
    }

    fn balance(&self) {
        let gateways = self.cluster.gateways().into_iter().flatten();
        let addresses: Vec<SocketAddr> = gateways.map(|address| address.parse().expect("an address")).collect();

        self.balancer.lead_to(&addresses);
    }

    /// Upgrades the nodes and then the gateways, or goes back in the opposite order. Each mix of releases must serve.
    fn roll_out(&mut self, release: Release, runs: &[Run]) {
        let mut members = self.cluster.members();
        if release == Release::Earlier {
            members.reverse();
        }

        for member in members {
            self.restart(member, release);
            runs.iter().for_each(Run::await_progress);
        }
    }

    fn restart(&mut self, member: Member, release: Release) {
        self.operate("drain", member);
        self.cluster.stop(member);
        self.balance();

        self.cluster.set_release(member, release);
        self.cluster.start_member(member);
        self.cluster.wait_until_ready();
        self.operate("undrain", member);
        self.balance();
    }

    fn operate(&self, verb: &str, member: Member) {
        if let Member::Node(node) = member {
            eventually(&format!("{verb} of {member}"), || {
                self.cluster.command(&[verb, &node.to_string()], node % 3 + 1)
            });
        }
    }

    fn request(&self, method: &str, stream: &str, token: &str) -> Response {
        let plain = Http::connect(&format!("http://{}", self.balancer.address()));
        let mut http = plain.encrypt(&TlsClient::trusting(&self.authority.ca())).expect("a handshake");

        http.request(method, &format!("/default/{stream}"), &[JSON, ("Authorization", &format!("Bearer {token}"))], "")
    }

    /// `ursula stream` of the last release.
    fn command(&self, words: &[&str], token: &str) -> Command {
        let mut command = Command::new(self.earlier.join("ursula"));
        command.arg("stream").args(words);
        command.args(["--url", &format!("https://{}", self.balancer.address())]);
        command.args(["--ca", &text(&self.authority.ca()), "--token", token]);
        command
    }
}

/// A stream with a writer of the numbers from 0 on, and a live reader.
struct Run {
    name: String,
    writer: Process,
    reader: Process,
    is_finished: Arc<AtomicBool>,
    /// Returns the count of the messages.
    source: JoinHandle<usize>,
}

impl Run {
    #[expect(clippy::disallowed_methods, reason = "the commands run in real time")]
    fn start(site: &Site, name: &str, token: &str) -> Run {
        assert_eq!(site.request("PUT", name, token).status, 201);
        let reader = Process::spawn("a reader", site.command(&["tail", name, "--offset", "-1"], token));
        let (writer, input) = Process::spawn_with_input("a writer", site.command(&["append", name, "--lines"], token));

        let is_finished = Arc::<AtomicBool>::default();
        let stop = is_finished.clone();
        let source = thread::spawn(move || count_up(input, &stop));

        Run { name: name.to_owned(), writer, reader, is_finished, source }
    }

    fn received(&self) -> Vec<usize> {
        self.reader.output().lines().filter_map(|line| line.parse().ok()).collect()
    }

    fn await_progress(&self) {
        let before = self.received().len();

        eventually(&format!("new messages in {}", self.name), || (self.received().len() > before + 3).then_some(()));
    }

    fn finish(self, site: &Site, token: &str) {
        self.is_finished.store(true, Ordering::Relaxed);
        assert!(self.writer.wait().success(), "{}", self.writer.output());
        let stored: Vec<usize> = serde_json::from_slice(&site.request("GET", &self.name, token).body).expect("numbers");

        eventually("the last message", || (self.received().last() == stored.last()).then_some(()));
        assert_eq!(self.received(), stored, "what the reader of {} got", self.name);

        let written: Vec<usize> = (0..self.source.join().expect("no panic")).collect();
        assert_eq!(stored, written, "what {} has", self.name);
    }
}

fn count_up(mut input: ChildStdin, stop: &AtomicBool) -> usize {
    let mut count = 0;
    while !stop.load(Ordering::Relaxed) && writeln!(input, "{count}").is_ok() {
        count += 1;
        thread::sleep(PACE);
    }
    count
}

fn text(path: &Path) -> String {
    path.display().to_string()
}
