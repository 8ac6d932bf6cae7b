//! Programs that set no option lose nothing, and remove no more than they name.

use ursula_client::SubscriptionOptions;

use super::*;

/// The events that a worker without options gets, and whether each follows a trim.
async fn handled(client: &Client, id: &str) -> Vec<(Value, bool)> {
    let mut handled = Vec::new();
    let handle = async |event: Event| {
        handled.push((event.json()?, event.after_trim));
        Ok::<_, Error>(())
    };
    client.subscription(id).until_idle().run(handle).await.expect("it is done");
    handled
}

#[test]
fn workers_and_readers_get_the_stored_events_that_a_snapshot_covers() {
    let server = Server::dev();
    block(async {
        let client = client(&server.base_url);
        let options = SubscriptionOptions::default().pattern("orders").from_start(true);
        client.subscription("shop").create(&options).await.expect("a subscription");

        let orders = client.stream("orders");
        let first = orders.append(&1).await.expect("it is stored");
        let tail = orders.append_many([2, 3]).await.expect("they are stored");
        orders.publish(&tail, "application/json", "6").await.expect("a snapshot");
        orders.trim(&first).await.expect("it is trimmed");

        assert_eq!(handled(&client, "shop").await, [(json!(2), true), (json!(3), false)]);
        assert_eq!(messages(&orders, Position::Start).await, [2, 3]);
        assert!(orders.contents(Position::Start).next().await.expect("an answer").expect("content").after_trim);
        assert_eq!(code(orders.read(Offset::start()).into_vec().await), "offset_gone");
    });
}

#[test]
fn the_records_of_steps_are_no_work() {
    let server = Server::dev();
    block(async {
        let client = client(&server.base_url);
        let steps =
            ["STEP_STARTED", "STEP_FINISHED", "STEP_FAILED"].map(|kind| json!({ "type": kind, "event": "a@17" }));
        let work = [
            json!({ "type": "STEP_STARTED", "stepName": "of AG-UI" }),
            json!({ "type": "STEP_STARTED", "event": "ada@example.com" }),
            json!({ "type": "order", "event": "a@17" }),
            json!(["STEP_STARTED", "a@17"]),
        ];
        client.stream("run").append_many(steps.iter().chain(&work)).await.expect("they are stored");
        let options = SubscriptionOptions::default().pattern("run").from_start(true);
        for id in ["plain", "filtered"] {
            client.subscription(id).create(&options).await.expect("a subscription");
        }

        assert_eq!(handled(&client, "plain").await, work.map(|message| (message, false)));

        let mut count = 0;
        let handle = async |_| {
            count += 1;
            Ok::<_, Error>(())
        };
        client.subscription("filtered").filter(|_| true).until_idle().run(handle).await.expect("it is done");
        assert_eq!(count, 7);
    });
}

#[test]
fn a_close_and_a_deletion_follow_the_earlier_appends() {
    let server = Server::dev();
    block(async {
        let stream = client(&server.base_url).stream("draft");
        let (appended, deleted) = tokio::join!(biased; stream.append(&0), stream.delete());
        assert!(appended.is_ok() && deleted.expect("an answer"));
        assert_eq!(code(stream.info().await), "stream_not_found");

        let writer = stream.writer("a");
        writer.append(&0).await.expect("it is accepted");
        assert!(stream.delete().await.expect("an answer"));
        writer.flush().await.expect("it was stored");
        assert_eq!(code(stream.info().await), "stream_not_found");

        let writer = stream.writer_with(WriterOptions::default().joins(false));
        for number in 0..20 {
            writer.append(&number).await.expect("it is accepted");
        }
        stream.close().await.expect("it is closed");
        assert_eq!(messages(&stream, Position::Start).await, numbers(20));
    });
}

#[test]
fn a_program_that_exits_with_unconfirmed_messages_fails() {
    if let Some(url) = child_url() {
        // No other thread sends the message.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let writer = client(&url).stream("report").writer("a");
        runtime.block_on(writer.append(&1)).expect("it is accepted");
        std::process::exit(0);
    }
    let server = Server::dev();
    assert_eq!(child(&server.base_url).wait().code(), Some(1));
}

#[test]
fn a_program_that_was_told_of_its_loss_chooses_its_exit_code() {
    if let Some(url) = child_url() {
        return block(async {
            let stream = client(&url).stream("report");
            stream.writer("a").finish_with(&1).await.expect("it is stored");
            assert_eq!(code(stream.writer("a").finish_with(&2).await), "stream_closed");
        });
    }
    let server = Server::dev();
    assert!(child(&server.base_url).wait().success());
}
