//! Timers of streams and of writers. The shared scenarios test those of handlers.

use std::time::Duration;

use ursula_client::{Timer, Writer};

use super::*;

const HOUR: Duration = Duration::from_secs(3600);

fn server_with_timers() -> Server {
    let server = Server::dev();
    server.request("PUT", "/default/first", &[], "");
    let cancel = || server.request("DELETE", "/default/__ds/timers/first?id=a", &[], "");
    eventually("a feature level", || (cancel().status == 204).then_some(()));
    server
}

fn watched(stream: &Stream, idle: Duration) -> Writer {
    stream.writer_with(WriterOptions::default().name("w").abandon_after(idle))
}

async fn ids(stream: &Stream) -> Vec<String> {
    stream.timers().await.expect("timers").timers.into_iter().map(|timer| timer.id).collect()
}

#[test]
fn sets_lists_renews_and_cancels() {
    let server = server_with_timers();
    block(async {
        let client = client(&server.base_url);
        let run = client.stream("run/a b");
        assert_eq!(code(run.set_timer("a", Timer::after(HOUR)).await), "stream_not_found");
        run.append(&0).await.expect("it is stored");
        let due = run.timers().await.expect("timers").now + 2 * HOUR;
        run.set_timer("at", Timer::at(due).data(&())).await.expect("it is set");
        run.set_timer("idle", Timer::idle(HOUR).close(true)).await.expect("it is set");
        let timers = run.timers().await.expect("timers").timers;
        assert_eq!((timers[0].idle, timers[0].close), (Some(HOUR), true));
        assert_eq!((timers[1].due_at, timers[1].data.as_ref().map(|data| data.get())), (due, Some("null")));
        assert_eq!(client.streams("run/").into_vec().await.expect("a list")[0].timers, 2);

        assert!(run.renew_timer("idle").await.expect("an answer"));
        run.cancel_timer("idle").await.expect("it is cancelled");
        assert!(!run.renew_timer("idle").await.expect("an answer"));
        let unmet = Timer::after(HOUR).close(true).only_while(&json!({ "status": "running" }));
        assert_eq!(code(run.set_timer("a", unmet).await), "timer_condition_unmet");

        for _ in 0..2 {
            let last = Timer::after(Duration::ZERO).data(&[1]).close(true).key("k");
            run.set_timer("last", last).await.expect("it is set or known");
            run.follow(Position::Start).into_vec().await.expect("the end");
        }
        assert_eq!(messages(&run, Position::Start).await, [json!(0), json!([1])]);
    });
}

