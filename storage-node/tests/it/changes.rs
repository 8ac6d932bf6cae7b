//! Feeds with the changes of many streams, and the search for older changes.

use std::path::Path;
use std::sync::Arc;

use tempfile::TempDir;
use tonic::Streaming;
use ursula_common::clock::SystemClock;
use ursula_common::selection::Part;
use ursula_common::{BucketName, CommitPosition, Error, Millis, Selection, StreamKey};
use ursula_proto::v1::recent_of_group;
use ursula_proto::{decode_failure, from_status, v1};
use ursula_storage_node::NodeConfig;

use super::world::{BINARY, CORES, GROUPS, World, close, eventually, within};

const GROUP: u32 = 1;

fn all() -> Selection {
    Selection::new(BucketName::default_bucket(), vec![Part::prefix("")])
}

/// A feed, and what it has sent.
struct Feed {
    events: Streaming<v1::FollowEvent>,
    start: CommitPosition,
    next: CommitPosition,
}

impl Feed {
    async fn open(world: &World, selection: &Selection, after: Option<CommitPosition>, until: u64) -> Feed {
        let (selections, after) = (vec![selection.into()], after.map(Into::into));
        Feed::request(world, v1::FollowRequest { group: GROUP, selections, after, until, without_data: false }).await
    }

    async fn request(world: &World, request: v1::FollowRequest) -> Feed {
        let mut events = within(world.client.clone().follow(request)).await.expect("a feed").into_inner();
        let first = within(events.message()).await.expect("no error").expect("a first event");
        let start: CommitPosition = first.start.expect("the beginning").into();
        Feed { events, start, next: start }
    }

    /// The next event with changes; `None` at the end.
    async fn changes(&mut self) -> Option<Vec<v1::StreamChange>> {
        loop {
            let event = within(self.events.message()).await.expect("no error")?;
            self.next = event.next.map_or(self.next, Into::into);
            if !event.changes.is_empty() {
                return Some(event.changes);
            }
        }
    }

    /// The next record, as `name:bytes`. Records of one entry arrive together.
    async fn records(&mut self, count: usize) -> Vec<String> {
        let mut records = Vec::new();
        while records.len() < count {
            for change in self.changes().await.expect("more") {
                let mut at = change.start;
                for record in &change.records {
                    assert!(record.time_ms > 1_600_000_000_000, "a commit time");
                    let (from, to) = ((at - change.start) as usize, (record.end - change.start) as usize);
                    records.push(format!("{}:{}", change.name, String::from_utf8_lossy(&change.data[from..to])));
                    at = record.end;
                }
                assert_eq!(at - change.start, change.data.len() as u64, "records cover the bytes");
            }
        }
        records
    }
}

async fn keep(world: &World, time_ms: u64) {
    within(world.client.clone().keep_changes(v1::KeepChangesRequest { time_ms })).await.expect("an answer");
}

async fn streams(world: &mut World, names: &[&str]) -> Vec<StreamKey> {
    let keys: Vec<StreamKey> = names.iter().map(|name| world.key_in(GROUP, name)).collect();
    for key in &keys {
        world.create(key, BINARY).await;
    }
    keys
}

#[tokio::test]
async fn a_feed_without_data_has_names_and_offsets() {
    let mut world = World::start().await;
    keep(&world, 0).await;
    let selections = vec![(&all()).into()];
    let request = v1::FollowRequest { group: GROUP, selections, without_data: true, ..Default::default() };
    let mut feed = Feed::request(&world, request).await;
    let keys = streams(&mut world, &["a"]).await;
    world.append(&keys[0], BINARY, "hidden").await;
    let mut seen = (None, Vec::new());
    while seen.1.is_empty() {
        for change in feed.changes().await.expect("more") {
            assert_eq!((&*change.name, &*change.data), (keys[0].name.as_str(), &b""[..]));
            seen = (seen.0.or(change.created), change.records);
        }
    }
    assert_eq!((seen.0, seen.1[0].end), (Some(0), 6));
}

#[tokio::test]
async fn a_feed_has_the_changes_of_selected_streams() {
    let mut world = World::start().await;
    keep(&world, 0).await;
    let keys = streams(&mut world, &["a", "b"]).await;
    let name = keys[0].name.to_string();
    let only_a = Selection::new(BucketName::default_bucket(), vec![Part::name(name.clone())]);
    let (mut both, mut one) = (Feed::open(&world, &all(), None, 0).await, Feed::open(&world, &only_a, None, 0).await);
    for (key, body) in [(&keys[0], "one"), (&keys[1], "hidden"), (&keys[0], "two")] {
        world.append(key, BINARY, body).await;
    }
    let mut expected = [format!("{name}:one"), format!("{name}:two"), format!("{}:hidden", keys[1].name)];
    assert_eq!(one.records(2).await, expected[..2]);
    // Between streams there is no order.
    let mut records = both.records(3).await;
    records.sort();
    expected.sort();
    assert_eq!(records, expected);
    world.submit(close(&keys[0], "last")).await.expect("closed");
    world.delete(&keys[0]).await;
    let mut seen = (None, None);
    while seen.1.is_none() {
        for change in one.changes().await.expect("more") {
            assert_eq!((&change.bucket, &change.name), (&"default".to_owned(), &name));
            seen = (seen.0.or(change.closed), seen.1.or(change.deleted));
        }
    }
    assert_eq!(seen, (Some(10), Some(10)));
}

