//! Stamps and attributes in a snapshot, and the snapshots of earlier versions, which lack them.

use ursula_common::{Attributes, Stamp};

use super::*;

/// A snapshot without the fields that earlier versions neither write nor read.
pub(super) fn hex_without_stamps(snapshot: Vec<u8>) -> String {
    let (mut records, mut earlier) = (Bytes::from(snapshot).slice(1..), vec![VERSION]);
    while !records.is_empty() {
        let kind = match next_record(&mut records).expect("a record") {
            Kind::Head(head) => Kind::Head(record::Head { last_stamp: 0, ..head }),
            Kind::Stream(stream) => Kind::Stream(record::Stream { created: 0, appended: None, ..stream }),
            other => other,
        };
        put(&mut earlier, kind);
    }
    hex(&earlier)
}

#[test]
fn golden_bytes_of_stamps_and_attributes() {
    let mut state = State::new(GroupId(1), 2);
    let attributes = Attributes::from_stored(r#"{"a":1}"#).ok();
    for op in [Op::Create(Create { attributes, ..create("a") }), Op::Append(Append { producer: None, ..append("a") })] {
        state.apply(Command { at: NOW, origin: None, op }, &mut Vec::new()).expect("applied");
    }
    let golden = "01190a17080110021880d095ffbc31200260818080c0d6fcf3c5010b12090a0764656661756c744a1a480a0161100118\
                  062080d095ffbc3128e0a499ffbc31320a746578742f706c61696e3a02083c520173a801808080c0d6fcf3c501b00181\
                  8080c0d6fcf3c501ba01077b2261223a317d047a020801";
    assert_eq!(hex(&state.view().encode()), golden);
    assert_eq!(
        State::decode(state.view().encode().into()).expect("read").view().info(&key("a"), NOW),
        state.view().info(&key("a"), NOW)
    );
}

#[test]
fn a_stream_of_an_earlier_version_has_the_time_of_its_last_access() {
    let text = SMALL.concat();
    let bytes = (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).expect("hex"));
    let mut state = State::decode(bytes.collect::<Vec<_>>().into()).expect("it stays readable");
    let stamps = |state: &State| state.view().info(&key("a"), NOW).map(|info| (info.created, info.appended));
    assert_eq!(stamps(&state), Ok((Stamp(0), Stamp::at(NOW))));
    state.apply(Command { at: NOW, origin: None, op: Op::Append(append("a")) }, &mut Vec::new()).expect("applied");
    state.view().check();
    assert_eq!(stamps(&state), Ok((Stamp(0), Stamp(Stamp::at(NOW).0 + 1))));
}