#[test]
fn a_dropped_writer_is_marked_also_without_a_message() {
    let server = server_with_timers();
    let runtime = Runtime::new().expect("a runtime");
    for (content_type, events) in [("application/json", vec![json!({ "type": "abandoned" })]), ("text/plain", vec![])] {
        let run = client(&server.base_url).stream(content_type);
        let options = WriterOptions::default().content_type(content_type).abandon_after(Duration::from_millis(100));
        runtime.block_on(async { drop(run.writer_with(options)) });
        eventually("a failed run", || {
            let attributes = runtime.block_on(run.attributes()).ok();
            attributes.filter(|found| found.data.text() == r#"{"error":"abandoned","status":"failed"}"#)
        });
        assert_eq!(runtime.block_on(messages(&run, Position::Start)), events);
    }
}

#[test]
#[ignore = "slow"]
fn a_living_writer_renews_its_timer_and_sets_it_again() {
    let server = server_with_timers();
    let runtime = Runtime::new().expect("a runtime");
    let run = client(&server.base_url).stream("run");
    let writer = watched(&run, Duration::from_secs(3));
    runtime.block_on(writer.flush()).expect("a timer");
    runtime.block_on(run.cancel_timer("alive")).expect("it is cancelled");
    let due = || runtime.block_on(run.timers()).expect("timers").timers.first().map(|timer| timer.due_at);
    let first = eventually("a new timer", due);
    eventually("a renewal", || due().filter(|due| *due > first));
}

#[test]
#[ignore = "slow"]
fn a_writer_takes_back_a_mark_and_spares_a_final_status() {
    let server = server_with_timers();
    let runtime = Runtime::new().expect("a runtime");
    let run = client(&server.base_url).stream("run");
    let patch = |values| runtime.block_on(run.update_attributes(&values)).expect("a patch");
    let attributes = || runtime.block_on(run.attributes()).expect("attributes").data.text().to_owned();
    let mark = json!({ "status": "failed", "error": "abandoned" });
    runtime.block_on(run.append(&0)).expect("it is stored");
    patch(mark.clone());
    let successor = watched(&run, HOUR);
    runtime.block_on(successor.flush()).expect("a timer");
    assert_eq!(attributes(), "{}");
    assert_eq!(runtime.block_on(ids(&run)), ["alive"]);
    runtime.block_on(successor.release()).expect("it ends");

    patch(json!({ "status": "running" }));
    let idle = Duration::from_millis(1500);
    let writer = watched(&run, idle);
    runtime.block_on(writer.flush()).expect("a timer");
    patch(mark);
    eventually("a new timer", || runtime.block_on(ids(&run)).pop());
    eventually("a running run", || (attributes() == r#"{"status":"running"}"#).then_some(()));

    patch(json!({ "status": "failed", "error": "own" }));
    // The writer renews several times before this timer fires.
    runtime.block_on(run.set_timer("later", Timer::after(idle).data(&1))).expect("it is set");
    eventually("no timer", || runtime.block_on(ids(&run)).is_empty().then_some(()));
    assert_eq!(attributes(), r#"{"error":"own","status":"failed"}"#);
}

#[test]
fn an_orderly_end_cancels_the_timer_but_not_that_of_a_successor() {
    let server = server_with_timers();
    block(async {
        let run = client(&server.base_url).stream("run");
        let mut writers = Vec::new();
        for number in 0..2 {
            let writer = watched(&run, HOUR);
            writer.append(&number).await.expect("it is accepted");
            writer.flush().await.expect("it is stored");
            writers.push(writer);
        }
        writers.remove(0).release().await.expect("it ends");
        assert_eq!(ids(&run).await, ["alive"]);
        writers.remove(0).release().await.expect("it ends");
        assert!(ids(&run).await.is_empty());
        watched(&run, HOUR).finish_with(&2).await.expect("it ends");
        assert!(ids(&run).await.is_empty());
        assert_eq!(messages(&run, Position::Start).await, numbers(3));
    });
}

#[test]
fn a_writer_without_a_name_cancels_only_its_own_timer() {
    let server = server_with_timers();
    block(async {
        let run = client(&server.base_url).stream("run");
        let first = run.writer_with(WriterOptions::default().abandon_after(HOUR));
        first.flush().await.expect("a timer");
        let second = run.writer_with(WriterOptions::default().abandon_after(HOUR));
        second.flush().await.expect("a timer");

        first.release().await.expect("it ends");
        assert_eq!(ids(&run).await, ["alive"]);

        second.release().await.expect("it ends");
        assert!(ids(&run).await.is_empty());
        assert_eq!(run.attributes().await.expect("attributes").data.text(), "{}");
    });
}

#[test]
fn an_orderly_end_needs_no_room_for_another_timer() {
    let server = server_with_timers();
    block(async {
        let run = client(&server.base_url).stream("run");
        let writer = watched(&run, HOUR);
        writer.flush().await.expect("a timer");
        for number in 0..15 {
            run.set_timer(&number.to_string(), Timer::after(HOUR).data(&1)).await.expect("it is set");
        }

        writer.release().await.expect("it ends");

        assert!(!ids(&run).await.contains(&"alive".to_owned()));
    });
}

#[test]
fn the_end_of_a_turn_leaves_the_status_to_a_later_one() {
    let server = server_with_timers();
    block(async {
        let chat = client(&server.base_url).stream("chat");
        let has = async |text| chat.attributes().await.expect("attributes").data.text().contains(text);
        let first = chat.writer_with(WriterOptions::default().sets_status(HOUR));
        first.flush().await.expect("a timer");
        let second = chat.writer_with(WriterOptions::default().sets_status(HOUR));
        second.flush().await.expect("a timer");

        first.release().await.expect("it ends");
        assert!(has(r#""status":"running""#).await);
        assert_eq!(ids(&chat).await, ["alive"]);

        second.finish_with(&0).await.expect("it ends");
        assert!(has(r#""status":"done""#).await);
        assert_eq!(messages(&chat, Position::Start).await, numbers(1));
    });
}
