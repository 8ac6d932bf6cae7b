//! Accidents without a crash: hanging disks, clock jumps, and older copies of data directories.

use std::time::Duration;

use rand::RngExt as _;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use ursula_tests::{Http, Member};

use super::{Kind, Nemesis, names};

/// The shortest time that a disk hangs.
const HANG_MIN: Duration = Duration::from_secs(4);
/// The deadline for other leaders if the disk of one node hangs...
const TAKEOVER: Duration = Duration::from_secs(10);
/// ...and the additional time for clients to retry.
const ASK_AGAIN: Duration = Duration::from_secs(8);
/// The time in which a process that waited for its disk can exit.
const END: Duration = Duration::from_millis(500);
/// The deadline for a node with an older copy to be ready...
const HEALED_MAX: Duration = Duration::from_secs(60);
/// ...and the interval of the checks.
const ASK_EVERY: Duration = Duration::from_millis(100);
/// The possible clock errors.
const CLOCK_JUMPS_MS: [i64; 6] = [-86_400_000, -3_600_000, -5_000, 5_000, 3_600_000, 86_400_000];

impl Nemesis<'_> {
    pub(super) fn hang_disk(&mut self) -> String {
        let node = if self.random.random_ratio(2, 3) { self.leader() } else { self.any_node() };
        self.hang_disks(vec![node], Kind::DiskHang)
    }

    /// Lets the disks of nodes hang. A node may exit because of that and is restarted.
    pub(super) fn hang_disks(&mut self, nodes: Vec<u32>, kind: Kind) -> String {
        let members: Vec<Member> = nodes.iter().copied().map(Member::Node).collect();
        let time = self.random.random_range(HANG_MIN..=self.hang_max.max(HANG_MIN));
        let target = format!("{} for {time:.0?}", names(&members));
        let hangs: Vec<_> =
            nodes.iter().filter_map(|node| self.cluster.disk_of(*node)).map(|disk| disk.hang(time)).collect();
        let over = self.shared.acks.now() + time;
        if nodes.len() == 1 && time > TAKEOVER + ASK_AGAIN {
            self.wait(TAKEOVER);
            self.shared.acks.expect_all();
            self.wait(ASK_AGAIN);
            if !self.shared.acks.have_come() {
                self.complain(kind, &target, format!("not every stream takes appends {TAKEOVER:?} later"));
            }
        }
        self.wait(over.saturating_sub(self.shared.acks.now()));
        for error in hangs.into_iter().filter_map(|hang| hang.and_then(ursula_tests::Hang::end).err()) {
            self.complain(kind, &target, error);
        }
        self.wait(END);
        for member in members {
            if !self.cluster.runs(member) {
                self.cluster.start_member(member);
            }
        }
        target
    }

    /// Puts an older copy of their data on all nodes except one, one after the other when the previous one is ready.
    /// Then the last node is killed.
    pub(super) fn put_older_copies_back(&mut self) -> String {
        let mut nodes: Vec<u32> = (1..=self.cluster.options().nodes).collect();
        nodes.shuffle(&mut self.random);
        let last = nodes.pop().map(Member::Node).into_iter().collect::<Vec<_>>();
        for node in &nodes {
            let member = Member::Node(*node);
            self.cluster.stop(member);
            self.cluster.copy_data(*node);
            self.cluster.start_member(member);
            self.hold();
            self.cluster.stop(member);
            self.cluster.put_copy_back(*node);
            self.cluster.start_member(member);
            self.hold();
            self.heal(member);
        }
        self.cluster.kill_all(&last);
        // Kills the last node, which has everything.
        self.shared.acks.expect_all();
        self.wait(TAKEOVER);
        let target = names(&nodes.into_iter().map(Member::Node).collect::<Vec<_>>());
        if !self.shared.acks.have_come() {
            self.complain(Kind::OlderCopies, &target, format!("they do not serve without {}", names(&last)));
        }
        self.cluster.start_members(&last);
        target
    }

    /// Waits until a node is ready.
    fn heal(&mut self, member: Member) {
        let begin = self.shared.acks.now();
        while self.cluster.runs(member) && !self.is_ready(member) {
            self.wait(ASK_EVERY);
            if self.shared.acks.now() - begin > HEALED_MAX {
                self.complain(
                    Kind::OlderCopies,
                    member,
                    format!("not ready {HEALED_MAX:?} after it got an older copy"),
                );
                return;
            }
        }
    }

    fn is_ready(&self, member: Member) -> bool {
        let base = self.cluster.metrics_url(member).map(|url| url.trim_end_matches("/metrics"));
        base.is_some_and(|base| Http::connect(base).request("GET", "/ready", &[], "").status == 200)
    }

    /// Makes a clock wrong for a moment or until the next clock jump or rolling change.
    pub(super) fn jump(&mut self) -> String {
        self.correct_clock();
        // Leaders decide about expiry.
        let has_nodes = self.cluster.options().nodes > 0;
        let member =
            if has_nodes && self.random.random_ratio(1, 2) { Member::Node(self.leader()) } else { self.any(|_| true) };
        let ms = *CLOCK_JUMPS_MS.choose(&mut self.random).expect("some jumps");
        self.cluster.jump(member, ms);
        self.hold();
        // Fewer nodes cannot detect which clock is right.
        if self.cluster.options().nodes < 3 || self.random.random_ratio(2, 3) {
            self.cluster.jump(member, 0);
        } else {
            self.wrong_clock = Some(member);
        }
        format!("{member} by {} s", ms / 1000)
    }

    /// Sets the clock right that the last jump has left wrong.
    pub(super) fn correct_clock(&mut self) {
        if let Some(member) = self.wrong_clock.take() {
            self.cluster.jump(member, 0);
        }
    }
}
