//! Quotas of streams and stored bytes are exact: a bucket never exceeds them, and uses them completely, whatever its
//! clients do at the same time and whichever nodes fail.

use std::thread;

use ursula_tests::{Cluster, Http, Member, Options, Response, Server, eventually};

const TEXT: (&str, &str) = ("Content-Type", "text/plain");
const THREADS: usize = 8;

#[track_caller]
fn assert_refused(response: &Response, setting: &str) {
    assert_eq!(response.status, 429, "{}", response.text());
    assert!(response.has_code("quota_exceeded") && response.text().contains(setting), "{}", response.text());
    assert!(response.text().contains(r#""retry":"no""#) && response.header("retry-after") == Some("60"));
}

#[track_caller]
fn change(http: &mut Http, bucket: &str, setting: (&str, &str)) {
    let response = http.request("PATCH", bucket, &[setting], "");
    assert_eq!(response.status, 200, "{}", response.text());
}

fn streams(http: &mut Http, bucket: &str) -> usize {
    let list = http.request("GET", &format!("{bucket}?list"), &[], "");
    assert_eq!(list.status, 200, "{}", list.text());
    list.text().matches(r#"{"name""#).count()
}

/// Creates streams until one is refused. Returns how many there were.
fn create_until_refused(http: &mut Http, prefix: &str) -> usize {
    for number in 0.. {
        let response = http.request("PUT", &format!("{prefix}-{number}"), &[TEXT], "");
        if response.status != 201 {
            assert_refused(&response, "Bucket-Max-Streams");
            return number;
        }
    }
    unreachable!("the loop ends with a refusal")
}

#[test]
fn clients_create_exactly_as_many_streams_as_the_quota_allows() {
    let server = Server::dev();
    let mut http = server.connect();
    assert_eq!(http.request("PUT", "/limited", &[("Bucket-Max-Streams", "50")], "").status, 201);
    let create_all = |round: usize| -> usize {
        let create = |client: usize| create_until_refused(&mut server.connect(), &format!("/limited/{round}-{client}"));
        thread::scope(|scope| {
            let clients: Vec<_> = (0..THREADS).map(|client| scope.spawn(move || create(client))).collect();
            clients.into_iter().map(|client| client.join().expect("no panic")).sum()
        })
    };
    assert_eq!(create_all(0), 50);
    assert_eq!(streams(&mut http, "/limited"), 50);
    assert!(server.node_metrics().value("ursula_node_refused_quota_total") >= 1.0);

    change(&mut http, "/limited", ("Bucket-Max-Streams", "60"));
    assert_eq!(create_all(1), 10);
    change(&mut http, "/limited", ("Bucket-Max-Streams", "55"));
    let names: Vec<String> = (0..THREADS).map(|client| format!("/limited/0-{client}-0")).collect();
    let deleted = names.iter().filter(|name| http.request("DELETE", name, &[], "").status == 204).count();
    assert_eq!(create_all(2), deleted.saturating_sub(5), "the bucket had 5 streams too many");
    change(&mut http, "/limited", ("Bucket-Max-Streams", "none"));
    assert_eq!(http.request("PUT", "/limited/last", &[TEXT], "").status, 201);
}

#[test]
fn clients_store_exactly_as_many_bytes_as_the_quota_allows() {
    let server = Server::dev();
    let mut http = server.connect();
    assert_eq!(http.request("PUT", "/limited", &[("Bucket-Max-Bytes", "100500")], "").status, 201);
    let path = |client: usize| format!("/limited/{client}");
    let append_all = |client: usize| {
        let mut http = server.connect();
        assert_eq!(http.request("PUT", &path(client), &[TEXT], "").status, 201);
        for number in 0.. {
            let response = http.request("POST", &path(client), &[TEXT], "x".repeat(1000));
            if response.status != 204 {
                assert_refused(&response, "Bucket-Max-Bytes");
                return number;
            }
        }
        unreachable!("the loop ends with a refusal")
    };
    let accepted: usize = thread::scope(|scope| {
        let clients: Vec<_> = (0..THREADS).map(|client| scope.spawn(move || append_all(client))).collect();
        clients.into_iter().map(|client| client.join().expect("no panic")).sum()
    });
    assert_eq!(accepted, 100);
    assert_eq!(http.request("POST", &path(0), &[TEXT], "y".repeat(500)).status, 204, "this still has room");
    assert_refused(&http.request("POST", &path(1), &[TEXT], "z"), "Bucket-Max-Bytes");
    assert_refused(&http.request("PUT", "/limited/new", &[TEXT], "z"), "Bucket-Max-Bytes");
    assert_eq!(http.request("PUT", "/limited/new", &[TEXT], "").status, 201, "an empty stream needs no room");

    let tail = http.request("HEAD", &path(0), &[], "").header("stream-next-offset").expect("a tail").to_owned();
    assert_eq!(http.request("DELETE", &format!("{}?before={tail}", path(0)), &[], "").status, 204);
    assert_eq!(http.request("POST", &path(1), &[TEXT], "z".repeat(500)).status, 204, "the trimmed stream leaves room");
    change(&mut http, "/limited", ("Bucket-Max-Bytes", "10"));
    assert_refused(&http.request("POST", &path(1), &[TEXT], "z"), "Bucket-Max-Bytes");
    assert_eq!(http.request("GET", &path(1), &[], "").status, 200, "what is stored stays");
}

/// Creates streams until one is refused. A request that fails is sent again, as its error allows.
fn create_patiently(http: &mut Http, prefix: &str) {
    let mut number = 0;
    loop {
        let response = http.request("PUT", &format!("{prefix}-{number}"), &[TEXT], "");
        match response.status {
            200 | 201 => number += 1,
            503 | 504 => {}
            _ => return assert_refused(&response, "Bucket-Max-Streams"),
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_quota_is_exact_while_leaders_are_killed() {
    let mut cluster = Cluster::start(Options::default());
    let gateways: Vec<String> = cluster.gateways().into_iter().flatten().map(|at| format!("http://{at}")).collect();
    let mut http = Http::connect(&gateways[0]);
    assert_eq!(http.request("PUT", "/limited", &[("Bucket-Max-Streams", "900")], "").status, 201);
    for round in 0..3 {
        let limit = 300 * (round + 1);
        change(&mut http, "/limited", ("Bucket-Max-Streams", &limit.to_string()));
        let leader = eventually("a leader", || cluster.leader());
        thread::scope(|scope| {
            for (client, gateway) in gateways.iter().cycle().take(4).enumerate() {
                let prefix = format!("/limited/{round}-{client}");
                scope.spawn(move || create_patiently(&mut Http::connect(gateway), &prefix));
            }
            eventually("some streams", || (streams(&mut http, "/limited") > limit - 250).then_some(()));
            cluster.kill(Member::Node(leader));
        });
        assert_eq!(streams(&mut http, "/limited"), limit);
        cluster.start_member(Member::Node(leader));
    }
}

#[test]
#[ignore = "slow"]
fn settings_wait_for_no_node() {
    let mut cluster = Cluster::start(Options { gateways: 1, ..Options::default() });
    let gateway = cluster.gateways()[0].clone().expect("it runs");
    let mut http = Http::connect(&format!("http://{gateway}"));
    assert_eq!(http.request("PUT", "/plain", &[], "").status, 201);
    cluster.kill(Member::Node(3));
    eventually("the change", || {
        (http.request("PATCH", "/plain", &[("Bucket-Max-Streams", "1")], "").status == 200).then_some(())
    });
}