#[tokio::test]
async fn a_feed_continues_after_a_position() {
    let mut world = World::start().await;
    keep(&world, 0).await;
    let keys = streams(&mut world, &["a"]).await;
    let mut first = Feed::open(&world, &all(), None, 0).await;
    world.append(&keys[0], BINARY, "1").await;
    let name = &keys[0].name;
    assert_eq!(first.records(1).await, [format!("{name}:1")]);
    let (after, time) = (first.next, first.next.time);
    for body in ["2", "3"] {
        world.append(&keys[0], BINARY, body).await;
    }
    let expected = ["2", "3"].map(|body| format!("{name}:{body}"));
    assert_eq!(first.records(2).await, expected);
    let mut second = Feed::open(&world, &all(), Some(after), first.next.index).await;
    assert_eq!((second.start, second.records(2).await), (after, expected.to_vec()));
    assert_eq!(second.changes().await, None, "the feed ends at the last entry that was wanted");
    // By time, with everything of that time.
    let mut third = Feed::open(&world, &all(), Some(CommitPosition::at(time)), 0).await;
    assert_eq!(third.records(3).await.split_off(1), expected);
}

#[tokio::test]
async fn a_feed_with_an_end_waits_until_the_replica_has_applied_it() {
    let mut world = World::start().await;
    keep(&world, 0).await;
    let keys = streams(&mut world, &["a"]).await;
    let mut live = Feed::open(&world, &all(), None, 0).await;
    world.append(&keys[0], BINARY, "1").await;
    live.records(1).await;
    let mut early = Feed::open(&world, &all(), Some(live.start), live.next.index + 1).await;
    world.append(&keys[0], BINARY, "2").await;
    let changes = early.changes().await.expect("changes");
    let data: Vec<u8> = changes.iter().flat_map(|change| change.data.to_vec()).collect();
    assert_eq!(early.next.index, live.next.index + 1, "one page, made after the last entry: {data:?}");
}

#[tokio::test]
async fn the_time_of_an_idle_group_moves_on_request() {
    let mut world = World::start().await;
    let keys = streams(&mut world, &["a"]).await;
    keep(&world, 0).await;
    let mut feed = Feed::open(&world, &all(), None, 0).await;
    let before = feed.next.time;
    eventually("a later time", async || {
        keep(&world, before.0 + 1).await;
        Feed::open(&world, &all(), None, 0).await.start.time > before
    })
    .await;
    world.append(&keys[0], BINARY, "x").await;
    feed.records(1).await;
    assert!(feed.next.time > before);
}

