//! Whole runs against a scripted Redis: what counts as an append, a message and an error.

use clap::Parser;
use serde_json::{Value, json};

use super::*;
use crate::link::scripted::scripted;

#[derive(Parser)]
struct Cli {
    #[command(flatten)]
    args: AppendArgs,
}

#[tokio::test]
async fn counts_acknowledged_batches_and_errors_of_the_peer() {
    let (stored, refused) = (("}\r\n", "$3\r\n1-0\r\n"), ("}\r\n", "-OOM no room\r\n"));
    let server = scripted(&[&[("PING\r\n", "+PONG\r\n")], &[stored, stored, stored, refused, stored, stored]]).await;
    let line = format!("append --url redis://{server} --connections 1 --warmup 0s --batch 2 --stop-after 2");
    let report = run(Cli::parse_from(line.split(' ')).args).await.expect("a result");
    let figures: Value = serde_json::from_str(&report.json()).expect("JSON");
    assert!(report.passed);
    assert_eq!((&figures["appends"], &figures["errors"]), (&json!(2), &json!({"OOM": 1})));
    let figure = |name: &str| figures[name].as_f64().expect("a number");
    assert!((figure("messages_per_s") - 2.0 * figure("appends_per_s")).abs() < 0.01);
    assert!((figure("mb_per_s") - figure("messages_per_s") * message(256).len() as f64 / 1e6).abs() < 0.01);
}

#[test]
fn a_failed_run_names_its_cause() {
    let cause = |done, acknowledged, all_answered, stop_after| {
        let tally = AppendTally { latencies: Latencies::new(), done, acknowledged, errors: BTreeMap::new() };
        failure(&tally, all_answered, stop_after).unwrap_or("none")
    };
    assert_eq!(cause(5, 9, true, None), "none");
    assert_eq!(cause(5, 10, true, Some(10)), "none");
    assert!(cause(5, 9, false, None).contains("no response"));
    assert!(cause(0, 0, true, None).contains("no append succeeded"));
    assert!(cause(0, 11, true, Some(10)).contains("--warmup"));
    assert!(cause(5, 9, true, Some(10)).contains("--duration"));
}
