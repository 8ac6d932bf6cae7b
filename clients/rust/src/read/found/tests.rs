//! Pages that a real server sends only in a race.

use serde_json::json;

use crate::scripted::{Scripted, record, response};
use crate::{ErrorKind, Filter, List, Search};

fn text() -> Filter {
    Filter::default().contains("a")
}

fn list(streams: &[(&str, bool)], next: Option<&str>) -> String {
    let entry = |(name, is_marked): &(&str, bool)| json!({ "name": name, "content_type": "a/b", "bytes": 0, "tail": "0", "attributes": {}, "maybe_repeated": is_marked });
    response(200, &[], &json!({ "streams": streams.iter().map(entry).collect::<Vec<_>>(), "next": next }).to_string())
}

fn matches(lines: &[(&str, &str)], next: Option<&str>) -> String {
    let line = |(stream, more): &(&str, &str)| {
        record(1, "1").replacen('{', &format!(r#"{{"stream":"{stream}",{more}"#), 1) + "\n"
    };
    let has_more = format!("stream-has-more: {}", next.is_some());
    let next = format!("stream-next-page: {}", next.unwrap_or("none"));
    response(200, &[&has_more, &next], &lines.iter().map(line).collect::<String>())
}

#[test]
fn a_filter_quotes_what_could_be_an_operator() {
    assert_eq!(Filter::default().equals("/a ", 1), Filter::default().condition(r#""/a "=1"#));
    let filter = Filter::default().equals("/a=b", "42").equals("/n", 42).contains("x&y").ignore_case(true);
    assert_eq!(filter.query(), "&where=%22%2Fa%3Db%22%3D%2242%22&where=%2Fn%3D42&contains=x%26y&ignore-case=true");
    assert_eq!(Filter::default().ignore_case(true).query(), "");
}

#[tokio::test]
async fn a_list_skips_repeats_and_continues_after_empty_pages() {
    let pages = [list(&[("b", false)], Some("1")), list(&[], Some("2")), list(&[("a", true), ("b", true)], None)];
    let server = Scripted::start(pages).await;
    let found = server.client.streams(List::prefix("").recent()).into_vec().await.expect("streams");
    assert_eq!(found.iter().map(|stream| &*stream.name).collect::<Vec<_>>(), ["b", "a"]);
    assert_eq!(server.requests()[2], "GET /default?list&prefix=&order=recent&after=2");

    let server = Scripted::start([list(&[], Some("1")), list(&[], Some("1"))]).await;
    let stuck = server.client.streams("").into_vec().await.expect_err("no progress");
    assert_eq!(stuck.kind(), ErrorKind::Malformed);
}

#[tokio::test]
async fn a_search_skips_repeats_and_reports_damage_after_all_matches() {
    let (marked, damaged) = (r#""maybe_repeated":true,"#, r#""error":"history_damaged","#);
    let last = [("a", marked), ("a", marked), ("b", marked), ("c", damaged), ("d", "")];
    let server =
        Scripted::start([matches(&[("b", "")], Some("1")), matches(&[], Some("2")), matches(&last, None)]).await;
    let mut found = server.client.search(Search::new("", text()));
    for expected in ["b", "a", "a", "d"] {
        assert_eq!(&*found.next().await.expect("a match").expect("no error").stream, expected);
    }
    assert_eq!(found.next().await.expect("an end").expect_err("damage").code(), Some("history_damaged"));
    assert!(found.next().await.is_none());
}

#[tokio::test]
async fn a_trim_between_two_pages_ends_the_last_events() {
    let headers = ["stream-has-more: true", "stream-start-offset: 7_4", "stream-next-offset: 7_5"];
    let gone = |earliest: &str| {
        let body = r#"{"error":{"code":"offset_gone","message":"gone","retry":"no"}}"#;
        response(410, &[&format!("stream-earliest-offset: {earliest}")], body)
    };
    let page = response(200, &headers, &record(4, "4"));
    let server = Scripted::start([page.clone(), gone("7_5"), page, gone("8_5")]).await;
    let events = server.client.stream("a").last(3).await.expect("what is left");
    assert_eq!(events.iter().map(|event| event.after_trim).collect::<Vec<_>>(), [true]);
    assert_eq!(server.requests()[1], "GET a?format=records&last=2&before=7_4");
    let replaced = server.client.stream("a").last(3).await.expect_err("another stream has the name");
    assert_eq!(replaced.code(), Some("offset_gone"));
}
