//! The senders of ops whose kind or step matters.

use super::*;
use crate::PackSet;

fn senders(op: &Op) -> Vec<Sender> {
    let all = [Sender::Gateway, Sender::Group, Sender::Operator, Sender::Planner];
    all.into_iter().filter(|sender| op.may_come_from(*sender)).collect()
}

#[test]
fn an_op_is_accepted_only_from_its_senders() {
    assert_eq!(senders(&Op::RequestPurge), [Sender::Gateway, Sender::Operator]);
    assert_eq!(senders(&Op::StopWrites), [Sender::Operator]);
    assert_eq!(senders(&Op::Expire), []);
}

#[test]
fn an_operator_can_only_add_to_the_index_of_garbage() {
    assert_eq!(senders(&Op::Garbage(GarbageStep::Suspect(PackSet::default()))), [Sender::Operator]);
    assert_eq!(senders(&Op::Garbage(GarbageStep::Postpone(PackSet::default()))), []);
    assert_eq!(senders(&Op::Garbage(GarbageStep::Select)), []);
}
