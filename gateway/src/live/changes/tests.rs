//! Readers of selections against fake nodes with one group.

mod filtered;
mod large;
mod random;

use std::time::Duration;

use ursula_common::BucketName;
use ursula_common::clock::ManualClock;
use ursula_common::selection::Part;
use ursula_proto::v1;
use ursula_protocol::follow::{FollowPosition, Origin};

use super::*;
use crate::tests::{FakeChanges, FakeNode, Role, nodes, quiet, topology_of, within};

const BUCKET: &str = "default";

struct World {
    hub: ChangeHub,
    changes: Arc<FakeChanges>,
    nodes: Vec<FakeNode>,
}

impl World {
    fn new() -> World {
        World::with_budget(usize::MAX)
    }

    /// Three nodes with the same group; the first leads it.
    fn with_budget(bytes_max: usize) -> World {
        let (nodes, connect) = nodes(3);
        let changes = nodes[0].changes();
        for node in &nodes {
            node.share_changes(&changes);
            node.announce(topology_of(1, &[1, 2, 3], Some(1), 1));
        }
        World { hub: hub(&nodes, connect, bytes_max), changes, nodes }
    }

    async fn follow(&self, parts: &[Part], start: Start) -> Client {
        Client::follow(&self.hub, parts, start).await
    }

    /// The events of the first page that a search from the start finds.
    async fn search(&self) -> bytes::Bytes {
        let until = ursula_common::CommitPosition::at(ursula_common::Millis(9000));
        let mut search = search::StreamSearch::new(Default::default());
        let found = search.next(&self.hub, &selection(&all()), until).await.expect("a search").expect("a page");

        let mut events = ursula_protocol::follow::events::Events::default();
        events.add_part(&mut found.change.into_iter().collect(), &Default::default()).await;
        events.finish(None)
    }

    fn metric(&self, name: &str) -> f64 {
        let text = self.hub.0.metrics.registry.render();
        let line =
            text.lines().find(|line| line.split(' ').next() == Some(name)).unwrap_or_else(|| panic!("no {name}"));
        line.rsplit(' ').next().and_then(|value| value.parse().ok()).expect("a number")
    }
}

/// A gateway with a hub of its own.
fn hub(nodes: &[FakeNode], connect: Arc<crate::cluster::view::Connect>, bytes_max: usize) -> ChangeHub {
    let metrics = crate::tests::metrics();
    let seeds = nodes.iter().map(FakeNode::seed).collect();
    let cluster = Cluster::start(seeds, connect, None, 1, Duration::from_secs(5), usize::MAX, metrics.clone());
    let pages = PageReader::new(cluster.clone(), 64 << 20, Duration::from_secs(5), metrics.delivered_bytes.clone());
    ChangeHub::new(
        cluster,
        pages,
        Budget::new(bytes_max),
        crate::tests::scheduler(),
        Arc::new(ManualClock::default()),
        metrics,
    )
}

fn selection(parts: &[Part]) -> Selection {
    Selection::new(BucketName::default_bucket(), parts.to_vec())
}

fn all() -> [Part; 1] {
    [Part::prefix("")]
}

/// A client that keeps the ids of events.
struct Client {
    reader: Reader,
    ids: Vec<String>,
}

impl Client {
    async fn follow(hub: &ChangeHub, parts: &[Part], start: Start) -> Client {
        let mut reader = within(hub.follow(selection(parts), Default::default(), start)).await.expect("a cluster");
        within(reader.wait_for_groups()).await.expect("feeds");
        Client { reader, ids: Vec::new() }
    }

    /// The data of the events up to the last one that is available now, as `stream:text`.
    async fn take(&mut self) -> Vec<String> {
        let mut taken = Vec::new();
        loop {
            let events = tokio::select! {
                biased;
                events = self.reader.next() => events,
                () = quiet() => match self.reader.up_to_date() {
                    Some(_) => return taken,
                    None => within(self.reader.next()).await,
                },
            };
            taken.extend(self.read(&events.expect("changes")));
        }
    }

