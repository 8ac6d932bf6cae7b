//! Ways in which a program could lose, repeat or change messages without knowing.

use std::time::Duration;

use ursula_tests::{Flow, PATIENCE};

use super::*;

#[test]
#[ignore = "needs Python"]
fn the_end_of_a_program_reports_messages_that_are_not_stored() {
    if let Some(url) = child_url() {
        return block(async {
            let client = client(&url);
            client.stream("closed").append(&0).await.expect("it is stored");
            client.stream("closed").close().await.expect("it is closed");
            let told = client.stream("closed").writer("told");
            told.append_many([1, 2, 3]).await.expect("they are accepted");
            told.flush().await.expect_err("this call reports the loss");
            client.stream("closed").writer("a").append_many([1, 2]).await.expect("they are accepted");
            // It waits for the dropped writer, which fails.
            assert_eq!(code(client.stream("closed").writer("a").finish_with(&1).await), "stream_closed");
            client.stream("hangs").writer("a").append_many(0..100).await.expect("they are accepted");
        });
    }
    let server = Server::dev();
    let proxy = FaultyProxy::start(&server);
    proxy.set(&json!([{ "path": "/hangs", "fault": "hang" }]));
    let child = child(&proxy.url);
    child.line_with("has not confirmed 100 of 100 messages of a writer of hangs: the runtime of the writer has ended");
    assert!(child.line_with("has not confirmed 2 of 2 messages of a writer of closed").contains("stream_closed"));
    child.line_with("exiting with 1");
    assert_eq!((child.wait().code(), child.output().matches("has not confirmed").count()), (Some(1), 2));
}

#[test]
fn a_dropped_writer_stores_its_messages_before_the_next_of_its_name() {
    let server = Server::dev();
    block(async {
        let open =
            || client(&server.base_url).stream("again").writer_with(WriterOptions::default().name("a").joins(false));
        for run in 0..3 {
            let writer = open();
            for number in 0..300 {
                writer.append(&(run * 300 + number)).await.expect("it is accepted");
            }
        }
        open().finish_with(&900).await.expect("it is stored");
        assert!(messages(&client(&server.base_url).stream("again"), Position::Start).await == numbers(901));
    });
}

#[test]
#[ignore = "slow"]
fn a_writer_in_a_second_runtime_fails_if_the_first_does_not_run() {
    let server = Server::dev();
    for is_dropped in [true, false] {
        let writer = client(&server.base_url).stream("runtimes").writer_with(WriterOptions::default().warns(false));
        let first = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        first.block_on(writer.append(&1)).expect("it is accepted");
        first.block_on(writer.flush()).expect("it is stored");
        let _idle = (!is_dropped).then_some(first);
        let failed = block(async { writer.append(&2).await.and(writer.flush().await.map(drop)) });
        assert!(failed.expect_err("nothing sends it").message().contains("in one runtime"));
    }
}

#[test]
fn each_call_of_a_writer_is_one_message_or_is_refused_alone() {
    let server = Server::dev();
    block(async {
        let default = WriterOptions::default;
        for (index, options) in [default(), default().joins(false), default().buffer_bytes(0)].into_iter().enumerate() {
            let stream = client(&server.base_url).stream(&format!("single/{index}"));
            let writer = stream.writer_with(options);
            writer.append(&[1, 2]).await.expect("it is accepted");
            for invalid in ["{oops", "1,2", " "] {
                assert_eq!(code(writer.append_bytes(invalid).await), "invalid_json");
            }
            writer.append_bytes("[3]").await.expect("it is accepted");
            writer.append_many([4, 5]).await.expect("they are accepted");
            assert_eq!(writer.flush().await.expect("they are stored").messages, 4);
            assert_eq!(json!(messages(&stream, Position::Start).await), json!([[1, 2], [3], 4, 5]));
        }
    });
}

#[test]
fn after_a_deletion_an_append_creates_the_stream_and_a_writer_advises_a_new_one() {
    let server = Server::dev();
    block(async {
        let settings = Settings { ttl: Some(Duration::from_secs(600)), ..json_settings() };
        let stream = client(&server.base_url).stream("deleted").with_settings(settings.clone());
        for is_replaced in [false, true] {
            let writer = stream.writer("a");
            writer.append(&1).await.expect("it is accepted");
            writer.flush().await.expect("it is stored");
            stream.append(&2).await.expect("it is stored");
            stream.delete().await.expect("it is deleted");
            if is_replaced {
                stream.create(&settings).await.expect("a stream");
            }
            writer.append(&3).await.expect("it is accepted");
            let failed = writer.flush().await.expect_err("its stream is gone");
            assert!(failed.message().contains("open a new writer"), "{failed}");
            stream.append(&4).await.expect("it is stored");
            assert_eq!(messages(&stream, Position::Start).await, [4]);
            assert_eq!(stream.info().await.expect("a stream").settings, settings);
        }
    });
}

