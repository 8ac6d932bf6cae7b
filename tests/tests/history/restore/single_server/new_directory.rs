//! Restores `ursula dev` into a new directory, with the commands of the manual and those in its errors.

use super::*;

const GUIDE: &str = "docs/operate/single-server.md";
/// Enough for tables in files.
const RUNS: usize = 600;
/// The run whose record is damaged, and a text that only this record has.
const VICTIM: &str = "/default/old/300";
const IN_VICTIM: &[u8] = br#""user":"u300""#;

impl Machine {
    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// The restore of the guide, from `data/store` into `restored`.
    fn restore_in_guide(&self) -> String {
        let line = example(GUIDE, "$PWD/data/store").replace('"', "");
        line.trim().replace("$PWD", &self.folder.path().display().to_string())
    }

    /// Runs a restore, and starts the server as its output says.
    fn restore_and_serve(&self, line: &str) -> Dev {
        let said = self.run(line).expect("a restore");
        assert!(said.contains("has the data up to 20") && said.contains("later appends are missing"), "{said}");
        self.serve(quoted(&said, "ursula dev"))
    }

    /// Does what an error says, and checks that the server has the runs and accepts writes.
    fn follow(&self, error: &str, new_store: &str) {
        let line = quoted(error, "ursula restore").replace("NEW_DIRECTORY", "restored").replace("NEW_STORE", new_store);
        assert!(!error.contains("ursula cluster"), "{error}");
        let dev = self.restore_and_serve(&line);
        assert_has_runs(&mut dev.connect());
        dev.stop();
        fs::remove_dir_all(self.path("restored")).expect("removed");
    }

    /// The error with which the server ends.
    fn failed_start(&self, flags: &str) -> String {
        let server = self.spawn(&format!("ursula dev {flags}"));
        assert_eq!(server.wait().code(), Some(1), "{}", server.output());
        server.line_with("error: ")
    }

    /// Leaves a stopped server with finished runs.
    fn write_runs(&self, flags: &str) {
        let dev = self.dev(flags);
        let line = |run| {
            let create = json!({ "attributes": { "user": format!("u{run}"), "title": "t".repeat(500) } });
            json!({ "stream": format!("old/{run}"), "data": run, "create": create }).to_string() + "\n"
        };
        let mut http = dev.connect();
        wait_for_level(&mut http);
        let lines: String = (0..RUNS).map(line).collect();
        accepted(&mut http, "POST", "/default/__ds/append", &[("Content-Type", "application/x-ndjson")], &lines);

        // The tick that sets this gauge also begins the maintenance, which reads all streams once. In a later run, that
        // entry could follow the last checkpoint, and a start would need the record of the victim.
        let banner = dev.process.line_with("Metrics: ");
        let url = banner.rsplit(' ').find(|word| word.starts_with("http")).expect("a URL");
        eventually("a tick", || (Metrics::fetch(url).value("ursula_node_streams") > RUNS as f64).then_some(()));
        dev.stop();
    }

    /// The files in a folder of the data directory.
    fn files(&self, folder: &str) -> Vec<PathBuf> {
        fs::read_dir(self.data().join(folder)).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
    }

    /// Flips a bit in each copy of the record of the victim in a folder.
    fn damage_victim(&self, folder: &str) {
        let mut copies = 0;
        for file in self.files(folder) {
            let bytes = fs::read(&file).expect("a file");
            if let Some(at) = bytes.windows(IN_VICTIM.len()).position(|window| window == IN_VICTIM) {
                tree::flip(&file, at as u64, 0);
                copies += 1;
            }
        }
        assert!(copies > 0, "{folder} lacks the record");
    }

    /// Runs the server until both groups have new checkpoints, so that only tables have the runs.
    fn checkpoint(&self) {
        let dev = self.dev("");
        let mut http = dev.connect();
        let contents = || {
            let files = self.files("checkpoints").into_iter().filter(|file| file.extension().is_none());
            files.filter_map(|file| fs::read(file).ok()).collect::<Vec<_>>()
        };
        let before = contents();
        eventually("checkpoints", || {
            for number in 0..8 {
                accepted(&mut http, "PUT", &busy(number), &[TEXT], "");
                accepted(&mut http, "POST", &busy(number), &[TEXT], &"x".repeat(10_000));
            }
            (contents().iter().filter(|content| !before.contains(content)).count() >= 2).then_some(())
        });
        dev.stop();
    }
}

/// The text between backticks that begins with `start`.
#[track_caller]
pub(super) fn quoted<'a>(text: &'a str, start: &str) -> &'a str {
    text.split('`').find(|part| part.starts_with(start)).unwrap_or_else(|| panic!("no `{start}` in: {text}"))
}

fn wait_for_level(http: &mut Http) {
    let attributes = [("Stream-Attributes", "{}")];
    eventually("a feature level", || {
        (http.request("PUT", "/default/first", &attributes, "").status < 300).then_some(())
    });
}

fn assert_has_runs(http: &mut Http) {
    for run in (0..RUNS).step_by(50) {
        let path = format!("/default/old/{run}");
        accepted(http, "POST", &path, &[JSON], "0");
        assert_eq!(read(http, &path), format!("[{run},0]"));
    }
    accepted(http, "DELETE", VICTIM, &[], "");
}

