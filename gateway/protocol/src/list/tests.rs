//! Cursors.

use std::cmp::Reverse;
use std::vec;

use ursula_common::verb::ListPosition;
use ursula_common::{Offset, Stamp, StreamId};

use super::*;

fn id(cluster: u128, prefix: &str, query: &str) -> QueryId {
    let list = ListParts { bucket: BucketName::default_bucket(), prefix: prefix.to_owned(), after: None, limit: 1 };
    DetailsParts::parse(&list, Some(query)).expect("valid").expect("details").id(Some(ClusterId(cluster)))
}

#[test]
fn a_cursor_is_valid_only_whole_and_for_its_query() {
    let own = id(1, "a", "order=recent&where=/a");
    let after = Some(ListPosition { stamp: Reverse(Stamp(7)), name: "ü/a".to_owned() });
    let rest =
        Some(StreamRest { stream: StreamId(1), start: Offset(2), end: Offset(3), wanted: 4, maybe_repeated: true });
    let first = Cursor { since: vec![Stamp(5), Stamp(0)], is_in_moved: true, after: None, rest: None };
    for cursor in [first.clone(), Cursor { after: after.clone(), ..first.clone() }, Cursor { after, rest, ..first }] {
        let text = cursor.text(own);
        assert_eq!(Cursor::parse(&text, own, 2), Ok(cursor));
        assert!(Cursor::parse(&text, own, 3).is_err());
        for other in
            [id(2, "a", "order=recent&where=/a"), id(1, "b", "order=recent&where=/a"), id(1, "a", "order=recent")]
        {
            assert!(Cursor::parse(&text, other, 2).is_err());
        }
        assert!((0..text.len()).all(|length| Cursor::parse(&text[..length], own, 2).is_err()));
    }
}

/// The checksum depends on how a filter is hashed, and clients change gateways during an upgrade.
#[test]
fn the_cursor_of_a_search_is_that_of_earlier_versions() {
    let query = "where=/n%3E=1.5&where=!/e&where=/t=%22x%22&contains=X&ignore-case=true&limit=1";
    let search = crate::search::SearchParts::parse(BucketName::default_bucket(), Some(query)).expect("a search");
    let id = search.id(Some(ClusterId(0x289e_40b8_289e_70bb_ccb6_c793_8fa0_7f14)));
    let text = "__ds/AAAAAQGiwjQQzwAAAAEAAAAAAAAAAAEAAAAAAAAAEAAAAAAAAAAg__________4BosI0EM8AAGE6Mxvg5GxVaA";
    assert_eq!(Cursor::parse(text, id, 1).map(|cursor| cursor.text(id)).as_deref(), Ok(text));
}
