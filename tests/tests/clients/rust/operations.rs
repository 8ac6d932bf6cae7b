//! Appends, conditions, forks, snapshots, folds and buckets.

mod redirects;

use std::time::Duration;

use ursula_client::{Ack, BucketOptions, CreateOptions};

use super::*;

#[test]
#[ignore = "needs Python"]
fn concurrent_appends_keep_their_order() {
    let server = Server::dev();
    let proxy = FaultyProxy::start(&server);
    proxy.set(&json!([{ "method": "POST", "fault": "drop-before", "skip": 2 }]));
    block(async {
        let client = client(&proxy.url);
        let append = async |number: u32| client.stream("order").append(&number).await;
        tokio::try_join!(biased; append(0), append(1), append(2), append(3)).expect("they are stored");
        assert_eq!(messages(&client.stream("order"), Position::Start).await, numbers(4));
    });
}

#[test]
fn a_conditional_append_is_stored_only_at_its_offset() {
    let server = Server::dev();
    block(async {
        let stream = client(&server.base_url).stream("conditions");
        let elsewhere = Offset::from("0000000000000000_0000000000000009");
        assert_eq!(code(stream.append_if_match(&0, elsewhere).await), "stream_not_found");
        let first = stream.append_if_match(&0, Position::Start).await.expect("it creates the stream");
        let tail = stream.append_many_if_match([1, 2], &first).await.expect("they are stored");
        for stale in [Position::Start, first.into()] {
            let refused = stream.append_if_match(&9, stale).await.expect_err("a conflict");
            assert_eq!((refused.code(), refused.may_be_applied()), (Some("offset_mismatch"), false));
            assert_eq!(refused.conflict().expect("a conflict").tail, tail);
        }
        let invalid = [stream.append_if_match(&9, Position::Now).await, stream.append_many([0; 0]).await];
        assert!(invalid.iter().all(|result| result.as_ref().is_err_and(|error| error.conflict().is_none())));
        stream.append_bytes_if_match("3", &tail).await.expect("it is stored");
        assert_eq!(messages(&stream, Position::Start).await, numbers(4));
    });
}

#[test]
#[ignore = "needs Python"]
fn a_repeated_conditional_append_returns_its_own_end() {
    let server = Server::dev();
    let proxy = FaultyProxy::start(&server);
    block(async {
        let (direct, stream) = (client(&server.base_url).stream("lost"), client(&proxy.url).stream("lost"));
        let begin = direct.append(&0).await.expect("it is stored");
        // The retry gets through only after the other append.
        let refused = json!({ "method": "POST", "fault": "drop-before", "times": 1000 });
        proxy.set(&json!([{ "method": "POST", "fault": "drop-after" }, refused]));
        let from = begin.clone();
        let appending = tokio::spawn(async move { stream.append_many_if_match([1, 2], from).await });
        let own = direct.follow(&begin).limit(2).into_vec().await.expect("events");
        direct.append(&3).await.expect("it is stored");
        proxy.set(&json!([]));
        assert_eq!(appending.await.expect("no panic").expect("no conflict with itself"), own[1].next);
        assert_eq!(messages(&direct, Position::Start).await, numbers(4));
    });
}

#[test]
fn texts_and_bytes_are_appended_as_they_are() {
    let server = Server::dev();
    block(async {
        let typed = |name: &str| {
            let settings = Settings { content_type: Some(name.to_owned()), ..Settings::default() };
            client(&server.base_url).stream(name).with_settings(settings)
        };
        let (text, image) = (typed("text/plain"), typed("image/png"));
        text.append_many(["a\"", "b"]).await.expect("they are stored");
        image.append_bytes(vec![0, 255]).await.expect("it is stored");
        assert!(text.append(&1).await.is_err() && image.append_many(["a", "b"]).await.is_err());
        for (stream, content) in [(text, &b"a\"b"[..]), (image, &[0, 255])] {
            let events = stream.read(Position::Start).into_vec().await.expect("events");
            assert_eq!(events.iter().map(|event| event.bytes().expect("bytes")).collect::<Vec<_>>(), [content]);
        }
    });
}

