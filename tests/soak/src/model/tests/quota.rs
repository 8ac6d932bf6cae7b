//! Planted errors in decisions about quotas, in usages and in retentions.

use super::*;

const STREAM: Usage = Usage { streams: 1, bytes: 0 };

fn bytes(bytes: i64) -> Usage {
    Usage { streams: 0, bytes }
}

fn quota() -> Quota {
    Quota::new(Usage { streams: 1, bytes: 10 })
}

fn decide(quota: &mut Quota, change: Change, decision: Decision) -> Option<ViolationKind> {
    quota.sent(0, change);
    kind(quota.decided(0, decision))
}

#[test]
fn reports_more_than_the_quota() {
    for (all, more) in [(STREAM, STREAM), (bytes(10), bytes(1))] {
        let mut quota = quota();
        assert_eq!(decide(&mut quota, Change::Take(all), Decision::Applied), None);
        assert_eq!(decide(&mut quota, Change::Take(more), Decision::Exceeded), None);
        assert_eq!(decide(&mut quota, Change::Take(more), Decision::Applied), Some(Unexpected));
    }
}

#[test]
fn reports_a_refusal_while_there_is_room() {
    let mut quota = quota();
    assert_eq!(decide(&mut quota, Change::Take(bytes(10)), Decision::Applied), None);
    assert_eq!(decide(&mut quota, Change::Free(bytes(4)), Decision::Applied), None);
    assert_eq!(decide(&mut quota, Change::Take(bytes(4)), Decision::Exceeded), Some(Unexpected));
}

#[test]
fn a_concurrent_or_unknown_change_can_explain_either_decision() {
    let mut quota = quota();
    quota.sent(1, Change::Take(STREAM));
    assert_eq!(decide(&mut quota, Change::Take(STREAM), Decision::Exceeded), None);
    assert_eq!(kind(quota.decided(1, Decision::Unknown)), None);
    assert_eq!(decide(&mut quota, Change::Take(STREAM), Decision::Exceeded), None);
    assert_eq!(decide(&mut quota, Change::Take(STREAM), Decision::Applied), None);
}

#[test]
fn reports_a_usage_that_no_order_of_the_changes_explains() {
    let told = |stored, requests| {
        let mut quota = quota();
        decide(&mut quota, Change::Take(bytes(5)), Decision::Applied);
        quota.asked(1);
        decide(&mut quota, Change::Free(bytes(5)), Decision::Applied);
        decide(&mut quota, Change::Take(bytes(3)), Decision::Applied);
        kind(quota.told(1, Reading { usage: bytes(stored), requests }))
    };

    assert_eq!([told(0, 0), told(8, 3)], [None, None]);
    assert_eq!([told(9, 3), told(8, 4)], [Some(Unexpected), Some(Unexpected)]);
}

#[test]
fn reports_a_beginning_that_the_retention_does_not_explain() {
    let mut stream = Trimmed::default();
    (0..5).for_each(|_| stream.append(10));
    let stream = stream.changed(Some(25)).changed(None);

    assert_eq!(kind(stream.check(20, None)), None);
    assert_eq!(kind(stream.check(30, None)), Some(Vanished));
    assert_eq!(kind(stream.check(10, None)), Some(Unexpected));
    assert_eq!(kind(stream.check(20, Some(25))), Some(Unexpected));
}
