//! Workers that share subscriptions.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ursula_client::{Leases, SubscriptionOptions};

use super::*;

/// Creates a subscription of all streams below its id, with the shortest lease.
async fn subscribe(server: &Server, id: &str) {
    subscribe_with_lease(server, id, 1000, "subscription").await;
}

async fn subscribe_with_lease(server: &Server, id: &str, lease_ms: u32, leases: &str) {
    let settings = Settings { content_type: Some("application/json".to_owned()), ..Settings::default() };
    client(&server.base_url).stream("wakes").create(&settings).await.expect("a stream");
    let mut subscription = json!({ "type": "pull-wake", "pattern": format!("{id}/*"), "wake_stream": "wakes" });
    (subscription["lease_ttl_ms"], subscription["leases"]) = (lease_ms.into(), leases.into());
    let path = format!("/v1/stream/__ds/subscriptions/{id}");
    let created = Http::connect(&server.base_url).request("PUT", &path, &[], subscription.to_string());
    assert_eq!(created.status, 201, "{}", created.text());
}

async fn append(client: &Client, stream: &str, number: u32) {
    let writer = client.stream(stream).writer("a");
    writer.append(&number).await.expect("it is accepted");
    writer.flush().await.expect("it is stored");
}

#[test]
#[ignore = "needs Python"]
fn workers_get_every_message_despite_faults() {
    const COUNT: u32 = 40;
    let server = Server::dev();
    let proxy = FaultyProxy::start(&server);
    let busy = json!({ "error": { "code": "unavailable", "message": "busy", "retry": "later" } });
    proxy.set(&json!([
        { "method": "POST", "path": "/claim$", "fault": "drop-after", "skip": 2 },
        { "method": "POST", "path": "/renew$", "fault": "drop-before" },
        { "method": "POST", "path": "/renew$", "fault": "drop-after", "skip": 1 },
        { "method": "POST", "path": "/renew$", "fault": "status", "status": 503, "body": busy },
    ]));
    block(async {
        subscribe(&server, "work").await;
        let client = client(&proxy.url);
        let seen = Arc::new(Mutex::new(BTreeSet::new()));
        let (stop, stopped) = tokio::sync::watch::channel(false);
        let workers = [0; 3].map(|_| {
            let (seen, mut stopped) = (seen.clone(), stopped.clone());
            let worker = client.subscription("work");
            tokio::spawn(async move {
                let stop = async move { drop(stopped.wait_for(|stopped| *stopped).await) };
                let handle = |event: Event| {
                    let number = event.json::<u32>();
                    let seen = seen.clone();
                    async move {
                        seen.lock().expect("a lock").insert(number?);
                        Ok::<_, Error>(())
                    }
                };
                worker.work_until(stop, handle).await
            })
        });
        let mut sent = 0;
        // A worker can acknowledge many messages at once, so the number of requests varies.
        while sent < COUNT || proxy.state()["left"] != json!([]) {
            append(&client, &format!("work/{}", sent % 4), sent).await;
            sent += 1;
            if sent >= COUNT {
                eventually("all messages", || (seen.lock().expect("a lock").len() == sent as usize).then_some(()));
            }
        }
        stop.send_replace(true);
        for worker in workers {
            worker.await.expect("no panic").expect("no error");
        }
    });
}

#[test]
fn a_worker_handles_as_many_streams_at_a_time_as_it_may() {
    let server = Server::dev();
    block(async {
        for leases in ["stream", "subscription"] {
            subscribe_with_lease(&server, leases, 600_000, leases).await;
            let client = client(&server.base_url);
            for number in 0..6 {
                append(&client, &format!("{leases}/{number}"), number).await;
            }
            let (three, busy, seen) = (&tokio::sync::Barrier::new(3), &AtomicU32::new(0), &AtomicU32::new(0));
            let handle = |_| async move {
                assert!(busy.fetch_add(1, Ordering::SeqCst) < 3);
                three.wait().await;
                busy.fetch_sub(1, Ordering::SeqCst);
                seen.fetch_add(1, Ordering::SeqCst);
                Ok::<_, Error>(())
            };
            client.subscription(leases).concurrency(3).until_idle().work(handle).await.expect("it is done");
            assert_eq!(seen.load(Ordering::SeqCst), 6);
        }
    });
}

