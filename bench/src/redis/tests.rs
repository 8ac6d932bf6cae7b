//! Appends and reads against a scripted server.

use super::*;
use crate::link::scripted::scripted;

const ID: &str = "$3\r\n1-0\r\n";

#[test]
fn an_append_is_one_xadd() {
    let redis = Redis { authority: "".into(), run: "run".into() };
    assert_eq!(redis.xadd(7, b"hi"), b"*5\r\n$4\r\nXADD\r\n$5\r\nrun-7\r\n$1\r\n*\r\n$1\r\nd\r\n$2\r\nhi\r\n");
}

#[tokio::test]
async fn one_error_fails_a_pipeline_and_keeps_the_connection_in_step() {
    let script = [("a\r\n", "-OOM no room\r\n"), ("a\r\n", ID), ("b\r\n", ID), ("c\r\n", "-ERR no\r\n")];
    let redis = Redis::at(&scripted(&[&script]).await);
    let mut writer = redis.writer();
    let outcome = writer.append(&redis.xadd(0, b"-a").repeat(2), 2).await;
    assert!(matches!(outcome, Err(Error::Refused { code, .. }) if code == "OOM"));
    writer.append(&redis.xadd(0, b"-b"), 1).await.expect("an ID");
    assert!(matches!(writer.append(&redis.xadd(0, b"-c"), 1).await, Err(Error::Refused { .. })));
}

#[tokio::test]
async fn a_missing_reply_is_an_error_and_the_writer_reconnects() {
    let redis = Redis::at(&scripted(&[&[("hi\r\n", ID)], &[("hi\r\n", ID)]]).await);
    let (mut writer, append) = (redis.writer(), redis.xadd(0, b"hi"));
    assert!(matches!(writer.append(&append.repeat(2), 2).await, Err(Error::Io(_))));
    writer.append(&append, 1).await.expect("a new connection");
}

#[tokio::test]
async fn reads_entries_larger_than_the_buffer() {
    let long = "x".repeat(20_000);
    let reply = format!("*1\r\n*2\r\n$1\r\nk\r\n*1\r\n*2\r\n{ID}*2\r\n$1\r\nd\r\n$20000\r\n{long}\r\n");
    let script = [("0-0\r\n", "*-1\r\n"), ("BLOCK\r\n", &reply), (ID, "-WRONGTYPE no stream\r\n")];
    let mut reader = Redis::at(&scripted(&[&script]).await).reader(0).await.expect("a connection");
    assert_eq!(reader.read("0-0", false).await.expect("nil").count(), 0);
    let entries: Vec<_> = reader.read("0-0", true).await.expect("an entry").collect();
    assert_eq!(entries, [(&b"1-0"[..], long.as_bytes())]);
    assert!(matches!(reader.read("1-0", true).await, Err(Error::Refused { .. })));
}
