//! The headers of a state say what it covers, and which fold computed it.

use http::HeaderMap;
use ursula_common::StreamId;
use ursula_common::verb::Lifetime;

use super::*;
use crate::headers::{IF_NONE_MATCH, STREAM_CLOSED, STREAM_EARLIEST_OFFSET, STREAM_NEXT_OFFSET};

fn info(closed: bool) -> StreamInfo {
    StreamInfo {
        id: StreamId(5),
        content_type: ContentType::parse("application/json"),
        tail: Offset(9),
        ..crate::respond::tests::info(Lifetime::Forever, closed)
    }
}

fn head<'a>(info: &'a StreamInfo, at: u64, problem: Option<&'a str>) -> StateHead<'a> {
    let version = Some("count");
    let (at, content_type) = (Offset(at), &info.content_type);
    StateHead { info, at, start: None, skipped: 0, content_type, fold: "all", version, problem, tag: 0xab }
}

#[test]
fn tells_whether_the_state_is_complete() {
    let (open, closed) = (info(false), info(true));
    let texts = |head: &StateHead<'_>| {
        let response = state(head, &IfNoneMatch::default());
        assert_eq!((response.status(), *response.body()), (status::OK, true));
        let text = |name| response.headers().get(name).map(|value| value.to_str().expect("ASCII").to_owned());
        assert_eq!(text(STREAM_FOLD).as_deref(), Some("all"));
        assert_eq!(text(STREAM_FOLD_VERSION).as_deref(), Some("count"));
        assert_eq!((text(STREAM_EARLIEST_OFFSET), text(STREAM_NEXT_OFFSET)), (None, Some(head.at.to_string())));
        [text(STREAM_UP_TO_DATE), text(STREAM_CLOSED), text(STREAM_FOLD_ERROR)]
    };
    let yes = || Some("true".to_owned());
    assert_eq!(texts(&head(&open, 9, None)), [yes(), None, None]);
    assert_eq!(texts(&head(&closed, 9, None)), [yes(), yes(), None]);
    assert_eq!(texts(&head(&closed, 4, Some("trap: \u{e9}\n"))), [None, None, Some("trap: ??".to_owned())]);
}

#[test]
fn a_client_that_has_the_state_gets_no_bytes() {
    let info = info(false);
    let known = head(&info, 9, None);
    let tag = state(&known, &IfNoneMatch::default()).headers()[ETAG].clone();
    let headers = HeaderMap::from_iter([(IF_NONE_MATCH, tag.clone())]);
    let if_none_match = IfNoneMatch::from_headers(&headers);
    let response = state(&known, &if_none_match);
    assert_eq!((response.status(), *response.body()), (status::NOT_MODIFIED, false));
    assert_eq!(response.headers()[ETAG], tag);
    let others = [head(&info, 8, None), head(&info, 9, Some("trap")), StateHead { tag: 0xac, ..head(&info, 9, None) }];
    assert!(others.iter().all(|other| *state(other, &if_none_match).body()));
}

#[test]
fn a_state_names_what_it_lacks_in_headers_and_in_events() {
    let info = info(false);
    let lacking = StateHead { start: Some(Offset(4)), skipped: 2, ..head(&info, 9, None) };
    let (start, at) = (Offset(4).to_string(), Offset(9));
    let error = format!("incomplete: the events before {start} were trimmed, and no saved state up to here has them");
    let response = state(&lacking, &IfNoneMatch::default());
    let names = [STREAM_FOLD_START, STREAM_FOLD_SKIPPED, STREAM_FOLD_ERROR, STREAM_UP_TO_DATE];
    assert_eq!(names.map(|name| response.headers()[name].to_str().expect("ASCII")), [&*start, "2", &*error, "true"]);
    let control = format!(
        "event: control\ndata:{{\"streamNextOffset\":\"{at}\",\"upToDate\":true,\"streamFoldError\":\"{error}\",\
         \"streamFoldStart\":\"{start}\",\"streamFoldSkipped\":2,\"streamFoldVersion\":\"count\"}}\n\
         id:{at}~0000000000000156\n\n"
    );
    assert_eq!(crate::fold::events::whole(&lacking, b"7"), format!("event: data\ndata:7\nid:{at}\n\n{control}"));
    assert_eq!(crate::fold::events::patch(&lacking, b"[]"), format!("event: patch\ndata:[]\nid:{at}\n\n{control}"));
}
