//! Ops with attributes, and the other creates with a kind of their own.

use super::*;
use crate::verb::PatchAttributes;
use crate::{AttributePatch, Attributes, FeatureLevel};

pub(super) fn ops() -> [Op; 3] {
    let patch = AttributePatch::parse(br#"{"a":1}"#).expect("a patch");
    let attributes = Attributes::default().patched(&patch).ok();
    let change =
        |expected_tag| Op::PatchAttributes(PatchAttributes { key: key("a"), patch: patch.clone(), expected_tag });
    [change(None), change(Some(258)), Op::Create(Create { attributes, fork: None, ..create() })]
}

#[test]
fn attributes_need_a_feature_level_and_an_op_of_their_own() {
    let ([.., with], without) = (ops(), Op::Create(create()));
    for (op, other_tag) in [(with, 1 << 3 | 2), (without, 9 << 3 | 2)] {
        let mut bytes = encode_op(&op);
        bytes[0] = other_tag;
        assert_eq!(decode_op(bytes.into()), Err(Error::Malformed));
    }
}

#[test]
fn a_create_with_trimmed_bytes_needs_a_feature_level_and_an_op_of_its_own() {
    let trimmed = Create { trimmed_bytes: 300, body: Bytes::new(), fork: None, ..create() };
    let op = Op::Create(trimmed.clone());
    let mut bytes = encode_op(&op);
    assert_eq!((bytes[0], &bytes[bytes.len() - 3..]), (10 << 3 | 2, &[10 << 3, 0xac, 0x02][..]));
    assert_eq!(op.feature_level(), FeatureLevel::FIFTH);
    assert_eq!(decode_op(bytes.clone().into()), Ok(op));

    bytes[0] = 1 << 3 | 2;
    let with_body = encode_op(&Op::Create(Create { body: Bytes::from_static(b"a"), ..trimmed }));
    for refused in [bytes, with_body] {
        assert_eq!(decode_op(refused.into()), Err(Error::Malformed));
    }
}
