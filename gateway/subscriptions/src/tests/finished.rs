//! Closed and processed streams leave the state, and stay away.

use super::*;

fn closed(id: u64, written: u64) -> Tail {
    Tail { id: StreamId(id), is_closed: true, written: Some(Millis(written)), ..tail(5) }
}

impl World {
    fn retire(&mut self, complete_before: u64) {
        self.tails.complete_before = Some(Millis(complete_before));
        self.decide(|transition| transition.retire());
    }
}

#[test]
fn a_finished_stream_leaves_and_a_new_one_of_its_name_is_delivered() {
    let mut world = World::new(pull(r#""pattern":"*""#), &[]);
    world.tails.insert("done".into(), closed(1, 10));
    let claimed = world.claim_short().expect("a lease");
    assert_eq!(world.finish(&claimed), Ok(false));
    assert_eq!(world.state.links(&world.tails, false), []);
    world.tails.insert("waits".into(), closed(2, 11));
    world.put("open", 3);
    world.retire(20);
    assert!(!world.state.has_cursor("done"));
    // Another gateway finds all streams again. One was closed meanwhile, without another record.
    let open = Tail { is_closed: true, written: Some(Millis(12)), ..tail(3) };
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
    world.tails.complete_before = Some(Millis(6000));
    let (mut handled, mut most) = (0, 0);
    while let Ok(claimed) = world.claim_short() {
        handled += claimed.streams.len();
        world.finish(&claimed).expect("an acknowledgement");
        world.tails.settle(&world.state);
        if world.tails.should_retire(FINISHED_MIN) {
            world.retire(6000);
        }
        most = most.max(world.state.cursor_count());
    }
    assert_eq!(handled, 5000);
    assert!(most < 2 * FINISHED_MIN && world.tails.count() < FINISHED_MIN, "{most} cursors");
}