#[test]
fn streams_and_forks_have_their_options() {
    let server = Server::dev();
    assert_eq!(server.request("PUT", "/default/__ds/folds/sum?opt-in=true", &[], "sum /n").status, 201);
    block(async {
        let client = client(&server.base_url);
        let settings = Settings {
            expires_at: Some("2090-01-31T12:00:00Z".to_owned()),
            max_age: Some(Duration::from_secs(600)),
            max_bytes: Some(100_000),
            trims_at_snapshot: true,
            max_snapshots: Some(3),
            fold: Some("sum".to_owned()),
            ..json_settings()
        };
        let (stream, first) = (client.stream("source"), [1, 2].map(|n| json!({ "n": n })));
        let options = CreateOptions::new(settings.clone()).messages(&first).expect("messages").closed(true);
        let created = stream.create_with(&options).await.expect("a stream");
        let info = stream.info().await.expect("a stream");
        assert_eq!((created.is_new, &info.tail, info.is_closed, info.settings), (true, &created.next, true, settings));

        let events = stream.read(Position::Start).into_vec().await.expect("events");
        for (at, sum) in [(Position::Now, 3), ((&events[0].next).into(), 1)] {
            let folded = stream.folded(at).await.expect("a state");
            assert_eq!((folded.json::<u32>().expect("a number"), &*folded.fold), (sum, "sum"));
        }
        let time = events[0].time.expect("a time");
        let ends = [Position::Start, (time - Duration::from_secs(1)).into(), (&events[0].next).into(), time.into()];
        for (index, (at, count)) in ends.into_iter().zip([0, 0, 1, 2]).enumerate() {
            let fork = stream.fork(&format!("forks/{index}"), at).await.expect("a fork");
            assert_eq!(messages(&fork, Position::Start).await, first[..count]);
        }
        let options = CreateOptions::default().messages([3]).expect("messages").closed(true);
        assert!(stream.fork_with("forks/own", Position::Now, &options).await.expect("a fork").is_new);
        assert_eq!(messages(&client.stream("forks/own"), &created.next).await, [3]);
        assert_eq!(client.list("forks/").await.expect("names").len(), 5);
    });
}

#[test]
fn a_folded_state_that_is_incomplete_is_an_error() {
    let server = Server::dev();
    block(async {
        let client = client(&server.base_url);
        let (trimmed, stopped) = (client.stream("run/trimmed"), client.stream("run/stopped"));
        let end = trimmed.append(&json!({ "n": 1 })).await.expect("it is stored");
        trimmed.append(&json!({ "n": 2 })).await.expect("it is stored");
        trimmed.trim(&end).await.expect("it is trimmed");
        stopped.append_many([json!({ "n": 1 }), json!({ "n": "x" })]).await.expect("they are stored");
        assert_eq!(code(stopped.folded(Position::Now).await), "state_not_found");
        assert_eq!(server.request("PUT", "/default/__ds/folds/f?prefix=run/", &[], "sum /n").status, 201);
        assert_eq!(code(trimmed.folded(Position::Now).await), "state_incomplete");
        assert_eq!(code(stopped.folded(Position::Now).await), "state_incomplete");

        let partial = trimmed.folded_partial(Position::Now).await.expect("a state");
        assert_eq!((&*partial.data, partial.start), (&b"2"[..], Some(end)));
        assert!(stopped.folded_partial(Position::Now).await.expect("a state").error.is_some());
    });
}

