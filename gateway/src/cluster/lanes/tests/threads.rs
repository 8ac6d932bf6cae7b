//! A gateway with threads for its lanes.

use std::sync::atomic::{AtomicUsize, Ordering};

use ursula_common::ClusterId;

use super::*;

#[tokio::test(start_paused = true)]
async fn the_ops_of_a_core_share_a_lane_and_other_cores_have_their_own_connections() {
    let mut node = FakeNode::new();
    let views = SharedView::new(Arc::new(ursula_proto::remote));
    let cluster = ursula_proto::cluster_id_bytes(ClusterId(1));
    views.merge(&v1::Topology { cluster, ..topology(1) }, &node.link()).expect("a topology");

    let (channel, connections) = (node.channel(), Arc::new(AtomicUsize::new(0)));
    let counted = connections.clone();
    let connect = Arc::new(move |_: &str| {
        counted.fetch_add(1, Ordering::Relaxed);
        Ok(channel.clone())
    });
    let threads = Some(LaneThreads { runtimes: vec![Handle::current(); 2], connect });
    let lanes = Lanes::start(views, threads, 64 << 20, Arc::default(), Jitter::new(1), crate::tests::metrics());
    let submit = |core| {
        let (lanes, deadline) = (lanes.clone(), Instant::now() + PATIENCE);
        tokio::spawn(async move { lanes.submit((GROUP, SessionClass::Local), core, &append(1), deadline).await })
    };

    let _even = [0, 2, 2].map(submit);
    let mut first = node.lane(100).await;
    assert_eq!(sent(&mut first).await, [0, 1, 2]);

    let _odd = submit(1);
    let mut second = node.lane(100).await;
    assert_eq!(sent(&mut second).await, [0]);
    assert!(sent(&mut first).await.is_empty());
    assert_eq!(connections.load(Ordering::Relaxed), 2);
}
