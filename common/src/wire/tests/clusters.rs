//! The record of a cluster, its feature level and its zones.

use super::*;
use crate::FeatureLevel;

#[test]
fn a_cluster_is_golden_and_survives_a_round_trip() {
    let node = NodeRecord { address: "n:1".into(), incarnation: 258, state: NodeState::Removed, zone: None };
    let group = GroupRecord { replicas: vec![NodeId(4)], begun: true };
    let cluster = Cluster {
        id: ClusterId(0xab),
        version: 7,
        feature_level: FeatureLevel::NONE,
        nodes: BTreeMap::from([(NodeId(4), node)]),
        slots: SlotTable::spread(1),
        groups: BTreeMap::from([(GroupId(1), group)]),
    };
    let wire = cluster::Cluster::from(&cluster);
    let bytes = hex(&wire.encode_to_vec()).replace(&"01".repeat(4096), "SLOTS");
    let golden = "0a10000000000000000000000000000000ab10071a12080412036e3a311902010000000000002002\
                  228020SLOTS2a0708011201041801";
    assert_eq!(bytes, golden);
    assert_eq!(Cluster::try_from(wire), Ok(cluster.clone()));

    let raised = Cluster { feature_level: FeatureLevel(2), ..cluster };
    let wire = cluster::Cluster::from(&raised);
    assert_eq!(hex(&wire.encode_to_vec()).replace(&"01".repeat(4096), "SLOTS"), format!("{golden}3002"));
    assert_eq!(Cluster::try_from(wire), Ok(raised.clone()));

    let mut zoned = raised;
    zoned.nodes.values_mut().for_each(|node| node.zone = "a".parse().ok());
    let wire = cluster::Cluster::from(&zoned);
    assert_eq!(hex(&wire.nodes[0].encode_to_vec()), "080412036e3a3119020100000000000020022a0161");
    assert_eq!(Cluster::try_from(wire), Ok(zoned));
}

#[test]
fn the_rise_of_the_feature_level_is_golden() {
    let change = ClusterChange::RaiseFeatureLevel(FeatureLevel(2));
    let op = Op::Cluster(Box::new(ClusterOp { version: Some(7), change }));
    assert_eq!(hex(&encode_op(&op)), "92040408074002");
    assert_eq!(decode_op(encode_op(&op).into()), Ok(op));
}

#[test]
fn the_zone_of_a_node_is_golden() {
    for (zone, golden) in [("a".parse().ok(), "9204074a0508042a0161"), (None, "9204044a020804")] {
        let change = ClusterChange::SetNodeZone { node: NodeId(4), zone };
        let op = Op::Cluster(Box::new(ClusterOp { version: None, change }));
        assert_eq!(hex(&encode_op(&op)), golden);
        assert_eq!(decode_op(encode_op(&op).into()), Ok(op));
    }
    let named_by_a_space = vec![0x92, 0x04, 0x07, 0x4a, 0x05, 0x08, 0x04, 0x2a, 0x01, b' '];
    assert_eq!(decode_op(named_by_a_space.into()), Err(Error::Malformed));
}
