//! Ops and outcomes of timers.

use super::*;
use crate::AttributePatch;
use crate::verb::{ChangeTimer, FireTimer, Timer, TimerChange, TimerClock, TimerFired, TimerTime};

fn timer(time: TimerTime) -> Timer {
    Timer { id: "t".into(), time, body: Bytes::new(), attributes: None, close: false, condition: None }
}

fn change(change: TimerChange) -> Op {
    let producer = Some(Producer { id: "p".into(), epoch: 3, seq: 0 });
    let content_type = Some(ContentType::parse("a/b"));
    Op::ChangeTimer(Box::new(ChangeTimer {
        key: key("a"),
        change,
        content_type,
        idempotency_key: Some("k".into()),
        producer,
    }))
}

#[test]
fn golden_bytes_of_ops() {
    let attributes = AttributePatch::parse(br#"{"a":1}"#).ok();
    let condition = AttributePatch::parse(b"{}").ok();
    let full = Timer { body: "x".into(), attributes, close: true, condition, ..timer(TimerTime::Idle(100)) };
    let clock = TimerClock { now: Millis(9), available_since: Millis(7) };
    let ops = [
        change(TimerChange::Set(full)),
        change(TimerChange::Set(timer(TimerTime::After(0)))),
        change(TimerChange::Set(timer(TimerTime::At(Millis(5))))),
        change(TimerChange::Cancel("t".into())),
        change(TimerChange::Renew("t".into())),
        Op::FireTimer(FireTimer { key: key("a"), body: "x".into(), clock }),
    ];
    for op in &ops {
        assert_eq!(decode_op(encode_op(op).into()).as_ref(), Ok(op));
    }
    let golden = [
        "b201370a070a02626b120161121d0a1b0a01741204080310641a017822077b2261223a317d280132027b7d\
         1a03612f6222016b2a050a01701003",
        "b201230a070a02626b12016112090a070a0174120208011a03612f6222016b2a050a01701003",
        "b201250a070a02626b120161120b0a090a01741204080210051a03612f6222016b2a050a01701003",
        "b2011d0a070a02626b12016112031201741a03612f6222016b2a050a01701003",
        "b2011d0a070a02626b12016112031a01741a03612f6222016b2a050a01701003",
        "9206120a070a02626b1201611201781a0408091007",
    ];
    assert_eq!(ops.map(|op| hex(&encode_op(&op))), golden);
}

#[test]
fn golden_bytes_of_a_clock() {
    let op = Op::RecordClock(Millis(300));
    assert_eq!(hex(&encode_op(&op)), "9806ac02");
    assert_eq!(decode_op(encode_op(&op).into()), Ok(op));
}

#[test]
fn golden_bytes_of_outcomes() {
    let outcomes = [
        (Ok(Reply::TimerChanged(false)), "7000"),
        (Ok(Reply::TimerFired(TimerFired { late_ms: 5, is_incomplete: true })), "7a0408051001"),
        (Err(Error::TooManyTimers), "8202020838"),
        (Err(Error::TimerNotFound), "8202020839"),
        (Err(Error::TimerConditionUnmet), "820202083a"),
        (Err(Error::TimerAfterExpiry), "820202083b"),
    ];
    for (outcome, golden) in outcomes {
        let bytes = reply::encode(&outcome);
        assert_eq!(hex(&bytes), golden);
        assert_eq!(reply::decode(&bytes), Ok(outcome));
    }
}

#[test]
fn refuses_timers_beyond_the_limits() {
    let good = timer(TimerTime::After(0));
    let refused = [
        timer(TimerTime::Idle(99)),
        timer(TimerTime::After(u64::MAX)),
        Timer { id: "".into(), ..good.clone() },
        Timer { body: vec![0; 4096].into(), ..good },
    ];
    for timer in refused {
        assert_eq!(decode_op(encode_op(&change(TimerChange::Set(timer))).into()), Err(Error::Malformed));
    }
}
