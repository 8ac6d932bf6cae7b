//! Gauges of the weaknesses of the placement. Every node knows the whole cluster, so all nodes report the same values.

use metrics::Gauge;
use ursula_common::cluster::Cluster;
use ursula_common::metrics::Registry;
use ursula_common::placement::review::{Review, review};

/// One gauge for each cause.
pub(crate) struct PlacementGauges {
    crowded: Gauge,
    lacks_third_zone: Gauge,
    without_zone: Gauge,
    nodes_beyond_groups: Gauge,
}

impl PlacementGauges {
    pub(super) fn new(registry: &Registry) -> PlacementGauges {
        let help = "Weaknesses of the placement: the number of groups for `replicas_share_zone`, the number of \
                    nodes for `node_without_zone` and `too_few_groups`, and 1 for `two_zones`";
        let gauge = |cause| registry.gauge_of("ursula_node_placement_problems", help, &[("cause", cause)]);
        PlacementGauges {
            crowded: gauge("replicas_share_zone"),
            lacks_third_zone: gauge("two_zones"),
            without_zone: gauge("node_without_zone"),
            nodes_beyond_groups: gauge("too_few_groups"),
        }
    }

    pub(crate) fn set(&self, cluster: &Cluster) {
        let Review { crowded, lacks_third_zone, without_zone, nodes_beyond_groups, stopped_by: _ } =
            review(&cluster.members().collect(), &cluster.zones(), &cluster.placement());
        self.crowded.set(crowded.len() as f64);
        self.lacks_third_zone.set(u8::from(lacks_third_zone));
        self.without_zone.set(without_zone.len() as f64);
        self.nodes_beyond_groups.set(nodes_beyond_groups as f64);
    }
}
