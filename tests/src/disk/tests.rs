//! A disk fills up, fails on demand, and keeps synced data. Skipped where mounting is not allowed.

use std::os::unix::fs::FileExt;

use super::*;
use crate::Stopwatch;

const MIB: usize = 1 << 20;

fn disk() -> Option<Disk> {
    match Disk::mount(64 << 20) {
        Ok(disk) => Some(disk),
        Err(error) => {
            println!("skipped: {error}");
            None
        }
    }
}

#[test]
#[ignore = "needs root"]
fn a_full_disk_rejects_writes_until_there_is_room() {
    let Some(disk) = disk() else { return };
    let file = disk.path().join("file");
    disk.fill().expect("it fills");
    let error = fs::write(&file, vec![1; MIB]).expect_err("no space");
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    disk.make_room().expect("it empties");
    fs::write(&file, vec![1; MIB]).expect("space");
}

#[test]
#[ignore = "needs root"]
fn writes_to_a_hanging_disk_wait_for_its_recovery() {
    const HANGS: Duration = Duration::from_millis(300);
    let Some(disk) = disk() else { return };
    let watch = Stopwatch::start();
    let hang = disk.hang(HANGS).expect("it hangs");
    fs::write(disk.path().join("file"), "late").expect("written at last");
    assert!(watch.elapsed() >= HANGS, "{:?}", watch.elapsed());
    hang.end().expect("it has recovered");
}

#[test]
#[ignore = "needs root"]
fn a_failing_disk_rejects_syncs_and_keeps_synced_data() {
    let Some(disk) = disk() else { return };
    let path = disk.path().join("log");
    let prepared = File::create(&path).expect("a file");
    (&prepared).write_all(&vec![0; 8 * MIB]).expect("space");
    prepared.sync_all().expect("synced");
    prepared.write_all_at(&[7; 4096], 0).expect("written");
    prepared.sync_data().expect("synced");

    disk.fail().expect("it fails");
    // Also in the middle of a page: a record starts where the previous one ended.
    prepared.write_all_at(&[8; 3000], 3000).expect("written to memory only");
    prepared.sync_data().expect_err("not to be had on this disk");
    drop(prepared);

    disk.mend().expect("it is mended");
    let kept = fs::read(&path).expect("still there");
    assert_eq!((kept.len(), &kept[..3000]), (8 * MIB, &[7; 3000][..]));
}
