//! `compose/secrets-init`, which runs at every start of Compose, at later dates.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use ursula_tests::{WallClock, program};

const SCRIPT: &str = include_str!("../../../compose/secrets-init");
const DAY_MS: i64 = 86_400_000;

/// Runs the script on a day after the first start. Returns the authority and the certificates that processes get.
fn start(folder: &Path, day: i64, url: &str) -> [String; 3] {
    let [keys, secrets] = ["keys", "secrets"].map(|name| folder.join(name));
    let [keys_text, secrets_text] = [&keys, &secrets].map(|path| {
        fs::create_dir_all(path).expect("a folder");
        path.to_str().expect("a path of text")
    });
    let script = SCRIPT.replace("/var/lib/ursula", keys_text).replace("/etc/ursula", secrets_text);
    let clock = WallClock::prepare(folder, "script");
    clock.jump(day * DAY_MS);
    let programs = program("ursula").parent().expect("a folder").display().to_string();
    let path = format!("{programs}:{}", std::env::var("PATH").expect("a search path"));
    let mut command = Command::new("bash");
    command.args(["-c", &script, "secrets-init", "gateway"]).envs(clock.variables());
    let output = command.env("PATH", path).env("URSULA_PUBLIC_URL", url).output().expect("bash");
    assert!(output.status.success(), "day {day}: {}", String::from_utf8_lossy(&output.stderr));
    ["ca.pem", "cluster.pem", "server.pem"].map(|name| fs::read_to_string(secrets.join(name)).expect("a file"))
}

#[test]
#[ignore = "slow"]
fn renews_certificates_for_as_long_as_the_authority_is_valid() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut before = start(folder.path(), 0, "https://127.0.0.1:4437");
    assert_eq!(start(folder.path(), 1, "https://127.0.0.1:4437"), before, "nothing is due");
    for day in [2, 93, 3000, 3640] {
        // Day 2 renews for another name, the others for the age of this file.
        if day > 2 {
            let names = File::open(folder.path().join("keys/certificates/names")).expect("the names");
            names.set_modified(UNIX_EPOCH + Duration::from_secs(1)).expect("a time");
        }
        let now = start(folder.path(), day, "https://streams.example.com");
        assert!(now[0] == before[0] && now[1] != before[1] && now[2] != before[2], "day {day}");
        before = now;
    }
}
