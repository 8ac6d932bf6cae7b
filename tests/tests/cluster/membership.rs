//! Membership changes while leaders are killed, and nodes that were down for long: every group ends up with the right
//! members and all bytes.

use std::time::Duration;

use serde_json::Value;
use ursula_tests::{Cluster, Flow, Http, Member, Options, Process, eventually, run, tree};

const TEXT: (&str, &str) = ("Content-Type", "text/plain");
const STREAMS: usize = 8;
/// Delays messages between nodes, so that membership changes take long enough to be interrupted.
const LATE: Flow = Flow::Delay(Duration::from_millis(30));
/// Long, because the test is about whether changes complete, not about their speed.
const OP_TIMEOUT: [&str; 2] = ["--op-timeout-ms", "25000"];

struct World {
    cluster: Cluster,
    expected: Vec<String>,
}

fn stream(index: usize) -> String {
    format!("/v1/stream/membership/{index}")
}

impl World {
    fn new(options: Options, node_flags: &[&str]) -> World {
        let small = ["--segment-bytes", "25165824", "--disk-reserve-bytes", "0"];
        let node_flags = small.iter().chain(node_flags).map(|flag| (*flag).to_owned()).collect();
        let gateway_flags = OP_TIMEOUT.map(str::to_owned).to_vec();
        let cluster = Cluster::start(Options { gateways: 1, node_flags, gateway_flags, ..options });
        let world = World { cluster, expected: vec![String::new(); STREAMS] };
        let mut http = world.connect();
        for index in 0..STREAMS {
            assert_eq!(http.request("PUT", &stream(index), &[TEXT], "").status, 201);
        }
        world
    }

    fn connect(&self) -> Http {
        let gateway = self.cluster.gateways()[0].clone().expect("it runs");
        Http::connect(&format!("http://{gateway}"))
    }

    /// Appends to each stream, with padding up to `len`.
    #[track_caller]
    fn append(&mut self, text: &str, len: usize) {
        let mut http = self.connect();
        for (index, expected) in self.expected.iter_mut().enumerate() {
            let text = format!("{text}{index:.<len$}\n");
            let response = http.request("POST", &stream(index), &[TEXT], &text);
            assert_eq!(response.status, 204, "{}", response.text());
            expected.push_str(&text);
        }
    }

    /// Checks every byte of every stream, page by page.
    #[track_caller]
    fn assert_all_there(&self) {
        let mut http = self.connect();
        for (index, expected) in self.expected.iter().enumerate() {
            let (mut read, mut offset) = (String::new(), "-1".to_owned());
            loop {
                let page = http.request("GET", &format!("{}?offset={offset}", stream(index)), &[], "");
                assert_eq!(page.status, 200, "{}", page.text());
                read += &page.text();
                offset = page.header("stream-next-offset").expect("an offset").to_owned();
                if page.header("stream-up-to-date").is_some() {
                    break;
                }
            }
            assert!(read == *expected, "stream {index} has {} bytes of {}", read.len(), expected.len());
        }
    }

    /// The groups according to the first node that answers.
    fn groups(&self) -> Vec<Value> {
        let nodes = self.cluster.members().into_iter().filter(|member| self.cluster.process(*member).is_some());
        let ids = nodes.filter_map(|member| match member {
            Member::Node(id) => Some(id),
            Member::Gateway(_) => None,
        });
        let mut statuses = ids.filter_map(|id| self.cluster.command(&["status", "--output", "json"], id).ok());
        let status: Value = statuses.next().map(|text| serde_json::from_str(&text).expect("JSON")).unwrap_or_default();
        status["groups"].as_array().cloned().unwrap_or_default()
    }

    /// Sets the flow of messages between all nodes.
    fn set_links(&self, flow: Flow) {
        let nodes = self.cluster.options().nodes;
        for (from, to) in (1..=nodes).flat_map(|from| (1..=nodes).map(move |to| (from, to))) {
            if from != to {
                self.cluster.link(Member::Node(from), to).set(flow, flow);
            }
        }
    }

