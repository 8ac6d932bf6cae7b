//! Servers on old copies of their data directories, and stores with two histories.

use super::new_directory::quoted;
use super::*;

const STORE: &str = "--store s3://streams/dev";
const ORDERS: &str = "/default/orders";
const AHEAD: &str = "the object store is ahead of the data directory";

impl Machine {
    /// Starts the server, sends requests of texts, and stops it.
    fn session(&self, requests: &[(&str, &str, &str)]) {
        let dev = self.dev(STORE);
        let mut http = dev.connect();
        for (method, path, body) in requests {
            accepted(&mut http, method, path, &[TEXT], body);
        }
        dev.stop();
    }

    /// Leaves a server with the order `a`, and a copy of its directory.
    fn with_copy() -> Machine {
        let machine = Machine::new();
        machine.session(&[("PUT", ORDERS, "a")]);
        tree::copy(&machine.data(), &machine.folder.path().join("copy"));
        machine
    }

    fn put_copy_back(&self) {
        fs::remove_dir_all(self.data()).expect("removed");
        tree::copy(&self.folder.path().join("copy"), &self.data());
    }

    fn store(&self) -> Tree {
        Tree::of(&self.s3.folder("dev"))
    }

    /// The error with which the server refuses to start.
    fn refusal(&self) -> String {
        let server = self.spawn(&format!("ursula dev --data-dir data {STORE}"));
        assert_eq!(server.wait().code(), Some(1), "{}", server.output());
        assert!(!server.output().contains("serves streams"), "{}", server.output());
        server.line_with(AHEAD)
    }

    /// Restores the store with these flags, and reads a stream.
    fn restored(&self, flags: &str, path: &str) -> Result<String, String> {
        self.run(&self.with_s3(&format!("ursula restore --from s3://streams/dev --to-data-dir restored {flags}")))?;
        let dev = self.serve("ursula dev --data-dir restored");
        let response = dev.connect().request("GET", path, &[], "");
        dev.stop();

        fs::remove_dir_all(self.folder.path().join("restored")).expect("removed");
        Ok(if response.status == 200 { response.text() } else { String::new() })
    }

    fn verify(&self) -> Result<String, String> {
        self.run(&self.with_s3("ursula backup verify --from s3://streams/dev"))
    }

    /// Runs `work`, and then takes the new objects out of the store. Returns them.
    fn hide_objects_of(&self, work: impl FnOnce()) -> Vec<(PathBuf, Vec<u8>)> {
        let before = self.s3.objects();
        work();

        let take = |path: PathBuf| {
            let content = fs::read(&path).expect("an object");
            fs::remove_file(&path).expect("removed");
            (path, content)
        };
        self.s3.objects().into_iter().filter(|path| !before.contains(path)).map(take).collect()
    }
}

