//! The text form of offsets.

use super::*;

#[test]
fn text_is_fixed_width_and_round_trips() {
    for value in [0, 1, 42, 9_999_999_999_999_999, 10_000_000_000_000_000, Offset::MAX.0] {
        let text = Offset(value).to_string();
        assert_eq!(text.len(), TEXT_LEN);
        assert_eq!(text.parse(), Ok(ClientOffset::from(Offset(value))));
    }
    assert_eq!(Offset::ZERO.to_string(), "0000000000000000_0000000000000000");
    assert_eq!(Offset(Offset::first_of(17).0 + 42).to_string(), "0000000000000017_0000000000000042");
}

#[test]
fn order_of_text_is_order_of_positions() {
    let later = Offset::first_of(1).0 + 1;
    let mut texts: Vec<String> = [7, later, 10, 9, 0, 123_456, 99].map(|v| Offset(v).to_string()).into();
    texts.sort();
    let values: Vec<u64> = texts.iter().map(|t| t.parse::<ClientOffset>().expect("own text").at.0).collect();
    assert_eq!(values, [0, 7, 9, 10, 99, 123_456, later]);
}

#[test]
fn refuses_invalid_text() {
    let zero = "0000000000000000_0000000000000000";
    let wrong = [
        "",
        "0",
        "-1",
        "now",
        "0_0",
        &zero[1..],
        &zero.replace('_', "-"),
        &format!("{zero}0"),
        "9999999999999999_9999999999999999",
        "0000000000001844_0000000000000000",
        "6500000000000000_0000000000000000",
        "000000000000000a_0000000000000000",
        "0000000000000000_+000000000000001",
        "0000000000000000_000000000000000\u{0660}",
    ];
    for text in wrong {
        assert_eq!(text.parse::<ClientOffset>(), Err(InvalidOffset), "{text}");
    }
}

#[test]
fn adding_stops_at_the_largest_offset() {
    assert_eq!(Offset(5).checked_add(6), Some(Offset(11)));
    assert_eq!(Offset::MAX.checked_add(1), None);
    let last = Offset(Offset::first_of(1).0 - 1);
    assert_eq!((last.checked_add(0), last.checked_add(1)), (Some(last), None));
    assert_eq!(Offset(1).checked_add(u64::MAX), None);
}

#[test]
fn zero_is_the_start_of_any_stream() {
    let tail = Offset(Offset::first_of(7).0 + 5);
    assert_eq!(Offset::ZERO.within(tail), Offset::first_of(7));
    assert_eq!(Offset(3).within(tail), Offset(3));
    assert_eq!((tail.first(), tail.bytes()), (Offset::first_of(7), 5));
    assert_eq!(Offset::first_of(Offset::NUMBERS), Offset::ZERO);
}

#[test]
fn only_offsets_of_restored_bytes_get_the_present_number() {
    let at = |number, bytes| Offset(Offset::first_of(number).0 + bytes);
    let former = [at(0, 5), at(7, 8)].map(|tail| Former { id: crate::StreamId(1), tail });
    let resolve = |offset: Offset| offset.resolve(at(9, 20), &former);
    for (old, bytes) in [(at(0, 0), 0), (at(0, 5), 5), (at(7, 0), 0), (at(7, 8), 8), (at(9, 21), 21)] {
        assert_eq!(resolve(old), at(9, bytes));
    }
    for lost in [at(0, 6), at(7, 9), at(8, 1)] {
        assert_eq!(resolve(lost), lost);
    }
}

#[test]
fn the_check_stands_before_the_number() {
    let offset = ClientOffset { at: Offset(Offset::first_of(17).0 + 42), check: Check::MAX };

    assert_eq!(offset.to_string(), "6499999999990017_0000000000000042");
    assert_eq!(offset.to_string().parse(), Ok(offset));
}

/// A stream and two generations of forks, which begin after these bytes.
fn generations(first: u64, second: u64) -> [Lineage; 3] {
    let check = |depth| Check::new(crate::GroupId(1), crate::StreamId(7), crate::Millis(1), depth);

    let source = Lineage::new(check(0), []);
    let fork = Lineage::new(check(1), source.until(Offset(first)));
    let second = Lineage::new(check(2), fork.until(Offset(second)));
    [source, fork, second]
}

#[test]
fn a_fork_has_the_offsets_of_its_source_up_to_its_start_and_greater_ones_after_it() {
    for (first, second) in [(0, 0), (3, 3), (3, 6), (6, 3)] {
        let [source, fork, of_fork] = generations(first, second);

        for (parent, child, start) in [(&source, &fork, first), (&fork, &of_fork, second)] {
            let texts = Vec::from_iter((0..10).map(|at| child.show(Offset(at)).to_string()));
            assert!(texts.is_sorted(), "{texts:?}");

            for at in (0..10).map(Offset) {
                assert_eq!(child.show(at) == parent.show(at), at.0 <= start);
                assert_eq!(child.accepts(parent.show(at)), at.0 <= start);
                assert_eq!(parent.accepts(child.show(at)), at.0 <= start);
                assert!(child.accepts(child.show(at)) && child.accepts(at.into()));
            }
        }
    }
}

#[test]
fn a_former_stream_has_stable_bytes() {
    use prost::Message;
    let former = Former { id: crate::StreamId(3), tail: Offset(300) };
    assert_eq!(crate::wire::reply::Former::from(former).encode_to_vec(), [0x08, 3, 0x10, 0xac, 0x02]);
}
