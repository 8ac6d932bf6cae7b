//! A move that has finished is run again, and applications come with what they have noted in the old cluster.

use super::*;

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_finished_move_stays_finished_until_its_source_gets_writes() {
    for flag in ["--ahead", "--keep-offsets"] {
        let s3 = S3::start();
        let old = start_with_interval(&s3, OLD, 1, "1", "100");
        let new = start(&s3, NEW, 2, "2");
        let mut http = connect(&old, 0);
        eventually("a feature level", || old.command(&["stop-writes", "--dry-run"], 1).ok());

        assert_eq!(http.request("PUT", &busy(0), &[TEXT], "before").status, 201);
        assert_eq!(http.request("PUT", "/later", &[], "").status, 201);
        assert_eq!(http.request("PUT", &busy(1), &[TEXT, ("Stream-TTL", "3")], "").status, 201);
        old.command(&["stop-writes"], 1).expect("writes stop");

        let restore = || command(&s3, &["restore"], &target(&s3, &new, &[flag]));
        let (is_restored, report) = restore();
        assert!(is_restored, "{report}");
        assert_eq!(connect(&new, 0).request("DELETE", "/later", &[], "").status, 204);

        let without_expired = |(_, report): &(bool, Value)| report["streams"] == 1 || report["error"].is_object();
        let (is_restored, report) =
            eventually("an expiry in the old store", || Some(restore()).filter(without_expired));
        assert!(is_restored, "{flag}: {report}");
        assert_eq!(connect(&new, 0).request("GET", "/later", &[], "").status, 404, "a repetition changes nothing");

        old.command(&["resume-writes"], 1).expect("writes resume");
        assert_eq!(http.request("POST", &busy(0), &[TEXT], " after").status, 204);
        old.command(&["stop-writes"], 1).expect("writes stop");

        let (is_restored, report) = restore();
        assert!(!is_restored && report.to_string().contains("now give another state"), "{flag}: {report}");
        assert_eq!(read(&mut connect(&new, 0), &busy(0)), "before");
    }
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn the_id_of_a_deleted_stream_works_after_a_move() {
    let s3 = S3::start();
    let old = start_with_interval(&s3, OLD, 1, "1", "100");
    let mut http = connect(&old, 0);
    let keeping = [("Bucket-Keep-Deleted", "86400")];
    eventually("a bucket", || (http.request("PUT", "/drafts", &keeping, "").status < 300).then_some(()));

    for text in ["first", "second"] {
        assert_eq!(http.request("PUT", "/drafts/letter", &[TEXT], text).status, 201);
        assert_eq!(http.request("DELETE", "/drafts/letter", &[], "").status, 204);
    }
    let deleted = http.request("GET", "/drafts/__ds/deleted", &[], "").json();
    let first = deleted["streams"][0]["id"].as_str().expect("an id");
    old.command(&["stop-writes"], 1).expect("writes stop");

    let new = start(&s3, NEW, 2, "2");
    let (is_restored, report) = command(&s3, &["restore"], &target(&s3, &new, &["--ahead"]));
    assert!(is_restored, "{report}");

    let mut http = connect(&new, 0);
    let mut undelete =
        |name: &str| http.request("POST", &format!("/drafts/__ds/undelete/{name}?id={first}"), &[], "").status;
    assert_eq!([undelete("other"), undelete("letter"), undelete("letter")], [404, 201, 200]);
    assert_eq!(read(&mut http, "/drafts/letter"), "first");
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_missing_group_is_damage_and_its_return_is_another_state() {
    let s3 = S3::start();
    let old = start_with_interval(&s3, OLD, 1, "2", "100");
    let new = start(&s3, NEW, 2, "2");
    let mut http = connect(&old, 0);
    eventually("a feature level", || old.command(&["stop-writes", "--dry-run"], 1).ok());

    for number in 0..20 {
        assert_eq!(http.request("PUT", &busy(number), &[TEXT], "text").status, 201);
    }
    old.command(&["stop-writes"], 1).expect("writes stop");
    drop(old);

    let (group, aside) =
        (s3.folder(OLD).join("packs/00000002"), tempfile::tempdir_in(s3.folder("")).expect("a folder"));
    fs::rename(&group, aside.path().join("group")).expect("it moves");
    let (is_whole, found) = command(&s3, &["backup", "verify"], &[]);
    assert!(!is_whole && found["damages"][0]["group"] == 2, "{found}");

    let restore = |flags: &[&str]| command(&s3, &["restore"], &target(&s3, &new, flags));
    assert!(!restore(&[]).0 && !restore(&["--keep-offsets"]).0);
    let (is_restored, report) = restore(&["--without-damaged"]);
    assert!(is_restored && report["streams"].as_u64() < Some(20), "{report}");

    fs::rename(aside.path().join("group"), &group).expect("it moves");
    let (is_restored, report) = restore(&[]);
    assert!(!is_restored && report.to_string().contains("now give another state"), "{report}");
}