#[test]
fn readers_of_trimmed_streams_begin_as_the_shared_cases_say() {
    let server = Server::dev();
    let file = std::fs::read_to_string(format!("{CLIENTS}/testing/vectors/starts.json")).expect("the cases");
    let vectors: Value = serde_json::from_str(&file).expect("JSON");
    let shown = |event: &Event| match (&event.data, event.after_trim) {
        (EventData::Snapshot(snapshot), false) => json!({ "snapshot": snapshot.json::<Value>().expect("JSON") }),
        (_, false) => json!({ "data": event.json::<Value>().expect("JSON") }),
        (_, true) => json!({ "data": event.json::<Value>().expect("JSON"), "after_trim": true }),
    };
    block(async {
        for (index, case) in vectors["cases"].as_array().expect("cases").iter().enumerate() {
            let (stream, mut ends) =
                (client(&server.base_url).stream(&format!("starts/{index}")), vec![Offset::start()]);
            for message in vectors["messages"].as_array().expect("messages") {
                ends.push(stream.append(message).await.expect("it is stored"));
            }
            let after = |count: &Value| count.as_u64().map(|count| &ends[count as usize]);
            if let Some(at) = after(&case["snapshot"]["after"]) {
                stream.publish(at, "application/json", case["snapshot"]["data"].to_string()).await.expect("a snapshot");
            }
            stream.trim(after(&case["trimmed"]).expect("a number")).await.expect("it is trimmed");
            stream.close().await.expect("it is closed");
            let from = after(&case["from"]).map_or(Position::Start, Position::from);
            for events in [stream.read(from.clone()), stream.follow(from)] {
                match events.snapshots(case["snapshots"] == true).into_vec().await {
                    Ok(events) => assert_eq!(events.iter().map(shown).collect::<Value>(), case["events"], "{case}"),
                    Err(error) => assert_eq!(error.code().expect("a code"), case["error"], "{case}"),
                }
            }
            match stream.state(0, |sum: &mut i64, number: i64| *sum += number).now().await {
                Ok(sum) => assert_eq!(json!(sum), case["state"], "{case}"),
                Err(error) => assert_eq!((error.code(), &case["state"]), (Some("offset_gone"), &Value::Null), "{case}"),
            }
        }
    });
}

#[test]
fn a_state_begins_anew_with_its_stream_and_accepts_no_gap() {
    let server = Server::dev();
    block(async {
        let stream = client(&server.base_url).stream("sums");
        let sum = stream.state(0, |sum: &mut u32, number: u32| *sum += number);
        stream.append_many([1, 2]).await.expect("they are stored");
        assert_eq!(sum.now().await.expect("a state"), 3);
        stream.delete().await.expect("it is deleted");
        let end = stream.append(&10).await.expect("it is stored");
        assert_eq!(sum.now().await.expect("a state"), 10);

        stream.append(&20).await.expect("it is stored");
        stream.trim(&end).await.expect("it is trimmed");
        // The remembered state is the one at the beginning, but not the one of this time.
        assert_eq!(code(sum.at(std::time::UNIX_EPOCH).await), "offset_gone");
    });
}

#[test]
fn a_state_that_json_changes_is_no_checkpoint() {
    let server = Server::dev();
    block(async {
        let stream = client(&server.base_url).stream("floats");
        let end = stream.append_many(0..1000).await.expect("they are stored");
        let infinite = stream.state(None, |least, _: u32| *least = Some(f64::INFINITY)).checkpoints("a");
        assert!(infinite.now().await.expect_err("it would be None").message().contains("cannot be a checkpoint"));
        assert_eq!(stream.snapshot().await.expect("an answer"), None);

        // An earlier version stored an infinite float like this.
        stream.publish(&end, "application/json; fold=\"b\"", "null").await.expect("a snapshot");
        let count = stream.state(0.0, |count: &mut f64, _: u32| *count += 1.0).checkpoints("b");
        assert_eq!(count.now().await.expect("a state"), 1000.0);
    });
}

