//! The checks of offsets in ops and outcomes.

use super::*;
use crate::{ClientOffset, FeatureLevel};

#[test]
fn an_append_with_a_check_has_these_bytes_and_needs_level_five() {
    let op = Op::Append(Append { expected_check: Check(300), ..append() });
    let bytes = encode_op(&op);

    assert!(bytes.ends_with(b"\x38\x05\x40\xac\x02"), "{}", hex(&bytes));
    assert_eq!((op.feature_level(), decode_op(bytes.into())), (FeatureLevel::FIFTH, Ok(op)));
}

#[test]
fn outcomes_with_checks_have_these_bytes() {
    let offset = |at, check| ClientOffset { at: Offset(at), check: Check(check) };
    let appended = Appended { tail: Offset(5), check: Check(7), closed: false, duplicate: false, producer: None };
    let gone = Error::OffsetGone { earliest: offset(5, 7), snapshot: Some(offset(6, 8)) };

    let cases: [(_, &[u8]); 2] = [
        (Ok(Reply::Appended(appended)), b"\x1a\x04\x08\x05\x30\x07"),
        (Err(gone), b"\x82\x02\x0a\x08\x2b\x10\x05\x18\x06\x40\x07\x48\x08"),
    ];
    for (outcome, bytes) in cases {
        assert_eq!(reply::encode(&outcome), bytes);
        assert_eq!(reply::decode(bytes), Ok(outcome));
    }
}