    fn read(&mut self, events: &[u8]) -> Vec<String> {
        let text = std::str::from_utf8(events).expect("text");
        let mut taken = Vec::new();
        for event in text.split_terminator("\n\n") {
            let field = |name: &str| event.lines().find_map(|line| line.strip_prefix(name)).map(str::to_owned);
            if field("event: ").is_some_and(|kind| kind == "control") {
                continue;
            }
            self.ids.extend(field("id:"));
            let Some(data) = field("data:") else { continue };
            let data: serde_json::Value = serde_json::from_str(&data).expect("JSON");
            let what = data["data"].as_str().map_or_else(|| field("event: ").expect("a type"), str::to_owned);
            taken.push(format!("{}:{what}", data["stream"].as_str().unwrap_or_default()));
        }
        taken
    }

    /// Where another connection continues.
    fn resume(&mut self) -> Start {
        let token = self.ids.last().cloned().or_else(|| self.reader.token()).expect("a position");
        resume(&token)
    }
}

fn resume(token: &str) -> Start {
    let bucket = BucketName::default_bucket();
    Start::After(FollowPosition::parse(token, &Origin { cluster: None, bucket: &bucket }, 1).expect("a token"))
}

#[tokio::test(start_paused = true)]
async fn readers_share_one_feed_and_every_frame() {
    let world = World::new();
    let mut clients = Vec::new();
    for _ in 0..20 {
        clients.push(world.follow(&all(), Start::Now).await);
    }
    for text in ["one", "two"] {
        world.changes.append(BUCKET, "a", 0, text);
        for client in &mut clients {
            assert_eq!(client.take().await, [format!("a:{text}")]);
        }
    }
    assert_eq!(world.changes.feeds().len(), 1);
    let metrics = ["change_feeds", "selection_readers", "tail_frames_total", "tail_deliveries_total"];
    let metrics = metrics.map(|name| world.metric(&format!("ursula_gateway_{name}")));
    assert_eq!(metrics, [1.0, 20.0, 2.0, 40.0]);
}

#[tokio::test(start_paused = true)]
async fn each_reader_gets_only_its_selection() {
    let world = World::new();
    let mut agents = world.follow(&[Part::prefix("agent/")], Start::Now).await;
    world.changes.append(BUCKET, "agent/1", 0, "one");
    // The feed is opened again with both selections, and misses nothing.
    let mut some = world.follow(&[Part::name("agent/1"), Part::name("user/1")], Start::Now).await;
    for (bucket, name) in [(BUCKET, "agent/1"), (BUCKET, "agent/2"), (BUCKET, "user/1"), ("other", "agent/1")] {
        world.changes.append(bucket, name, 3, "two");
    }
    assert_eq!(agents.take().await, ["agent/1:one", "agent/1:two", "agent/2:two"]);
    assert_eq!(some.take().await, ["agent/1:two", "user/1:two"]);
    let feeds = world.changes.feeds();
    assert_eq!(feeds.len(), 2);
    assert_eq!(feeds[1].selections[0].parts.len(), 2, "one feed for both");
}

#[tokio::test(start_paused = true)]
async fn a_new_selection_gets_its_history_beside_a_busy_feed() {
    let world = World::new();
    let _dashboard = world.follow(&[Part::prefix("room/")], Start::Now).await;
    world.changes.append(BUCKET, "room/1", 0, "old");
    quiet().await;
    // The feed of the dashboard passes this change on before it is opened again with both selections.
    world.changes.append(BUCKET, "room/1", 3, "new");
    let start = Start::After(FollowPosition::at(ursula_common::Millis(0), 1));
    let mut user = world.follow(&[Part::name("room/1")], start).await;
    assert_eq!(user.take().await, ["room/1:old", "room/1:new"]);
}

#[tokio::test(start_paused = true)]
async fn a_client_continues_at_another_gateway() {
    let world = World::new();
    let (other_nodes, connect) = nodes(3);
    for node in &other_nodes {
        node.share_changes(&world.changes);
        node.announce(topology_of(1, &[1, 2, 3], Some(1), 1));
    }
    let other = hub(&other_nodes, connect, usize::MAX);
    let mut first = world.follow(&all(), Start::Now).await;
    world.changes.append(BUCKET, "a", 0, "one");
    assert_eq!(first.take().await, ["a:one"]);
    let start = first.resume();
    drop(first);
    world.changes.append(BUCKET, "a", 3, "two");
    world.changes.append(BUCKET, "b", 0, "two");
    // The other gateway has no feed yet, then one that is ahead of the client.
    for _ in 0..2 {
        let mut second = Client::follow(&other, &all(), start.clone()).await;
        assert_eq!(second.take().await, ["a:two", "b:two"], "nothing is missing or repeated");
    }
    world.changes.append(BUCKET, "a", 6, "three");
    let mut third = Client::follow(&other, &all(), start).await;
    assert_eq!(third.take().await, ["a:two", "b:two", "a:three"]);
    // A token from before any change, by time alone.
    let past = Start::After(FollowPosition::at(ursula_common::Millis(20), 1));
    assert_eq!(Client::follow(&other, &all(), past).await.take().await, ["a:two", "b:two", "a:three"]);
}

