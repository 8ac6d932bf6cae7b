//! The defaults that follow the limits of the process, and the settings that can exceed those limits.

use ursula_common::limits::{APPEND_BYTES_MAX, PAGE_BYTES_MAX};
use ursula_common::resources::Resources;

use super::GatewayConfig;

/// The smallest budget in which every page fits: a page may end with a record as large as an append.
pub(crate) const PAGE_BUDGET_BYTES_MIN: usize = PAGE_BYTES_MAX + APPEND_BYTES_MAX;

/// The memory for each connection. Its buffers and its task take about half as much.
const CONNECTION_BYTES: usize = 64 << 10;

pub(super) fn connections() -> usize {
    let resources = Resources::of_process();
    resources.memory_part(CONNECTION_BYTES).clamp(1, resources.client_sockets())
}

/// At least so much that the share of a bucket holds the largest body and its decoder.
pub(super) fn upload_bytes() -> usize {
    Resources::of_process().memory_part(8).max(3 * APPEND_BYTES_MAX)
}

pub(super) fn page_bytes() -> usize {
    Resources::of_process().memory_part(8).max(PAGE_BUDGET_BYTES_MIN)
}

pub(super) fn fold_cache_bytes() -> usize {
    Resources::of_process().memory_part(32).min(64 << 20)
}

pub(super) fn fold_instance_bytes() -> usize {
    Resources::of_process().memory_part(16).min(128 << 20)
}

impl GatewayConfig {
    /// The settings that allow memory, with their values.
    pub fn memory_budgets(&self) -> Vec<(&'static str, usize)> {
        vec![
            ("upload_bytes_max", self.upload_bytes_max),
            ("page_bytes_max", self.page_bytes_max),
            ("tail_bytes_max", self.tail_bytes_max),
            ("fold_cache_bytes", self.fold_cache_bytes),
            ("fold_instance_bytes", self.fold_instance_bytes),
        ]
    }

    /// A warning if `connections_max` needs more descriptors than the process has.
    pub fn descriptor_warning(&self, resources: &Resources) -> Option<String> {
        if self.connections_max <= resources.client_sockets() {
            return None;
        }

        Some(format!(
            "connections_max is {}, but {} descriptors allow only {} connections: raise the hard limit (LimitNOFILE, ulimit -n)",
            self.connections_max,
            resources.descriptors,
            resources.client_sockets(),
        ))
    }

    /// The connections that the gateway accepts. No setting can take the descriptors that files need.
    pub(crate) fn client_connections(&self) -> usize {
        self.connections_max.min(Resources::of_process().client_sockets())
    }
}
