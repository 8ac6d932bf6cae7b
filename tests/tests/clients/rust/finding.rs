//! The last events, filters, lists, searches and attributes.

use std::time::Duration;

use ursula_client::{CreateOptions, ErrorKind, Filter, LastOptions, List, ManyEvents, Search};

use super::*;

fn values(events: &[Event]) -> Vec<Value> {
    events.iter().map(|event| event.json().expect("a message")).collect()
}

fn calls() -> Filter {
    Filter::default().equals("/type", "call")
}

fn requests(proxy: &FaultyProxy) -> usize {
    proxy.state()["requests"].as_array().expect("a list").len()
}

async fn next(events: &mut ManyEvents) -> Event {
    events.next().await.expect("an event").expect("no error")
}

#[test]
#[ignore = "needs Python"]
fn each_question_takes_one_call_and_one_request() {
    let server = Server::dev();
    let proxy = FaultyProxy::start(&server);
    block(async {
        let direct = client(&server.base_url);
        let message = |n: u32| json!({ "type": if n.is_multiple_of(1000) { "call" } else { "token" }, "n": n });
        direct.stream("run/a").append_many((0..3000).map(message)).await.expect("they are stored");
        let failed = direct.stream("run/b");
        failed.append(&json!({ "error": "Timeout" })).await.expect("it is stored");
        let client = client(&proxy.url);
        let run = client.stream("run/a");

        assert_eq!(values(&run.last(2).await.expect("events")), [2998, 2999].map(message));
        let latest = client.streams(List::prefix("run/").recent().limit(1)).into_vec().await.expect("streams");
        let info = failed.info().await.expect("a stream");
        assert_eq!((latest.len(), latest[0].appended_at), (1, info.appended_at));
        let search = Search::new("run/", Filter::default().contains("timeout").ignore_case(true)).last(1);
        let found = client.search(search).into_vec().await.expect("matches");
        assert_eq!(found.iter().map(|event| &*event.stream).collect::<Vec<_>>(), ["run/b"]);
        let only = run.read(Position::Start).matching(calls()).into_vec().await.expect("events");
        assert_eq!(values(&only), [0, 1000, 2000].map(message));
    });
    assert_eq!(requests(&proxy), 4);
}

#[test]
#[ignore = "needs Python"]
fn a_follower_of_the_last_matches_continues_at_its_position() {
    let server = Server::dev();
    let proxy = FaultyProxy::start(&server);
    proxy.set(&json!([{ "path": "live=sse", "fault": "cut", "bytes": 300, "times": 2 }]));
    block(async {
        let message = |n: u32| json!({ "type": if n.is_multiple_of(2) { "call" } else { "token" }, "n": n });
        let stream = client(&server.base_url).stream("chat");
        stream.append_many((0..10).map(message)).await.expect("they are stored");
        let mut events = client(&proxy.url).stream("chat").follow_last(2).matching(calls());
        let first = events.next().await.expect("an event").expect("no error");
        stream.append_many((10..20).map(message)).await.expect("they are stored");
        stream.close().await.expect("it is closed");
        let all = [vec![first], events.into_vec().await.expect("events")].concat();
        assert_eq!(values(&all), [6, 8, 10, 12, 14, 16, 18].map(message));
    });
    assert_eq!(proxy.state()["left"], json!([]));
}

#[test]
#[ignore = "needs Python"]
fn a_follower_of_the_last_events_waits_for_its_stream() {
    let server = Server::dev();
    let proxy = FaultyProxy::start(&server);
    block(async {
        let reading = tokio::spawn(client(&proxy.url).stream("later").follow_last(1).into_vec());
        eventually("an event stream", || (proxy.event_streams() > 0).then_some(()));
        let options = CreateOptions::default().messages(0..3).expect("messages").closed(true);
        client(&server.base_url).stream("later").create_with(&options).await.expect("a stream");
        assert_eq!(values(&reading.await.expect("no panic").expect("events")), numbers(3));
    });
}