fn config(dir: &Path) -> NodeConfig {
    let data_dir = Some(dir.to_owned());
    NodeConfig { cores: Some(CORES), groups: Some(GROUPS), data_dir, disk_reserve_bytes: 0, ..NodeConfig::default() }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_restarted_node_knows_the_changes_in_its_log() {
    let dir = TempDir::new().expect("a directory");
    let mut world = World::configured(config(dir.path()), Arc::new(SystemClock)).await;
    let keys = streams(&mut world, &["a", "b"]).await;
    keep(&world, u64::MAX).await;
    let mut feed = Feed::open(&world, &all(), None, 0).await;
    world.append(&keys[0], BINARY, "seen").await;
    feed.records(1).await;
    let after = feed.next;
    world.append(&keys[0], BINARY, "missed").await;
    world.delete(&keys[1]).await;
    drop(feed);
    within(world.node.stop()).await.expect("a stop");
    let mut world = World::configured(config(dir.path()), Arc::new(SystemClock)).await;
    let mut feed = Feed::open(&world, &all(), Some(after), 0).await;
    assert_eq!(feed.start, after, "nothing is forgotten");
    world.append(&keys[0], BINARY, "new").await;
    let mut seen = Vec::new();
    while seen.last().is_none_or(|last: &v1::StreamChange| !last.data.ends_with(b"new")) {
        seen.extend(feed.changes().await.expect("more"));
    }
    let data: Vec<u8> = seen.iter().flat_map(|change| change.data.to_vec()).collect();
    assert_eq!(String::from_utf8_lossy(&data), "missednew");
    assert!(seen.iter().any(|change| change.name == keys[1].name.as_str() && change.deleted.is_some()));
}

#[tokio::test]
async fn lists_streams_that_changed_since_a_time() {
    let mut world = World::start().await;
    let keys = streams(&mut world, &["a", "b", "c"]).await;
    keep(&world, 0).await;
    let mut feed = Feed::open(&world, &all(), None, 0).await;
    world.append(&keys[1], BINARY, "x").await;
    feed.records(1).await;
    let list = async |since: Millis, from: &str| {
        let selection = Some((&all()).into());
        let request =
            v1::ListChangedRequest { group: GROUP, selection, since_ms: since.0, from: from.to_owned(), sieve: None };
        let found = within(world.client.clone().list_changed(request)).await.expect("a list").into_inner();
        assert_eq!(found.next, None);
        found.items.into_iter().map(|item| item.name).collect::<Vec<_>>()
    };
    let mut names: Vec<String> = keys.iter().map(|key| key.name.to_string()).collect();
    names.sort();
    assert_eq!(list(Millis(0), "").await, names);
    assert_eq!(list(Millis(0), &names[1]).await, names[1..]);
    let recent = list(feed.next.time, "").await;
    assert!(recent.contains(&keys[1].name.to_string()));
    assert_eq!(list(Millis(u64::MAX), "").await, [""; 0]);
}

#[tokio::test]
async fn lists_the_streams_that_changed_after_a_position() {
    let mut world = World::start().await;
    let keys = streams(&mut world, &["a", "b"]).await;
    let client = world.client.clone();
    let list = async |after| {
        let request = v1::ListRecentRequest { group: GROUP, selection: Some((&all()).into()), after };
        within(client.clone().list_recent(request)).await.expect("a list").into_inner()
    };
    assert!(!list(None).await.is_complete);
    world.append(&keys[0], BINARY, "x").await;
    let before = list(None).await.position;
    world.append(&keys[1], BINARY, "x").await;
    let found = list(before).await;
    let names: Vec<&str> = found.items.iter().map(|item| &*item.name).collect();
    assert_eq!((found.is_complete, names), (true, vec![keys[1].name.as_str()]));
    let again = list(found.position).await;
    assert!(again.is_complete && again.items.is_empty());
    assert!(!list(Some(v1::CommitPosition { index: 0, time_ms: 0 })).await.is_complete, "these changes were not kept");
}

#[tokio::test]
async fn each_group_of_a_shared_call_has_its_own_result() {
    let mut world = World::start().await;
    let keys = streams(&mut world, &["a"]).await;
    let request = |group, after| v1::ListRecentRequest { group, selection: Some((&all()).into()), after };
    let first = within(world.client.clone().list_recent(request(GROUP, None))).await.expect("a list");
    let before = first.into_inner().position;
    world.append(&keys[0], BINARY, "x").await;

    let without_selection = v1::ListRecentRequest { group: GROUP, ..Default::default() };
    let requests = vec![request(99, None), request(GROUP, before), without_selection];
    let call = within(world.client.clone().list_recent_of_groups(v1::ListRecentOfGroupsRequest { requests })).await;
    let mut answers = call.expect("a call").into_inner();

    let mut results = Vec::new();
    while let Some(answer) = within(answers.message()).await.expect("an answer") {
        let result = match answer.result.expect("a result") {
            recent_of_group::Result::Reply(reply) => Ok(Vec::from_iter(reply.items.into_iter().map(|item| item.name))),
            recent_of_group::Result::Failure(failure) => Err(decode_failure(&failure)),
        };
        results.push((answer.request, result));
    }
    results.sort_by_key(|(request, _)| *request);

    let changed = vec![keys[0].name.to_string()];
    assert_eq!(results, [(0, Err(Error::NOT_HERE)), (1, Ok(changed)), (2, Err(Error::Malformed))]);
}

#[tokio::test]
async fn refuses_unknown_groups_and_malformed_selections() {
    let world = World::start().await;
    let request = v1::FollowRequest { group: 99, ..Default::default() };
    let mut events = within(world.client.clone().follow(request)).await.expect("a call").into_inner();
    let refused = within(events.message()).await.expect_err("no such group");
    assert_eq!(from_status(&refused), Error::NOT_HERE);
    let selections = vec![v1::Selection { bucket: "NO".to_owned(), parts: vec![] }];
    let request = v1::FollowRequest { group: GROUP, selections, ..Default::default() };
    let refused = within(world.client.clone().follow(request)).await.expect_err("not a bucket");
    assert_eq!(from_status(&refused), Error::Malformed);
    let request = v1::ListChangedRequest { group: GROUP, ..Default::default() };
    let refused = within(world.client.clone().list_changed(request)).await.expect_err("no selection");
    assert_eq!(from_status(&refused), Error::Malformed);
}
