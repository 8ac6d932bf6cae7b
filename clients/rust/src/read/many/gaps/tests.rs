//! The limits of gaps in memory and in a position.

use super::*;

#[test]
fn hides_no_gap_beyond_its_limits() {
    let end = Offset::from("3");
    let mut gaps = Gaps::default();
    for stream in 0..=STREAMS_MAX {
        gaps.open(&stream.to_string(), &end);
    }
    assert!(gaps.known.listed.len() <= STREAMS_MAX);
    let stored = gaps.take_update().expect("new gaps");
    assert_eq!(serde_json::to_string(&stored).expect("JSON"), r#"{"listed":{},"unlisted":"3"}"#);
    for mut reader in [gaps, Gaps::new(stored)] {
        assert_eq!(reader.close("0").as_ref(), Some(&end));
        assert_eq!(reader.close("0"), None);
    }
}
