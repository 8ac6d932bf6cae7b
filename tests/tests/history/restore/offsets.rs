//! Offsets of the old cluster in requests to the new one, after a restore that lost records.

use super::*;

const STREAM: &str = "/v1/stream/orders";

/// Appends messages in one record, and returns the tail.
fn append(http: &mut Http, body: &str) -> String {
    http.request("POST", STREAM, &[JSON], body).header("stream-next-offset").expect("a tail").to_owned()
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn offsets_of_restored_records_work_and_those_of_lost_ones_are_refused() {
    let s3 = S3::start();
    let old = start_lazy(&s3, 1, "1");
    let mut http = connect(&old, 0);
    assert_eq!(http.request("PUT", STREAM, &[JSON], "").status, 201);
    let (first, kept) = (append(&mut http, "1"), append(&mut http, "[2,3]"));
    let page = http.request("GET", &format!("{STREAM}?offset={first}&limit=1"), &[], "");
    let inside = page.header("stream-next-offset").expect("the offset of 3").to_owned();
    eventually("an offload", || old.command(&["stop-writes"], 1).ok());
    old.command(&["resume-writes"], 1).expect("writes resume");
    let lost = append(&mut http, "4");
    drop(old);

    let new = start(&s3, NEW, 2, "2");
    let (restored, report) = command(&s3, &["restore"], &target(&s3, &new, &[]));
    assert!(restored, "{report}");
    let mut http = connect(&new, 0);
    let mut append_at = |offset: &str, body| {
        let response = http.request("POST", STREAM, &[JSON, ("Stream-Expected-Offset", offset)], body);
        (response.status, response.header("stream-next-offset").expect("a tail").to_owned())
    };
    let (status, tail) = append_at(&kept, "5");
    assert!(status == 204 && tail > lost, "{status}: offsets still rise, {tail} after {lost}");
    assert_eq!(append_at(&lost, "6"), (409, tail.clone()), "although as many bytes are before it");
    assert_eq!(append_at(&tail, "6").0, 204);

    for (offset, messages) in [(&first, "[2,3,5,6]"), (&inside, "[3,5,6]"), (&kept, "[5,6]")] {
        assert_eq!(http.request("GET", &format!("{STREAM}?offset={offset}"), &[], "").text(), messages);
        // A long poll returns one page, which ends where the restored packs do.
        let page = http.request("GET", &format!("{STREAM}?offset={offset}&live=long-poll"), &[], "").text();
        assert!(page.len() > 2 && messages.starts_with(page.trim_end_matches(']')), "{page}");
    }
    for live in ["", "&live=long-poll", "&live=sse"] {
        assert_eq!(http.request("GET", &format!("{STREAM}?offset={lost}{live}"), &[], "").status, 410, "{live}");
    }
    let mut fork = |offset: &str| {
        let headers = [("Stream-Forked-From", STREAM), ("Stream-Fork-Offset", offset)];
        http.request("PUT", "/v1/stream/fork", &headers, "").status
    };
    assert_eq!([fork(&lost), fork(&inside), fork(&inside)], [400, 201, 200]);
    assert_eq!(http.request("GET", &format!("/v1/stream/fork?offset={first}"), &[], "").text(), "[2]");
    let mut snapshot =
        |method, offset: &str, body| http.request(method, &format!("{STREAM}/snapshot/{offset}"), &[TEXT], body).status;
    assert_eq!([snapshot("PUT", &lost, "state"), snapshot("PUT", &kept, "state")], [410, 201]);
    assert_eq!([snapshot("GET", &lost, ""), snapshot("GET", &kept, "")], [404, 200]);
    let mut trim = |offset: &str| http.request("DELETE", &format!("{STREAM}?before={offset}"), &[], "").status;
    assert_eq!([trim(&lost), trim(&first)], [410, 204]);
    assert_eq!(http.request("GET", STREAM, &[], "").text(), "[2,3,5,6]");
}
