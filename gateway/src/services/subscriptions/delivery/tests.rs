//! The part of a record that becomes a dead letter.

use super::message_at;

#[test]
fn a_dead_letter_is_one_message_of_a_json_record_or_the_rest_of_another() {
    let record = br#"{"a":","},2,33,"#;
    assert_eq!([0, 10, 12, 13].map(|at| message_at(record, at, true)), [0..10, 10..12, 12..15, 12..15]);
    assert_eq!([0, 4].map(|at| message_at(record, at, false)), [0..15, 4..15]);
}
