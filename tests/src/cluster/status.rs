//! Runs `ursula cluster` commands and reads their status.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use serde_json::Value;

use crate::cluster::{Cluster, Member};
use crate::{Metrics, eventually, run};

/// A little more than the interval in which a core sets its gauges.
const GAUGE_AGE_MAX: Duration = Duration::from_millis(110);

/// The leader of each group that has one.
pub type Leaders = BTreeMap<u64, u32>;

impl Cluster {
    /// The leaders of all groups; empty if no node answers. A single node leads all groups.
    pub fn leaders(&self) -> Leaders {
        if self.options.nodes <= 1 {
            return Leaders::from([(0, 1)]);
        }
        let nodes = (1..=self.options.nodes).filter(|id| self.process(Member::Node(*id)).is_some());
        let ask = |id| self.command(&["status", "--output", "json"], id).ok();
        nodes.filter_map(ask).map(|text| leaders(&text)).find(|leaders| !leaders.is_empty()).unwrap_or_default()
    }

    /// The node that leads the most groups.
    pub fn leader(&self) -> Option<u32> {
        let mut led: BTreeMap<u32, usize> = BTreeMap::new();
        for node in self.leaders().into_values() {
            *led.entry(node).or_default() += 1;
        }
        led.into_iter().max_by_key(|(_, groups)| *groups).map(|(node, _)| node)
    }

    /// The feature level, as node 1 knows it.
    ///
    /// # Errors
    /// If that node gives no status.
    pub fn feature_level(&self) -> Result<u64, String> {
        let output = self.command(&["status", "--output", "json"], 1)?;
        let status: Value = serde_json::from_str(&output).map_err(|error| error.to_string())?;
        status["feature_level"].as_u64().ok_or(output)
    }

    /// Waits until the object store has everything that was acknowledged.
    ///
    /// # Panics
    /// If a node does not run, or the offload does not end in time.
    pub fn wait_until_offloaded(&self) {
        // A gauge can be older than the last write. A core sets those that are due before it answers, whatever the status is.
        thread::sleep(GAUGE_AGE_MAX);
        let _ = self.command(&["status"], 1);
        let nodes = self.members().into_iter().filter(|member| matches!(member, Member::Node(_)));
        let urls: Vec<&str> = nodes.map(|node| self.metrics_url(node).expect("it runs")).collect();
        eventually("packs with everything", || {
            urls.iter().all(|url| Metrics::fetch(url).value("ursula_node_offload_lag_streams") == 0.0).then_some(())
        });
    }

    /// Runs `ursula cluster ...` through a node, and returns the output.
    ///
    /// # Errors
    /// The error message of the command.
    pub fn command(&self, args: &[&str], by: u32) -> Result<String, String> {
        let address = self.node_address(by);
        let tls = self.command_flags();
        let tls: Vec<&str> = tls.iter().map(String::as_str).collect();
        let output = run("ursula", &[&["cluster"], args, &["--address", &address], &tls].concat(), &[]);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }
}

/// Parses leaders from a JSON status: `{"groups": [{"id": 0, "leader": 1}, ...]}`.
pub(super) fn leaders(status: &str) -> Leaders {
    let status: Value = serde_json::from_str(status).unwrap_or_default();
    let groups = status["groups"].as_array().map(Vec::as_slice).unwrap_or_default();
    let leader = |group: &Value| Some((group["id"].as_u64()?, u32::try_from(group["leader"].as_u64()?).ok()?));
    groups.iter().filter_map(leader).collect()
}
