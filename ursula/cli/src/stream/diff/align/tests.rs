//! The alignment of short sequences.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::Step::{Changed, Equal, OnlyLeft, OnlyRight};
use super::*;

/// Each letter is an event. Its upper case is another event of the same type.
fn window(letters: &str, is_last: bool) -> Window {
    let key = |letter: u8| Key { content: letter.into(), shape: letter.to_ascii_lowercase().into() };

    Window { keys: letters.bytes().map(key).collect(), is_last }
}

fn steps(left: &str, right: &str) -> Option<Vec<Step>> {
    until_agreement(&window(left, false), &window(right, false))
}

#[test]
fn the_sides_agree_again_after_a_changed_an_inserted_or_a_missing_event() {
    assert_eq!(steps("xabc", "yabc"), Some(vec![Changed]));
    assert_eq!(steps("abc", "xyabc"), Some(vec![OnlyRight, OnlyRight]));
    assert_eq!(steps("xabc", "abc"), Some(vec![OnlyLeft]));
    assert_eq!(steps("xaaaaa", "aaaaaa"), Some(vec![Changed]));
}

#[test]
fn a_changed_event_stands_beside_the_one_of_its_type() {
    assert_eq!(steps("tabc", "xTabc"), Some(vec![OnlyRight, Changed]));
    assert_eq!(steps("xeyabc", "zeabc"), Some(vec![Changed, Equal, OnlyLeft]));
}

#[test]
fn a_short_run_is_an_agreement_only_at_the_end_of_both_sides() {
    assert_eq!(steps("xa", "ya"), None);
    assert_eq!(until_agreement(&window("xa", true), &window("ya", true)), Some(vec![Changed]));
    assert_eq!(until_agreement(&window("", true), &window("ab", true)), Some(vec![OnlyRight, OnlyRight]));
}

#[test]
fn steps_use_each_event_once_and_call_only_equal_events_equal() {
    let mut random = StdRng::seed_from_u64(1);

    for _ in 0..2000 {
        let mut letters = || -> String {
            let length = random.random_range(0..30);
            (0..length).map(|_| char::from(b"abcABC"[random.random_range(0..6)])).collect()
        };
        let (left, right) = (letters(), letters());
        let (mut left_rest, mut right_rest) = (left.chars(), right.chars());

        for step in all(&window(&left, true), &window(&right, true)) {
            let left_event = (step != OnlyRight).then(|| left_rest.next().expect("an event"));
            let right_event = (step != OnlyLeft).then(|| right_rest.next().expect("an event"));
            assert_eq!(step == Equal, left_event == right_event, "{left} {right}");
        }
        assert_eq!((left_rest.next(), right_rest.next()), (None, None), "{left} {right}");
    }
}
