//! Reasons become active and inactive once, and reports of other nodes expire.

use ursula_common::clock::ManualClock;

use super::*;

fn fitness() -> Fitness {
    let registry = Registry::new().expect("a registry");
    Fitness::new(Arc::new(ManualClock::default()), &registry)
}

fn set(ids: &[u64]) -> BTreeSet<NodeId> {
    ids.iter().map(|id| NodeId(*id)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_reason_is_active_while_any_component_reports_it() {
    let fitness = fitness();
    let tell = |reason, by, why: &str| fitness.set_reason(reason, by, (!why.is_empty()).then(|| why.into()));
    let mut news = fitness.subscribe();
    tell(Reason::DiskHangs, 0, "");
    assert!(fitness.is_fit() && !news.has_changed().expect("the sender exists"));
    tell(Reason::DiskHangs, 0, "it hangs");
    tell(Reason::DiskHangs, 1, "it hangs");
    tell(Reason::DiskHangs, 0, "");
    assert_eq!(fitness.reasons(), ["it hangs"]);
    news.mark_unchanged();
    tell(Reason::DiskHangs, 1, "it hangs");
    assert!(!news.has_changed().expect("the sender exists"), "a repeated report does not notify");
    tell(Reason::HistoryUnreachable, 7, "no packs of group 7");
    tell(Reason::DiskHangs, 1, "");
    assert_eq!(fitness.reasons(), ["no packs of group 7"]);
    tell(Reason::HistoryUnreachable, 7, "");
    assert!(fitness.is_fit());
}

#[tokio::test(start_paused = true)]
async fn can_spare_a_node_while_others_have_a_fit_quorum() {
    let fitness = fitness();
    let (me, voters) = (NodeId(1), [set(&[1, 2, 3])]);
    assert!(!fitness.can_spare(me, &voters), "no reports yet");
    fitness.record_report(NodeId(2), PeerReport::new(true));
    fitness.record_report(NodeId(3), PeerReport::new(false));
    assert!(!fitness.can_spare(me, &voters) && fitness.is_unfit(NodeId(3)));
    fitness.record_report(NodeId(3), PeerReport::new(true));
    assert!(fitness.can_spare(me, &voters) && !fitness.is_unfit(NodeId(3)));
    assert!(!fitness.can_spare(me, &[set(&[1, 2, 3]), set(&[1, 2, 4])]), "a joint configuration");
    assert!(!fitness.can_spare(me, &[set(&[1])]) && !fitness.can_spare(me, &[]));
    tokio::time::advance(REPORT_VALID_FOR).await;
    assert!(!fitness.can_spare(me, &voters), "the reports have expired");
}
