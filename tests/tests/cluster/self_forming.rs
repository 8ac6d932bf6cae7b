//! Nodes with a list of peers: they form one cluster, replace themselves after the loss of a disk, and say what they wait for.

mod world;

use std::process::Output;

use ursula_test_s3::S3;
use ursula_tests::{eventually, run};

use world::World;

const THREE: [usize; 3] = [1, 2, 3];

/// Starts three nodes in an order. Until the last has started, the first names exactly those that are missing.
fn form_in_order(order: [usize; 3]) {
    let mut world = World::new(3);
    for started in 1..3 {
        world.start(order[started - 1], &THREE, &[]);
        let is_named = |reason: &str, place: &usize| reason.contains(&world.address(*place));
        let (running, missing) = order.split_at(started);
        world.wait_for_reason(order[0], |reason| {
            missing.iter().all(|place| is_named(reason, place)) && !running.iter().any(|place| is_named(reason, place))
        });
    }
    world.wait_for_log(order[0], &world.address(order[2]));
    world.start(order[2], &THREE, &[]);
    world.wait_for_members(&[1, 2, 3]);
    world.serve();
    world.assert_all_there();
}

/// Empties the directory of a place under load, and waits until the cluster consists of `ids`.
#[track_caller]
fn replace(world: &mut World, place: usize, ids: &[u64]) {
    world.under_load(|world| {
        world.lose_disk(place);
        world.start(place, &THREE, &[]);
        world.wait_for_members(ids);
    });
    world.assert_all_there();
}

#[test]
#[ignore = "slow"]
fn nodes_form_a_cluster_when_all_have_started() {
    form_in_order([3, 1, 2]);
}

#[test]
#[ignore = "nightly"]
fn nightly_nodes_form_a_cluster_in_every_other_order() {
    for order in [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 2, 1]] {
        form_in_order(order);
    }
}

#[test]
#[ignore = "slow"]
fn a_node_with_an_empty_directory_replaces_itself() {
    let mut world = World::new(3).form();
    replace(&mut world, 3, &[1, 2, 103]);
    // Reads go to leaders, so this shows that the new node has every record.
    let address = world.address(3);
    for id in ["1", "2"] {
        eventually("node 103 to take over", || world.command(&["drain", id, "--address", &address]));
    }
    eventually("node 103 to lead every group", || {
        let status = world.status(3, &[])?;
        let groups = status["groups"].as_array().expect("groups");
        (groups.len() == 3 && groups.iter().all(|group| group["leader"] == 103)).then_some(())
    });
    world.assert_all_there();
}

#[test]
#[ignore = "nightly"]
fn nightly_every_disk_can_be_lost_in_turn_and_again() {
    let mut world = World::new(3).form();
    for (place, ids) in [(1, [101, 2, 3]), (2, [101, 102, 3]), (3, [101, 102, 103]), (1, [201, 102, 103])] {
        replace(&mut world, place, &ids);
    }
    for place in THREE {
        world.kill(place);
    }
    for place in THREE {
        world.start(place, &THREE, &[]);
    }
    world.wait_for_members(&[201, 102, 103]);
    world.assert_all_there();
}

#[test]
#[ignore = "slow"]
fn two_empty_nodes_wait_until_a_directory_is_back() {
    let mut world = World::new(3).form();
    for place in [1, 2] {
        world.lose_disk(place);
    }
    for place in [1, 2] {
        world.start(place, &THREE, &[]);
    }
    for place in [1, 2] {
        world.wait_for_reason(place, |reason| reason.starts_with(&format!("cannot replace node {place} yet: group ")));
    }
    world.return_disk(2);
    world.start(2, &THREE, &[]);
    world.wait_for_members(&[101, 2, 3]);
    world.append();
    world.assert_all_there();
}

