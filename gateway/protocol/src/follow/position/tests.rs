//! Resume tokens: size, round trips, and tokens of others.

use std::vec;

use super::*;

fn bucket(name: &str) -> BucketName {
    BucketName::parse(name).expect("a name")
}

const CLUSTER: Option<ClusterId> = Some(ClusterId(0xC1));

fn groups(count: usize, index: u64) -> Vec<CommitPosition> {
    (0..count).map(|i| CommitPosition { index: index + i as u64, time: Millis(1_800_000_000_000 + i as u64) }).collect()
}

#[test]
fn small_clusters_resume_exactly() {
    let logs = bucket("logs");
    let origin = Origin { cluster: CLUSTER, bucket: &logs };
    for count in [1, 3, 8, 16] {
        let position = FollowPosition { groups: groups(count, 5_000_000_000), search: None };
        let found = FollowPosition::parse(&position.text(&origin), &origin, count).expect("a token");
        let indexes = |position: &FollowPosition| position.groups.iter().map(|at| at.index).collect::<Vec<_>>();
        assert_eq!(indexes(&found), indexes(&position));
        assert!(found.groups.iter().all(|at| at.time == Millis(1_800_000_000_000)), "the time that all have passed");
    }
}

#[test]
fn a_token_is_short_for_any_number_of_groups() {
    let logs = bucket(&"b".repeat(64));
    let origin = Origin { cluster: CLUSTER, bucket: &logs };
    let name = "ü".repeat(500);
    for count in (1..=256).chain([65_536]) {
        for index in [1, u64::from(u32::MAX), u64::MAX - 70_000] {
            for group in [None, Some(0), Some(count - 1)] {
                let search = group.map(|group| SearchProgress {
                    group,
                    since: Millis(u64::MAX),
                    name: name.clone(),
                    offset: Offset::MAX,
                });
                let position = FollowPosition { groups: groups(count, index), search: search.clone() };
                let text = position.text(&origin);
                assert!(text.len() < 200, "{} characters for {count} groups", text.len());
                let found = FollowPosition::parse(&text, &origin, count).expect("a token");
                assert_eq!(found.search.map(|search| search.group), group);
                for (found, at) in found.groups.iter().zip(&position.groups) {
                    assert!(found.index == 0 || found.index == at.index);
                    assert!(found.time <= at.time, "nothing is skipped");
                }
            }
        }
    }
}

#[test]
fn a_search_continues_within_its_group() {
    let logs = bucket("logs");
    let origin = Origin { cluster: CLUSTER, bucket: &logs };
    let mut groups = vec![CommitPosition::at(Millis(5)); 3];
    groups[0] = CommitPosition { index: 9, time: Millis(900) };
    groups[1] = CommitPosition { index: 0, time: Millis(800) };
    let search = SearchProgress { group: 1, since: Millis(5), name: "agent/run-7".to_owned(), offset: Offset(77) };
    let position = FollowPosition { groups, search: Some(search) };
    assert_eq!(FollowPosition::parse(&position.text(&origin), &origin, 3), Some(position.clone()));
    // Of a long name only the beginning is kept, so the stream is sent again.
    let name = format!("{}é/tail", "x".repeat(NAME_BYTES_MAX - 1));
    let long = SearchProgress { name, ..position.search.clone().expect("a search") };
    let long = FollowPosition { search: Some(long), ..position };
    let found =
        FollowPosition::parse(&long.text(&origin), &origin, 3).and_then(|found| found.search).expect("a search");
    assert_eq!((found.name, found.offset), ("x".repeat(NAME_BYTES_MAX - 1), Offset::ZERO));
}

#[test]
fn refuses_tokens_of_others_and_damaged_ones() {
    let (logs, other) = (bucket("logs"), bucket("other"));
    let origin = Origin { cluster: CLUSTER, bucket: &logs };
    let text = FollowPosition { groups: groups(4, 70), search: None }.text(&origin);
    let parse = |text: &str, origin| FollowPosition::parse(text, &origin, 4);
    assert!(parse(&text, origin).is_some());
    for wrong in [
        Origin { cluster: Some(ClusterId(0xC2)), bucket: &logs },
        Origin { cluster: None, bucket: &logs },
        Origin { cluster: CLUSTER, bucket: &other },
    ] {
        assert_eq!(parse(&text, wrong), None);
    }
    for length in 0..text.len() {
        assert_eq!(parse(&text[..length], origin), None, "{length} characters are left");
        let mut changed = text.clone().into_bytes();
        changed[length] = if changed[length] == b'A' { b'B' } else { b'A' };
        assert_eq!(parse(std::str::from_utf8(&changed).expect("text"), origin), None, "character {length} differs");
    }
    for text in ["", "start", "0000000000000000_0000000000000042", "ü", "AAAAAAAA", &"A".repeat(10_000)] {
        assert_eq!(parse(text, origin), None, "{text:.20}");
    }
}

#[test]
fn golden_tokens() {
    // Clients keep tokens, so these must stay valid.
    let logs = bucket("logs");
    let origin = Origin { cluster: CLUSTER, bucket: &logs };
    let position = FollowPosition { groups: groups(2, 300), search: None };
    assert_eq!(position.text(&origin), "Ad0iGgsAgKDxwrE0rAKtAg");
}