#[test]
#[ignore = "needs Python"]
fn the_state_of_another_stream_is_not_a_stream() {
    let server = Server::dev();
    assert_eq!(server.request("PUT", "/default/__ds/folds/f?prefix=run/", &[], "sum /tokens").status, 201);
    let proxy = FaultyProxy::start(&server);
    block(async {
        let (direct, stream) = (client(&server.base_url), client(&proxy.url).stream("run/8/state"));
        direct.stream("run/8").append(&json!({ "tokens": 5 })).await.expect("it is stored");
        assert_eq!(code(stream.info().await), "stream_not_found");
        assert_eq!(code(stream.read(Position::Start).into_vec().await), "stream_not_found");
        assert_eq!(code(stream.contents(Position::Start).next().await), "stream_not_found");
        let requests = || proxy.state()["requests"].as_array().expect("a list").len();
        let before = requests();
        let following = tokio::spawn(stream.follow(Position::Now).into_vec());
        eventually("a second look", || (requests() >= before + 2).then_some(()));
        direct.stream("run/8/state").writer("a").finish_with("hello").await.expect("it is stored");
        let events = following.await.expect("no panic").expect("events");
        assert_eq!(events.iter().map(|event| event.text().expect("text")).collect::<Vec<_>>(), ["hello"]);
    });
}

/// The stream has items, and after them a message for each item that was taken.
#[test]
#[ignore = "needs Python"]
fn two_processes_never_pop_the_same_item() {
    const ITEMS: u32 = 60;
    if let Some(url) = child_url() {
        return block(pop_all(client(&url).stream("queue")));
    }
    let server = Server::dev();
    let stream = client(&server.base_url).stream("queue");
    let lost = json!({ "method": "POST", "fault": "drop-after", "skip": 2 });
    let proxies = [0; 2].map(|_| FaultyProxy::start(&server));
    let busy = json!({ "error": { "code": "unavailable", "message": "busy", "retry": "later" } });
    let refused = json!([{ "method": "POST", "fault": "status", "status": 503, "body": busy, "times": 1000 }]);
    proxies.iter().for_each(|proxy| proxy.set(&refused));
    let children = proxies.each_ref().map(|proxy| child(&proxy.url));
    // Both wait for the stream, so they begin together.
    eventually("both readers", || proxies.iter().all(|proxy| proxy.event_streams() > 0).then_some(()));
    block(stream.append_many(0..ITEMS)).expect("they are stored");
    // Otherwise one process could take all items before the other has read them.
    let has_tried = |proxy: &FaultyProxy| proxy.state()["counts"]["status"].is_number();
    eventually("both to try the first item", || proxies.iter().all(has_tried).then_some(()));
    proxies.iter().for_each(|proxy| proxy.set(&json!(vec![&lost; 10])));
    let output = children.each_ref().map(output_of).join("\n");
    let mut popped: Vec<u32> = output.lines().filter_map(|line| line.split_once("popped ")?.1.parse().ok()).collect();
    popped.sort_unstable();
    assert_eq!(popped, (0..ITEMS).collect::<Vec<_>>());
    assert!(output.contains("conflict"), "the processes did not compete");
    assert!(proxies.iter().any(|proxy| proxy.state()["left"].as_array().expect("a list").len() < 10));
}

async fn pop_all(stream: Stream) {
    stream.follow(Position::Start).next().await.expect("an event").expect("the first item");
    let (mut items, mut tail) = (std::collections::VecDeque::new(), Offset::start());
    loop {
        for event in stream.read(&tail).into_vec().await.expect("events") {
            match event.json::<u32>() {
                Ok(item) => items.push_back(item),
                Err(_) => drop(items.pop_front()),
            }
            tail = event.next;
        }
        let Some(item) = items.front() else { return };
        match stream.append_if_match("taken", &tail).await {
            Ok(next) => {
                println!("popped {item}");
                (_, tail) = (items.pop_front(), next);
            }
            Err(error) => println!("conflict at {}", error.conflict().expect("no other error").tail),
        }
    }
}

#[test]
#[ignore = "needs Python"]
fn a_lost_response_stays_uncertain_after_the_stream_was_missing() {
    let server = Server::dev();
    let proxy = FaultyProxy::start(&server);
    let refuse = |method: &str, status: u16, code: &str| {
        let body = json!({ "error": { "code": code, "message": code, "retry": "no" } });
        json!({ "method": method, "fault": "status", "status": status, "body": body })
    };
    block(async {
        // Either the creation is refused, or the append after it.
        for method in ["PUT", "POST"] {
            let stream = client(&proxy.url).stream(method);
            stream.append(&0).await.expect("it is stored");
            let lost = json!({ "method": "POST", "fault": "drop-after" });
            let faults = json!([lost, refuse("POST", 404, "stream_not_found"), refuse(method, 403, "forbidden")]);
            proxy.set(&faults);
            let of_append = stream.append(&1).await.expect_err("it is refused");
            proxy.set(&faults);
            let writer = stream.writer_with(WriterOptions::default());
            writer.append(&2).await.expect("it is queued");
            for error in [of_append, writer.flush().await.expect_err("it is refused")] {
                assert_eq!((error.code(), error.may_be_applied()), (Some("forbidden"), true), "{method}");
            }
        }
    });
}