fn put_back(objects: Vec<(PathBuf, Vec<u8>)>) {
    objects.into_iter().for_each(|(path, content)| fs::write(path, content).expect("an object"));
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn an_old_copy_does_not_start_and_its_advice_restores_everything() {
    let machine = Machine::with_copy();
    machine.session(&[("POST", ORDERS, "b")]);
    machine.put_copy_back();

    // One pack ahead, as after a crash. The first attempt must not make the second one succeed.
    let before = machine.store();
    let [_, error] = [machine.refusal(), machine.refusal()];
    assert!(machine.store() == before, "a refused server has changed the store");

    let line = quoted(&error, "ursula restore").replace("NEW_DIRECTORY", "restored");
    let said = machine.run(&line.replace("NEW_STORE", "s3://streams/new")).expect("a restore");
    let dev = machine.serve(quoted(&said, "ursula dev"));
    assert_eq!(read(&mut dev.connect(), ORDERS), "ab");
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn an_old_copy_that_lacks_only_a_deletion_does_not_start() {
    let machine = Machine::with_copy();
    machine.session(&[("DELETE", ORDERS, "")]);
    machine.put_copy_back();
    machine.refusal();
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn an_old_copy_that_served_without_its_store_ends_and_keeps_both_histories() {
    let machine = Machine::with_copy();
    machine.session(&[("POST", ORDERS, "b")]);
    machine.put_copy_back();
    let before = machine.store();

    // It has then made more changes than the store knows of.
    machine.s3.faults().plan(&[Fault::Away], 1);
    let dev = machine.dev(STORE);
    for _ in 0..20 {
        accepted(&mut dev.connect(), "POST", ORDERS, &[TEXT], "x");
    }
    machine.s3.faults().plan(&[], 1);
    assert_eq!(dev.process.wait().code(), Some(1), "{}", dev.process.output());
    dev.process.line_with(AHEAD);

    assert!(machine.refusal().contains("`--store none`"));
    assert!(machine.store() == before, "a refused server has changed the store");
    assert_eq!(machine.restored("", ORDERS), Ok("ab".to_owned()));

    let dev = machine.dev("--store none");
    let export = format!("ursula stream export --prefix orders --url {}", dev.url);
    let exported = machine.run(&export).expect("an export");
    assert_eq!(exported.matches("\"x\"").count(), 20, "{exported}");
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn an_upload_that_a_crash_left_uncommitted_is_no_second_history() {
    let machine = Machine::new();
    machine.session(&[("PUT", ORDERS, "a")]);

    let dev = machine.dev(STORE);
    accepted(&mut dev.connect(), "POST", ORDERS, &[TEXT], "b");
    accepted(&mut dev.connect(), "PUT", "/default/new", &[TEXT], "only in the upload");

    // The stop begins the uploads.
    machine.s3.faults().plan(&[Fault::UnansweredPut], 1);
    dev.process.terminate();
    let is_uploaded = || !Matches::of("only in the upload", &machine.s3.folder("dev")).is_empty();
    eventually("an upload", || is_uploaded().then_some(()));
    dev.process.kill();
    machine.s3.faults().plan(&[], 1);

    machine.session(&[("POST", ORDERS, "c"), ("DELETE", "/default/new", "")]);
    assert!(machine.verify().expect("one history").contains("no damage"));
    assert_eq!(machine.restored("", ORDERS), Ok("abc".to_owned()));
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn two_histories_are_reported_and_each_can_be_restored() {
    // The sessions of the earlier history and of the later one, which an earlier release would have stored.
    for (earlier, later) in [(1, 1), (3, 1), (1, 3)] {
        let machine = Machine::with_copy();
        let hidden = machine.hide_objects_of(|| (0..earlier).for_each(|_| machine.session(&[("POST", ORDERS, "b")])));
        machine.put_copy_back();
        (0..later).for_each(|_| machine.session(&[("POST", ORDERS, "x")]));
        put_back(hidden);

        for said in [machine.verify(), machine.restored("", ORDERS)] {
            let said = said.expect_err("two histories");
            assert!(said.contains("has two histories") && said.contains("--history earlier"), "{said}");
        }
        assert_eq!(machine.restored("--history earlier", ORDERS), Ok(format!("a{}", "b".repeat(earlier))));
        assert_eq!(machine.restored("--history later", ORDERS), Ok(format!("a{}", "x".repeat(later))));
    }
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn two_histories_are_reported_if_they_have_changed_other_streams() {
    let machine = Machine::with_copy();
    let hidden = machine.hide_objects_of(|| machine.session(&[("POST", ORDERS, "b")]));
    machine.put_copy_back();

    // More changes than the earlier history has, so that a restore would prefer this one.
    let paths: Vec<String> = (0..20).map(busy).collect();
    machine.session(&Vec::from_iter(paths.iter().map(|path| ("PUT", path.as_str(), "x"))));
    put_back(hidden);

    assert!(machine.verify().expect_err("two histories").contains("has two histories"));
    assert_eq!(machine.restored("--history earlier", ORDERS), Ok("ab".to_owned()));
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_cluster_on_old_copies_accepts_no_write_and_leaves_its_store_alone() {
    let s3 = S3::start();
    let mut cluster = Cluster::start(options(&s3, OLD, 3, "1", "100"));
    let nodes = [1, 2, 3].map(Member::Node);
    let append = |cluster: &Cluster, method, text| {
        accepted(&mut connect(cluster, 0), method, ORDERS, &[TEXT], text);
        cluster.wait_until_offloaded();
    };

    append(&cluster, "PUT", "a");
    cluster.kill_all(&nodes);
    (1..=3).for_each(|node| cluster.copy_data(node));
    cluster.start_members(&nodes);
    cluster.wait_until_ready();
    append(&cluster, "POST", "b");
    cluster.kill_all(&nodes);

    (1..=3).for_each(|node| cluster.put_copy_back(node));
    let before = Tree::of(&s3.folder(OLD).join("packs/00000001"));
    cluster.start_members(&nodes);
    assert!(connect(&cluster, 0).request("POST", ORDERS, &[TEXT], "x").status >= 400);

    let has_ended = |node: &&Member| {
        cluster.process(**node).is_some_and(|it| it.try_wait().is_some() && it.output().contains(AHEAD))
    };
    eventually("the end of a majority", || (nodes.iter().filter(has_ended).count() >= 2).then_some(()));
    assert!(Tree::of(&s3.folder(OLD).join("packs/00000001")) == before, "the cluster has changed the store");
}
