//! Limits as containers and service managers set them, and what follows from them.

use super::*;

const MIB: usize = 1 << 20;

fn limit_of(groups: &str, files: &[(&str, &str)]) -> Option<usize> {
    let root = tempfile::tempdir().expect("a folder");
    for (name, content) in files {
        let file = root.path().join(name);
        std::fs::create_dir_all(file.parent().expect("a folder")).expect("a folder");
        std::fs::write(file, content).expect("a file");
    }
    cgroup::lowest_limit(groups, root.path())
}

fn container(memory_bytes: usize, descriptors: usize) -> Resources {
    let memory_limit_bytes = Some(memory_bytes);
    Resources { memory_limit_bytes, machine_memory_bytes: 64 << 30, processors: 4, descriptors, tiers: 1 }
}

#[test]
fn finds_the_lowest_limit_of_a_control_group_and_its_ancestors() {
    assert_eq!(limit_of("0::/\n", &[("memory.max", "1000\n")]), Some(1000));
    assert_eq!(limit_of("0::/\n", &[("memory.max", "max\n")]), None);

    let service = "0::/system.slice/ursula.service\n";
    let own = ("system.slice/ursula.service/memory.max", "3000\n");
    assert_eq!(limit_of(service, &[own, ("other.slice/memory.max", "1\n")]), Some(3000));
    assert_eq!(limit_of(service, &[own, ("system.slice/memory.max", "2000\n")]), Some(2000));
    assert_eq!(limit_of(service, &[own, ("system.slice/ursula.service/memory.high", "2500\n")]), Some(2500));
}

#[test]
fn finds_the_limit_of_a_container_with_version_1() {
    let groups = "5:cpu,cpuacct:/docker/abc\n4:memory:/docker/abc\n0::/\n";
    assert_eq!(limit_of(groups, &[("memory/memory.limit_in_bytes", "1000\n")]), Some(1000));
    assert_eq!(limit_of(groups, &[("memory/docker/abc/memory.limit_in_bytes", "900\n")]), Some(900));
    assert_eq!(limit_of("no line of a group", &[]), None);
}

#[test]
fn finds_the_limit_of_an_ancestor_that_a_container_cannot_see() {
    let none = ("memory/memory.limit_in_bytes", "9223372036854771712\n");
    let statistics = ("memory/memory.stat", "rss 7\nhierarchical_memory_limit 1000\nhierarchical_memsw_limit 9\n");
    assert_eq!(limit_of("9:memory:/ecs/task/container\n", &[none, statistics]), Some(1000));
}

#[test]
fn budgets_follow_the_memory_up_to_4_gib_for_each_tier() {
    assert_eq!(container(512 * MIB, 1024).memory_part(8), 64 * MIB);
    assert_eq!(Resources { tiers: 2, ..container(512 * MIB, 1024) }.memory_part(8), 32 * MIB);
    assert_eq!(Resources { memory_limit_bytes: None, ..container(0, 1024) }.memory_part(8), 512 * MIB);
}

#[test]
fn sockets_leave_descriptors_for_files() {
    for descriptors in [64, 256, 1024, 65_536, 1 << 20, usize::MAX] {
        let resources = container(MIB, descriptors);
        let sockets = resources.client_sockets() + 3 * resources.side_sockets();
        assert!(descriptors - sockets >= (descriptors / 4).min(4096), "{descriptors}");
        assert!(resources.client_sockets() > descriptors / 2, "{descriptors}");
    }
}

#[test]
fn a_warning_names_both_figures() {
    let resources = container(512 * MIB, 1024);
    assert_eq!(resources.memory_warning(&[("a_bytes", 256 * MIB), ("b_bytes", 256 * MIB)]), None);

    let warning = resources.memory_warning(&[("a_bytes", 256 * MIB), ("b_bytes", 1024 * MIB)]).expect("a warning");
    assert!(["1280 MiB", "512 MiB", "a_bytes, b_bytes"].iter().all(|part| warning.contains(part)), "{warning}");
}

#[test]
fn raises_the_soft_limit_of_descriptors() {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let low = Rlimit { current: Some(maximum.unwrap_or(u64::MAX).min(512)), maximum };
    setrlimit(Resource::Nofile, low).expect("a lower limit is allowed");
    raise_descriptor_limit();
    assert_eq!(getrlimit(Resource::Nofile).current, maximum);
}