    /// Runs a command until it succeeds. Kills up to `kills` leaders of groups whose voters change meanwhile.
    #[track_caller]
    fn change_under_kills(&mut self, args: &[&str], mut kills: u32) -> u32 {
        let address = self.cluster.node_address(1);
        let command = [&["cluster"], args, &["--address", &address]].concat();
        let (mut rounds, mut killed) = (0, 0);
        let mut operator = Process::start("ursula", &command, &[]);
        self.set_links(LATE);
        loop {
            if let Some(status) = operator.try_wait() {
                if status.success() {
                    break;
                }
                // The node that ran the command may have been killed. Repeating the command continues the change.
                rounds += 1;
                assert!(rounds < 10, "{}", operator.output());
                operator = Process::start("ursula", &command, &[]);
            }
            let changes = |group: &Value| {
                let under_way = group["under_way"].as_str().unwrap_or_default();
                under_way.contains("change the voters").then(|| group["leader"].as_u64()).flatten()
            };
            let leader = self.groups().iter().find_map(changes);
            if let Some(leader) = leader.filter(|_| kills > 0) {
                let member = Member::Node(u32::try_from(leader).expect("a node"));
                self.cluster.kill(member);
                self.set_links(Flow::Pass);
                self.append("while it is away ", 10);
                self.cluster.start_member(member);
                self.set_links(LATE);
                (kills, killed) = (kills - 1, killed + 1);
            }
        }
        self.set_links(Flow::Pass);
        killed
    }

