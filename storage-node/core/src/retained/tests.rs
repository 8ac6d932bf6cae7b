//! What a retention trims, and when.

use super::*;

fn retained(max_age: Option<u64>, max_bytes: Option<u64>) -> Retained {
    Retained::new(Offset(0), Retention { max_age, max_bytes, ..Retention::default() }, [].into_iter())
}

/// Appends `len` bytes every `step` milliseconds, and trims after each append. Returns the tail.
fn fill(retained: &mut Retained, count: u64, len: u64, step: u64) -> Offset {
    let mut tail = Offset(0);
    for n in 1..=count {
        let (at, now) = (tail, Millis(n * step));
        tail = Offset(at.0 + len);
        retained.trim(retained.earliest_at(at, now));
        retained.appended(at, tail, now);
        retained.trim(retained.earliest_at(tail, now));
        assert!(retained.boundaries.len() <= BOUNDARIES_MAX, "{} boundaries", retained.boundaries.len());
    }
    tail
}

#[test]
fn retains_at_most_a_32nd_more_than_the_size_limit() {
    for (len, most) in [(1, 3200), (10, 3200), (100, 3200), (5000, 3200), (1, 1), (1, 31), (1, 33), (7, 1000)] {
        let mut retained = retained(None, Some(most));
        let left = fill(&mut retained, 10_000, len, 1).0 - retained.earliest.0;
        assert!(left >= most.min(10_000 * len) && left < most + most.div_ceil(32) + 2 * len, "{left} of {most}");
    }
}

#[test]
fn age_counts_from_the_last_append_under_a_mark() {
    let mut retained = retained(Some(32), None);
    // One append a second: each has its own boundary.
    let tail = fill(&mut retained, 100, 10, 1000);
    assert_eq!(tail, Offset(1000));
    assert_eq!(retained.earliest, Offset(680), "that of second 68 is 32 seconds old");
    assert_eq!(retained.due_at(), Some(Millis(101_000)));
    assert_eq!(retained.earliest_at(tail, Millis(100_999)), Offset(680));
    assert_eq!(retained.earliest_at(tail, Millis(101_000)), Offset(690));
    assert_eq!(retained.earliest_at(tail, Millis(132_000)), tail, "an idle stream becomes empty");
    retained.trim(tail);
    assert_eq!((retained.boundaries.len(), retained.due_at()), (0, None));
}

#[test]
fn limits_the_number_of_marks() {
    let mut retained = retained(Some(1), Some(1000));
    for (count, len, step) in [(2000, 1, 1), (2000, 200, 1), (2000, 1, 400), (300, 31, 31), (300, 32, 40)] {
        fill(&mut retained, count, len, step);
        retained = Retained { boundaries: VecDeque::new(), earliest: Offset(0), run: Boundary::default(), ..retained };
    }
}

#[test]
fn counts_what_forks_need() {
    let mut retained = Retained::new(Offset(10), Retention::default(), [Offset(4), Offset(4), Offset(7)].into_iter());
    assert_eq!(retained.floor(), Offset(4));
    retained.remove_need(Offset(4));
    assert_eq!(retained.floor(), Offset(4));
    retained.remove_need(Offset(4));
    assert_eq!(retained.floor(), Offset(7));
    retained.remove_need(Offset(7));
    assert_eq!(retained.floor(), Offset(10));
    retained.add_need(Offset(10));
    retained.trim(Offset(20));
    assert_eq!((retained.earliest, retained.floor()), (Offset(20), Offset(10)));
    assert!(retained.boundaries.is_empty(), "without a limit there are none");
}
