//! Requests and responses about erasures.

use http::{HeaderMap, Method};
use ursula_common::{StreamId, StreamName};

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
    assert_eq!(parse(Method::PUT, "/shop/__ds/erasures?all=true"), Err("method_not_allowed"));
}

#[test]
fn the_id_of_an_erasure_has_one_form() {
    let id = ErasureId::new(ClusterId(0xff_0000_00ab), Millis(1_900_000_000_000));
    assert_eq!(id.to_string(), "000000ab-1900000000000");
    assert_eq!(ErasureId::parse("000000ab-1900000000000"), Some(id));
    assert_eq!(["ab-1900000000000", "000000ab-+1", "000000ab", ""].map(ErasureId::parse), [None; 4]);
    // No time is too late for a response.
    assert!(
        described(ErasureId::new(ClusterId(1), Millis(u64::MAX)), Millis(u64::MAX), Default::default(), None)
            .status()
            .is_success()
    );
}

fn parts(query: &str) -> Result<EraseParts, &'static str> {
    match parse(Method::GET, &format!("/shop/__ds/erasures?{}", query.replace('>', "%3E")))? {
        Request::PreviewErasure(parts) => Ok(parts),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_prefix_that_ends_no_folder_needs_a_flag() {
    let erase = |query: String| parse(Method::POST, &format!("/shop/__ds/erasures?{query}"));

    for selector in ["prefix=user/1", "matching=true&where=/a&within=user/1"] {
        let previewed = parts(selector).expect("a preview");
        assert_eq!(parts(&format!("{selector}&open-ended=true")), Ok(previewed.clone()));
        assert_eq!(erase(format!("{selector}&open-ended=true")), Ok(Request::Erase(previewed)));
        assert!(erase(format!("{selector}%2F")).is_ok());

        for flag in ["", "&open-ended=false", "&open-ended", "&open_ended=true"] {
            assert_eq!(erase(format!("{selector}{flag}")), Err("invalid_query"), "{selector}{flag}");
        }
    }
}

#[test]
fn conditions_are_complete_and_have_their_own_selector() {
    for valid in ["/a=b", "/a=b==", "/a", "!/a", "/a=%22%22", "%22/a=%22", "%22/a=%22!=1", "/a==[1,2]"] {
        assert!(parts(&format!("matching=true&where={valid}")).expect(valid).is_conditional());
    }
    for wrong in ["", "a=b", "/a=", "/a!=", "/a>=", "!=b", "/!=b", "%22/a=%22!=", "/a!==[]", "%ff"] {
        assert_eq!(parts(&format!("matching=true&before=5&where={wrong}")), Err("invalid_query"), "{wrong}");
    }
    for wrong in ["before=", "before=today", "within=", "all=true", "prefix=a", "stream=a", "limit=0", "limit=10001"] {
        assert_eq!(parts(&format!("matching=true&where=/a&{wrong}")), Err("invalid_query"), "{wrong}");
    }
    for wrong in ["matching=true&within=a", "where=/a", "all=true&where=/a", "prefix=a&before=5", "stream=a&within=a"] {
        assert_eq!(parts(wrong), Err("invalid_query"), "{wrong}");
    }
}

#[test]
fn a_position_belongs_to_one_selection_method_and_cluster() {
    let id = |query, cluster| parts(query).unwrap().id(Some(ClusterId(cluster)));
    let position = Position::start(Phase::Remove).after(&StreamName::parse("ä/b").unwrap().soft_deleted(StreamId(7)));
    let text = position.text(id("all=true", 1));
    assert_eq!(Position::parse(&text, id("all=true&limit=5", 1), &[Phase::Remove]), Ok(position));
    assert!(Position::parse(&text, id("all=true", 1), &[Phase::Preview]).is_err());
    for other in [id("all=true", 2), id("prefix=a", 1), id("all=true&forks=true", 1), id("matching=true&before=5", 1)] {
        assert!(Position::parse(&text, other, &[Phase::Remove]).is_err());
    }
    for end in 0..text.len() {
        assert!(Position::parse(&text[..end], id("all=true", 1), &[Phase::Remove]).is_err());
    }
}

#[test]
fn a_misspelt_condition_or_a_time_in_another_unit_selects_nothing() {
    for wrong in ["prefix=a&wher=/user=ada", "all=true&dry-run", "prefix=a&tenant=7", "matching=true&where=/a&older=5"]
    {
        assert_eq!(parts(wrong), Err("invalid_query"), "{wrong}");
    }
    assert!(parts("matching=true&where=/a&access_token=t&").is_ok());
    let now = Millis(1_800_000_000_000);
    let check = |before: u64| parts(&format!("matching=true&before={before}")).unwrap().check_time(now);
    assert!(check(now.0 + 60_000).is_ok());
    assert!(check(now.0 * 1000).is_err());
}
