//! Sets up the cluster of `docs/operate/production.md` with the commands of that page, and restarts a node as `docs/operate/upgrades.md` says.
//!
//! A machine is a folder and a loopback address. In place of systemd, the test runs the command of the unit as a process. It
//! creates no user, so neither `useradd` nor the restrictions of the unit are tested.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;
use ursula_test_s3::S3;
use ursula_tests::{Process, blocks, eventually, program, succeed};

use super::hosts::{address, shell};
use super::root;

const PAGE: &str = "docs/operate/production.md";
const UNIT: &str = "ursula@.service";

/// Replaces the names of the hosts. Clients use the gateway of the last machine.
fn with_addresses(text: &str) -> String {
    let text = text.replace("streams.example.com", &address(3));
    (1..=3).fold(text, |text, machine| text.replace(&format!("node-{machine}.internal"), &address(machine)))
}

fn run(folder: &Path, script: &str) -> String {
    succeed(&mut shell(folder, &with_addresses(script)))
}

struct Machine {
    number: usize,
    store_endpoint: String,
    /// By unit. They end before their files are removed.
    services: BTreeMap<String, Process>,
    files: TempDir,
}

impl Machine {
    fn new(number: usize, s3: &S3) -> Machine {
        let files = tempfile::tempdir().expect("a folder");
        for folder in ["etc/systemd/system", "var/lib/ursula"] {
            fs::create_dir_all(files.path().join(folder)).expect("a folder");
        }
        Machine { number, store_endpoint: s3.endpoint().to_owned(), services: BTreeMap::new(), files }
    }

    fn localize(&self, text: &str) -> String {
        let files = self.files.path().display();
        with_addresses(text)
            .replace("/etc/", &format!("{files}/etc/"))
            .replace("/var/lib/", &format!("{files}/var/lib/"))
            .replace("0.0.0.0", &address(self.number))
            .replace("rack-1", &format!("rack-{}", self.number))
            .replace("s3://streams/", &format!("s3://{}/", S3::BUCKET))
    }

    /// Runs a command of root, in the folder with the files to install.
    fn run_as_root(&mut self, folder: &Path, line: &str) {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["useradd", ..] => {}
            ["systemctl", "enable", "--now", ref units @ ..] | ["systemctl", "restart", ref units @ ..] => {
                for unit in units {
                    self.restart(unit);
                }
            }
            _ => drop(run(folder, &self.localize(&line.replace("-g ursula ", "")))),
        }
    }

    fn restart(&mut self, unit: &str) {
        if let Some(service) = self.services.remove(unit) {
            service.terminate();
            assert!(service.wait().success(), "{}", service.output());
        }
        let tier = unit.strip_prefix("ursula@").expect("an instance of the unit");
        let installed = self.files.path().join("etc/systemd/system").join(UNIT);
        let text = fs::read_to_string(installed).expect("the installed unit");
        let start = text.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/local/bin/")).expect("a command");
        let start = self.localize(&start.replace("%i", tier));
        let mut words = start.split(' ');
        let mut command = Command::new(program(words.next().expect("a program")));
        let variables = text.lines().find_map(|line| line.strip_prefix("EnvironmentFile=-")).expect("a file");
        let variables = fs::read_to_string(self.localize(&variables.replace("%i", tier))).unwrap_or_default();
        command.args(words).env_clear().envs(variables.lines().filter_map(|line| line.split_once('=')));
        command.env("URSULA_NODE_STORE_ENDPOINT", &self.store_endpoint).env("URSULA_NODE_STORE_PATH_STYLE", "true");
        // Three nodes share one machine here.
        command.env("URSULA_NODE_CORES", "1").env("URSULA_NODE_SEGMENT_BYTES", (24 << 20).to_string());
        let service = Process::spawn(&format!("{unit} of machine {}", self.number), command);
        if tier == "gateway" {
            service.line_with("gateway serving");
        }
        self.services.insert(unit.to_owned(), service);
    }
}

#[test]
#[ignore = "needs curl"]
fn the_secure_cluster_serves_and_survives_the_restart_of_a_node() {
    let [keys, services, first_stream] = <[String; 3]>::try_from(blocks(PAGE, "text")).expect("three blocks");
    let [node, gateway] = <[String; 2]>::try_from(blocks(PAGE, "toml")).expect("two files");
    let s3 = S3::start();
    let operator = tempfile::tempdir().expect("a folder");
    let operator = operator.path();
    run(operator, &keys);
    fs::copy(root().join("deploy").join(UNIT), operator.join(UNIT)).expect("the unit");
    let with_value = |file: String, (name, value)| file.replace(&format!("{name}=..."), &format!("{name}={value}"));
    let credentials = S3::env().into_iter().fold(blocks(PAGE, "").remove(0), with_value);
    fs::write(operator.join("storage-node.env"), credentials).expect("a file");

    let mut machines = [1, 2, 3].map(|number| Machine::new(number, &s3));
    for machine in &mut machines {
        for (file, settings) in [("storage-node.toml", &node), ("gateway.toml", &gateway)] {
            fs::write(operator.join(file), machine.localize(settings)).expect("a file");
        }
        for line in services.lines() {
            machine.run_as_root(operator, line);
        }
    }
    run(operator, &first_stream);

    let curl = "curl -sS --cacert ca.pem https://streams.example.com:4437/v1/stream/orders";
    let with_token = format!("{curl} -f -H \"Authorization: Bearer $(cat token)\"");
    assert!(run(operator, curl).contains("token_missing"));
    run(operator, &format!("{with_token} -H 'Content-Type: application/octet-stream' -d kept"));

    let variables = first_stream.lines().next().expect("the certificates of the operator");
    let before = machines[1].services["ursula@storage-node"].id();
    for line in blocks("docs/operate/upgrades.md", "text")[0].lines() {
        if line.starts_with("ursula") {
            run(operator, &format!("{variables}\n{line}"));
        } else {
            machines[1].run_as_root(operator, line);
        }
    }
    assert_ne!(machines[1].services["ursula@storage-node"].id(), before);
    assert_eq!(run(operator, &with_token), "kept");
    // The first object names the cluster.
    eventually("history in the object store", || (s3.objects().len() > 1).then_some(()));
}
