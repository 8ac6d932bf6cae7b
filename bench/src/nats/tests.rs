//! Streams, publishes and consumers against a scripted server.

use super::*;
use crate::link::scripted::scripted;

const STORED: &str = r#"{"stream":"s","seq":1}"#;
const REFUSED: &str = r#"{"error":{"code":503,"description":"not now"}}"#;

fn reply(payload: &str) -> String {
    format!("MSG inbox 1 {}\r\n{payload}\r\n", payload.len())
}

fn nats(authorities: Vec<String>) -> Nats {
    Nats { run: "run".into(), ..Nats::at(authorities, NatsArgs { nats_streams: 2, nats_replicas: 3 }) }
}

#[tokio::test]
async fn creates_replicated_streams_and_retries_while_the_cluster_starts() {
    let (refused, created) = (reply(REFUSED), reply("{}"));
    let (first, second) = ([("CREATE.run-0", &*refused)], [(r#""num_replicas":3"#, &*created)]);
    let server = scripted(&[&first, &second, &[(r#"["run-1.*"]"#, &created)]]).await;
    nats(vec![server]).create_streams().await.expect("two streams");
}

#[tokio::test]
async fn one_error_fails_a_batch_and_pings_are_answered() {
    const PUBLISH: &str = "PUB run-1.7 _INBOX.run.0 3\r\na b\r\n";
    let (stored, refused) = (reply(STORED), reply(REFUSED));
    let script = [
        (PUBLISH, "INFO {}\r\n"),
        (PUBLISH, "PING\r\n"),
        ("PONG\r\n", &format!("{refused}{stored}")),
        (PUBLISH, &stored),
        (PUBLISH, "-ERR 'Maximum Payload Violation'\r\n"),
    ];
    let nats = nats(vec![scripted(&[&script]).await]);
    let (mut writer, publish) = (nats.writer(), nats.publish(7, b"a b"));
    assert!(matches!(writer.append(&publish.repeat(2), 2).await, Err(Error::Refused { code, .. }) if code == "503"));
    writer.append(&publish, 1).await.expect("stored");
    assert!(matches!(writer.append(&publish, 1).await, Err(Error::Refused { code, .. }) if code == "ERR"));
}

#[tokio::test]
async fn after_a_missing_acknowledgement_the_writer_uses_the_next_server_and_a_new_inbox() {
    let stored = reply(STORED);
    let first = scripted(&[&[("_INBOX.run.0 2\r\nhi\r\n", &stored)]]).await;
    let nats = nats(vec![first, scripted(&[&[("_INBOX.run.1 2\r\nhi\r\n", &stored)]]).await]);
    let (mut writer, publish) = (nats.writer(), nats.publish(0, b"hi"));
    assert!(matches!(writer.append(&publish.repeat(2), 2).await, Err(Error::Io(_))));
    writer.append(&publish, 1).await.expect("stored");
}

#[tokio::test]
async fn a_consumer_delivers_from_its_sequence_number() {
    let answer = reply(r#"{"num_pending":1}"#) + "MSG run-0.0 2 $JS.ACK.run-0.c.1.5.1.17.0 2\r\nhi\r\n";
    let server = scripted(&[&[(r#""opt_start_seq":5"#, &answer)]]).await;
    let mut reader = nats(vec![server]).reader(0, 5).await.expect("a connection");
    let message = Delivery::Message { sequence: 5, up_to_date: true, payload: b"hi" };
    for expected in [Delivery::Created { up_to_date: false }, message] {
        reader.next(|delivery| assert_eq!(delivery, expected)).await.expect("a delivery");
    }
}