#[test]
#[ignore = "slow"]
fn nodes_with_a_longer_list_join_and_get_their_share() {
    let five = [1, 2, 3, 4, 5];
    let mut world = World::new(5);
    for place in THREE {
        world.start(place, &THREE, &["--groups", "5"]);
    }
    world.wait_for_members(&[1, 2, 3]);
    world.serve();
    world.under_load(|world| {
        for place in [4, 5] {
            world.start(place, &five, &["--groups", "5"]);
        }
        let status = world.wait_for_members(&[1, 2, 3, 4, 5]);
        let nodes = status["nodes"].as_array().expect("nodes");
        assert!(nodes.iter().all(|node| node["replicas"].as_u64() >= Some(3)), "{status:#}");
    });
    world.assert_all_there();
}

#[test]
#[ignore = "slow"]
fn a_node_with_an_outdated_list_founds_no_second_cluster() {
    let mut world = World::new(3);
    world.start(1, &[1], &[]);
    world.wait_for_members(&[1]);
    for place in [2, 3] {
        world.start(place, &THREE, &[]);
    }
    world.wait_for_members(&[1, 2, 3]);
    world.serve();
    world.lose_disk(1);
    world.start(1, &[1], &[]);
    world.wait_for_reason(1, |reason| reason.contains("expects one of its nodes at this address"));
    world.kill(1);
    world.start(1, &THREE, &[]);
    world.wait_for_members(&[101, 2, 3]);
    world.assert_all_there();
}

#[test]
#[ignore = "slow"]
fn an_emptied_node_founds_no_second_cluster_with_new_machines() {
    let mut world = World::new(5).form();
    let wrong = [2, 4, 5];
    world.lose_disk(2);
    for place in [4, 5, 2] {
        world.start(place, &wrong, &[]);
    }
    world.wait_for_reason(2, |reason| reason.contains("expects one of its nodes at this address"));
    world.wait_for_reason(4, |reason| reason == format!("waiting for {} to join\n", world.address(2)));
    // The last machine would join the cluster as soon as the second place knows it.
    wrong.into_iter().for_each(|place| world.kill(place));
    world.start(2, &THREE, &[]);
    world.wait_for_members(&[1, 102, 3]);
    world.assert_all_there();
    let (_, settings) = world.page(2, "/settings");
    assert!(settings.lines().any(|line| line == "node_id = 102"), "{settings}");
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn empty_nodes_found_no_cluster_on_the_store_of_a_lost_one() {
    let (s3, mut world) = (S3::start(), World::new(3));
    let start_all = |world: &mut World, prefix: &str| {
        let flags = s3.flags(prefix);
        for place in THREE {
            world.start(place, &THREE, &flags.iter().map(String::as_str).collect::<Vec<_>>());
        }
    };
    start_all(&mut world, "old");
    world.wait_for_members(&[1, 2, 3]);
    world.serve();
    eventually("the store to have an owner", || s3.folder("old").join("cluster").exists().then_some(()));
    THREE.into_iter().for_each(|place| world.lose_disk(place));
    start_all(&mut world, "old");
    for place in THREE {
        world.wait_for_reason(place, |reason| reason.starts_with("the object store belongs to cluster"));
    }
    THREE.into_iter().for_each(|place| world.kill(place));
    world.start(1, &[], &s3.flags("old").iter().map(String::as_str).collect::<Vec<_>>());
    assert_init_refused(&world, "`ursula restore --from`");
    world.kill(1);
    start_all(&mut world, "new");
    world.wait_for_members(&[1, 2, 3]);
}

/// Checks that `init` refuses to make a cluster of the first place alone.
#[track_caller]
fn assert_init_refused(world: &World, words: &str) {
    let output = run("ursula", &["cluster", "init", "--node", &format!("1={}", world.address(1))], &[]);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && error.contains(words), "{words:?} is not in: {error}");
}

#[test]
fn init_refuses_a_node_without_its_peers() {
    let mut world = World::new(3);
    world.start(1, &THREE, &[]);
    assert_init_refused(&world, "node 1 has 3 `peers`");
}