#[test]
#[ignore = "needs Python"]
fn an_append_that_a_proxy_repeats_after_a_close_or_a_takeover_is_stored_once() {
    let server = Server::dev();
    for name in ["closed", "taken"] {
        let proxy = FaultyProxy::start(&server);
        // The first request of a named writer asks for its epoch.
        let held = json!({ "fault": "duplicate", "hold": true, "method": "POST", "skip": 1 });
        // A hedged request must not overtake the held one on a slow machine.
        proxy.set(&json!([held, { "fault": "hang-before", "method": "POST", "times": 100 }]));
        block(async {
            let direct = client(&server.base_url).stream(name);
            direct.create(&json_settings()).await.expect("a stream");
            let old = client(&proxy.url).stream(name).writer("agent");
            old.append(&1).await.expect("it is accepted");
            direct.follow(Position::Start).next().await.expect("the first copy").expect("it is read");
            ursula_tests::eventually("the second copy", || (proxy.state()["counts"]["held"] == 1).then_some(()));
            if name == "closed" {
                direct.close().await.expect("it is closed");
                proxy.set(&json!([]));
                assert_eq!(old.flush().await.expect("it is stored").messages, 1);
                return;
            }
            let new = direct.writer("agent");
            new.append(&2).await.expect("it is accepted");
            new.flush().await.expect("it is stored");
            proxy.set(&json!([]));
            assert!(old.flush().await.expect_err("it is fenced").may_be_applied());
            new.finish_with(&3).await.expect("the new writer goes on");
            assert_eq!(messages(&direct, Position::Start).await, [1, 2, 3]);
        });
    }
}

/// Writers have many appends in flight over HTTP/2, and the server announces heartbeats.
#[test]
fn writers_and_readers_leave_connections_that_go_silent() {
    let server = Server::dev();
    let link = Arc::new(std::sync::Mutex::new(Arc::new(Link::default())));
    let identified = link.clone();
    let proxy = Proxy::start(move |_| Some(identified.lock().expect("a lock").clone()));
    proxy.lead_to(&[address_of(&server.base_url).0.parse().expect("an address")]);
    block(async {
        let stream = client(&format!("http://{}", proxy.address())).stream("run");
        stream.create(&json_settings()).await.expect("a stream");
        let writer = stream.writer_with(WriterOptions::default().joins(false));
        let mut events = stream.follow(Position::Start);
        for round in 0..3 {
            if round == 2 {
                let silent = std::mem::take(&mut *link.lock().expect("a lock"));
                silent.set(Flow::Stall, Flow::Stall);
            }
            let numbers = round * 50..(round + 1) * 50;
            for number in numbers.clone() {
                writer.append(&number).await.expect("it is accepted");
            }
            for number in numbers {
                let event = tokio::time::timeout(PATIENCE, events.next()).await.expect("no freeze");
                assert_eq!(event.expect("an event").expect("no error").json::<u32>().expect("a number"), number);
            }
        }
        writer.flush().await.expect("all are stored");
        assert_eq!(messages(&stream, Position::Start).await, numbers(150));
    });
}

#[test]
fn a_writer_tries_http2_again_after_a_cut_connection() {
    let server = Server::dev();
    let (link, attempts) = (Arc::new(Link::default()), Arc::new(AtomicU32::new(0)));
    let counted = attempts.clone();
    let proxy = Proxy::start(move |socket| {
        let mut first = [0; 3];
        let is_http2 = socket.peek(&mut first).is_ok() && first == *b"PRI";
        let is_cut = is_http2 && counted.fetch_add(1, Ordering::Relaxed) == 0;
        (!is_cut).then(|| link.clone())
    });
    proxy.lead_to(&[address_of(&server.base_url).0.parse().expect("an address")]);

    block(async {
        let stream = client(&format!("http://{}", proxy.address())).stream("a");
        let writer = stream.writer_with(WriterOptions::default());
        for number in 0..20 {
            writer.append(&number).await.expect("it is accepted");
            writer.flush().await.expect("it is stored");
        }

        assert_eq!(messages(&stream, Position::Start).await, numbers(20));
    });
    assert!(attempts.load(Ordering::Relaxed) > 1, "the writer has stayed on HTTP/1.1");
}