    #[track_caller]
    fn assert_in_place(&self, nodes: &[u64]) {
        let groups = eventually("all groups to be in place", || {
            let groups = self.groups();
            let is_in_place = |group: &Value| group["in_place"] == true && group["leader"].is_u64();
            (groups.len() == 9 && groups.iter().all(is_in_place)).then_some(groups)
        });
        for group in groups {
            let replicas = group["replicas"].as_array().expect("a list");
            assert_eq!(replicas.len(), 3, "{group}");
            assert!(replicas.iter().all(|node| node.as_u64().is_some_and(|node| nodes.contains(&node))), "{group}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn membership_changes_survive_killed_leaders() {
    let mut world = World::new(Options { nodes: 4, unclaimed: 1, ..Options::default() }, &[]);
    world.append("before ", 100);
    let fourth = format!("4={}", world.cluster.node_address(4));
    // The operator may reach a node that other nodes cannot reach.
    world.cluster.link(Member::Node(2), 4).set(Flow::Stall, Flow::Stall);
    let refused = world.cluster.command(&["add-node", "--node", &fourth], 1).expect_err("node 2 cannot reach it");
    assert!(refused.contains("node 2 cannot reach node 4 at"), "{refused}");
    world.cluster.heal();
    let mut killed = world.change_under_kills(&["add-node", "--node", &fourth], 3);
    world.assert_in_place(&[1, 2, 3, 4]);
    world.append("with four ", 100);
    killed += world.change_under_kills(&["remove-node", "2"], 3);
    assert!(killed > 0, "no change was met in the middle");
    world.assert_in_place(&[1, 3, 4]);
    world.cluster.stop(Member::Node(2));
    world.append("without the second ", 100);
    world.assert_all_there();
    // The new node counts for the majority.
    world.cluster.kill(Member::Node(3));
    world.append("with two ", 100);
    world.assert_all_there();
}

#[test]
#[ignore = "slow"]
fn a_lagging_node_catches_up_by_snapshot_while_a_leader_is_killed() {
    let flags = ["--groups", "2", "--checkpoint-bytes", "65536", "--log-retain-entries", "1"];
    let mut world = World::new(Options::default(), &flags);
    world.append("before ", 100);
    world.cluster.kill(Member::Node(3));
    for round in 0..40 {
        world.append(&format!("round {round} "), 30_000);
    }
    // Entries that node 3 lacks are no longer in any log.
    for node in [1, 2] {
        eventually("the logs to be purged", || {
            let records = tree::records(&world.cluster.data_folder(node));
            let purged = |group| records.iter().any(|it| it.kind == "purged" && it.group == Some(group));
            (purged(1) && purged(2)).then_some(())
        });
    }
    for from in [1, 2] {
        world.cluster.link(Member::Node(from), 3).set(Flow::Slow(300_000), Flow::Pass);
    }
    world.cluster.start_member(Member::Node(3));
    let sender = eventually("a snapshot to be on its way", || {
        let output = world.cluster.process(Member::Node(3)).expect("it runs").output();
        let line = output.lines().find(|line| line.contains("receiving a snapshot"))?.to_owned();
        let (_, peer) = line.split_once("peer=")?;
        peer.trim().parse::<u32>().ok()
    });
    world.cluster.kill(Member::Node(sender));
    world.cluster.heal();
    world.append("after the kill ", 100);
    world.cluster.start_member(Member::Node(sender));
    // Any leader has all bytes, so each node leads and is read.
    for node in ["1", "2"] {
        eventually("node 3 to take over", || world.cluster.command(&["drain", node], 3).ok());
    }
    // A failed transfer ends with an election, which the node that was drained first can win for a moment.
    eventually("node 3 to lead every group", || {
        let leaders = world.cluster.leaders();
        (leaders.len() == 3 && leaders.values().all(|leader| *leader == 3)).then_some(())
    });
    world.assert_all_there();
    let output = world.cluster.process(Member::Node(3)).expect("it runs").output();
    assert!(output.contains("the snapshot is installed"), "{output}");
    world.append("at the end ", 100);
    world.cluster.restart(Member::Node(3));
    world.assert_all_there();
}

/// As documented in `docs/operate/cluster.md`.
#[test]
#[ignore = "slow"]
fn clients_do_not_notice_a_rolling_restart() {
    let mut world = World::new(Options::default(), &[]);
    for node in 1..=3 {
        let id = node.to_string();
        world.cluster.command(&["drain", &id], node).expect("it is drained");
        world.append("drained ", 10);
        world.cluster.stop(Member::Node(node));
        world.append("stopped ", 10);
        world.cluster.start_member(Member::Node(node));
        let ready = || {
            let metrics = world.cluster.metrics_url(Member::Node(node)).expect("it runs");
            Http::connect(metrics).request("GET", "/ready", &[], "").status == 200
        };
        eventually("the node to be ready", || ready().then_some(()));
        world.cluster.command(&["undrain", &id], node).expect("it is back");
        world.append("back ", 10);
        world.assert_all_there();
    }
    world.assert_in_place(&[1, 2, 3]);
}

/// A node with its own address, as operators start it.
struct Node {
    process: Process,
    address: String,
    operations: String,
}

impl Node {
    fn start(id: u32, listen: &str, more: &[&str]) -> Node {
        let id = id.to_string();
        let flags = ["--node-id", &id, "--listen", listen, "--operations-listen", "127.0.0.2:0"];
        let small = ["--segment-bytes", "25165824", "--disk-reserve-bytes", "0"];
        let process = Process::start("ursula-storage-node", &[&flags[..], &small, more].concat(), &[]);
        let line = process.line_with(" listen=");
        let word = |key: &str| {
            let (_, rest) = line.split_once(key).expect("it is in the line");
            rest.split([' ', ';']).next().expect("an address").to_owned()
        };
        Node { address: word(" listen="), operations: format!("http://{}", word(" operations=")), process }
    }

    /// `ID=HOST:PORT`
    fn named(&self, id: u32) -> String {
        format!("{id}={}", self.address)
    }
}

#[test]
#[ignore = "slow"]
fn machines_can_be_replaced_added_and_removed() {
    let folder = tempfile::tempdir().expect("a folder");
    let start = |id: u32, listen: &str| {
        let dir = folder.path().join(id.to_string());
        Node::start(id, listen, &["--data-dir", dir.to_str().expect("a path of text")])
    };
    let [one, two, three] = [1, 2, 3].map(|id| start(id, "127.0.0.2:0"));
    let at = ["--address", &two.address];
    // Nodes of a busy machine may not answer in time, so commands are retried.
    let says = |args: &[&str], words: &str| {
        eventually(&format!("{words:?} of ursula cluster {}", args.join(" ")), || {
            let output = run("ursula", &[&["cluster"], args].concat(), &[]);
            let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            text.contains(words).then_some(text)
        })
    };
    let [first, second, third] = [one.named(1), two.named(2), three.named(3)];
    says(&["init", "--node", &first, "--node", &second, "--node", &third], "is ready");

    // The new machine has the address of the lost one.
    three.process.kill();
    let four = start(4, &three.address);
    let fourth = four.named(4);
    let hint = format!("`ursula cluster replace-node 3 --node {fourth}`");
    says(&[&["add-node", "--node", &fourth], &at[..]].concat(), &hint);
    says(&[&["replace-node", "3", "--node", &fourth], &at[..]].concat(), "node 4 has replaced node 3");

    let in_memory = Node::start(5, "127.0.0.2:0", &["--in-memory"]);
    says(&[&["add-node", "--node", &in_memory.named(5)], &at[..]].concat(), "node 5 has no data directory");

    // Both at the same time.
    let new = [6, 7].map(|id| (id, start(id, "127.0.0.2:0")));
    let adding = new.each_ref().map(|(id, node)| {
        Process::start("ursula", &[&["cluster", "add-node", "--node", &node.named(*id)], &at[..]].concat(), &[])
    });
    for ((id, node), command) in new.iter().zip(adding) {
        if !command.wait().success() {
            says(&[&["add-node", "--node", &node.named(*id)], &at[..]].concat(), "has its share of the groups");
        }
    }
    let status = says(&[&["status", "--output", "json"], &at[..]].concat(), "\"replicas\"");
    let status: Value = serde_json::from_str(&status).expect("an object");
    let nodes = status["nodes"].as_array().expect("nodes");
    let replicas: Vec<_> =
        nodes.iter().map(|node| (node["id"].as_u64(), node["replicas"].as_u64() > Some(2))).collect();
    assert_eq!(replicas, [1, 2, 4, 6, 7].map(|id| (Some(id), true)), "{status:#}");
    says(&[&["rebalance"], &at[..]].concat(), "the groups are distributed evenly: nothing has to move");

    says(&[&["remove-node", "1"], &at[..]].concat(), " removed");
    eventually("node 1 to know", || {
        let ready = Http::connect(&one.operations).request("GET", "/ready", &[], "");
        (ready.status == 503 && ready.text().contains("this node was removed from its cluster")).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn a_node_keeps_its_data_at_another_address() {
    let mut world = World::new(Options::default(), &["--groups", "2"]);
    world.append("before", 0);
    let first = world.cluster.command(&["drain", "1"], 2).expect("it is drained");
    let second = world.cluster.command(&["drain", "2", "--dry-run"], 2).expect("node 1 still votes");
    assert!(!first.contains("warning") && second.contains("warning: node 1 is drained too"), "{first}{second}");
    world.cluster.restart_at_another_address(1);
    world.append("moved", 0);
    // `add-node` would refuse a drained node for that reason. The groups have other leaders now.
    world.cluster.command(&["undrain", "1"], 2).expect("it is undrained");
    let [moved, other] = [1, 3].map(|node| format!("1={}", world.cluster.node_address(node)));
    let refusal = |args: &[&str]| world.cluster.command(args, 2).expect_err("a refusal");
    assert!(refusal(&["set-address", "--node", &other]).contains("is node 3, not 1"));
    assert!(refusal(&["set-address", "--node", "9=127.0.0.1:1"]).contains("there is no node 9"));
    assert!(refusal(&["add-node", "--node", &moved]).contains("cluster set-address"));
    world.cluster.command(&["set-address", "--node", &moved, "--dry-run"], 2).expect("a dry run");
    assert!(refusal(&["status", "--check"]).contains("node 1 does not answer"));

    for _ in 0..2 {
        world.cluster.command(&["set-address", "--node", &moved], 2).expect("a new address");
    }
    eventually("a healthy cluster", || world.cluster.command(&["status", "--check"], 2).ok());
    // From now on every quorum needs the moved node.
    world.cluster.kill(Member::Node(2));
    world.append("after", 0);
    world.assert_all_there();
}

#[test]
#[ignore = "slow"]
fn an_emptied_node_gets_no_other_address() {
    let mut world = World::new(Options::default(), &["--groups", "1"]);
    world.cluster.kill(Member::Node(3));
    world.cluster.wipe(3);
    world.cluster.restart_at_another_address(3);
    let moved = format!("3={}", world.cluster.node_address(3));
    let error = world.cluster.command(&["set-address", "--node", &moved], 1).expect_err("a refusal");
    assert!(error.contains("has another data directory"), "{error}");
}