#[test]
#[ignore = "slow"]
fn clients_continue_after_a_restore_unless_they_have_read_lost_events() {
    let machine = Machine::new();
    let contents = |dev: &Dev| {
        let content = |number| Some(dev.connect().request("GET", &busy(number), &[], "")).filter(|it| it.status == 200);
        (0..RANDOM).map(|number| content(number).map(|response| response.text())).collect::<Vec<_>>()
    };
    let dev = machine.dev("");
    write_first_part(&machine, &dev);
    let kept_offset = write_second_part(&dev);
    let before = contents(&dev);
    dev.stop();
    tree::copy(&machine.data().join("store"), &machine.path("copy"));
    let dev = machine.dev("");
    let lost_offset = next_offset(&produce(&mut dev.connect(), 3));
    dev.stop();

    let dev = machine.restore_and_serve(&machine.restore_in_guide().replace("data/store", "copy"));
    assert_eq!(contents(&dev), before);
    let mut http = dev.connect();
    assert_eq!([2, 3].map(|seq| produce(&mut http, seq).status), [204, 200], "the producer continues");
    assert!(http.request("GET", &format!("{RUN}?offset={lost_offset}"), &[], "").has_code("offset_gone"));
    let new = r#"[{"model":"a","tokens":2},{"model":"a","tokens":3}]"#;
    assert_eq!(accepted(&mut http, "GET", &format!("{RUN}?offset={kept_offset}"), &[], "").text(), new);
    assert_eq!(work(&mut http), new);
    accepted(&mut http, "POST", "/shop/__ds/undelete/kept", &[], "");
    assert!(http.request("PUT", "/shop/third", &[TEXT], "").has_code("quota_exceeded"));
}

