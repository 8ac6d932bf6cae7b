//! Shares, the order of waiters, and a model of safety and progress.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

type Wait = Pin<Box<dyn Future<Output = Reservation>>>;

fn share(budget: &Budget, bucket: &str) -> Budget {
    budget.share(&BucketName::parse(bucket).expect("a name"))
}

fn poll(wait: &mut Wait) -> Option<Reservation> {
    match wait.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(reservation) => Some(reservation),
        Poll::Pending => None,
    }
}

/// A caller that has to wait.
fn wait(budget: Budget, units: usize) -> Wait {
    let mut wait: Wait = Box::pin(budget.reserve(units));
    assert!(poll(&mut wait).is_none(), "the units are free");
    wait
}

/// Takes single units until the budget refuses.
fn fill(budget: &Budget) -> Vec<Reservation> {
    std::iter::from_fn(|| budget.clone().try_reserve(1)).collect()
}

#[test]
fn refuses_what_exceeds_the_budget_unless_it_is_alone() {
    let budget = Budget::new(10);
    let (mut first, mut second) = (budget.open(), budget.open());
    assert!(first.grow(6) && !second.grow(5) && second.grow(4) && !first.grow(1));
    assert_eq!((budget.used(), budget.reservations()), (10, 2));

    first.shrink_to(1);
    assert!(second.grow(5));
    drop((first, second));
    assert_eq!((budget.used(), budget.reservations()), (0, 0));

    let mut alone = budget.open();
    assert!(alone.grow(11) && budget.is_exceeded() && !budget.open().grow(1));
}

#[test]
fn greedy_buckets_leave_room_for_others() {
    let budget = Budget::new(512);
    let held = ["aa", "bb", "cc"].map(|bucket| fill(&share(&budget, bucket)));
    assert_eq!(held.each_ref().map(Vec::len), [384, 96, 24]);

    assert!(share(&budget, "aa").is_exceeded(), "it has more than three times what is free by now");
    assert!(!share(&budget, "quiet").is_exceeded());
    assert!(share(&budget, "quiet").try_reserve(6).is_some());

    drop(held);
    let for_one = Budget::with_limits(Limits::elastic_for_one(1000));
    assert_eq!(fill(&share(&for_one, "aa")).len(), 1000);
}

#[test]
fn a_full_part_leaves_room_for_other_parts_and_buckets() {
    let budget = Budget::with_limits(Limits::fixed(5, 4).with_part(2));
    let part = |bucket, part| share(&budget, bucket).part(part);
    let first = fill(&part("slow", "a"));
    let mut blocked = wait(part("slow", "a"), 1);

    let mut other_part: Wait = Box::pin(part("slow", "b").reserve(2));
    let second = poll(&mut other_part).expect("a waiter of a full part delays no other part");
    assert_eq!((first.len(), second.units()), (2, 2));
    assert!(part("slow", "c").try_reserve(1).is_none());
    assert_eq!(fill(&part("other", "a")).len(), 1);

    drop(first);
    assert!(poll(&mut blocked).is_some());
}

#[test]
fn the_waiters_of_a_bucket_are_served_in_order() {
    let budget = Budget::with_limits(Limits::fixed(10, 10));
    let first = share(&budget, "aa").try_reserve(8);
    let mut large = wait(share(&budget, "aa"), 9);
    let mut small = wait(share(&budget, "aa"), 1);

    drop(first);
    let mut large = poll(&mut large).expect("its units");
    let _small = poll(&mut small).expect("its units");

    // A waiter that gives up makes way for the next one.
    let given_up = wait(share(&budget, "aa"), 5);
    let mut next = wait(share(&budget, "aa"), 1);
    large.shrink_to(8);
    assert!(poll(&mut next).is_none());
    drop(given_up);
    assert!(poll(&mut next).is_some());
}

#[test]
fn the_bucket_that_holds_the_least_is_next() {
    let budget = Budget::with_limits(Limits::fixed(8, 4));
    let mut held = fill(&share(&budget, "aa"));
    held.extend(fill(&share(&budget, "bb")));
    let crowd: Vec<_> = (0..1000).map(|number| wait(share(&budget, ["aa", "bb"][number % 2]), 1)).collect();
    let late = [wait(share(&budget, "cc"), 1), wait(share(&budget, "cc"), 1)];

    let mut granted = Vec::new();
    for mut late in late {
        drop(held.pop());
        granted.push(poll(&mut late).expect("before all others"));
    }
    assert_eq!((budget.used(), budget.waiters()), (8, crowd.len()));
}

