//! `ursula stream restore` from the store of a single server.

use super::*;

#[test]
#[ignore = "slow"]
fn a_restore_puts_many_streams_and_records_into_a_request_and_keeps_the_order_of_activity() {
    let folder = tempfile::tempdir().expect("a folder");
    let data = folder.path().to_str().expect("a path of text");
    let source = Server::dev_with(&["--data-dir", data]);
    let runs = (0..120).map(|number| format!(r#"{{"stream":"old/{}","create":{{}},"data":1}}"#, number * 7 % 120));
    let log = (0..100)
        .map(|line| format!(r#"{{"stream":"old/log","create":{{}},"content_type":"text/plain","data":"{line},"}}"#));
    source.request("POST", "/v1/stream/__ds/append?order=lines", &[], runs.chain(log).collect::<Vec<_>>().join("\n"));
    let view = |server: &Server| {
        [&["ls", "--recent"][..], &["read", "old/log"]].map(|command| done(&server.base_url, command))
    };
    let expected = view(&source);
    source.gateway().terminate();
    assert!(source.gateway().wait().success());

    let server = Server::dev();
    done(&server.base_url, &["restore", "--prefix", "old/", "old/", "--from", &format!("file://{data}/store")]);

    assert_eq!(view(&server), expected);
    assert_eq!(server.request("GET", "/v1/stream/old/log?format=records", &[], "").text().lines().count(), 100);
    // A request that is slow may get a copy.
    let shared =
        server.gateway_metrics().value(r#"ursula_gateway_requests_total{operation="multi_append",status="200"}"#);
    assert!((3.0..10.0).contains(&shared), "{shared} requests with lines");
}

#[test]
#[ignore = "slow"]
fn an_interrupted_restore_names_its_incomplete_copies() {
    let folder = tempfile::tempdir().expect("a folder");
    let data = folder.path().to_str().expect("a path of text");
    let source = Server::dev_with(&["--data-dir", data]);
    let runs = (0..1000).map(|number| format!(r#"{{"stream":"old/{number}","create":{{}},"data":1}}"#));
    source.request("POST", "/v1/stream/__ds/append", &[], runs.collect::<Vec<_>>().join("\n"));
    source.gateway().terminate();
    assert!(source.gateway().wait().success());

    let server = Server::dev();
    let command = ["restore", "--prefix", "old/", "new/", "--from", &format!("file://{data}/store")];
    let restore = Shell::start(&server.base_url, &command);
    eventually("a copy", || {
        server.request("GET", "/default?list&limit=1", &[], "").text().contains("new/").then_some(())
    });
    restore.interrupt();

    let (code, _, err) = restore.end();
    assert!(code == 130 && err.contains("copies may be incomplete, from new/"), "{err}");

    let (code, _, err) = stream(&server.base_url, &command);
    assert!(code == 1 && err.contains("delete it if a restore has left it incomplete"), "{err}");
}