#[test]
fn snapshots_are_listed_replaced_and_deleted() {
    let server = Server::dev();
    block(async {
        let settings = Settings { max_snapshots: Some(2), ..json_settings() };
        let stream = client(&server.base_url).stream("snapshots").with_settings(settings);
        let (first, second) = (stream.append(&1).await.expect("an end"), stream.append(&2).await.expect("an end"));
        for (at, state) in [(&first, "<p>1"), (&second, "<p>3")] {
            assert!(stream.publish(at, "text/html", state).await.expect("a snapshot"));
        }
        let disguised = client(&server.base_url).stream(&format!("snapshots/snapshot/{first}"));
        assert_eq!(code(disguised.delete().await), "invalid_name");
        let older = stream.snapshot_at(&first).await.expect("an answer").expect("a snapshot");
        let newest = stream.snapshot().await.expect("an answer").expect("a snapshot");
        let listed = stream.snapshots().await.expect("a list");
        let listed: Vec<_> = listed.iter().map(|one| (&one.offset, &one.etag, one.bytes, one.time.is_some())).collect();
        assert_eq!(listed, [(&first, &older.etag, 4, true), (&second, &newest.etag, 4, true)]);

        assert_eq!(code(stream.publish_if_match(&second, "text/plain", "4", &older.etag).await), "snapshot_mismatch");
        assert!(stream.publish_if_match(&second, "text/plain", "4", &newest.etag).await.expect("it is replaced"));
        assert_eq!(code(stream.delete_snapshot_if_match(&second, &newest.etag).await), "snapshot_mismatch");
        assert!(stream.delete_snapshot_if_match(&first, &older.etag).await.expect("it is deleted"));
        assert!(stream.delete_snapshot(&second).await.expect("it is deleted"));
        assert!(!stream.delete_snapshot(&second).await.expect("there is none"));
    });
}

#[test]
fn buckets_have_settings() {
    let server = Server::dev();
    block(async {
        let shop = client(&server.base_url).bucket("shop");
        let options = BucketOptions::default().ack(Ack::Quorum).max_streams(5).max_bytes(60_000).max_readers(7);
        let options = options.max_requests_per_second(800).max_bytes_per_second(900_000);
        let created = shop.create_bucket(&options).await.expect("a bucket");
        let rates = [created.max_requests_per_second, created.max_bytes_per_second, created.max_readers];
        assert_eq!((created.ack, created.public, rates), (Ack::Quorum, false, [800, 900_000, 7].map(Some)));
        let updated =
            shop.update_bucket(&BucketOptions::default().public(true).max_streams(None)).await.expect("settings");
        assert_eq!((updated.public, updated.max_streams, updated.max_bytes), (true, None, Some(60_000)));
        assert_eq!(shop.bucket_settings().await.expect("settings"), updated);
        assert!(shop.delete_bucket().await.expect("it is deleted"));
        assert!(!shop.delete_bucket().await.expect("there is none"));
    });
}

#[test]
fn an_address_can_name_a_bucket() {
    let server = Server::dev();
    block(async {
        let shop = client(&format!("{}/shop", server.base_url));
        shop.create_bucket(&BucketOptions::default()).await.expect("a bucket");
        shop.stream("orders").writer("a").finish_with(&1).await.expect("it is stored");
        shop.stream("orders").fork("copy", Position::Now).await.expect("a fork");
        assert_eq!(client(&server.base_url).bucket("shop").list("").await.expect("names"), ["copy", "orders"]);
        for path in ["shop/orders", "v1/stream/orders", "v1"] {
            let wrong = client(&format!("{}/{path}", server.base_url));
            assert_eq!(code(wrong.stream("a").append(&1).await), "invalid_address", "{path}");
        }
    });
}

#[test]
fn follows_a_prefix_and_a_long_list_of_names() {
    let server = Server::dev();
    block(async {
        let client = client(&server.base_url);
        let names: Vec<String> = (0..5000).map(|number| format!("chat/{number:04}-{}", "x".repeat(31))).collect();
        for name in ["chat/0007-other", &names[7], "runs/1", "z"] {
            client.stream(name).append(&1).await.expect("it is stored");
        }
        let mut events = client.follow(Follow::prefix("runs/").and_streams(&names).from(Position::Start));
        let mut next = async || events.next().await.expect("an event").expect("no error").stream.to_string();
        let mut streams = [next().await, next().await];
        streams.sort();
        assert_eq!(streams, [&names[7], "runs/1"]);
    });
}
