//! The copy of a single server is made while it runs.

use super::*;

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_copy_follows_a_server_and_finishes_after_its_crash() {
    let machine = Machine::new();
    let cluster = machine.cluster(1);
    let line = example(PAGE, "--ahead");

    let end = |dev: Dev| {
        let line = machine.with_s3(&line.replace("node-1.example:4438", &cluster.node_address(1)));
        let copy = Process::spawn("ursula restore", machine.command(&line));
        copy.line_with("stop the old server");

        dev.process.kill();
        assert!(copy.wait().success(), "{}", copy.output());
    };
    assert_moves(&machine, &cluster, "", end, &line);
}