#[tokio::test(start_paused = true)]
async fn a_client_may_be_ahead_of_a_gateway() {
    let world = World::new();
    let mut slow = world.follow(&all(), Start::Now).await;
    let mut fast = world.follow(&all(), Start::Now).await;
    world.changes.append(BUCKET, "a", 0, "one");
    assert_eq!(fast.take().await, ["a:one"]);
    let (bucket, ahead) =
        (BucketName::default_bucket(), ursula_common::CommitPosition { index: 3, time: ursula_common::Millis(30) });
    let ahead = FollowPosition { groups: vec![ahead], search: None }.text(&Origin { cluster: None, bucket: &bucket });
    let mut client = world.follow(&all(), resume(&ahead)).await;
    for text in ["two", "three", "four"] {
        world.changes.append(BUCKET, "a", 0, text);
    }
    assert_eq!(slow.take().await.len(), 4);
    assert_eq!(client.take().await, ["a:four"], "it has the others");
}

#[tokio::test(start_paused = true)]
async fn a_group_whose_time_is_before_that_of_a_client_reports_new_changes() {
    let world = World::new();
    world.changes.append(BUCKET, "a", 0, "old");
    let later = Start::After(FollowPosition::at(ursula_common::Millis(9000), 1));
    let mut client = world.follow(&all(), later).await;
    assert_eq!(client.take().await, [""; 0]);

    world.changes.append(BUCKET, "a", 3, "new");
    assert_eq!(client.take().await, ["a:new"]);
}

#[tokio::test(start_paused = true)]
async fn the_id_of_up_to_date_has_no_time_that_the_group_has_not_reached() {
    let world = World::new();
    // The feed of this gateway is at a replica that lags.
    let mut neighbour = world.follow(&all(), Start::Now).await;
    world.changes.append(BUCKET, "a", 0, "old");
    assert_eq!(neighbour.take().await, ["a:old"]);
    let id = table::FeedId { run: 1, group: 0 };
    world.hub.table().publish(id, ursula_common::CommitPosition::default(), Vec::new(), None, &world.hub);

    let later = Start::After(FollowPosition::at(ursula_common::Millis(9000), 1));
    let mut client = world.follow(&all(), later).await;
    assert_eq!(client.take().await, [""; 0]);

    let Start::After(position) = client.resume() else { panic!("no position") };
    assert_eq!(position.groups, [ursula_common::CommitPosition { index: 1, time: ursula_common::Millis(10) }]);
}

#[tokio::test(start_paused = true)]
async fn a_lagging_reader_catches_up_without_gaps() {
    let world = World::with_budget(10_000);
    let (mut slow, mut fast) = (world.follow(&all(), Start::Now).await, world.follow(&all(), Start::Now).await);
    let mut expected = Vec::new();
    for round in 0..50 {
        for number in 0..10 {
            let text = format!("{round}/{number} {}", "x".repeat(100));
            world.changes.append(BUCKET, "a", 0, &text);
            expected.push(format!("a:{text}"));
        }
        let new = fast.take().await;
        assert!(expected.ends_with(&new) && new.len() == 10);
        assert!(world.hub.0.budget.used() <= 10_000);
        if round % 7 == 6 {
            assert_eq!(slow.take().await, std::mem::take(&mut expected));
        }
    }
    assert!(world.metric("ursula_gateway_tail_lagged_total") >= 5.0);
}

