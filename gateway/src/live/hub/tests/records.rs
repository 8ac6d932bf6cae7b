//! Feeds whose events have an object for each message or record.

use super::*;

#[tokio::test(start_paused = true)]
async fn readers_of_records_share_frames_of_their_own() {
    let world = World::new(TEXT);
    let (mut plain, mut readers) = (world.follow(0), [0; 3].map(|from| world.follow_as(Format::Records, from)));
    quiet().await;
    // The first record ends within a character.
    for (number, record) in [&b"a\xE2"[..], b"\x82\xAC", b"b\n"].into_iter().enumerate() {
        world.stored.append(record);
        let first = frame(&mut readers[0]).await;
        let [start, next] = [first.start, first.next].map(|offset| offset.0 as usize);
        assert_eq!(&world.stored.content()[start..next], record);
        let events = std::str::from_utf8(&first.events).expect("text");
        let time = format!("\"time\":\"1970-01-01T00:00:0{}.000Z\"", number + 1);
        assert!(events.contains(&time) && events.contains(&format!("\nid:{}\n", first.next)), "{events}");
        for reader in &mut readers[1..] {
            assert!(Arc::ptr_eq(&frame(reader).await, &first), "readers share the frame");
        }
    }
    assert_eq!(world.tails(), [0, 0], "one tail for each form");
    assert_eq!(world.read_to(&mut plain, 6).await, (b"a\xE2\x82\xACb\n".to_vec(), 0));
}

#[tokio::test(start_paused = true)]
async fn readers_use_pages_for_thousands_of_tiny_messages() {
    let world = World::new("application/json");
    let mut reader = world.follow_as(Format::Records, 0);
    quiet().await;
    let few = b"1,".repeat(16 << 10);
    world.stored.append(&few);
    assert_eq!(frame(&mut reader).await.data, few);
    world.stored.append(&[&few[..], b"2,"].concat());
    assert!(matches!(within(reader.step()).await, Step::CatchUp));
    assert!(world.metric("ursula_gateway_tail_frame_bytes") < (8 << 20) as f64);
    // The end is reported after such messages, too.
    let mut late = world.follow_as(Format::Records, 4 * (16 << 10) + 2);
    world.stored.append(&[&few[..], b"3,"].concat());
    world.stored.close();
    assert!(matches!(within(late.step()).await, Step::CatchUp));
    let mut last = world.follow_as(Format::Records, world.stored.content().len() as u64);
    assert!(frame(&mut last).await.closed);
}
