//! Each store of a restore has its own server and credentials, and `check-store` tells whether one is suitable.

use ursula_test_s3::Versioning;

use super::*;

/// Runs a command, whose environment has wrong keys, and the right ones in the profile `right`. Returns its JSON.
fn with_profiles(words: &[&str], flags: &[String]) -> Value {
    let [key, secret] = S3::CREDENTIALS;
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, format!("[right]\naws_access_key_id = {key}\naws_secret_access_key = {secret}\n"))
        .expect("written");

    let path = file.path().to_str().expect("text");
    let env = [("AWS_SHARED_CREDENTIALS_FILE", path), ("AWS_ACCESS_KEY_ID", key), ("AWS_SECRET_ACCESS_KEY", "wrong")];
    let arguments =
        Vec::from_iter(words.iter().copied().chain(flags.iter().map(String::as_str)).chain(["--output=json"]));
    serde_json::from_slice(&run("ursula", &arguments, &env).stdout).expect("JSON")
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_restore_reads_one_server_and_writes_another() {
    let (from, to) = (S3::start(), S3::start());
    let old = start_with_interval(&from, OLD, 1, "1", "100");
    assert_eq!(connect(&old, 0).request("PUT", &busy(0), &[TEXT], "moved").status, 201);
    eventually("a stop", || old.command(&["stop-writes"], 1).ok());
    let new = start(&to, NEW, 1, "2");

    let (url, address) = (&from.flags(OLD)[1], new.node_address(1));
    let words = ["restore", "--from", url, "--from-endpoint", from.endpoint(), "--address", &address];
    let restore = |profiles: &[&str]| with_profiles(&[&words, profiles].concat(), &to.flags(NEW));

    for (profile, refusing) in [("--store-profile=right", OLD), ("--from-profile=right", NEW)] {
        let error = restore(&[profile])["error"]["message"].to_string();
        assert!(error.contains(&format!("{refusing}: the object store refuses access")), "{error}");
    }
    assert_eq!(connect(&new, 0).request("HEAD", &busy(0), &[], "").status, 404, "the restore has not begun");

    let report = restore(&["--from-profile=right", "--store-profile=right"]);
    assert_eq!(report["streams"], 1, "{report}");
    assert_eq!(read(&mut connect(&new, 0), &busy(0)), "moved");
}

#[test]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn check_store_says_what_a_store_does_and_leaves_nothing() {
    let s3 = S3::start();
    let env = S3::env();
    let env = Vec::from_iter(env.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    let check = || {
        let arguments =
            [["backup", "check-store", "--output=json"].map(str::to_owned).to_vec(), s3.flags(NEW)].concat();
        let output = run("ursula", &arguments, &env);
        (output.status.success(), serde_json::from_slice::<Value>(&output.stdout).expect("JSON"))
    };

    let (is_suitable, found) = check();
    assert!(is_suitable && found["has_conditions"] == true && found["keeps_versions"] == false, "{found}");

    s3.versions().set(Versioning::On);
    let (is_suitable, found) = check();
    assert!(is_suitable && found["keeps_versions"] == true, "{found}");
    assert_eq!((s3.objects(), s3.versions().kept()), (vec![], vec![]));

    s3.faults().plan(&[Fault::Corrupted], 1);
    let (is_suitable, found) = check();
    assert!(!is_suitable && found["error"]["message"].to_string().contains("unsuitable"), "{found}");
}
