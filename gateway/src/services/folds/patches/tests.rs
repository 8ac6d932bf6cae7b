//! Which patches a state keeps, and how they are joined.

use super::*;

fn chain(patches: &[Option<&'static str>], state_bytes: usize) -> Patches {
    let add = |patches: Patches, (tag, patch): (u64, &Option<&'static str>)| {
        patches.then(tag, patch.map(Bytes::from), state_bytes)
    };
    (0..).zip(patches).fold(Patches::default(), add)
}

fn since(patches: &Patches, tag: u64) -> Option<String> {
    patches.since(tag).map(|patch| String::from_utf8(patch).unwrap())
}

#[test]
fn joins_the_patches_that_a_reader_missed() {
    let patches = chain(&[Some("[1,2]"), Some("[]"), Some("[3]"), Some("[]")], 100);
    let expected = [Some("[1,2,3]"), Some("[3]"), Some("[3]"), Some("[]"), None];
    assert_eq!([0, 1, 2, 3, 4].map(|tag| since(&patches, tag)), expected.map(|patch| patch.map(str::to_owned)));
}

#[test]
fn no_patch_leads_across_a_missing_one() {
    let patches = chain(&[Some("[1]"), None, Some("[3]")], 100);
    assert_eq!([0, 1, 2].map(|tag| since(&patches, tag).is_some()), [false, false, true]);
}

#[test]
fn patches_are_limited_in_number_and_shorter_than_the_state() {
    let many = chain(&[Some("[1]"); 100], 1000);
    assert_eq!([35, 36].map(|tag| since(&many, tag).is_some()), [false, true]);
    let small = chain(&[Some("[1]"); 100], 7);
    assert_eq!([97, 98].map(|tag| since(&small, tag).is_some()), [false, true]);
}

#[tokio::test(start_paused = true)]
async fn later_states_have_patches_while_a_reader_wants_them() {
    let first = Patches::default();
    let second = first.then(0, None, 100);
    assert!(!second.are_wanted());
    first.want(Duration::from_secs(2));
    assert!(second.are_wanted());
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(!second.are_wanted());
}