#[tokio::test(start_paused = true)]
async fn older_changes_are_found_in_the_streams() {
    let world = World::new();
    let a = world.nodes[0].store("a", "text/plain");
    ["one", "two", "three"].iter().for_each(|record| a.append(record.as_bytes()));
    let b = world.nodes[0].store("b", "text/plain");
    b.append(b"all");
    b.close();
    let (bucket, name) = (BUCKET.to_owned(), "a".to_owned());
    let fork = v1::Fork { bucket, name, source_id: 1, anchor: 3, sub_offset: 0, at: 3, depth: 1 };
    world.nodes[0].store_fork("c", "text/plain", fork).append(b"own");
    // The group is at 2.5 s. The third record was committed after 3 s.
    for _ in 0..250 {
        world.changes.append("other", "x", 0, "");
    }
    world.changes.forget();
    let start = Start::After(FollowPosition::at(ursula_common::Millis(0), 1));
    let mut client = world.follow(&all(), start).await;
    let found = client.take().await;
    assert_eq!(found, ["a:created", "a:one", "a:two", "b:created", "b:all", "b:closed", "c:created", "c:own"]);
    assert_eq!(world.metric("ursula_gateway_selection_searches_total"), 1.0);
    // Another connection continues the search.
    let mut left = Vec::new();
    for id in std::mem::take(&mut client.ids) {
        let rest = world.follow(&all(), resume(&id)).await.take().await;
        assert!(found.ends_with(&rest), "{rest:?}");
        left.push(rest.len());
    }
    assert_eq!(left, [5, 2, 0]);
    world.changes.append(BUCKET, "a", 6, "three");
    assert_eq!(client.take().await, ["a:three"]);
}

#[tokio::test(start_paused = true)]
async fn a_resumed_search_ends_before_an_earlier_group_catches_up() {
    let world = World::new();
    // The fake nodes show the same changes and streams in both groups.
    let mut topology = topology_of(2, &[1, 2, 3], Some(1), 1);
    topology.groups.push(v1::Group { id: 2, ..topology.groups[1].clone() });
    world.nodes.iter().for_each(|node| node.announce(topology.clone()));
    world.nodes[0].store("a", "text/plain").append(b"old");
    for _ in 0..250 {
        world.changes.append("other", "x", 0, "");
    }
    let at = ursula_common::CommitPosition { index: 250, time: ursula_common::Millis(2500) };
    let search = Some(ursula_protocol::follow::SearchProgress { group: 1, ..Default::default() });
    world.changes.append(BUCKET, "b", 0, "new");
    let mut first = world.follow(&all(), Start::After(FollowPosition { groups: vec![at; 2], search })).await;
    let events = first.take().await;
    assert_eq!(events, ["a:created", "a:old", "b:new", "b:new"], "the search comes first");
    let bucket = BucketName::default_bucket();
    let position =
        FollowPosition::parse(&first.ids[0], &Origin { cluster: None, bucket: &bucket }, 2).expect("a token");
    let rest = world.follow(&all(), Start::After(position)).await.take().await;
    assert_eq!(rest, events[2..]);
}

#[tokio::test(start_paused = true)]
async fn a_reader_does_not_wait_for_ever_at_a_lagging_replica() {
    let world = World::new();
    world.nodes[0].store("a", "text/plain").append(b"one");
    for _ in 0..250 {
        world.changes.append("other", "x", 0, "");
    }
    // The leader has forgotten the changes, and the other replicas have applied nothing.
    world.changes.forget();
    world.nodes[1..].iter().for_each(|node| node.share_changes(&Arc::default()));
    let start = Start::After(FollowPosition::at(ursula_common::Millis(0), 1));
    assert_eq!(world.follow(&all(), start).await.take().await, ["a:created", "a:one"]);
}

#[tokio::test(start_paused = true)]
async fn resumes_lost_feeds_and_follows_the_leader() {
    let world = World::new();
    let mut client = world.follow(&all(), Start::Now).await;
    let mut texts = Vec::new();
    for round in 0..12u64 {
        let text = format!("{round}");
        world.changes.append(BUCKET, "a", round, &text);
        texts.push(format!("a:{text}"));
        match round % 4 {
            0 => world.changes.break_feeds(),
            1 => {
                let leader = round / 4 + 2;
                world.nodes[0].announce(topology_of(1, &[1, 2, 3], Some(leader.min(3)), leader));
            }
            _ => {}
        }
        tokio::time::sleep(Duration::from_millis(30 * round)).await;
        if round % 3 == 2 {
            // A lost feed is opened again after a pause.
            tokio::time::sleep(Duration::from_millis(200)).await;
            assert_eq!(client.take().await, std::mem::take(&mut texts));
        }
    }
    assert!(world.changes.feeds().len() >= 4);
}

