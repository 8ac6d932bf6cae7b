//! Filters that take much work for few bytes.

use super::*;

#[test]
fn a_budget_counts_work_and_ends_within_an_append() {
    let server = with_settings("scan_bytes_max = 200000\nscan_timeout_ms = 600000");
    let (mut http, numbers) = (server.connect(), json!((0..10_000).collect::<Vec<_>>()));
    must(&mut http, "PUT", "/default/run", &[JSON], numbers.to_string());
    let cheap = get(&mut http, "/default/run?where==9999");
    assert_eq!((values(&cheap), has_more(&cheap)), (vec![json!([9999])], false));
    let costly = "where=!=-1&".repeat(15);
    for (url, parameter, continues_at, wanted) in [
        (format!("/default/run?{costly}where==9999"), "offset", "stream-next-offset", 9999),
        (format!("/default/run?{costly}where==0&last=1"), "before", "stream-start-offset", 0),
        (format!("/default?{costly}where==9999"), "after", "stream-next-page", 9999),
        (format!("/default?{costly}where==0&last=1"), "after", "stream-next-page", 0),
    ] {
        let (mut rest, mut requests) = (String::new(), 1);
        let found = loop {
            let response = get(&mut http, &format!("{url}&format=records{rest}"));
            if let Some(found) = values(&response).pop() {
                break found;
            }
            (rest, requests) = (format!("&{parameter}={}", header(&response, continues_at)), requests + 1);
        };
        assert!(found["data"] == wanted && (3..=8).contains(&requests), "{url}: {found} after {requests}");
    }
}

#[test]
fn live_readers_get_the_matches_of_filters_that_take_many_turns() {
    let server = Server::dev();
    let (mut http, filter) = (server.connect(), format!("{}where=/a=2", "where=/a!=3&".repeat(15)));
    must(&mut http, "PUT", "/default/run", &[JSON], "");
    let one = format!("/default/run?live=sse&offset=-1&format=records&{filter}");
    let many = format!("/default?live=sse&after=start&{filter}");
    let live = [&one, &many].map(|url| Events::open_url(&server, url));
    for (n, last) in [(1, 2), (2, 1), (3, 2)] {
        must(&mut http, "POST", "/default/run", &[JSON], format!(r#"{{"n":{n},"a":[{}{last}]}}"#, "1,".repeat(3000)));
    }
    for mut reader in live.into_iter().chain([&one, &many].map(|url| Events::open_url(&server, url))) {
        assert_eq!([(); 2].map(|()| next(&mut reader, "data")["data"]["n"].clone()), [1, 3]);
    }
}
