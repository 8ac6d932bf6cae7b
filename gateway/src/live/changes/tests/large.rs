//! Appends whose events are much larger than their data.

use ursula_common::Millis;
use ursula_protocol::Filter;

use super::*;

const MESSAGES: usize = 30_000;
/// A little more than the shared beginning of a frame. All events are four times as much.
const SENT_BYTES_MAX: usize = 1200 << 10;

/// The stored form of one append with small messages.
fn stored(messages: usize) -> String {
    "1,".repeat(messages)
}

impl World {
    fn append_json(&self, stored: String) {
        let records = vec![v1::Record { end: stored.len() as u64, time_ms: 10 }];
        let (bucket, name, content_type) = (BUCKET.to_owned(), "a".to_owned(), "application/json".to_owned());
        let data = stored.into();
        self.changes.push(v1::StreamChange { bucket, name, content_type, data, records, ..Default::default() });
    }
}

impl Client {
    /// Takes one piece, and returns the number of its `data` events. Only its end may have an id.
    async fn take_piece(&mut self) -> usize {
        let mut messages = 0;
        loop {
            let part = within(self.reader.next()).await.expect("changes");
            assert!(part.len() < SENT_BYTES_MAX, "{} bytes at once", part.len());
            messages += self.read(&part).iter().filter(|event| *event == "a:data").count();

            assert_eq!(self.ids.is_empty(), self.reader.is_within_piece() || messages == 0);
            if !self.ids.is_empty() {
                return messages;
            }
            assert!(messages == 0 || self.reader.up_to_date().is_none());
        }
    }
}

fn from_start() -> Start {
    Start::After(FollowPosition::at(Millis(0), 1))
}

#[tokio::test(start_paused = true)]
async fn a_frame_and_a_page_of_recent_changes_come_in_parts() {
    let world = World::new();
    let mut live = world.follow(&all(), Start::Now).await;
    world.append_json(stored(MESSAGES));
    quiet().await;

    for client in [&mut live, &mut world.follow(&all(), from_start()).await] {
        assert_eq!(client.take_piece().await, MESSAGES);
        assert_eq!(world.follow(&all(), client.resume()).await.take().await, [""; 0]);
    }

    world.changes.append(BUCKET, "b", 0, "next");
    assert_eq!(live.take().await, ["b:next"]);
}

#[tokio::test(start_paused = true)]
async fn a_page_of_a_search_comes_in_parts() {
    let world = World::new();
    world.nodes[0].store("a", "application/json").append(stored(MESSAGES).as_bytes());
    for _ in 0..250 {
        world.changes.append("other", "x", 0, "");
    }
    world.changes.forget();

    assert_eq!(world.follow(&all(), from_start()).await.take_piece().await, MESSAGES);
}

#[tokio::test(start_paused = true)]
async fn a_piece_gets_its_id_although_its_last_parts_have_no_match() {
    let world = World::new();
    world.append_json("2,".to_owned() + &stored(400_000));

    let choice = EventChoice { filter: Filter::parse(Some("contains=2")).expect("a filter"), ..EventChoice::default() };
    let mut reader = within(world.hub.follow(selection(&all()), choice, from_start())).await.expect("a cluster");
    within(reader.wait_for_groups()).await.expect("feeds");

    assert_eq!(Client { reader, ids: Vec::new() }.take_piece().await, 1);
}

#[tokio::test(start_paused = true)]
async fn readers_that_catch_up_wait_for_the_memory_of_their_page() {
    let world = World::new();
    world.append_json(stored(400_000));
    let others = world.hub.0.pages.reserve(&BucketName::default_bucket(), 64 << 20).await.expect("memory");

    let mut client = world.follow(&all(), from_start()).await;
    assert!(tokio::time::timeout(Duration::from_secs(60), client.reader.next()).await.is_err());

    drop(others);
    within(client.reader.next()).await.expect("changes");
    assert!((800_000..900_000).contains(&world.hub.0.pages.bytes()));
}