#[tokio::test(start_paused = true)]
async fn nodes_are_asked_to_remember_changes_while_there_are_readers() {
    let world = World::new();
    let mut client = world.follow(&all(), Start::Now).await;
    let index = world.changes.append(BUCKET, "a", 0, "one");
    client.take().await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    let kept = || world.changes.kept.lock().len();
    assert_eq!(world.changes.kept.lock().last(), Some(&(10 * index)), "groups are moved up to the last change");
    assert!(kept() >= 9, "three nodes, each second");
    drop(client);
    tokio::time::sleep(Duration::from_secs(3)).await;
    let asked = kept();
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(kept(), asked);
    assert_eq!((world.metric("ursula_gateway_change_feeds"), world.hub.table().len()), (0.0, 0));
    // The next reader starts again.
    let mut client = world.follow(&all(), Start::Now).await;
    world.changes.append(BUCKET, "a", 3, "two");
    assert_eq!(client.take().await, ["a:two"]);
}

#[tokio::test(start_paused = true)]
async fn many_selections_share_a_feed_with_the_whole_bucket() {
    let world = World::new();
    let mut clients = Vec::new();
    for number in 0..300 {
        let selection = selection(&Vec::from_iter((0..14).map(|part| Part::prefix(format!("{number:03}/{part:02}/")))));
        clients.push(within(world.hub.follow(selection, Default::default(), Start::Now)).await.expect("a reader"));
    }
    for client in &mut clients {
        within(client.wait_for_groups()).await.expect("feeds");
    }
    let feeds = world.changes.feeds();
    assert!(feeds.len() <= 3, "{} feeds", feeds.len());
    assert_eq!(feeds.last().expect("a feed").selections[0].parts, [v1::SelectionPart::default()]);
}

#[tokio::test(start_paused = true)]
async fn a_feed_has_many_names_and_stays_open_for_those_that_it_covers() {
    let world = World::new();
    let parts = Vec::from_iter((0..1000).map(|number| Part::name(format!("{number:03}"))).chain([Part::prefix("a")]));
    let _first = world.follow(&parts, Start::Now).await;
    world.changes.append(BUCKET, "a", 0, "one");
    let mut second = world.follow(&[Part::name("007"), Part::name("a")], Start::Now).await;
    world.changes.append(BUCKET, "a", 3, "two");
    assert_eq!(second.take().await, ["a:two"]);
    let opened = || {
        Vec::from_iter(
            world.changes.feeds().iter().filter(|feed| feed.until == 0).map(|feed| feed.selections[0].parts.len()),
        )
    };
    assert_eq!(opened(), [1001]);
    let _third = world.follow(&[Part::prefix("007")], Start::Now).await;
    assert_eq!(opened(), [1001, 1001]);
}

#[tokio::test(start_paused = true)]
async fn damaged_records_are_not_left_out_silently() {
    let world = World::new();
    let stream = world.nodes[0].store("old", "text/plain");
    world.nodes.iter().for_each(|node| drop(node.put("old", stream.clone())));
    stream.append(b"lost");
    stream.damage(Error::HistoryDamaged {
        from: ursula_common::Offset(0).into(),
        until: ursula_common::Offset(4).into(),
        is_lost: false,
    });
    let mut live = world.follow(&all(), Start::Now).await;
    let (bucket, name) = (BUCKET.to_owned(), "new".to_owned());
    world.changes.push(v1::StreamChange { bucket, name, is_damaged: true, ..Default::default() });
    assert_eq!(live.take().await, ["new:skipped"]);

    assert_eq!(live.read(&world.search().await), ["old:skipped"]);
}

#[tokio::test(start_paused = true)]
async fn a_search_reports_a_trim_that_the_replica_of_its_page_has_not_applied() {
    let world = World::new();
    let replicas: Vec<_> = world.nodes.iter().map(|node| node.store("old", "text/plain")).collect();
    for replica in &replicas {
        replica.append(b"gone");
        replica.append(b"kept");
    }
    world.nodes[1..].iter().for_each(|node| node.play(Role::Follows { leader: Some(1), term: 1 }));
    replicas[0].trim(4);
    replicas[0].damage(Error::Unavailable);
    let mut client = world.follow(&all(), Start::Now).await;

    assert_eq!(client.read(&world.search().await), ["old:trimmed", "old:kept"]);
}