#[test]
fn a_handler_that_hangs_on_one_stream_delays_no_other() {
    let server = Server::dev();
    block(async {
        subscribe_with_lease(&server, "work", 600_000, "stream").await;
        let (client, (sender, mut seen)) = (client(&server.base_url), tokio::sync::mpsc::channel(8));
        let sender = &sender;
        let handle = |event: Event| async move {
            let number = event.json::<u32>()?;
            sender.send(number).await.expect("the test waits");
            if number == 0 { std::future::pending().await } else { Ok::<_, Error>(()) }
        };
        let write = async {
            for number in 0..6 {
                append(&client, &format!("work/{}", number.min(2)), number).await;
                assert_eq!(seen.recv().await, Some(number));
            }
        };
        let worker = client.subscription("work").concurrency(2);
        tokio::select! {
            ended = worker.work(handle) => panic!("{ended:?}"),
            () = write => {}
        }
    });
}

#[test]
#[ignore = "needs Python"]
fn a_slow_worker_keeps_its_lease() {
    let server = Server::dev();
    let proxy = FaultyProxy::start(&server);
    block(async {
        // A busy machine can delay a renewal by more than the shortest lease allows.
        subscribe_with_lease(&server, "slow", 4000, "subscription").await;
        let worker = client(&proxy.url).subscription("slow").until_idle();
        append(&client(&server.base_url), "slow/a", 1).await;
        let renewals = &|| {
            let state = proxy.state();
            let requests = state["requests"].as_array().expect("a list").clone();
            requests
                .iter()
                .filter(|request| request["path"].as_str().is_some_and(|path| path.ends_with("/renew")))
                .count()
        };
        let (mut count, others) = (0, AtomicU32::new(0));
        let (another, others) = (&worker, &others);
        let handle = |_| {
            count += 1;
            async move {
                // Longer than the lease.
                while renewals() < 5 {
                    let count = |_| {
                        others.fetch_add(1, Ordering::Relaxed);
                        ready(Ok::<_, Error>(()))
                    };
                    another.work(count).await?;
                }
                Ok::<_, Error>(())
            }
        };
        worker.work(handle).await.expect("it is done");
        assert_eq!((count, others.load(Ordering::Relaxed)), (1, 0));
    });
}

#[test]
fn the_worker_of_the_documents_handles_messages() {
    let source = std::fs::read_to_string(format!("{CLIENTS}/rust/examples/worker.rs")).expect("a file");
    let (_, source) = source.split_once("\n\n").expect("a summary");
    let page = std::fs::read_to_string(format!("{CLIENTS}/../docs/guides/subscriptions.md")).expect("a document");
    assert_eq!(blocks("clients/rust/README.md", "rust")[4], source);
    assert!(page.contains(&format!("```rust\n{source}```\n")), "the page has another worker");

    let server = Server::dev();
    block(subscribe(&server, "mail"));
    let worker = Process::start("examples/worker", &[&server.base_url], &[]);
    let message = json!([{ "to": "ada@example.com" }]).to_string();
    let headers = [("content-type", "application/json")];
    let created = Http::connect(&server.base_url).request("PUT", "/v1/stream/mail/7", &headers, message);
    assert_eq!(created.status, 201, "{}", created.text());
    assert_eq!(worker.line_with("mail/7"), "mail/7 \"ada@example.com\"");
}

#[test]
fn a_worker_needs_no_wake_stream() {
    let server = Server::dev();
    block(async {
        subscribe(&server, "mail").await;
        let client = client(&server.base_url);
        client.stream("wakes").delete().await.expect("it is deleted");
        append(&client, "mail/a", 1).await;
        let handled = tokio::sync::Notify::new();
        let handle = async |_| {
            handled.notify_one();
            Ok::<_, Error>(())
        };
        client.subscription("mail").run_until(handled.notified(), handle).await.expect("it is stopped");
    });
}

#[test]
fn a_subscription_is_created_changed_and_deleted() {
    let server = Server::dev();
    block(async {
        let client = client(&server.base_url);
        append(&client, "jobs/a", 1).await;
        let jobs = client.subscription("jobs");
        let options = SubscriptionOptions::default().pattern("jobs/*").from_start(true).dead_letter("dead");
        for _ in 0..2 {
            assert!(jobs.create(&options).await.expect("it exists").from_start);
        }
        let change = SubscriptionOptions::default().leases(Leases::Stream).max_attempts(7);
        assert_eq!(jobs.update(&change).await.expect("it is changed").leases, Leases::Stream);
        assert_eq!(code(jobs.create(&options).await), "SUBSCRIPTION_ALREADY_EXISTS");

        let handle = async |event: Event| Err(event.retry_after(Duration::from_secs(3600)));
        jobs.clone().until_idle().run(handle).await.expect("a pause is no error");
        let info = jobs.info().await.expect("it exists");
        assert_eq!(info.dead_letter.map(|dead| dead.max_attempts), Some(7));
        assert_eq!(info.streams[0].attempts, 1);
        assert!(info.streams[0].retry_at.is_some());

        let changed = options.lease_ttl(Duration::from_secs(90)).update(true);
        let updated = jobs.create(&changed).await.expect("it is changed");
        assert_eq!((updated.lease_ttl.as_secs(), updated.leases), (90, Leases::Stream));
        assert_eq!(jobs.info().await.expect("it exists").streams, info.streams);
        assert_eq!(code(jobs.create(&changed.pattern("other/*")).await), "INVALID_REQUEST");

        jobs.delete().await.expect("it is deleted");
        assert_eq!(code(jobs.info().await), "SUBSCRIPTION_NOT_FOUND");
    });
}

