//! A restore is killed, or its store fails.

use std::path::PathBuf;

use super::*;

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_killed_restore_can_be_repeated() {
    let s3 = S3::start();
    let old = start(&s3, OLD, 2, "2");
    create_all(&old, 0..FEW);
    old.wait_until_offloaded();
    drop(old);
    let new = start(&s3, NEW, 2, "3");
    let target = ["--store".to_owned(), s3.flags(NEW)[1].clone(), "--address".to_owned(), new.node_address(1)];
    eventually("a place of the new cluster", || s3.folder(NEW).join("cluster").exists().then_some(()));
    // The restore reads everything, but cannot store it.
    s3.faults().plan(&[Fault::Conflict], 1);
    let env = S3::env();
    let env: Vec<(&str, &str)> = env.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let first = Process::start("ursula", &arguments(&s3, &["restore"], &target), &env);
    first.line_with("copied");
    first.kill();
    s3.faults().plan(&[], 1);
    let mut http = connect(&new, 0);
    let served = http.request("HEAD", &path(0), &[], "").status;
    assert_eq!(served, 503, "a partial restore is not served");
    let (restored, report) = command(&s3, &["restore"], &target);
    assert!(restored && report["streams"] == FEW, "{report}");
    shared(&new, 0..FEW, check);
    let produced = (0..FEW).find(|number| Kind::of(*number) == Kind::Produced).expect("one");
    assert_eq!(produce(&mut http, produced, 2), 204, "it was there before");
    assert_eq!(produce(&mut http, produced, 3), 200);
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_restore_waits_for_a_throttling_store_and_its_unfinished_copy_is_no_backup() {
    let s3 = S3::start();
    let old = start(&s3, OLD, 1, "2");
    create_all(&old, 0..FEW);
    old.wait_until_offloaded();
    drop(old);

    let new = start(&s3, NEW, 2, "3");
    let env = S3::env();
    let env: Vec<(&str, &str)> = env.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    eventually("a place of the new cluster", || s3.folder(NEW).join("cluster").exists().then_some(()));

    s3.faults().plan(&[Fault::Conflict], 1);
    let restore = Process::start("ursula", &arguments(&s3, &["restore"], &target(&s3, &new, &[])), &env);
    restore.line_with("trying again for up to 600 s");
    s3.faults().plan(&[Fault::SlowDown], 1);
    eventually("throttled requests", || (s3.faults().happened(Fault::SlowDown) > 0).then_some(()));
    s3.faults().plan(&[], 1);

    assert!(restore.wait().success(), "{}", restore.output());
    shared(&new, 0..FEW, check);
    drop(new);

    // As if the restore had ended before the last pack of a group.
    let has_streams =
        |object: &PathBuf| fs::read(object).expect("read").windows(10).any(|bytes| bytes == b"text/plain");
    let folder = s3.folder(NEW).join("packs/00000001");
    let packs: Vec<PathBuf> = s3.objects().into_iter().filter(|object| object.starts_with(&folder)).collect();
    let first = packs.iter().position(has_streams).expect("a pack with streams");
    packs[first + 1..].iter().for_each(|object| fs::remove_file(object).expect("removed"));

    let mut verify = arguments(&s3, &["backup", "verify"], &[]);
    verify.iter_mut().for_each(|argument| *argument = argument.replace(OLD, NEW));
    let refused = run("ursula", &verify, &env);
    let said = String::from_utf8_lossy(&refused.stdout);
    assert!(refused.status.code() == Some(1) && said.contains("is no backup"), "{said}");
}
