//! Readers whose filters take many turns.

use futures_util::FutureExt;
use ursula_protocol::Filter;

use super::*;

impl World {
    async fn follow_matches(&self, start: Start) -> Client {
        let filter = Filter::parse(Some("contains=needle")).expect("a filter");
        let choice = EventChoice { filter, ..EventChoice::default() };
        let mut reader =
            within(self.hub.follow(selection(&[Part::prefix("a")]), choice, start)).await.expect("a cluster");
        within(reader.wait_for_groups()).await.expect("feeds");
        Client { reader, ids: Vec::new() }
    }
}

#[tokio::test(start_paused = true)]
async fn the_feed_leaves_filters_to_their_readers_which_share_the_result() {
    let world = World::new();
    let mut filtered = [world.follow_matches(Start::Now).await, world.follow_matches(Start::Now).await];
    let mut other = world.follow(&[Part::name("b")], Start::Now).await;
    let long = "x".repeat(100_000) + "needle";
    world.changes.append(BUCKET, "a1", 0, &long);
    world.changes.append(BUCKET, "a2", 0, "hay");
    world.changes.append(BUCKET, "b", 0, "one");
    assert_eq!(other.take().await, ["b:one"]);
    assert_eq!(world.metric("ursula_gateway_tail_frames_total"), 1.0);
    for client in &mut filtered {
        assert!(client.take().await == [format!("a1:{long}")]);
    }
    assert_eq!(world.metric("ursula_gateway_tail_frames_total"), 3.0);
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_is_interrupted_within_a_filter_keeps_its_position() {
    let world = World::with_budget(0);
    let mut client = world.follow_matches(Start::Now).await;
    let (long, before) = ("x".repeat(100_000) + "needle", client.reader.token());
    world.changes.append(BUCKET, "a1", 0, &long);
    quiet().await;
    assert!(client.reader.next().now_or_never().is_none());
    // These push its frame out of the buffer.
    world.changes.append(BUCKET, "a2", 0, "hay");
    world.changes.append(BUCKET, "a3", 0, "a needle");
    quiet().await;
    assert_eq!((client.reader.up_to_date(), client.reader.token()), (None, before.clone()));
    let expected = [format!("a1:{long}"), "a3:a needle".to_owned()];
    assert!(client.take().await == expected);
    assert!(world.follow_matches(resume(&before.expect("a token"))).await.take().await == expected);
}
