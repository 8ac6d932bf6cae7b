//! Closed and processed streams leave the state, and stay away.

use super::*;

fn closed(id: u64, written: u64) -> Tail {
    Tail { id: StreamId(id), is_closed: true, created: Millis(written), appended: Millis(written), ..tail(5) }
}

impl World {
    fn retire(&mut self, complete_before: u64) {
        self.now = complete_before;
        self.tidy();
    }
}

#[test]
fn a_finished_stream_leaves_and_a_new_one_of_its_name_is_delivered() {
    let mut world = World::new(pull(r#""pattern":"*""#), &[]);
    world.tails = Tails::new(Sizes { batch: 1, ..Sizes::default() }, Arc::default());
    world.tails.insert("done".into(), closed(1, 10));
    let claimed = world.claim_short().expect("a lease");
    assert_eq!(world.finish(&claimed), Ok(false));
    assert_eq!(world.state.links(&world.tails, false), []);
    world.tails.insert("waits".into(), closed(2, 11));
    world.put("open", 3);
    world.retire(20);
    assert!(!world.state.has_cursor("done"));
    // Another gateway finds all streams again. One was closed meanwhile, without another record.
    let open = Tail { is_closed: true, appended: Millis(12), ..tail(3) };
    world.tails = [("done", closed(1, 10)), ("waits", closed(2, 11)), ("open", open)]
        .map(|(name, tail)| (name.into(), tail))
        .into_iter()
        .collect();
    assert_eq!(world.pending(), [("open".to_owned(), 0), ("waits".to_owned(), 0)]);
    world.tails.insert("done".into(), closed(3, 20));
    assert_eq!(world.pending().len(), 3);
}

#[test]
fn a_backlog_of_closed_streams_drains_with_a_small_state() {
    let mut world = World::new(pull(r#""pattern":"*""#), &[]);
    // The names have the opposite order of the times.
    world.tails = (1..=5000).map(|number| ((10_000 - number).to_string().into(), closed(number, number))).collect();
    let batch = Sizes::default().batch;
    let (mut handled, mut most) = (0, 0);
    while let Ok(claimed) = world.claim_short() {
        handled += claimed.streams.len();
        world.finish(&claimed).expect("an acknowledgement");
        world.tails.settle(&world.state);
        if world.tails.should_tidy() {
            world.retire(6000);
        }
        most = most.max(world.state.cursor_count());
    }
    assert_eq!(handled, 5000);
    assert!(most < 2 * batch && world.tails.iter().count() < batch, "{most} cursors");
}

#[test]
fn a_finished_stream_of_the_first_versions_stays_away_although_it_was_touched() {
    let mut world = World::new(pull(r#""pattern":"*""#), &[]);
    world.state.low_watermark = 20;
    let touched = Tail { created: Millis(0), ..closed(1, 30) };
    for (name, first_new) in [("finished", 5), ("new", 2)] {
        world.tails.insert(name.into(), touched.clone());
        assert_eq!(world.claim_short(), Err(SubscriptionError::NoPendingWork), "only a search can tell");
        world.tails.locate(&name.into(), &touched.clone().with_found(Millis(20), Offset(first_new)));
    }
    assert_eq!(world.pending(), [("new".to_owned(), 0)]);
}
