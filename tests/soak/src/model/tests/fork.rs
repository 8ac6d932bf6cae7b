//! The model of families of forks.

use crate::model::fork::{Family, RECORD_BYTES, Step};

/// A stream with two records, its fork, and a fork of that. Both sources are trimmed by one record.
fn chain() -> Family {
    let (mut family, tail) = (Family::new(1, false), 2 * RECORD_BYTES);
    family.apply(0, Step::Append);
    family.apply(0, Step::Append);
    for source in [0, 1] {
        family.apply(source, Step::Fork { anchor: tail, at: tail });
    }
    for source in [0, 1] {
        family.apply(source, Step::Trim(RECORD_BYTES));
    }
    family
}

#[test]
fn a_fork_must_have_what_its_sources_have_trimmed() {
    let family = chain();
    let (last, whole) = (&family.members[2], &family.members[0].content);

    assert!(family.outlasts_trims(2) && !family.outlasts_trims(1));
    assert!(last.check(0, whole).is_ok());
    assert!(last.check(RECORD_BYTES, &whole[RECORD_BYTES..]).is_err());
    assert!(last.check(0, &whole[..RECORD_BYTES]).is_err());
}

#[test]
fn only_a_deleted_member_may_come_back_without_its_beginning() {
    let mut family = chain();
    let whole = family.members[0].content.clone();
    let (first, second) = whole.split_at(RECORD_BYTES);

    assert!(family.check_earlier("1/2", 0, first).is_ok());
    assert!(family.check_earlier("1/2", 0, second).is_err());
    assert!(family.check_earlier("1/2", RECORD_BYTES, second).is_err());

    family.apply(2, Step::Delete);
    assert!(family.check_earlier("1/2", RECORD_BYTES, second).is_ok());
}