#[test]
fn a_webhook_gets_and_loses_its_authorization() {
    let server = Server::dev_with_settings("[gateway]\nwebhook_loopback = true");
    block(async {
        let hook = client(&server.base_url).subscription("hook");
        let options = SubscriptionOptions::default().pattern("jobs/*").authorization("Bearer madeup");
        assert!(!format!("{options:?}").contains("madeup"));
        assert!(hook.create(&options).await.expect_err("no webhook").to_string().contains("needs a webhook"));
        hook.create(&options.webhook(&server.base_url)).await.expect("it is created");

        let moved = SubscriptionOptions::default().webhook(&format!("{}/other", server.base_url));
        assert_eq!(code(hook.update(&moved).await), "INVALID_REQUEST");
        hook.update(&moved.authorization(None)).await.expect("it is changed");
    });
}

#[test]
fn the_writer_of_a_lease_writes_text_and_closes_its_stream() {
    let server = Server::dev();
    block(async {
        subscribe_with_lease(&server, "chat", 600_000, "stream").await;
        let client = client(&server.base_url);
        client.stream("chat/a").append_many(["first", "last"]).await.expect("they are stored");
        let handle = async |event: Event| {
            let settings = Settings { content_type: Some("text/plain".to_owned()), ..Settings::default() };
            let writer = event.writer_with("out", settings)?;
            writer.append_bytes(event.text()?).await?;
            if event.text()? == "last" {
                writer.finish().await?;
            }
            Ok::<_, Error>(())
        };
        client.subscription("chat").until_idle().run(handle).await.expect("it is done");
        let out = client.stream("out");
        assert_eq!(messages(&out, Position::Start).await, ["first", "last"]);
        assert!(out.info().await.expect("it exists").is_closed);
    });
}

#[test]
fn an_async_closure_changes_a_local_until_any_future_completes() {
    let server = Server::dev();
    block(async {
        subscribe(&server, "sum").await;
        let client = client(&server.base_url);
        client.stream("sum/a").append_many([1, 2, 3]).await.expect("they are stored");
        let ((stop, stopped), mut sum) = (tokio::sync::oneshot::channel::<u32>(), 0);
        let mut stop = Some(stop);
        let add = async |event: Event| {
            sum += event.json::<u32>()?;
            drop(stop.take_if(|_| sum == 6));
            Ok::<_, Error>(())
        };
        client.subscription("sum").run_until(stopped, add).await.expect("it is stopped");
        assert_eq!(sum, 6);
    });
}

#[test]
fn a_message_that_fails_does_not_block_other_streams() {
    let server = Server::dev();
    block(async {
        subscribe(&server, "jobs").await;
        let client = client(&server.base_url);
        append(&client, "jobs/a", 0).await;
        append(&client, "jobs/b", 1).await;
        let mut handled = Vec::new();
        for _ in 0..3 {
            let handle = async |event: Event| {
                handled.push(event.stream.to_string());
                event.json::<std::num::NonZeroU32>().map(drop)
            };
            client.subscription("jobs").run(handle).await.expect_err("the message 0 ends each worker");
        }
        assert!(handled.contains(&"jobs/b".to_owned()), "{handled:?}");
    });
}

#[test]
fn a_handler_that_blocks_beyond_its_lease_causes_a_warning() {
    if let Some(url) = child_url() {
        let (worker, mut calls) = (client(&url).subscription("slow").until_idle(), 0);
        let handle = async |_| {
            calls += 1;
            let watch = ursula_tests::Stopwatch::start();
            eventually("the end of the lease", || (calls > 1 || watch.elapsed().as_millis() > 1100).then_some(()));
            Ok::<_, Error>(())
        };
        return block(worker.run(handle)).expect("it is done");
    }
    let server = Server::dev();
    block(async {
        subscribe(&server, "slow").await;
        append(&client(&server.base_url), "slow/a", 1).await;
    });
    child(&server.base_url).line_with("of slow/a has outlasted the lease of 1000 ms");
}
