//! Ops with attributes.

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
    assert!(ops().iter().all(|op| op.feature_level() == FeatureLevel::FIRST));
    let ([.., with], without) = (ops(), Op::Create(create()));
    for (op, other_tag) in [(with, 1 << 3 | 2), (without, 9 << 3 | 2)] {
        let mut bytes = encode_op(&op);
        bytes[0] = other_tag;
        assert_eq!(decode_op(bytes.into()), Err(Error::Malformed));
    }
}
