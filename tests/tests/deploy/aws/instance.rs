//! Simulates an AWS instance: its first-boot script runs in a directory that is its file system, with stand-ins for
//! programs that would change the machine. Its service listens on its own loopback address.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;
use ursula_tests::{eventually, program};

use super::module;

/// Programs that scripts may call, but tests must not.
const PROGRAMS: [&str; 10] =
    ["aws", "blkid", "chown", "dnf", "docker", "lsblk", "mkfs.ext4", "mount", "sleep", "systemctl"];
/// Directories of the instance that scripts use.
const FOLDERS: [&str; 4] = ["/etc/", "/root", "/usr/bin/", "/var/lib/"];

/// A running instance. Its processes end when it is dropped.
pub(crate) struct Instance {
    machine: Machine,
    script: Child,
    service: Option<Child>,
}

/// What the programs of an instance see.
struct Machine {
    root: TempDir,
    address: String,
    /// The directory of the secrets, which all instances share.
    secrets: PathBuf,
}

impl Instance {
    /// Boots the instance for the first time, and starts its service once the script has enabled it.
    pub(crate) fn boot(script: &str, address: &str, secrets: &Path) -> Instance {
        let root = tempfile::tempdir().expect("a folder");
        for folder in ["bin", "etc/systemd/system", "usr/bin", "var/lib/cloud/data"] {
            fs::create_dir_all(root.path().join(folder)).expect("a folder");
        }
        fs::write(root.path().join("var/lib/cloud/data/instance-id"), "i-1\n").expect("a file");
        let stand_in = module::folder().join("../../tests/terraform/stand-in");
        for program in PROGRAMS {
            symlink(&stand_in, root.path().join("bin").join(program)).expect("a link");
        }
        let machine = Machine { root, address: address.to_owned(), secrets: secrets.to_owned() };
        let script = machine.command(script).spawn().expect("bash");
        let mut instance = Instance { machine, script, service: None };
        let unit = eventually("the service", || instance.enabled_unit());
        instance.service = Some(instance.start(&unit));
        instance
    }

    fn enabled_unit(&self) -> Option<PathBuf> {
        let calls = self.calls();
        let name = calls.lines().find_map(|call| call.strip_prefix("systemctl enable --now ursula-"))?;
        Some(self.path(&format!("etc/systemd/system/ursula-{name}.service")))
    }

    fn start(&self, unit: &Path) -> Child {
        let unit = fs::read_to_string(unit).expect("a unit").replace("\\\n", "");
        let setting = |name: &str| unit.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        let environment = setting("EnvironmentFile").map(|file| format!(". {file}; ")).unwrap_or_default();
        let start = setting("ExecStart").expect("a command");
        self.machine.command(&format!("{environment}exec {start}")).spawn().expect("bash")
    }

    /// The calls of stand-ins.
    pub(crate) fn calls(&self) -> String {
        fs::read_to_string(self.path("calls")).unwrap_or_default()
    }

    pub(crate) fn file(&self, path: &str) -> String {
        fs::read_to_string(self.path(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
    }

    pub(crate) fn has(&self, path: &str) -> bool {
        self.path(path).exists()
    }

    fn path(&self, path: &str) -> PathBuf {
        self.machine.root.path().join(path)
    }

    /// Waits until the first-boot script has ended.
    pub(crate) fn is_set_up(&mut self) {
        let status = eventually("the end of the script", || self.script.try_wait().expect("a child"));
        assert!(status.success(), "{}", self.calls());
    }

    /// Runs a documented command, and returns whether it succeeds.
    pub(crate) fn run(&mut self, line: &str) -> bool {
        let line = line.replace("sudo ", "");
        if line.starts_with("systemctl restart") {
            let mut service = self.service.take().expect("a service");
            let stopped = Command::new("kill").arg(service.id().to_string()).status().expect("kill");
            assert!(stopped.success() && service.wait().expect("an end").success(), "it stops");
            self.service = self.enabled_unit().map(|unit| self.start(&unit));
            return true;
        }
        self.machine.command(&line).status().expect("bash").success()
    }

    /// Runs a command, and returns what it prints.
    pub(crate) fn output(&self, line: &str) -> String {
        let output = self.machine.command(&line.replace("sudo ", "")).output().expect("bash");
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).expect("text").trim_end().to_owned()
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        for child in [Some(&mut self.script), self.service.as_mut()].into_iter().flatten() {
            // The process may have exited.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Machine {
    /// Runs Bash on the instance; it ends with this thread.
    fn command(&self, text: &str) -> Command {
        let root = self.root.path();
        let mut text = text.replace("/usr/bin/docker", "docker");
        for folder in FOLDERS {
            // Files that were written before contain the directory already.
            let there = format!("{}{folder}", root.display());
            text = text.replace(&there, folder).replace(folder, &there);
        }
        let path = std::env::var("PATH").expect("a PATH");
        let programs = program("ursula").parent().expect("a folder").to_owned();
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "--", "bash", "-c", &text]).stdin(Stdio::null()).current_dir(root);
        command.env("PATH", format!("{0}/bin:{0}/usr/bin:{path}", root.display())).env("ROOT", root);
        command.env("ADDRESS", &self.address).env("PROGRAMS", programs).env("SECRETS", &self.secrets);
        command.env("READY", module::folder().join("../../compose/image/ready")).env("RUST_LOG", "warn");
        command
    }
}
