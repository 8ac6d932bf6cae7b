//! Reads: offsets, live modes, cursors, `Last-Event-ID` and listings.

use super::row::{NO_CODE, Request, Row, ask, row};
use super::world::{BUCKET, CLOSED, ELSEWHERE, EXPIRED, GONE, MISSING, MISSING_BUCKET, TEXT, TEXT_BYTES, offset};

pub(crate) fn rows() -> Vec<Row> {
    let mut rows = Vec::new();
    rows.extend(OFFSETS.map(|(what, text)| row(what, read(&format!("offset={text}")), 400, "invalid_query")));
    rows.extend(REPEATED.map(|query| row(format!("repeated: {query}"), read(query), 400, "invalid_query")));
    rows.extend(TIMES.map(|(what, query)| row(what, read(query), 400, "invalid_query")));
    rows.extend(LIVE.map(|(what, query)| row(what, read(query), 400, "invalid_query")));
    rows.extend(
        IGNORED.map(|(what, path, query, status)| row(what, ask("GET", format!("{path}?{query}")), status, NO_CODE)),
    );
    rows.extend(LAST_EVENT_IDS.map(|(what, line)| row(what, events().with(line), 400, "invalid_header")));
    rows.extend(
        LISTINGS.map(|(what, query)| row(what, ask("GET", format!("{BUCKET}?list&{query}")), 400, "invalid_query")),
    );
    rows.extend(NOT_THERE.map(|(what, method, path, status, code)| row(what, ask(method, path), status, code)));
    rows.extend([
        row("Last-Event-ID twice", events().with("Last-Event-ID: 0").with("Last-Event-ID: 0"), 400, "repeated_header"),
        row("a range beyond the end", ask("GET", CLOSED).with("Range: bytes=999-"), 416, "range_not_satisfiable"),
        row("Last-Event-ID in Latin-1", events().with(b"Last-Event-ID: \xe9"), 400, "invalid_header"),
        row(
            "an offset beyond the tail is read as the tail",
            read(&format!("offset={}", offset(TEXT_BYTES + 1))),
            200,
            NO_CODE,
        )
        .telling("stream-next-offset", offset(TEXT_BYTES)),
        row("an offset of another stream", read(&format!("offset={ELSEWHERE}")), 410, "offset_gone")
            .telling("stream-earliest-offset", offset(0)),
        row(
            "Last-Event-ID of another stream",
            events().with(format!("Last-Event-ID: {ELSEWHERE}")),
            410,
            "offset_gone",
        ),
        row(
            "a long poll on a missing stream",
            ask("GET", format!("{MISSING}?offset=-1&live=long-poll")),
            404,
            "stream_not_found",
        ),
        row("events of a missing stream", ask("GET", format!("{MISSING}?offset=-1&live=sse")), 404, "stream_not_found"),
        row("events of a deleted stream", ask("GET", format!("{GONE}?offset=-1&live=sse")), 410, "stream_gone"),
        row(
            "a bad offset is reported before a missing stream",
            ask("GET", format!("{MISSING}?offset=bad")),
            400,
            "invalid_query",
        ),
    ]);
    rows
}

fn read(query: &str) -> Request {
    ask("GET", format!("{TEXT}?{query}"))
}

fn events() -> Request {
    read("offset=-1&live=sse")
}

const OFFSETS: [(&str, &str); 20] = [
    ("no offset", ""),
    ("an offset of one digit", "0"),
    ("an offset below -1", "-2"),
    ("NOW in capitals", "NOW"),
    ("a word", "latest"),
    ("an offset that is too short", "0000000000000000_000000000000000"),
    ("an offset that is too long", "0000000000000000_00000000000000000"),
    ("an offset without its middle", "000000000000000000000000000000000"),
    ("an offset with another middle", "0000000000000000-0000000000000000"),
    ("an offset with a number too large", "0000000000001844_0000000000000000"),
    ("a hexadecimal offset", "0000000000000000_000000000000000a"),
    ("a negative offset", "0000000000000000_-000000000000001"),
    ("an offset with a plus, which is a space", "0000000000000000_+000000000000001"),
    ("an offset with spaces around", "%200000000000000000_0000000000000000%20"),
    ("two offsets with a comma", "-1,-1"),
    ("an offset with a slash", "../0000000000000000_0000000000000000"),
    ("an offset with a NUL", "-1%00"),
    ("an offset with carriage return and line feed", "-1%0D%0A"),
    (
        "an offset in digits beyond ASCII",
        "%D9%A0%D9%A0%D9%A0%D9%A0%D9%A0%D9%A0%D9%A0%D9%A0_%D9%A0%D9%A0%D9%A0%D9%A0%D9%A0%D9%A0%D9%A0%D9%A0",
    ),
    ("an offset that cannot be decoded", "%FF%"),
];

const REPEATED: [&str; 5] = [
    "offset=-1&offset=-1",
    "offset=now&offset=-1",
    "offset=-1&live=sse&offset=-1",
    "limit=1&limit=1",
    "offset=-1&live=sse&limit=1&limit=2",
];