#[test]
fn a_filtered_follower_ends_at_its_end_without_a_match() {
    let server = Server::dev();
    block(async {
        let stream = client(&server.base_url).stream("quiet");
        let middle = stream.append(&0).await.expect("it is stored");
        let tail = stream.append(&1).await.expect("it is stored");
        for end in [Position::Start, middle.into(), tail.into()] {
            let events = stream.follow(Position::Start).matching(calls()).to(end).into_vec().await;
            assert!(events.expect("an end").is_empty());
        }
    });
}

#[test]
fn finds_records_of_text_and_bytes() {
    let server = Server::dev();
    block(async {
        for content_type in ["text/plain", "image/png"] {
            let settings = Settings { content_type: Some(content_type.to_owned()), ..Settings::default() };
            let stream = client(&server.base_url).stream(content_type).with_settings(settings);
            for record in ["one\n", "two\n", "three\n"] {
                stream.append_bytes(record).await.expect("it is stored");
            }
            let options = LastOptions::default().matching(Filter::default().contains("o"));
            let last = stream.last_with(5, &options).await.expect("events").events;
            assert_eq!(last.iter().map(|event| event.bytes().expect("bytes")).collect::<Vec<_>>(), ["one\n", "two\n"]);
            assert_eq!(code(stream.read(Position::Start).matching(calls()).into_vec().await), "not_json");
        }
    });
}

