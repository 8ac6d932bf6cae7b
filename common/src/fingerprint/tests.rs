//! Which fingerprints an erasure covers.

use proptest::prelude::*;

use super::{Fingerprint, Fingerprints, SET_MAX};
use crate::selection::Part;
use crate::{BucketName, StreamId, StreamKey};

fn key(name: &str) -> StreamKey {
    StreamKey::parse("default", name).expect("a name")
}

fn erasure(part: &Part) -> Fingerprints {
    Fingerprints::from_iter([Fingerprint::of_part(&BucketName::default_bucket(), part)])
}

#[test]
fn has_stable_hashes() {
    assert_eq!(Fingerprint::of(&key("chats/ada")).hashes(), [319_743, 394_122, 753_495]);
}

#[test]
fn tells_other_names_folders_and_buckets_apart() {
    let folder = erasure(&Part::prefix("users/ada/"));
    let elsewhere = StreamKey::parse("other", "users/ada/1").expect("a name");

    assert!(!erasure(&Part::name("chats/1")).overlaps(Fingerprint::of(&key("chats/2"))));
    assert!(!folder.overlaps(Fingerprint::of(&key("users/bob/1"))));
    assert!(!folder.overlaps(Fingerprint::of(&elsewhere)));
    assert!(!folder.overlaps(Fingerprint::NAMELESS));
}

#[test]
fn snapshots_and_kept_streams_have_the_fingerprint_of_their_name() {
    let chat = key("chats/1");

    assert_eq!(Fingerprint::of(&chat.companion(7)), Fingerprint::of(&chat));
    assert_eq!(Fingerprint::of(&chat.soft_deleted(StreamId(7))), Fingerprint::of(&chat));
}

#[test]
fn a_full_set_keeps_the_folders_of_its_names() {
    let names = || (0..2 * SET_MAX).map(|number| Fingerprint::of(&key(&format!("chats/{number}"))));
    let set: Fingerprints = names().collect();

    assert_eq!(set.iter().count(), 1);
    assert!(names().all(|name| set.overlaps(name)));
    assert!(!set.overlaps(Fingerprint::of(&key("runs/1"))));
}

proptest! {
    #[test]
    fn a_part_overlaps_each_of_its_names(name in "[ab]{1,2}(/[ab]{1,2}){0,7}", cut in 0..24usize, hashes in 0..7usize) {
        let stream = Fingerprint::of(&key(&name));

        for part in [Part::name(&name), Part::prefix(&name[..cut.min(name.len())])] {
            let set = erasure(&part);
            prop_assert!(set.iter().all(|erased| erased.covers(&stream)));
            prop_assert!(set.overlaps(stream.shortened(hashes)));
            prop_assert_eq!(Fingerprints::decode(&set.encode()), Some(set));
        }
    }
}
