//! `Range` on closed streams.

use ursula_tests::{Http, Response, Server};

const CLOSED: (&str, &str) = ("Stream-Closed", "true");

fn part(http: &mut Http, path: &str, range: &str) -> Response {
    http.request("GET", path, &[("Range", range), ("Accept-Encoding", "identity")], "")
}

#[test]
fn ranges_cross_records_pages_and_the_beginning_of_a_trimmed_fork() {
    let server = Server::dev();
    let mut http = server.connect();

    for kind in ["video/mp4", "text/plain"] {
        let (source, fork) = (format!("/default/{kind}/source"), format!("/default/{kind}/fork"));
        let headers = [("Content-Type", kind)];
        let records =
            [7, 3, 70_000, 1, 5_000_000, 20].map(|bytes| Vec::from_iter((0..bytes).map(|at| (at % 251) as u8)));

        let trimmed = http.request("PUT", &source, &headers, &records[0]);
        records[1..3].iter().for_each(|record| assert_eq!(http.request("POST", &source, &headers, record).status, 204));
        assert_eq!(http.request("PUT", &fork, &[("Stream-Forked-From", &source)], "").status, 201);
        records[3..].iter().for_each(|record| assert_eq!(http.request("POST", &fork, &headers, record).status, 204));

        let before = trimmed.header("stream-next-offset").expect("an offset");
        assert_eq!(http.request("DELETE", &format!("{fork}?before={before}"), &[], "").status, 204);
        assert_eq!(http.request("POST", &fork, &[CLOSED], "").status, 204);

        let content = records[1..].concat();
        let places = [0, 2, 3, 70_002, 70_003, 70_004, 4_500_000, content.len() - 21, content.len() - 1];
        let neighbours = places.iter().copied().zip(places[1..].iter().copied());
        for (first, last) in neighbours.chain([(0, 0), (2, content.len() - 2)]) {
            let response = part(&mut http, &fork, &format!("bytes={first}-{last}"));
            assert_eq!(response.status, 206);
            assert_eq!(response.header("content-range"), Some(&*format!("bytes {first}-{last}/{}", content.len())));
            assert!(response.body == content[first..=last], "{kind} from {first} to {last}");
        }
    }
}

#[test]
fn only_one_range_of_a_closed_file_is_served() {
    let server = Server::dev();
    let mut http = server.connect();
    http.request("PUT", "/default/file", &[CLOSED], "hello");
    http.request("PUT", "/default/open", &[], "hello");
    http.request("PUT", "/default/json", &[CLOSED, ("Content-Type", "application/json")], "1");

    for (name, range, status, body) in [
        ("file", "bytes=3-", 206, "lo"),
        ("file", "bytes=-2", 206, "lo"),
        ("file", "bytes=-9", 206, "hello"),
        ("file?offset=-1", "bytes=1-99", 206, "ello"),
        ("file", "bytes=0-0,2-2", 200, "hello"),
        ("file", "bytes=3-1", 200, "hello"),
        ("file", "lines=1-2", 200, "hello"),
        ("file?limit=9", "bytes=3-", 200, "hello"),
        ("open", "bytes=3-", 200, "hello"),
        ("json", "bytes=1-", 200, "[1]"),
    ] {
        let response = part(&mut http, &format!("/default/{name}"), range);
        assert_eq!((response.status, &*response.text()), (status, body), "{name} {range}");
    }

    let beyond = part(&mut http, "/default/file", "bytes=5-");
    assert!(beyond.status == 416 && beyond.has_code("range_not_satisfiable"));
    assert_eq!(beyond.header("content-range"), Some("bytes */5"));
}

#[test]
fn a_download_continues_only_with_the_same_file() {
    let server = Server::dev();
    let mut http = server.connect();
    http.request("PUT", "/default/file", &[CLOSED], "hello");

    let whole = http.request("GET", "/default/file", &[], "");
    assert_eq!(whole.header("accept-ranges"), Some("bytes"));
    let rest = [("Range", "bytes=3-"), ("If-Range", whole.header("etag").expect("a tag"))];
    assert_eq!(http.request("GET", "/default/file", &rest, "").text(), "lo");

    http.request("DELETE", "/default/file", &[], "");
    http.request("PUT", "/default/file", &[CLOSED], "other");
    assert_eq!(http.request("GET", "/default/file", &rest, "").text(), "other");
}
