//! Interrupts the last steps of a restore.

use super::*;

const FILES: [&str; 3] = [IDENTITY, "log", "store"];

fn filled(path: &Path) -> UnfinishedDir {
    let dir = UnfinishedDir::begin(path).unwrap();
    fs::create_dir(path.join(STAGING)).unwrap();
    for name in FILES {
        fs::write(path.join(STAGING).join(name), name).unwrap();
    }
    dir
}

/// Like the end of a process. A child of another test may share the handle for a moment.
fn interrupt(dir: UnfinishedDir) {
    let UnfinishedDir { handle, .. } = dir;
    handle.unlock().unwrap();
}

#[test]
fn an_interrupted_move_is_repeated() {
    for unmoved in [&FILES[1..], &FILES[2..], &[]] {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("new/data");
        let dir = filled(&path);
        dir.move_up().unwrap();
        for name in unmoved {
            fs::rename(path.join(name), path.join(STAGING).join(name)).unwrap();
        }
        interrupt(dir);
        assert!(is_unfinished(&path));

        UnfinishedDir::begin(&path).unwrap().finish().unwrap();
        let mut names = names_in(&path).unwrap();
        names.sort();
        assert_eq!(names, FILES);
    }
}

#[test]
fn the_files_of_a_server_are_refused_although_the_marker_is_left() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path();
    filled(path).move_up().unwrap();
    fs::rename(path.join(STAGING).join(IDENTITY), path.join(IDENTITY)).unwrap();
    assert!(!is_unfinished(path));
    assert!(UnfinishedDir::check(path).is_err());
    fs::remove_file(path.join(IDENTITY)).unwrap();
    assert!(UnfinishedDir::check(path).is_err());
}

#[test]
fn a_second_restore_and_foreign_files_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path();
    let refusal = || UnfinishedDir::begin(path).err().unwrap().text;
    fs::create_dir(path.join(LOST_AND_FOUND)).unwrap();
    let dir = filled(path);
    assert!(refusal().contains("another restore runs"));
    interrupt(dir);
    fs::write(path.join("notes"), "").unwrap();
    assert!(refusal().contains("is not empty"));
}
