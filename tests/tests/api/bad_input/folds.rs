//! Folds and states: invalid names, bodies, positions and streams.

use super::row::{NO_CODE, Request, Row, ask, row};
use super::world::{FOLD_STOPPED, FOLDED, FOLDED_BYTES, FOLDS, GONE, MISSING_BUCKET, offset};

pub(crate) fn rows() -> Vec<Row> {
    let mut rows = pushes();
    rows.extend(others());
    rows.extend(states());
    rows.extend(previews());
    rows
}

fn push(name: &str, query: &str) -> Request {
    ask("PUT", format!("{FOLDS}/{name}{query}"))
}

fn pushes() -> Vec<Row> {
    let mut rows = Vec::new();
    let bodies: [(&str, &[u8]); 9] = [
        ("nothing", b""),
        ("an unknown fold", b"average /amount"),
        ("a fold without its key", b"latest by"),
        ("a fold with an invalid pointer", b"sum amount"),
        ("a fold with two values", b"sum /a /b"),
        ("bytes that are neither text nor a module", b"\xff\xfe"),
        ("the beginning of a module", b"\0asm"),
        ("an empty module", b"\0asm\x01\0\0\0"),
        ("a module of another version of WASM", b"\0asm\x02\0\0\0"),
    ];
    for (what, body) in bodies {
        rows.push(row(format!("{what} as a fold"), push("bad", "?prefix=").body(body), 400, "invalid_fold"));
    }
    for name in ["", "a%20b", "a%2Fb", "%C3%A9", &"x".repeat(65)] {
        let request = push(name, "?prefix=").body("count");
        rows.push(row(format!("a fold of the name {name:?}"), request, 400, "invalid_name"));
    }
    let long = format!("?prefix={}", "x".repeat(1025));
    for (what, query) in [("no prefix", ""), ("a damaged prefix", "?prefix=%ff"), ("a long prefix", &long)] {
        rows.push(row(format!("a fold with {what}"), push("bad", query).body("count"), 400, "invalid_query"));
    }
    let elsewhere = ask("PUT", format!("{MISSING_BUCKET}/__ds/folds/bad?prefix=")).body("count");
    rows.extend([
        row("the prefix of another fold", push("bad", "?prefix=sums/").body("count"), 409, "fold_prefix_taken"),
        row("a fold in a missing bucket", elsewhere, 404, "bucket_not_found"),
    ]);
    rows
}

fn others() -> Vec<Row> {
    let mut rows = Vec::new();
    for method in ["GET", "HEAD", "DELETE"] {
        let request = ask(method, format!("{FOLDS}/missing"));
        rows.push(row(format!("{method} of a missing fold"), request, 404, "fold_not_found"));
    }
    for method in ["POST", "PATCH"] {
        let request = ask(method, format!("{FOLDS}/sums")).body("count");
        rows.push(row(format!("{method} of a fold"), request, 405, "method_not_allowed"));
    }
    for method in ["PUT", "POST", "DELETE"] {
        rows.push(row(format!("{method} of all folds"), ask(method, FOLDS), 405, "method_not_allowed"));
        let request = ask(method, state(""));
        rows.push(row(format!("{method} of a state"), request, 405, "method_not_allowed"));
    }
    rows
}

fn state(query: &str) -> String {
    format!("{}{query}", FOLDED.replacen("/bad-folds/", "/bad-folds/__ds/state/", 1))
}

fn previews() -> Vec<Row> {
    let path = state("").replace("/state/", "/preview/");
    let queries = [
        (String::new(), "invalid_query"),
        ("?fold=%ff".to_owned(), "invalid_query"),
        ("?fold=count&live=sse".to_owned(), "invalid_query"),
        ("?fold=count&skip-refused=yes".to_owned(), "invalid_query"),
        ("?fold=count&at=1&offset=-1".to_owned(), "invalid_query"),
        ("?fold=".to_owned(), "invalid_fold"),
        ("?fold=sum+amount".to_owned(), "invalid_fold"),
        ("?fold=%00asm%01%00%00%00".to_owned(), "invalid_fold"),
        (format!("?fold=sum+/{}", "a".repeat(1024)), "invalid_fold"),
        (format!("?fold=count&offset={}", offset(1)), "offset_invalid"),
        (format!("?fold=count&offset={}", offset(FOLDED_BYTES + 1)), "offset_invalid"),
    ];
    let refused =
        |(query, code)| row(format!("a preview with {query:.60}"), ask("GET", format!("{path}{query}")), 400, code);
    let mut rows: Vec<Row> = queries.map(refused).into();
    let missing = ask("GET", "/bad-folds/__ds/preview/missing?fold=count");
    rows.push(row("the preview of a missing stream", missing, 404, "stream_not_found"));
    rows.push(row("a change of a preview", ask("PUT", &path), 405, "method_not_allowed"));
    rows
}

fn states() -> Vec<Row> {
    let get = |query: &str| ask("GET", state(query));
    let mut rows = Vec::new();
    for query in [
        "?offset=",
        "?offset=soon",
        "?at=noon",
        "?at=1&offset=-1",
        "?live=",
        "?live=long-poll",
        "?live=sse&at=1",
        "?live=sse&lastEventId=x",
    ] {
        rows.push(row(format!("a state with {query}"), get(query), 400, "invalid_query"));
    }
    for (what, bytes) in [("within a message", 1), ("beyond the tail", FOLDED_BYTES + 1)] {
        let request = get(&format!("?offset={}", offset(bytes)));
        rows.push(row(format!("a state {what}"), request, 400, "offset_invalid"));
    }
    let of = |stream: &str| ask("GET", format!("/bad-folds/__ds/state/{stream}"));
    let trim_of_all = format!("{FOLD_STOPPED}?before={}", offset(10));
    rows.extend([
        row("the state of a missing stream", of("sums/missing"), 404, "stream_not_found"),
        row("the state of a stream without a fold", of("other"), 404, "state_not_found"),
        row("the state of a stream that the fold does not support", of("sums/text"), 409, "fold_failed"),
        row("the state of a stopped fold", of("sums/stopped"), 409, "state_incomplete"),
        row("a trim after a stopped fold", ask("DELETE", trim_of_all), 409, "state_not_saved"),
        row("the state of a snapshot", of("sums/json/snapshot"), 400, "invalid_name"),
        row("the state of nothing", of(""), 400, "invalid_name"),
        row("the state of a deleted stream", ask("GET", GONE.replace("/bad/", "/__ds/state/bad/")), 410, "stream_gone"),
        row("a state in the short form", ask("GET", format!("{FOLDED}/state")), 200, NO_CODE),
    ]);
    rows
}
