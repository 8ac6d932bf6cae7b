//! Planted errors in claims and leases.

use std::time::Duration;

use super::*;

fn link(name: &str, acked: usize, tail: usize) -> Link {
    Link { name: name.to_owned(), acked: at(acked), tail: at(tail), has_pending: acked < tail }
}

fn claim(work: &Subscription, history: &mut History, links: &[Link], list: List) -> Option<ViolationKind> {
    let since = history.tick();
    kind(work.check_claim(history, links, list, since))
}

#[test]
fn reports_a_cursor_beyond_the_acknowledged_messages() {
    let (mut history, mut work) = (History::default(), Subscription::default());
    history.create(named("a"), 3);
    work.handled([(0, 0)]);
    assert_eq!(claim(&work, &mut history, &[link("a", 1, 3)], List::Whole), None);
    assert_eq!(claim(&work, &mut history, &[link("a", 2, 3)], List::Whole), Some(Lost));
    assert_eq!(work.owed(&history), Some((0, 2)));
    work.handled([(0, 1), (0, 2)]);
    assert_eq!(work.owed(&history), None);
}

#[test]
fn reports_a_claim_that_misses_an_append() {
    let (mut history, work) = (History::default(), Subscription::default());
    history.create(named("a"), 2);
    history.create(named("b"), 1);
    assert_eq!(claim(&work, &mut history, &[link("a", 0, 2)], List::Short), None);
    assert_eq!(claim(&work, &mut history, &[link("a", 0, 2)], List::Whole), Some(Lost));
    assert_eq!(claim(&work, &mut history, &[link("a", 0, 1)], List::Short), Some(Lost));
    assert_eq!(claim(&work, &mut history, &[link("a", 0, 0)], List::Short), Some(Unexpected));
}

#[test]
fn reports_a_late_acknowledgement_that_skips_a_message_of_a_new_fork() {
    let (mut history, mut work) = (History::default(), Subscription::default());
    history.create(named("template"), 1);
    let job = NewStream { fork: Some((0, 1)), ..named("job") };
    history.create(job.clone(), 1);
    work.handled([(0, 0), (1, 1)]);
    assert_eq!(claim(&work, &mut history, &[link("job", 2, 2)], List::Whole), None);
    history.delete(1);
    history.create(job, 1);
    let since = history.tick();
    let accepted = [1, 2].map(|stream| kind(Subscription::check_accepted(&history, "job", stream, since)));
    assert_eq!(accepted, [Some(Lost), None]);
    assert_eq!(claim(&work, &mut history, &[link("job", 2, 2)], List::Whole), Some(Lost));
    assert_eq!(claim(&work, &mut history, &[], List::Whole), Some(Lost));
}

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Leases of one second. Generation 1 was claimed at the start.
fn leases() -> Leases {
    let mut leases = Leases::new(ms(1000));
    leases.claimed(1, ms(0), ms(10)).unwrap();
    leases
}

#[test]
fn reports_two_holders_of_a_lease() {
    assert_eq!(kind(leases().claimed(1, ms(2000), ms(2010))), Some(Twice));
    assert_eq!(kind(leases().claimed(2, ms(100), ms(110))), Some(Twice));
    assert_eq!(kind(leases().woken(2, ms(110))), Some(Twice));
    assert_eq!(kind(leases().claimed(0, ms(2000), ms(2010))), Some(Twice));
    assert_eq!(kind(leases().claimed(2, ms(1000), ms(1010))), None);
}

#[test]
fn reports_an_acknowledgement_that_is_not_fenced() {
    let mut leases = leases();
    leases.ending(1);
    assert_eq!(kind(leases.claimed(2, ms(100), ms(110))), None);
    assert_eq!([kind(leases.accepted(1, ms(90))), kind(leases.accepted(1, ms(120)))], [None, Some(Twice)]);
}

#[test]
fn reports_a_lease_that_ends_early() {
    assert_eq!([100, 1000].map(|now| kind(leases().fenced(1, ms(now)))), [Some(Unexpected), None]);
}
