//! Wakes that are requests: snapshots, answers, retries.

use super::*;

fn world() -> World {
    let mut world = World::new(webhook(r#""pattern":"events/*""#), &[("events/old", 10)]);
    world.put("events/a", 20);
    world.check();
    world
}

impl World {
    /// The request of the wake that is under way: its id, generation, token and links.
    fn request(&self) -> (String, u64, String, Vec<Link>) {
        match self.delivery() {
            Some(Delivery::Webhook { wake_id, generation, callback_token, streams, .. }) => {
                (wake_id, generation, callback_token, streams)
            }
            other => panic!("{other:?}"),
        }
    }

    fn report(&mut self, wake_id: &str, report: Report) {
        self.decide(|transition| transition.report(wake_id, report));
    }

    fn fail(&mut self, wake_id: &str, retry_after: Option<Duration>) -> u64 {
        self.report(wake_id, Report::Failed { reason: "500".to_owned(), retry_after });
        match self.due() {
            Some(at) => at.0 - self.now,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn done_acknowledges_exactly_what_the_request_reported() {
    let mut world = world();
    let (wake_id, _, _, links) = world.request();
    let seen: Vec<_> = links.iter().map(|link| (&*link.path, &*link.tail_offset, link.has_pending)).collect();
    assert_eq!(seen, [("events/a", &*text(20), true), ("events/old", &*text(10), false)]);
    world.put("events/a", 30);
    let (_, _, _, again) = world.request();
    assert_eq!(links, again, "a repeated request reports the same");
    world.report(&wake_id, Report::Done);
    assert_eq!(world.state.generation, 2, "the rest makes the next wake");
    let (_, _, _, links) = world.request();
    assert_eq!((&*links[0].acked_offset, &*links[0].tail_offset), (&*text(20), &*text(30)));
}

#[test]
fn the_lease_begins_with_the_answer_and_callbacks_renew_it() {
    let mut world = world();
    let (wake_id, generation, token, _) = world.request();
    world.now += 10 * LEASE_MS;
    world.check();
    assert_eq!(world.state.generation, 1, "a slow request does not lose its lease");
    world.report(&wake_id, Report::Accepted);
    assert_eq!(world.lease_left(), Some(Duration::from_millis(LEASE_MS)));
    world.now += LEASE_MS - 1;
    let body = ack_body(&wake_id, generation, &[("events/a", 20)], false);
    assert_eq!(world.decide(|transition| transition.ack(Some(&token), &body)), Ok(false));
    assert_eq!(world.lease_left(), Some(Duration::from_millis(LEASE_MS)));
    let body = ack_body(&wake_id, generation, &[], true);
    assert_eq!(world.decide(|transition| transition.ack(Some(&token), &body)), Ok(false));
    assert_eq!(world.decide(|transition| transition.ack(Some(&token), &body)), Err(SubscriptionError::Fenced));
}

#[test]
fn a_callback_counts_before_the_answer() {
    let mut world = world();
    let (wake_id, generation, token, _) = world.request();
    let body = ack_body(&wake_id, generation, &[("events/a", 15)], false);
    assert_eq!(world.decide(|transition| transition.ack(Some(&token), &body)), Ok(false));
    world.report(&wake_id, Report::Failed { reason: "timeout".to_owned(), retry_after: None });
    assert_eq!(world.state.status(), Status::Active, "the receiver has the request");
    world.report(&wake_id, Report::Done);
    assert!(!world.is_woken());
}

#[test]
fn attempts_wait_longer_each_time_also_across_wakes() {
    let mut world = world();
    let (wake_id, _, _, _) = world.request();
    for seconds in [1, 2, 4, 8, 16, 32, 60, 60] {
        let wait = world.fail(&wake_id, None);
        assert!((seconds * 800..=seconds * 1200).contains(&wait), "{seconds} s: {wait} ms");
        world.now += wait;
        world.check();
        assert_eq!(world.request().0, wake_id, "the same wake is sent again");
    }
    assert_eq!(world.fail(&wake_id, Some(Duration::from_secs(500))), 500_000, "the receiver may ask for more time");
    world.decide(|transition| transition.confirm(&webhook(r#""pattern":"events/*""#))).expect("the same");
    assert_eq!(world.due(), Some(Millis(0)), "a confirmed subscription is tried at once");
    world.report(&wake_id, Report::Accepted);
    assert_eq!(world.state.failure, None);
}

#[test]
fn late_results_of_earlier_wakes_change_nothing() {
    let mut world = world();
    let (wake_id, _, _, _) = world.request();
    world.report(&wake_id, Report::Accepted);
    world.now += LEASE_MS;
    world.check();
    let before = world.state.clone();
    assert_eq!(before.generation, 2);
    for report in [Report::Done, Report::Accepted, Report::Failed { reason: String::new(), retry_after: None }] {
        world.report(&wake_id, report);
    }
    assert_eq!(world.state, before);
}

#[test]
fn receivers_cannot_claim() {
    assert!(matches!(world().claim("w"), Err(SubscriptionError::Invalid(_))));
    assert!(matches!(world().state.check_kind(false), Err(SubscriptionError::Invalid(_))));
}

#[test]
fn a_request_reports_a_limited_number_of_changes_and_the_next_one_the_others() {
    let mut world = World::new(webhook(r#""pattern":"**""#), &[]);
    for number in 0..5000 {
        world.put(&format!("s/{number}"), 1);
    }
    world.check();
    let (wake_id, _, _, links) = world.request();
    assert_eq!((links.len(), links.iter().filter(|link| link.has_pending).count()), (5000, 4096));
    world.report(&wake_id, Report::Done);
    assert_eq!(world.pending().len(), 904);
}

#[test]
fn a_request_that_is_too_large_is_repeated_with_ever_shorter_lists() {
    let mut world = world();
    world.put("events/b", 1);
    let too_large = || Report::TooLarge("413".to_owned());
    let mut lengths = Vec::new();
    for _ in 0..3 {
        assert_eq!((world.state.status(), world.due()), (Status::Active, Some(Millis(0))));
        let (wake_id, _, _, links) = world.request();
        lengths.push(links.len());
        world.report(&wake_id, too_large());
    }
    assert_eq!((lengths, world.state.failure_reason()), (vec![3, 2, 1], Some("413".to_owned())));
    let (wake_id, ..) = world.request();
    world.report(&wake_id, Report::Done);
    assert_eq!(world.pending().len(), 1, "done acknowledges only what the short list had");
}

#[test]
fn a_webhook_can_begin_with_the_short_list() {
    let mut world = World::new(webhook(r#""pattern":"*","pending_only":true"#), &[("idle", 10)]);
    world.put("a", 1);
    world.check();
    assert_eq!(paths(&world.request().3), ["a"]);
    assert_eq!(world.decide(|transition| transition.confirm(&webhook(r#""pattern":"*""#))), Ok(()));
}

#[test]
fn a_receiver_that_never_calls_back_is_called_less_often() {
    let mut world = world();
    for _ in 0..3 {
        let (wake_id, ..) = world.request();
        world.report(&wake_id, Report::Accepted);
        world.now += LEASE_MS;
        world.check();
    }
    assert_eq!((world.state.status(), world.is_woken()), (Status::Failed, false));
}