#[test]
#[ignore = "slow"]
fn a_cluster_from_init_keeps_its_ids_and_replaces_a_lost_node() {
    let mut world = World::new(3);
    let ids = ["7", "1", "2"];
    for (place, id) in THREE.into_iter().zip(ids) {
        world.start(place, &[], &["--node-id", id]);
    }
    let [first, second, third] = THREE.map(|place| format!("{}={}", ids[place - 1], world.address(place)));
    eventually("a cluster", || world.command(&["init", "--node", &first, "--node", &second, "--node", &third]));
    world.wait_for_members(&[7, 1, 2]);
    world.serve();
    for place in THREE {
        world.kill(place);
    }
    for place in THREE {
        world.start(place, &THREE, &[]);
    }
    world.wait_for_members(&[7, 1, 2]);
    replace(&mut world, 2, &[7, 102, 2]);
}

#[test]
#[ignore = "slow"]
fn nodes_form_and_replace_themselves_with_tls() {
    let mut world = World::new(3).with_tls().form();
    replace(&mut world, 1, &[101, 2, 3]);
}

#[test]
#[ignore = "slow"]
fn nodes_with_different_settings_say_so_and_form_once_they_agree() {
    let mut world = World::new(3);
    for place in [1, 2] {
        world.start(place, &THREE, &[]);
    }
    let (first, third) = (world.address(1), world.address(3));
    let differences: [(&[usize], &[&str], &str); 2] =
        [(&[3, 1, 2], &[], "has other `peers`"), (&THREE, &["--groups", "3"], "the same `groups`")];
    for (peers, flags, words) in differences {
        world.start(3, peers, flags);
        for (place, other) in [(1, &third), (3, &first)] {
            world.wait_for_reason(place, |reason| reason.contains(words) && reason.contains(other));
        }
        // A directory keeps its number of groups.
        world.lose_disk(3);
    }
    world.start(3, &THREE, &[]);
    world.wait_for_members(&[1, 2, 3]);
}

#[track_caller]
fn assert_refused(output: &Output, words: &str) {
    let error = String::from_utf8_lossy(&output.stderr);
    let is_clear = error.starts_with("error: ") && error.contains("peer") && error.contains(words);
    assert!(matches!(output.status.code(), Some(1 | 2)) && is_clear, "{words:?} is not in: {error}");
}

#[test]
fn bad_lists_are_refused_at_the_start() {
    let world = World::new(1);
    let folder = tempfile::tempdir().expect("a folder");
    let directory = folder.path().join("data");
    let with_directory = ["--data-dir", directory.to_str().expect("a path of text")];
    let start = |flags: &[&str], peers: &[String]| {
        let mut args = [&["--listen", "127.0.0.2:0", "--operations-listen", "127.0.0.2:0"][..], flags].concat();
        args.extend(peers.iter().flat_map(|peer| ["--peer", peer.as_str()]));
        run("ursula-storage-node", &args, &[])
    };
    let peer = world.address(1);
    assert_refused(&start(&[], std::slice::from_ref(&peer)), "data_dir");
    assert_refused(&start(&with_directory, &[peer.clone(), peer.clone()]), "twice");
    assert_refused(&start(&with_directory, &[format!("http://{peer}")]), "HOST:PORT");
    // `--check` starts nothing, so these addresses are never called.
    let many: Vec<String> = (1..=100).map(|port| format!("127.0.0.2:{port}")).collect();
    let check = [&with_directory[..], &["--check"]].concat();
    assert_refused(&start(&check, &many), "99");
    assert!(start(&check, &many[..99]).status.success());

    let node = format!("{{peers=[\"{peer}\"]}}");
    assert_refused(&run("ursula", &[&["dev"][..], &check].concat(), &[("URSULA_DEV_NODE", &node)]), "dev");
    assert!(!directory.exists(), "a refused start leaves nothing behind");
}