#[test]
fn small_reservations_do_not_starve_a_large_one() {
    let budget = Budget::with_limits(Limits::fixed(10, 10));
    let mut held = fill(&share(&budget, "busy"));
    let _crowd: Vec<_> = (0..100).map(|_| wait(share(&budget, "busy"), 1)).collect();
    let mut large = wait(share(&budget, "large"), 4);

    held.truncate(6);
    assert!(poll(&mut large).is_some());
}

#[test]
fn a_wait_that_is_cancelled_after_its_grant_returns_the_units() {
    let budget = Budget::with_limits(Limits::fixed(1, 1));
    let held = share(&budget, "aa").try_reserve(1);
    let cancelled = wait(share(&budget, "aa"), 1);
    let mut next = wait(share(&budget, "aa"), 1);

    drop(held);
    drop(cancelled);
    assert!(poll(&mut next).is_some());
    assert!(budget.shared.ledger.lock().is_empty());
}

#[derive(Debug, Clone)]
enum Step {
    Try(Claim),
    Wait(Claim),
    Release(prop::sample::Index),
    Cancel(prop::sample::Index),
}

#[derive(Debug, Clone, Copy)]
struct Claim {
    bucket: usize,
    part: usize,
    units: usize,
}

fn step() -> impl Strategy<Value = Step> {
    let claim = || (0..4usize, 0..3usize, 1..6usize).prop_map(|(bucket, part, units)| Claim { bucket, part, units });
    prop_oneof![
        claim().prop_map(Step::Try),
        claim().prop_map(Step::Wait),
        claim().prop_map(Step::Wait),
        any::<prop::sample::Index>().prop_map(Step::Release),
        any::<prop::sample::Index>().prop_map(Step::Cancel),
    ]
}

/// What the callers hold and want.
#[derive(Default)]
struct Model {
    held: Vec<(Claim, Reservation)>,
    waiting: Vec<(Claim, Wait)>,
}

impl Model {
    fn collect_grants(&mut self) {
        self.waiting.retain_mut(|(claim, wait)| {
            let granted = poll(wait);
            let is_waiting = granted.is_none();
            self.held.extend(granted.map(|reservation| (*claim, reservation)));
            is_waiting
        });
    }

    fn units(&self, counts: impl Fn(&Claim) -> bool) -> usize {
        self.held.iter().filter(|(claim, _)| counts(claim)).map(|(claim, _)| claim.units).sum()
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn keeps_its_limits_and_serves_every_waiter(steps in prop::collection::vec(step(), 0..200), is_elastic: bool) {
        let (limits, bucket_max) = if is_elastic { (Limits::elastic(20), 15) } else { (Limits::fixed(20, 12), 12) };
        let budget = Budget::with_limits(limits.with_part(8));
        let handle = |claim: Claim| share(&budget, &format!("b{}", claim.bucket)).part(claim.part);
        let mut model = Model::default();

        for step in steps {
            match step {
                Step::Try(claim) => model.held.extend(handle(claim).try_reserve(claim.units).map(|held| (claim, held))),
                Step::Wait(claim) => model.waiting.push((claim, Box::pin(handle(claim).reserve(claim.units)))),
                Step::Release(index) if !model.held.is_empty() => drop(model.held.remove(index.index(model.held.len()))),
                Step::Cancel(index) if !model.waiting.is_empty() => {
                    drop(model.waiting.remove(index.index(model.waiting.len())));
                }
                Step::Release(_) | Step::Cancel(_) => {}
            }
            // A wait begins with its first poll, which can grant units to an earlier one.
            model.collect_grants();
            model.collect_grants();

            prop_assert!(budget.shared.ledger.lock().grant_next().is_none(), "a caller waits for units that are free");
            prop_assert_eq!(budget.used(), model.units(|_| true));
            prop_assert_eq!((budget.reservations(), budget.waiters()), (model.held.len(), model.waiting.len()));
            prop_assert!(budget.used() <= 20);
            for (claim, _) in &model.held {
                prop_assert!(model.units(|other| other.bucket == claim.bucket) <= bucket_max);
                prop_assert!(model.units(|other| (other.bucket, other.part) == (claim.bucket, claim.part)) <= 8);
            }
        }

        while !model.waiting.is_empty() {
            prop_assert!(model.held.pop().is_some(), "callers wait, although nothing is held");
            model.collect_grants();
        }
        drop(model);
        prop_assert!(budget.shared.ledger.lock().is_empty());
    }
}
