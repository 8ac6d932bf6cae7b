//! Stopped servers of each release start with this build. The programs of the releases are built from the history.

use ursula_common::FeatureLevel;
use ursula_tests::{Cluster, Http, Member, Options, Process, Release, eventually, old_release};

use super::{JSON, TEXT};

/// The commits of the releases, oldest first.
pub(super) const RELEASES: [&str; 6] = ["480765f", "d08a7f4", "8e8f8869", "4f88abdd", "347a938e", "bccc6c04"];
/// The newest release below the floor.
const BELOW_FLOOR: &str = RELEASES[4];
const STREAMS: usize = 100;
const PRODUCER: [(&str, &str); 4] = [TEXT, ("Producer-Id", "p"), ("Producer-Epoch", "3"), ("Producer-Seq", "0")];

pub(super) fn connect(cluster: &Cluster) -> Http {
    let gateway = cluster.gateways().remove(0).expect("the gateway runs");
    Http::connect(&format!("http://{gateway}"))
}

/// So large that the groups of a cluster write checkpoints.
fn first_record() -> String {
    "first, ".repeat(5000)
}

fn fill(cluster: &Cluster) {
    let mut http = connect(cluster);
    let mut change = |method, path: &str, headers: &[(&str, &str)], body: &str| {
        let response = http.request(method, path, headers, body);
        assert!(response.status < 300, "{method} {path}: {}", response.text());
    };

    change("PUT", "/tenant", &[], "");
    for number in 0..STREAMS {
        change("PUT", &format!("/tenant/run-{number}"), &[TEXT], &first_record());
        change("POST", &format!("/tenant/run-{number}"), &[TEXT], &format!("second of {number}"));
    }

    change("PUT", "/tenant/json", &[JSON], r#"[{"n":1},{"n":2}]"#);
    change("PUT", "/tenant/open", &[TEXT], "");
    change("PUT", "/tenant/closed", &[TEXT, ("Stream-Closed", "true")], "all");
    change("PUT", "/tenant/fork", &[TEXT, ("Stream-Forked-From", "/tenant/run-3")], "");
    change("POST", "/tenant/fork", &[TEXT], ", own");
    change("PUT", "/tenant/produced", &[TEXT], "");
    change("POST", "/tenant/produced", &PRODUCER, "once");
    change("PUT", "/tenant/deleted", &[TEXT], "gone");
    change("DELETE", "/tenant/deleted", &[], "");
}

fn check(cluster: &Cluster) {
    let mut http = connect(cluster);
    assert_eq!(http.request("POST", "/tenant/produced", &PRODUCER, "once").status, 204, "a duplicate");
    assert_eq!(http.request("POST", "/tenant/closed", &[TEXT], "more").status, 409);
    assert_eq!(http.request("HEAD", "/tenant/deleted", &[], "").status, 404);
    assert_eq!(http.request("POST", "/tenant/open", &[TEXT], "more").status, 204);

    let mut read = |name: &str| http.request("GET", &format!("/tenant/{name}?offset=-1"), &[], "").text();
    for number in 0..STREAMS {
        assert_eq!(read(&format!("run-{number}")), format!("{}second of {number}", first_record()));
    }
    assert_eq!(read("json"), r#"[{"n":1},{"n":2}]"#);
    assert_eq!(read("fork"), format!("{}second of 3, own", first_record()));
    assert_eq!([read("closed"), read("produced")], ["all", "once"]);
}

/// Stops all members before it starts any.
pub(super) fn restart_with(cluster: &mut Cluster, release: Release) {
    let members = cluster.members();
    for member in members.iter().rev() {
        cluster.stop(*member);
        cluster.set_release(*member, release);
    }

    let (nodes, gateways): (Vec<_>, Vec<_>) = members.into_iter().partition(|it| matches!(it, Member::Node(_)));
    cluster.start_members(&nodes);
    cluster.start_members(&gateways);
    cluster.wait_until_ready();
}

/// Stops all members, and starts this build on all but one node.
fn restart_without_node_3(cluster: &mut Cluster) {
    for member in cluster.members().into_iter().rev() {
        cluster.stop(member);
        cluster.set_release(member, Release::Current);
    }

    cluster.start_members(&[Member::Node(1), Member::Node(2)]);
    cluster.start_members(&[Member::Gateway(1)]);
    eventually("an answer", || (connect(cluster).request("HEAD", "/tenant/open", &[], "").status == 200).then_some(()));
}

/// A single server has no address for `ursula cluster status`, so this reads the log.
fn has_highest_level(cluster: &Cluster) -> bool {
    let level = format!("level={}", FeatureLevel::LATEST);
    let is_rise = |line: &str| line.contains("the feature level has risen") && line.contains(&level);
    let mut processes = cluster.members().into_iter().filter_map(|member| cluster.process(member));

    processes.any(|process| process.output().lines().any(is_rise))
}

#[test]
#[ignore = "builds all releases"]
fn nightly_stopped_servers_of_all_releases_keep_their_data_and_reach_the_highest_level() {
    for commit in RELEASES {
        for nodes in [3, 0] {
            println!("{commit} with {nodes} nodes");
            let earlier = Some(old_release(Some(commit)));
            let node_flags = ["--checkpoint-bytes", "65536"].map(str::to_owned).into();
            let mut cluster = Cluster::start(Options { nodes, gateways: 1, earlier, node_flags, ..Options::default() });
            fill(&cluster);

            restart_with(&mut cluster, Release::Current);
            check(&cluster);
            eventually("the highest level", || has_highest_level(&cluster).then_some(()));
            check(&cluster);

            // The directories have been converted meanwhile.
            restart_with(&mut cluster, Release::Current);
            check(&cluster);
        }
    }
}

#[test]
#[ignore = "builds all releases"]
fn nightly_stopped_clusters_of_all_releases_serve_with_one_dead_node() {
    for commit in RELEASES {
        println!("{commit}");
        let earlier = Some(old_release(Some(commit)));
        let mut cluster = Cluster::start(Options { gateways: 1, earlier, ..Options::default() });
        fill(&cluster);

        restart_without_node_3(&mut cluster);
        check(&cluster);
        assert_eq!(connect(&cluster).request("PATCH", "/tenant", &[("Bucket-Default-TTL", "60")], "").status, 200);
    }
}

#[test]
#[ignore = "builds a release"]
fn nightly_a_running_cluster_at_level_3_is_refused_with_the_steps_and_serves_after_a_stop() {
    let node_flags = ["--feature-level-max", "3"].map(str::to_owned).into();
    let earlier = Some(old_release(None));
    let mut cluster = Cluster::start(Options { gateways: 1, earlier, node_flags, ..Options::default() });
    fill(&cluster);
    let steps = "has feature level 3, and this program needs level 4 or higher";

    let flags = ["--listen", "127.0.0.1:0", "--operations-listen", "127.0.0.1:0", "--node", &cluster.node_address(1)];
    Process::start("ursula-gateway", &flags, &[]).line_with(steps);

    cluster.remove_node_flag("--feature-level-max");
    cluster.set_release(Member::Node(3), Release::Current);
    cluster.restart(Member::Node(3));
    cluster.process(Member::Node(3)).expect("it runs").line_with(steps);

    restart_without_node_3(&mut cluster);
    check(&cluster);
}

#[test]
#[ignore = "builds a release"]
fn nightly_running_nodes_below_the_floor_are_refused_with_the_steps() {
    let earlier = Some(old_release(Some(BELOW_FLOOR)));
    let mut cluster = Cluster::start(Options { gateways: 1, earlier, ..Options::default() });
    let steps = "upgrade all servers to 0.5.0 first";

    let flags = ["--listen", "127.0.0.1:0", "--operations-listen", "127.0.0.1:0", "--node", &cluster.node_address(1)];
    Process::start("ursula-gateway", &flags, &[]).line_with(steps);

    cluster.set_release(Member::Node(3), Release::Current);
    cluster.restart(Member::Node(3));
    cluster.process(Member::Node(3)).expect("it runs").line_with(steps);
}
