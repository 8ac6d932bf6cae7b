//! Parsing of records, and access to their content.

use super::*;

fn parsed(json: &str) -> Event {
    record(&Bytes::copy_from_slice(json.as_bytes()), &"a".into()).expect("a record")
}

#[test]
fn parses_records() {
    let event =
        parsed(r#"{"offset":"0_1","next":"0_9","time":"1970-01-01T00:00:01.5Z","data":{"n": 12345678901234567890}}"#);
    assert_eq!((&*event.stream, event.offset.to_string(), event.next.to_string()), ("a", "0_1".into(), "0_9".into()));
    assert_eq!(event.time.map(time::milliseconds), Some(1500));
    assert_eq!(event.data, EventData::Json(Bytes::from_static(br#"{"n": 12345678901234567890}"#)));
    let event = parsed(r#"{"stream":"b","offset":"1","next":"2","data":"a\nb"}"#);
    assert_eq!((&*event.stream, event.time, event.text().expect("text")), ("b", None, "a\nb".to_owned()));
    assert_eq!(event.bytes().expect("bytes"), "a\nb");
    assert_eq!(parsed(r#"{"offset":"1","next":"2","data":null}"#).json::<Option<u8>>().expect("null"), None);
    let event = parsed(r#"{"offset":"1","next":"2","base64":"AAH/"}"#);
    assert_eq!(event.bytes().expect("bytes"), &[0, 1, 255][..]);
    assert!(event.json::<u8>().is_err() && event.text().is_err());
}

#[test]
fn other_json_is_no_record() {
    for json in ["[1]", "{}", r#"{"offset":"1"}"#, "text", r#"{"offset":"1","next":"2","base64":"?"}"#] {
        assert!(record(&Bytes::from_static(json.as_bytes()), &"a".into()).is_none(), "{json}");
    }
}

#[test]
fn a_snapshot_is_not_taken_for_a_message() {
    let snapshot = Snapshot {
        offset: Offset::from("1"),
        content_type: "application/json".into(),
        data: "1".into(),
        etag: String::new(),
    };
    let event = Event { data: EventData::Snapshot(snapshot), ..parsed(r#"{"offset":"1","next":"1","data":1}"#) };
    let error = event.json::<u8>().expect_err("a snapshot");
    assert!(error.to_string().contains("it is a snapshot"), "{error}");
}