#[test]
#[ignore = "slow"]
fn two_restores_keep_the_default_lifetime_and_give_it_to_no_restored_stream() {
    let machine = Machine::new();
    let dev = machine.dev("");
    let mut http = dev.connect();
    wait_for_level(&mut http);
    accepted(&mut http, "PUT", "/traces", &[], "");
    accepted(&mut http, "PUT", "/traces/earlier", &[], "");
    accepted(&mut http, "PATCH", "/traces", &[("Bucket-Default-TTL", "5000")], "");
    accepted(&mut http, "PUT", "/traces/exempt", &[("Stream-TTL", "none")], "");
    accepted(&mut http, "PUT", "/traces/mortal", &[], "");
    dev.stop();

    machine.run(&machine.restore_in_guide().replace("restored", "first")).expect("a restore");
    let dev = machine.restore_and_serve(&machine.restore_in_guide().replace("data/store", "first/store"));
    let mut http = dev.connect();
    assert_eq!(http.request("PUT", "/traces/mortal", &[], "").status, 200, "a repeated creation matches");
    accepted(&mut http, "PUT", "/traces/new", &[], "");
    for (name, ttl) in [("earlier", None), ("exempt", None), ("mortal", Some("5000")), ("new", Some("5000"))] {
        assert_eq!(
            accepted(&mut http, "HEAD", &format!("/traces/{name}"), &[], "").header("stream-ttl"),
            ttl,
            "{name}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn a_refusal_and_a_dry_run_change_nothing() {
    let machine = Machine::new();
    machine.dev("").stop();
    let dev = machine.dev("");
    accepted(&mut dev.connect(), "PUT", &busy(0), &[TEXT], "a");
    dev.process.kill();
    let before = Tree::of(machine.folder.path());
    let line = machine.restore_in_guide();
    let with_store = |folder| format!("{line} --store file://{}", machine.path(folder).display());
    let refusals = [
        (line.replace("restored", "data"), "is not empty"),
        (line.replace("restored", "."), "is not empty"),
        (line.replace("restored", "data/lock"), "cannot restore into"),
        (line.replace("data/store", "data/log"), "has no data"),
        (with_store("data/store"), "name an unused store"),
        (with_store("restored/store"), "omit --store"),
        (format!("{line} --store none"), "a store is"),
        ("ursula restore --from-data-dir data --to-data-dir restored".to_owned(), "data/store`"),
    ];
    for (line, words) in refusals {
        let said = machine.run(&line).expect_err("a refusal");
        assert!(said.contains(words), "{line}: {said}");
    }
    let said = machine.run(&format!("{line} --dry-run")).expect("a dry run");
    assert!(said.contains("would restore") && said.contains("has changes that its store lacks"), "{said}");
    assert!(Tree::of(machine.folder.path()) == before && !machine.path("restored").exists());
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn an_interrupted_restore_does_not_start_and_can_be_repeated() {
    let machine = Machine::new();
    machine.write_runs("--store s3://streams/dev");
    let to_s3 = machine.with_s3(example(GUIDE, "--from s3://").trim());
    let to_directory = to_s3.replace("--store s3://streams/dev-2", "");
    for line in [to_directory, to_s3] {
        for moment in ["reading the packs", "copied", "group 1 has its streams"] {
            let restore = Process::spawn("ursula restore", machine.command(&line));
            restore.line_with(moment);
            restore.kill();
            // The restore may have been faster than the signal.
            if machine.path("restored/identity.toml").exists() {
                break;
            }
            assert!(machine.failed_start("--data-dir restored").contains("has not finished"));
        }
        if !machine.path("restored/identity.toml").exists() {
            machine.run(&line).expect("the same restore");
        }
        assert!(machine.run(&line).expect("it is complete").contains("already restored"));
        let store = if line.contains("dev-2") { "s3://streams/dev-2" } else { "local" };
        let dev = machine.serve(&format!("ursula dev --data-dir restored --store {store}"));
        assert_has_runs(&mut dev.connect());
        dev.stop();
        fs::remove_dir_all(machine.path("restored")).expect("removed");
    }
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn the_advice_about_a_damaged_table_works_while_running_at_the_start_and_for_a_move() {
    let machine = Machine::new();
    machine.write_runs("");
    machine.checkpoint();
    machine.damage_victim("tables");
    let server = machine.spawn("ursula dev --data-dir data");
    let url = server.line_with("serves streams on ").rsplit(' ').next().expect("a URL").to_owned();
    let mut http = Http::connect(&url);
    http.send_request("POST", VICTIM, &[JSON], "1");
    let logged = server.line_with("ursula restore");
    server.kill();
    machine.follow(&logged, "");

    for file in machine.files("tables") {
        fs::write(file, "").expect("written");
    }
    machine.follow(&machine.failed_start("--data-dir data"), "");

    let cluster = machine.cluster(1);
    let error = machine.restore(&the_move(), &cluster).expect_err("it is damaged");
    let line = the_move().replace("--from-data-dir data", quoted(&error, "--from "));
    machine.restore(&line, &cluster).expect("a restore");
    assert_has_runs(&mut connect(&cluster, 0));
}

#[test]
#[ignore = "slow"]
fn the_advice_about_a_damaged_checkpoint_log_or_identity_works() {
    let machine = Machine::new();
    machine.write_runs("");
    machine.checkpoint();
    for files in [machine.files("checkpoints"), vec![machine.data().join("identity.toml")]] {
        let flip = || {
            for file in files.iter().filter(|file| file.metadata().is_ok_and(|file| file.len() > 20)) {
                tree::flip(file, 20, 7);
            }
        };
        flip();
        machine.follow(&machine.failed_start("--data-dir data"), "");
        flip();
    }
    for file in machine.files("log") {
        fs::File::options().write(true).open(file).and_then(|file| file.set_len(10_000)).expect("cut off");
    }
    machine.follow(&machine.failed_start("--data-dir data"), "");
    fs::remove_dir_all(machine.data().join("log")).expect("removed");
    machine.follow(&machine.failed_start("--data-dir data"), "");
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn the_advice_about_a_lost_directory_works_with_a_store_elsewhere() {
    let machine = Machine::new();
    for store in ["s3://streams/dev".to_owned(), format!("file://{}", machine.path("history").display())] {
        machine.write_runs(&format!("--store {store}"));
        fs::remove_dir_all(machine.data()).expect("removed");
        machine.follow(&machine.failed_start(&format!("--data-dir data --store {store}")), &format!("{store}-2"));
    }
}

#[test]
#[ignore = "slow"]
fn the_advice_for_a_server_without_a_store_works() {
    let machine = Machine::new();
    machine.write_runs("--store none");
    let copy = machine.path("copy");
    tree::copy(&machine.data(), &copy);
    fs::remove_dir_all(machine.data().join("log")).expect("removed");
    let error = machine.failed_start("--data-dir data --store none");
    let error = error.replace("/COPY", &copy.display().to_string()).replace("COPY", "copy");
    machine.serve(quoted(&error, "ursula dev")).stop();
    machine.follow(&error, "");
}

#[test]
#[ignore = "slow"]
fn the_printed_command_has_the_id_of_the_old_node() {
    let machine = Machine::new();
    let serve = |line: &str| {
        let (variable, line) = line.split_once(' ').expect("a variable and a command");
        let (name, value) = variable.split_once('=').expect("a value");
        let listen = "--listen 127.0.0.1:0 --operations-listen 127.0.0.1:0 --node-operations-listen 127.0.0.1:0";
        let mut command = machine.command(&format!("{line} {listen}"));
        command.env(name, value.trim_matches('\''));

        let process = Process::spawn("ursula dev", command);
        let url = process.line_with("serves streams on ").rsplit(' ').next().expect("a URL").to_owned();
        Dev { process, url }
    };

    let old = serve("URSULA_DEV_NODE='{node_id=4}' ursula dev --data-dir data --store local");
    accepted(&mut old.connect(), "PUT", "/default/chat", &[TEXT], "hello");
    old.stop();

    let said = machine.run(&machine.restore_in_guide()).expect("a restore");
    let new = serve(said.split('`').nth(1).expect("a command"));
    assert_eq!(accepted(&mut new.connect(), "GET", "/default/chat?offset=-1", &[], "").text(), "hello");
}