#[test]
fn follows_matches_and_attributes_of_many_streams() {
    let server = Server::dev();
    block(async {
        let client = client(&server.base_url);
        let (run, call) = (client.stream("run/1"), json!({ "type": "call" }));
        let options = CreateOptions::new(json_settings()).attributes(&json!({ "status": "new" })).expect("an object");
        run.create_with(&options).await.expect("a stream");
        let mut events =
            client.follow(Follow::prefix("run/").from(Position::Start).matching(calls()).with_attributes());
        let text = |event: Event| match event.data {
            EventData::Attributes(attributes) => format!("{} {}", event.stream, attributes.text()),
            other => panic!("{other:?}"),
        };
        assert_eq!(text(next(&mut events).await), r#"run/1 {"status":"new"}"#);
        run.append_many([&json!({ "type": "token" }), &call]).await.expect("they are stored");
        assert_eq!(next(&mut events).await.json::<Value>().expect("a message"), call);
        run.update_attributes(&json!({ "status": "done" })).await.expect("they are changed");
        assert_eq!(text(next(&mut events).await), r#"run/1 {"status":"done"}"#);
    });
}

#[test]
#[ignore = "needs Python"]
fn attributes_keep_their_text_and_change_under_a_condition() {
    let server = Server::dev();
    let proxy = FaultyProxy::start(&server);
    block(async {
        let stream = client(&proxy.url).stream("a b/ü?");
        assert_eq!(code(stream.attributes().await), "stream_not_found");
        let given = "{\"title\": \"é🐻\u{7f}\",\n \"n\": 12345678901234567890.10}".to_owned();
        let given = serde_json::value::RawValue::from_string(given).expect("JSON");
        stream.create_with(&CreateOptions::default().attributes(&given).expect("an object")).await.expect("a stream");
        let first = stream.attributes().await.expect("attributes");
        assert_eq!(first.data.text(), "{\"n\":12345678901234567890.10,\"title\":\"é🐻\u{7f}\"}");

        let patch = json!({ "n": null, "title": "b" });
        let etag = stream.update_attributes_if_match(&patch, &first.etag).await.expect("they are changed");
        let second = stream.attributes().await.expect("attributes");
        assert_eq!((second.data.json::<Value>().expect("JSON"), &second.etag), (json!({ "title": "b" }), &etag));
        let stale = stream.update_attributes_if_match(&patch, &first.etag).await.expect_err("they have changed");
        assert_eq!((stale.code(), stale.may_be_applied()), (Some("attributes_mismatch"), false));

        proxy.set(&json!([{ "method": "PATCH", "fault": "drop-after" }]));
        let lost = stream.update_attributes_if_match(&json!({ "n": 1 }), &etag).await.expect_err("a lost response");
        assert_eq!((lost.code(), lost.may_be_applied()), (Some("outcome_unknown"), true));
        proxy.set(&json!([{ "method": "PATCH", "fault": "drop-after" }]));
        stream.update_attributes(&json!({ "m": 2 })).await.expect("it is retried");
        assert_eq!(stream.attributes().await.expect("attributes").data.text(), r#"{"m":2,"n":1,"title":"b"}"#);
    });
}

#[test]
fn lists_and_info_describe_forks_and_folders() {
    let server = Server::dev();
    block(async {
        let client = client(&server.base_url);
        let tail = client.stream("a/source").append(&1).await.expect("it is stored");
        let fork = client.stream("a/source").fork("a/b/fork", Position::Now).await.expect("a fork");
        fork.close().await.expect("it is closed");
        let info = fork.info().await.expect("a stream");
        assert!(info.forked_from.as_ref().is_some_and(|path| path.ends_with("/a/source")), "{info:?}");
        assert_eq!(info.fork_offset, Some(tail.clone()));
        assert!(info.created_at.is_some_and(|time| time > std::time::UNIX_EPOCH + Duration::from_secs(1)));

        let listed = client.streams("a/b").into_vec().await.expect("streams").remove(0);
        assert_eq!((listed.forked_from, listed.fork_offset), (info.forked_from, info.fork_offset));
        assert_eq!((listed.created_at, listed.tail, listed.bytes, listed.is_closed), (info.created_at, tail, 2, true));
        let folder = client.folders("a/").await.expect("a folder");
        assert_eq!(
            (folder.folders, folder.streams.len(), &*folder.streams[0].name),
            (vec!["a/b/".to_owned()], 1, "a/source")
        );
    });
}

#[test]
fn invalid_requests_name_their_cause() {
    let server = Server::dev();
    block(async {
        let (client, wrong) = (client(&server.base_url), Filter::default().condition("type=call"));
        let stream = client.stream("a");
        assert_eq!(code(stream.last(1).await), "stream_not_found");
        stream.append(&0).await.expect("it is stored");
        assert_eq!(values(&stream.last(u64::MAX).await.expect("all")), numbers(1));
        assert_eq!(code(stream.read(Position::Start).matching(wrong.clone()).into_vec().await), "invalid_query");
        assert_eq!(code(client.streams(List::prefix("").matching(wrong)).into_vec().await), "invalid_query");
        assert_eq!(code(client.folders(List::prefix("").recent()).await), "invalid_query");
        assert_eq!(code(stream.update_attributes(&[1]).await), "invalid_attributes");
        assert_eq!(code(stream.update_attributes(&json!({ "a": "x".repeat(5000) })).await), "attributes_too_large");
        assert_eq!(code(client.stream("a/../b").attributes().await), "invalid_name");
        let refused = [
            stream.last(0).await.err(),
            client.search(Search::new("", Filter::default())).into_vec().await.err(),
            client
                .search(Search::new("", Filter::default().contains("a")).having(Filter::default().contains("a")))
                .into_vec()
                .await
                .err(),
        ];
        assert_eq!(refused.map(|error| error.map(|error| error.kind())), [Some(ErrorKind::Invalid); 3]);
    });
}

#[test]
fn a_follower_of_many_streams_continues_within_any_append() {
    let server = Server::dev();
    block(async {
        let client = client(&server.base_url);
        let stream = client.stream("a");
        stream.append_many(0..3).await.expect("they are stored");
        for (number, from) in [Position::Start, std::time::UNIX_EPOCH.into()].into_iter().enumerate() {
            let mut events = client.follow(Follow::prefix("a").from(from));
            let end = 6 + 3 * number;
            for taken in 0..end - 1 {
                if taken == end - 3 {
                    stream.append_many(taken..end).await.expect("they are stored");
                }
                assert_eq!(next(&mut events).await.json::<usize>().expect("a number"), taken);
                if taken % 3 < 2 {
                    let mut later = client.follow(Follow::prefix("a").after(&events.resume().expect("a position")));
                    assert_eq!(next(&mut later).await.json::<usize>().expect("a number"), taken + 1);
                }
            }
        }
    });
}