const TIMES: [(&str, &str); 12] = [
    ("no time", "at="),
    ("a word as a time", "at=yesterday"),
    ("a time of day without a date", "at=14:32"),
    ("a date without a time", "at=2025-12-22"),
    ("a time without a zone", "at=2025-12-22T12:00:00"),
    ("a month that does not exist", "at=2025-13-22T12:00:00Z"),
    ("a negative time", "at=-1"),
    ("a time with a fraction of a millisecond", "at=1766404800000.5"),
    ("a time in seconds", "at=1766404800"),
    ("a time beyond all numbers", "at=99999999999999999999999999"),
    ("a time and an offset", "at=1766404800000&offset=-1"),
    ("a time that cannot be decoded", "at=%FF%"),
];

const LIVE: [(&str, &str); 16] = [
    ("a long poll without an offset", "live=long-poll"),
    ("events without an offset", "live=sse"),
    ("a long poll with an empty offset", "live=long-poll&offset="),
    ("events with a bad offset", "live=sse&offset=0"),
    ("an unknown live mode", "offset=-1&live=websocket"),
    ("an empty live mode", "offset=-1&live="),
    ("a live mode in capitals", "offset=-1&live=SSE"),
    ("a read with limit 0", "offset=-1&limit=0"),
    ("a read whose limit is no number", "offset=-1&limit=x"),
    ("a read whose limit has a sign", "offset=-1&live=sse&limit=-1"),
    ("a read whose limit is beyond all numbers", "offset=-1&live=long-poll&limit=18446744073709551616"),
    ("a read with an empty limit", "offset=-1&format=records&limit="),
    ("an unknown format", "offset=-1&format=json"),
    ("an empty format", "offset=-1&format="),
    ("a format in capitals", "offset=-1&live=sse&format=Records"),
    ("a last event that is invalid", "offset=-1&live=sse&lastEventId=latest"),
];

/// Parameters without a meaning here. The reference server ignores them too.
const IGNORED: [(&str, &str, &str, u16); 5] = [
    ("an unknown parameter", TEXT, "offset=-1&colour=x&%FF", 200),
    ("a cursor that is not a number", CLOSED, "offset=now&live=long-poll&cursor=x", 204),
    ("a negative cursor", CLOSED, "offset=now&live=long-poll&cursor=-1", 204),
    ("an empty cursor", CLOSED, "offset=now&live=long-poll&cursor=", 204),
    ("a cursor beyond all numbers", CLOSED, "offset=now&live=long-poll&cursor=99999999999999999999999999", 204),
];

const LAST_EVENT_IDS: [(&str, &str); 4] = [
    ("Last-Event-ID: a word", "Last-Event-ID: latest"),
    ("Last-Event-ID: -1", "Last-Event-ID: -1"),
    ("Last-Event-ID: a number", "Last-Event-ID: 42"),
    ("Last-Event-ID: a number too large", "Last-Event-ID: 0000000000001844_0000000000000000"),
];

const LISTINGS: [(&str, &str); 11] = [
    ("a limit of 0", "limit=0"),
    ("a limit of 00", "limit=00"),
    ("a negative limit", "limit=-1"),
    ("a limit with a sign", "limit=%2B1"),
    ("an empty limit", "limit="),
    ("a limit that is not a number", "limit=all"),
    ("a limit with a fraction", "limit=1.5"),
    ("a limit beyond all numbers", "limit=99999999999999999999999999"),
    // With replacement characters, these would skip or hide names.
    ("a prefix that is not UTF-8", "prefix=%FF"),
    ("a place to go on from that is not UTF-8", "after=held%FF"),
    ("a place to go on from with half an encoding", "after=held%2"),
];

const NOT_THERE: [(&str, &str, &str, u16, &str); 16] = [
    ("GET a missing stream", "GET", MISSING, 404, "stream_not_found"),
    ("HEAD a missing stream", "HEAD", MISSING, 404, "stream_not_found"),
    ("DELETE a missing stream", "DELETE", MISSING, 404, "stream_not_found"),
    ("names are case sensitive", "GET", "/v1/stream/bad/TEXT", 404, "stream_not_found"),
    ("a stream of another bucket", "GET", "/bad-spare/held", 404, "stream_not_found"),
    ("GET in a missing bucket", "GET", "/bad-missing/text", 404, "bucket_not_found"),
    ("HEAD in a missing bucket", "HEAD", "/bad-missing/text", 404, "bucket_not_found"),
    ("DELETE in a missing bucket", "DELETE", "/bad-missing/text", 404, "bucket_not_found"),
    ("describe a missing bucket", "GET", MISSING_BUCKET, 404, "bucket_not_found"),
    ("HEAD of a missing bucket", "HEAD", MISSING_BUCKET, 404, "bucket_not_found"),
    ("list a missing bucket", "GET", "/bad-missing?list", 404, "bucket_not_found"),
    ("GET what has expired", "GET", EXPIRED, 404, "stream_not_found"),
    ("DELETE what has expired", "DELETE", EXPIRED, 404, "stream_not_found"),
    ("GET a deleted stream", "GET", GONE, 410, "stream_gone"),
    ("HEAD of a deleted stream", "HEAD", GONE, 410, "stream_gone"),
    ("DELETE a deleted stream", "DELETE", GONE, 410, "stream_gone"),
];
