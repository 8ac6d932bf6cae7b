//! Streams whose records are smaller and larger than the pages of a scan. Each way to read them must agree with one full read: from
//! memory, and after a restore from packs.

use ursula_test_s3::S3;
use ursula_tests::Cluster;

use super::*;
use crate::history::restore::{NEW, OLD, command, connect, options, target};

const TYPES: [&str; 3] = ["application/json", "text/plain", "application/octet-stream"];
const SIZES: [usize; 12] = [1, 9, 4095, 30, 4097, 2, 300_000, 700, 70_000, 3, 270_000, 11];
/// A fork of a fork. The first source is deleted, and the stream in the middle is trimmed.
const STREAMS: [&str; 2] = ["middle", "fork"];

/// Record number `n`. Every third message has the text `needle`.
fn record(content_type: &str, n: usize) -> String {
    let message =
        |n: usize, size| format!("{}{n}{}", "x".repeat(size), if n.is_multiple_of(3) { "needle" } else { "" });
    let size = SIZES[n % SIZES.len()];
    match content_type == TYPES[0] {
        true => json!([message(n, 1), message(n + 1, size), message(n + 2, size / 3)]).to_string(),
        false => message(n, size),
    }
}

fn write(http: &mut Http) {
    for (number, content_type) in TYPES.into_iter().enumerate() {
        let path = |name: &str| format!("/default/{number}/{name}");
        let append = |http: &mut Http, name: &str, records: std::ops::Range<usize>| -> Vec<String> {
            let post = |n| must(http, "POST", &path(name), &[("Content-Type", content_type)], record(content_type, n));
            records.map(post).map(|response| header(&response, "stream-next-offset")).collect()
        };
        must(http, "PUT", &path("source"), &[("Content-Type", content_type)], "");
        let ends = append(http, "source", 0..12);
        let within = [
            ("Stream-Forked-From", &*path("source")),
            ("Stream-Fork-Offset", &ends[9]),
            ("Stream-Fork-Sub-Offset", "2"),
        ];
        must(http, "PUT", &path("middle"), &within, "");
        append(http, "middle", 12..20);
        must(http, "PUT", &path("fork"), &[("Stream-Forked-From", &path("middle"))], "");
        append(http, "fork", 20..25);
        must(http, "DELETE", &path("source"), &[], "");
        must(http, "DELETE", &format!("{}?before={}", path("middle"), ends[2]), &[], "");
        must(
            http,
            "PATCH",
            &format!("/default/__ds/attributes/{number}/fork"),
            &[],
            json!({ "n": number }).to_string(),
        );
    }
}

/// The records of all responses to a query, in their order.
fn pages(http: &mut Http, url: &str, is_backward: bool) -> Vec<Value> {
    let (mut all, mut rest) = (Vec::new(), String::new());
    loop {
        let response = get(http, &format!("{url}&format=records{rest}"));
        let at = if is_backward { 0 } else { all.len() };
        all.splice(at..at, values(&response));
        if !has_more(&response) {
            return all;
        }
        rest = match is_backward {
            true => format!("&before={}", header(&response, "stream-start-offset")),
            false => format!("&offset={}", header(&response, "stream-next-offset")),
        };
    }
}

fn compare(http: &mut Http, path: &str, is_binary: bool) {
    let all = values(&get(http, &format!("{path}?format=records")));
    let text = |record: &Value, field: &str| record[field].as_str().expect("text").to_owned();
    let content = |http: &mut Http, record: &Value| match is_binary {
        true => get(http, &format!("{path}?offset={}&until={}", text(record, "offset"), text(record, "next"))).text(),
        false => text(record, "data"),
    };
    let matches: Vec<Value> = all.iter().filter(|record| content(http, record).contains("needle")).cloned().collect();
    assert!(matches.len() > 3 && all.len() > 2 * matches.len(), "{path}");
    // Not `assert_eq`, which would print megabytes.
    for last in [2, 7, 1000] {
        assert!(pages(http, &format!("{path}?last={last}"), true) == all, "{path}: the last {last}");
        assert!(pages(http, &format!("{path}?last={last}&contains=needle"), true) == matches, "{path}: {last} matches");
    }
    assert!(pages(http, &format!("{path}?limit=2&contains=needle"), false) == matches, "{path}");
    for count in [0, 1, all.len() / 2, all.len() - 1] {
        let until = text(&all[count], "offset");
        for limit in ["", "&limit=3"] {
            assert!(
                pages(http, &format!("{path}?until={until}{limit}"), false) == all[..count],
                "{path} until {until}"
            );
        }
        let time = text(&all[count], "time");
        let earlier = all.iter().take_while(|record| text(record, "time") < time);
        assert!(pages(http, &format!("{path}?until={time}"), false).iter().eq(earlier), "{path} until {time}");
    }
}

/// Compares all streams, and returns the list of them without offsets, which a restore changes.
fn compare_all(http: &mut Http) -> Vec<Value> {
    for (number, name) in (0..TYPES.len()).flat_map(|number| STREAMS.map(|name| (number, name))) {
        compare(http, &format!("/default/{number}/{name}"), number == 2);
    }
    let mut listed =
        values(&get(http, "/default?list&order=recent"))[0]["streams"].as_array().expect("streams").clone();
    for stream in listed.iter_mut().filter_map(Value::as_object_mut) {
        stream.retain(|field, _| !["tail", "earliest", "fork_offset"].contains(&field.as_str()));
    }
    listed
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn scans_attributes_and_times_agree_with_a_full_read_before_and_after_a_restore() {
    let s3 = S3::start();
    let old = Cluster::start(options(&s3, OLD, 1, "3", "200"));
    let mut http = connect(&old, 0);
    write(&mut http);
    let listed = compare_all(&mut http);
    assert_eq!((listed.len(), &listed[0]["name"], &listed[0]["attributes"]), (6, &json!("2/fork"), &json!({ "n": 2 })));
    old.wait_until_offloaded();
    drop(old);

    let new = Cluster::start(options(&s3, NEW, 2, "2", "200"));
    let (restored, report) = command(&s3, &["restore"], &target(&s3, &new, &[]));
    assert!(restored, "{report}");
    assert_eq!(compare_all(&mut connect(&new, 0)), listed);
}

#[test]
fn a_response_ends_at_its_size_and_the_next_one_has_the_rest() {
    let server = Server::dev();
    let (mut http, path) = (server.connect(), "/default/large");
    must(&mut http, "PUT", path, &[TEXT], "");
    for (letter, mib) in [("a", 1), ("b", 5), ("c", 2), ("d", 1), ("e", 2)] {
        must(&mut http, "POST", path, &[TEXT], letter.repeat(mib << 20) + "!");
    }
    let letters =
        |response: &Response| response.text().split_terminator('!').map(|record| &record[..1]).collect::<String>();
    for (query, parameter, continues_at, expected) in [
        ("last=5", "before", "stream-start-offset", ["de", "c", "b", "a"]),
        ("contains=!", "offset", "stream-next-offset", ["a", "b", "cd", "e"]),
    ] {
        let mut rest = String::new();
        for (page, expected) in expected.into_iter().enumerate() {
            let response = get(&mut http, &format!("{path}?{query}{rest}"));
            assert_eq!((letters(&response), has_more(&response)), (expected.to_owned(), page < 3), "{query}");
            rest = format!("&{parameter}={}", header(&response, continues_at));
        }
    }
}
