//! Planted errors in decisions about quotas.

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
