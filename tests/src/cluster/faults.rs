//! Faults of a cluster. All can be undone, except the loss of data.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use crate::cluster::{Cluster, Member, Release};
use crate::{Disk, Flow, Link, Proxy};

impl Cluster {
    /// Sends SIGKILL if the member runs.
    pub fn kill(&mut self, member: Member) {
        self.end(member, |process| process.kill());
    }

    /// Sends SIGKILL to several members at once, so that none notices the exit of another.
    pub fn kill_all(&mut self, members: &[Member]) {
        for member in members {
            if let Some(process) = self.process(*member) {
                process.kill_soon();
            }
        }
        for member in members {
            self.kill(*member);
        }
    }

    /// Sends SIGTERM and waits for the exit.
    pub fn stop(&mut self, member: Member) {
        self.end(member, |process| {
            process.terminate();
            process.wait();
        });
    }

    /// Kills a member if it runs, and starts it with its existing data.
    pub fn restart(&mut self, member: Member) {
        self.kill(member);
        self.start_member(member);
    }

    /// Sets the release of a member, for its next start.
    pub fn set_release(&mut self, member: Member, release: Release) {
        self.seat_mut(member).release = release;
    }

    /// Leaves a flag and its value out when nodes start from now on.
    ///
    /// # Panics
    /// If it is not one of the `node_flags`.
    pub fn remove_node_flag(&mut self, name: &str) {
        let at = self.options.node_flags.iter().position(|flag| flag == name).expect("a flag of the nodes");
        self.options.node_flags.drain(at..at + 2);
    }

    /// Restarts a node with another setting `zone`.
    pub fn restart_in_zone(&mut self, node: u32, zone: &str) {
        self.options.zones.insert(node, zone.to_owned());
        self.restart(Member::Node(node));
    }

    /// Restarts a node at another address. Nothing listens at the old one, and all links are repaired.
    pub fn restart_at_another_address(&mut self, node: u32) {
        self.kill(Member::Node(node));
        let fabric = self.fabric.clone();
        self.proxies.insert(node, Proxy::start(move |stream| Some(fabric.identify(stream, node))));
        self.heal();
        self.fabric.others.heal();
        self.start_member(Member::Node(node));
    }

    /// Whether a member runs. Records an unexpected exit.
    pub fn runs(&mut self, member: Member) -> bool {
        let ended = self.process(member).is_some_and(|process| process.try_wait().is_some());
        if ended {
            self.end(member, |_| ());
        }
        self.process(member).is_some()
    }

    fn end(&mut self, member: Member, end: impl FnOnce(&crate::Process)) {
        // New connections must be refused, and not reach another process that got the port.
        if let Member::Node(id) = member {
            self.proxies[&id].lead_to(&[]);
        }
        let seat = self.seat_mut(member);
        (seat.address, seat.metrics_url) = (None, None);
        if let Some(process) = seat.process.take() {
            end(&process);
            self.fabric.processes().remove(&process.id());
            self.seat_mut(member).ended = Some(process);
        }
    }

    /// Sends SIGSTOP. Connections stay open.
    pub fn freeze(&self, member: Member) {
        self.process(member).unwrap_or_else(|| panic!("{member} does not run")).pause();
    }

    /// Sends SIGCONT.
    pub fn thaw(&self, member: Member) {
        if let Some(process) = self.process(member) {
            process.resume();
        }
    }

    /// The link from a member to a node.
    ///
    /// # Panics
    /// If both are the same, or do not exist.
    pub fn link(&self, from: Member, to: u32) -> &Arc<Link> {
        self.fabric.links.get(&(from, to)).unwrap_or_else(|| panic!("no link from {from} to node {to}"))
    }

    /// Sets the flow of all bytes into a node and out of it, for connections in both directions.
    pub fn isolate(&self, node: u32, inward: Flow, outward: Flow) {
        for ((from, to), link) in &self.fabric.links {
            if *to == node {
                link.set(inward, outward);
            } else if *from == Member::Node(node) {
                link.set(outward, inward);
            }
        }
    }

    /// Repairs all links.
    pub fn heal(&self) {
        for link in self.fabric.links.values() {
            link.heal();
        }
    }

    /// The disk of the last node, if that has its own.
    pub fn disk(&self) -> Option<&Disk> {
        self.disk_of(self.options.nodes)
    }

    /// The disk of a node, if that has its own.
    pub fn disk_of(&self, node: u32) -> Option<&Disk> {
        self.disks.get(&node)
    }

    /// Makes syncs of the last node's log fail.
    ///
    /// # Errors
    /// If a tool of the system fails.
    ///
    /// # Panics
    /// If that node has no disk of its own.
    pub fn fail_disk(&self) -> io::Result<()> {
        let member = Member::Node(self.options.nodes);
        self.freeze(member);
        let result = self.disk().expect("a disk of its own").fail();
        self.thaw(member);
        result
    }

    /// Removes all data of a stopped node.
    ///
    /// # Panics
    /// If the node runs.
    pub fn wipe(&self, node: u32) {
        assert!(self.process(Member::Node(node)).is_none(), "node {node} runs");
        match fs::remove_dir_all(self.data_folder(node)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => panic!("the data of node {node}: {error}"),
            _ => {}
        }
    }

    /// Copies the data of a stopped node, as a file backup does.
    ///
    /// # Panics
    /// If the node runs, or the disk is full.
    pub fn copy_data(&self, node: u32) {
        assert!(self.process(Member::Node(node)).is_none(), "node {node} runs");
        let copy = self.copy_of(node);
        // An earlier copy may exist.
        let _ = fs::remove_dir_all(&copy);
        let copied = Command::new("cp").args(["-a", "--sparse=always"]).arg(self.data_folder(node)).arg(copy).output();
        let copied = copied.expect("cp");
        assert!(copied.status.success(), "{copied:?}");
    }

    /// Replaces the data of a stopped node with the copy of [`Cluster::copy_data`].
    ///
    /// # Panics
    /// If the node runs, or there is no copy.
    pub fn put_copy_back(&self, node: u32) {
        self.wipe(node);
        fs::rename(self.copy_of(node), self.data_folder(node)).expect("there is a copy");
    }

    fn copy_of(&self, node: u32) -> PathBuf {
        self.data_folder(node).with_extension("copy")
    }

    /// Sets the error of a member's wall clock.
    pub fn jump(&self, member: Member, ms: i64) {
        self.seat(member).clock.jump(ms);
    }
}
