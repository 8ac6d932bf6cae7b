//! Requests and responses about deleted streams and erasures.

use http::{HeaderMap, Method};
use ursula_common::ClusterId;

use super::*;
use crate::Request;

fn parse(method: Method, path: &str) -> Result<Request, &'static str> {
    crate::parse(&method, &path.parse().unwrap(), &HeaderMap::new()).map_err(|error| error.code())
}

#[test]
fn an_erasure_names_exactly_one_stream_or_prefix_or_says_all() {
    let part = |query: &str| match parse(Method::POST, &format!("/shop/__ds/erasures{query}"))? {
        Request::Erase(parts) => Ok((parts.part, parts.with_forks)),
        other => panic!("{other:?}"),
    };
    assert_eq!(part("?stream=a%40b/c"), Ok((Part::name("a@b/c"), false)));
    assert_eq!(part("?prefix=users/7/&forks=true"), Ok((Part::prefix("users/7/"), true)));
    assert_eq!(part("?all=true&forks=false"), Ok((Part::prefix(""), false)));
    let wrong =
        ["", "?prefix=", "?prefix", "?all=false", "?all", "?stream=a&stream=b", "?stream=a&prefix=b", "?prefix=%01"];
    for query in wrong.into_iter().chain(["?stream=", "?stream=a&forks=yes", "?prefix=a&all=true"]) {
        assert_eq!(part(query), Err("invalid_query"), "{query}");
    }
    for query in ["?stream=a//b", "?stream=a/snapshot", "?stream=~ds/waker/all/bootstrap"] {
        assert_eq!(part(query), Err("invalid_name"), "{query}");
    }
    assert_eq!(parse(Method::GET, "/shop/__ds/erasures?all=true"), Err("method_not_allowed"));
}

#[test]
fn an_undeleted_stream_keeps_its_name_unless_the_request_gives_another_one() {
    let key = |name| StreamKey::parse("shop", name).unwrap();
    let undelete = |rest: &str| parse(Method::POST, &format!("/shop/__ds/undelete{rest}"));
    assert_eq!(
        undelete("/a/b"),
        Ok(Request::Undelete(UndeleteParts { key: key("a/b"), id: None, target: key("a/b") }))
    );
    let parts = UndeleteParts { key: key("a"), id: Some(StreamId(7)), target: key("b c") };
    assert_eq!(undelete("/a?id=7&as=b+c"), Ok(Request::Undelete(parts)));
    assert_eq!(["", "/", "/a?as=b/bootstrap"].map(undelete), [const { Err("invalid_name") }; 3]);
    assert_eq!(["/a?id=x", "/a?id=-1", "/a?id=1&id=2", "/a?as="].map(undelete), [const { Err("invalid_query") }; 4]);
}

#[test]
fn the_id_of_an_erasure_has_one_form() {
    let id = ErasureId::new(ClusterId(0xff_0000_00ab), Millis(1_900_000_000_000));
    assert_eq!(id.to_string(), "000000ab-1900000000000");
    assert_eq!(ErasureId::parse("000000ab-1900000000000"), Some(id));
    assert_eq!(["ab-1900000000000", "000000ab-+1", "000000ab", ""].map(ErasureId::parse), [None; 4]);
    // No time is too late for a response.
    assert!(
        erasure(ErasureId::new(ClusterId(1), Millis(u64::MAX)), Millis(u64::MAX), false, None).status().is_success()
    );
}
