//! The model of kept and undeleted streams.

use super::*;

fn after(steps: &[Step]) -> Person {
    let mut person = Person::new(7);
    for step in steps {
        assert!(person.steps().contains(step), "{step:?}");
        person.apply(*step);
    }
    person
}

#[test]
fn the_list_has_exactly_the_kept_streams() {
    let person = after(&[Step::Create, Step::Delete(0), Step::Create, Step::Delete(1), Step::Undelete(0)]);
    let [first, second] = [128, 129].map(|bytes| ("Person000007/0".to_owned(), bytes));
    assert_eq!(kind(person.check_deleted(vec![second.clone()])), None);
    assert_eq!(kind(person.check_deleted(vec![first.clone()])), Some(Lost));
    assert_eq!(kind(person.check_deleted(vec![first, second])), Some(Returned));
}

#[test]
fn an_undeleted_stream_has_its_content_and_its_snapshot() {
    let steps = [Step::Create, Step::Publish(0), Step::Append(0), Step::Fork(0), Step::Delete(0), Step::UndeleteAs(0)];
    let person = after(&steps);
    let [kept, fork, back] = &person.streams[..] else { panic!("{person:?}") };
    assert_eq!(kind(back.check_content(0, &kept.content)), None);
    assert_eq!(kind(back.check_content(0, &kept.content[..128])), Some(Lost));
    assert_eq!(kind(back.check_content(128, &kept.content[..128])), Some(Damaged));
    assert_eq!(kind(back.check_snapshot(kept.snapshot.clone())), None);
    assert_eq!(kind(back.check_snapshot(None)), Some(Lost));
    assert_eq!(kind(fork.check_snapshot(None)), None);
}

#[test]
fn a_name_is_neither_freed_nor_taken_after_an_unknown_outcome() {
    let mut live = after(&[Step::Create]);
    live.freeze(&live.first_name());
    assert_eq!(live.steps(), [Step::Append(0), Step::Publish(0), Step::Fork(0)]);
    let mut kept = after(&[Step::Create, Step::Delete(0)]);
    kept.freeze(&kept.first_name());
    assert_eq!(kept.steps(), [Step::UndeleteAs(0)]);
    kept.thaw();
    assert_eq!(kept.steps(), [Step::Create, Step::UndeleteAs(0), Step::Undelete(0)]);
}
