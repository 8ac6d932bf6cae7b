//! Every pair of a route and a parameter. A parameter counts as honoured if it changes what the request is parsed to.

use http::{HeaderMap, HeaderValue, Method};

use super::*;
use crate::headers::{BUCKET_PUBLIC, CONTENT_TYPE};
use crate::{PARAMETERS, ROUTES, parse};

const OFFSET: &str = "0000000000000000_0000000000000004";

/// Routes that ignore what they do not take.
const IGNORING: [&str; 5] = ["/{bucket}/{stream}", "/v1/stream/{stream}", "/health", "/ready", "/console/{file}"];

/// The queries that a route needs, or that make it another kind of request. All others have none.
const FORMS: [(&str, &str, &[&str]); 11] = [
    ("POST", "/{bucket}", &["live=sse"]),
    ("GET", "/{bucket}", &["", "list", "list&order=recent", "contains=x", "where=/x", "live=sse"]),
    ("DELETE", "/{bucket}/{stream}", &["before=0000000000000000_0000000000000009"]),
    ("GET HEAD", "/{bucket}/{stream}/snapshot", &["", "list", "at=9"]),
    ("PUT", "/{bucket}/__ds/folds/{fold}", &["prefix=x", "opt-in=true"]),
    ("GET HEAD", "/{bucket}/__ds/state/{stream}", &["", "live=sse"]),
    ("GET HEAD", "/{bucket}/__ds/preview/{stream}", &["fold=merge"]),
    ("GET HEAD POST", "/{bucket}/__ds/erasures", &["stream=x", "prefix=x/", "all=true", "matching=true&where=/x"]),
    ("GET HEAD POST", "/{bucket}/__ds/retention", &["stream=x&ttl=1", "prefix=x/&max-age=1", "all=true&max-bytes=1"]),
    ("GET HEAD", "/{bucket}/__ds/deleted", &["", "prefix=x"]),
    ("PUT POST DELETE", "/{bucket}/__ds/timers/{stream}", &["id=x", "id=x&key=y"]),
];

/// Values that are valid somewhere, and no default. One of them must have an effect, unless all are refused.
fn values(name: &str) -> &'static [&'static str] {
    match name {
        "after" => &["a", "7:a"],
        "all" | "attributes" | "forks" | "ignore-case" | "lose-state" | "open-ended" | "opt-in" | "partial"
        | "patch" | "pending_only" | "skip-refused" => &["true"],
        "as" | "contains" | "key" | "missing" | "prefix" | "stream" | "within" => &["wait"],
        "at" | "cursor" | "id" | "last" | "limit" | "until" | "wait" => &["7"],
        "before" => &[OFFSET, "7"],
        "confirm" | "matching" | "usage" => &["true"],
        "bucket" => &["shop"],
        "max-age" | "max-bytes" | "ttl" => &["7"],
        "expires-at" => &["2030-01-31T12:00:00Z"],
        "offset" => &[OFFSET],
        "data" => &["false"],
        "delimiter" => &["/"],
        "fold" => &["count"],
        "format" => &["json", "records"],
        "heartbeat" => &["idle"],
        "lastEventId" => &["end"],
        "list" => &[""],
        "live" => &["sse", "long-poll"],
        "order" => &["recent", "lines"],
        "bytes" => &["raw"],
        "join" => &["none"],
        "having" | "where" => &["/a"],
        _ => panic!("{name} has no values"),
    }
}

fn ask(method: &str, path: &str, query: &str) -> Result<Request, ProtocolError> {
    let names = [
        ("{bucket}", "shop"),
        ("{offset}", OFFSET),
        ("{erasure}", "00000001-5"),
        ("{file}", "index.html"),
        ("{signal}", "logs"),
    ];
    let path =
        names.iter().fold(path.to_owned(), |path, (name, value)| path.replace(name, value)).replace(['{', '}'], "");
    let headers = [(BUCKET_PUBLIC, "true"), (CONTENT_TYPE, "application/json")];
    let headers = HeaderMap::from_iter(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    let method = Method::from_bytes(method.as_bytes()).expect("a method");
    parse(&method, &format!("{path}?{query}").parse().expect("a URI"), &headers)
}

/// Whether a parameter asks for what the request does anyway.
fn is_implied(plain: &Request, form: &str, pair: &str) -> bool {
    let is_live = form == "live=sse";
    let has_records = matches!(plain, Request::Search(_) | Request::Follow(_));
    let is_repeated = form.split('&').any(|given| given == pair.trim_end_matches('='));
    // A cursor only makes a URL differ from the one before, and `open-ended` and `lose-state` only lift a refusal.
    let is_erasure = matches!(plain, Request::Erase(_) | Request::PreviewErasure(_));
    let is_retention = matches!(plain, Request::ChangeRetention(_) | Request::PreviewRetention(_));
    is_repeated
        || ((is_erasure || is_retention) && pair == "open-ended=true")
        || (matches!(plain, Request::Trim(..)) && pair == "lose-state=true")
        || (is_live && pair == "cursor=7")
        || (has_records && pair == "format=records")
}

#[test]
fn each_parameter_is_honoured_or_refused_on_our_routes() {
    let (mut honoured, mut ignored) = (0, Vec::new());
    for (path, methods) in ROUTES {
        for method in methods.split(", ").filter(|method| *method != "OPTIONS") {
            let forms = FORMS.iter().find(|(methods, of, _)| methods.contains(method) && *of == path);
            let others: &[&str] = if IGNORING.contains(&path) { &[] } else { &[""] };
            for form in forms.map_or(others, |(.., forms)| forms) {
                let plain = ask(method, path, form).unwrap_or_else(|error| panic!("{method} {path}?{form}: {error}"));
                assert_eq!(ask(method, path, &format!("{form}&access_token=a")), Ok(plain.clone()));
                let removes_data = method == "DELETE" || path.ends_with("/erasures") || path.ends_with("/retention");
                let expected = (!removes_data).then(|| plain.clone());
                assert_eq!(ask(method, path, &format!("{form}&colour=red")).ok(), expected);
                let takes_key = form.starts_with("id=");
                if !takes_key {
                    assert_eq!(ask(method, path, &format!("{form}&key=of-a-proxy")).ok(), expected);
                }
                let names =
                    PARAMETERS.into_iter().filter(|name| *name != ACCESS_TOKEN && (takes_key || *name != TIMER_KEY));
                for pair in names.flat_map(|name| values(name).iter().map(move |value| format!("{name}={value}"))) {
                    // In both orders, so that neither of two values is lost.
                    for query in [format!("{form}&{pair}"), format!("{pair}&{form}")] {
                        match ask(method, path, &query) {
                            Err(ProtocolError::InvalidQuery { .. }) => {}
                            Err(error) => panic!("{method} {path}?{query}: {error}"),
                            Ok(request) if request != plain => honoured += 1,
                            Ok(_) if is_implied(&plain, form, &pair) => {}
                            Ok(_) => ignored.push(format!("{method} {path}?{query}")),
                        }
                    }
                }
            }
        }
    }
    assert_eq!(ignored, [""; 0]);
    assert!(honoured > 200, "only {honoured} are honoured");
}

#[test]
fn streams_and_probes_ignore_what_they_do_not_take() {
    for (path, methods) in ROUTES.into_iter().filter(|(path, _)| IGNORING.contains(path)) {
        for method in methods.split(", ").filter(|method| *method != "DELETE") {
            let plain = ask(method, path, "").expect(path);
            assert_eq!(ask(method, path, "colour=red&id=7&prefix=a&stream=b&offset=-1"), Ok(plain), "{method} {path}");
        }
    }
}

#[test]
fn a_mistyped_trim_does_not_delete_the_stream() {
    for path in ["/shop/a", "/v1/stream/a"] {
        assert!(matches!(ask("DELETE", path, "access_token=a&"), Ok(Request::Delete(_))));

        let known = PARAMETERS.into_iter().filter(|name| ![ACCESS_TOKEN, "before"].contains(name));
        for name in known.chain(["befor", "Before", "before%20", "to", ""]) {
            let refusal = ask("DELETE", path, &format!("{name}={OFFSET}")).expect_err(name).to_string();
            assert!(refusal.contains("removes the whole stream") && refusal.contains("before"), "{refusal}");
        }
        assert!(ask("DELETE", path, OFFSET).is_err());
    }
}

#[test]
fn a_refusal_names_the_parameter_and_what_applies_instead() {
    for (method, path, query, words) in [
        (
            "GET",
            "/shop/__ds/deleted",
            "where=/user=ada",
            "where does not apply to this request, which takes only prefix, after, limit",
        ),
        ("GET", "/shop", "list&prefix=a&prefix=b", "prefix must be given only once"),
        ("DELETE", "/shop/a", &format!("until={OFFSET}"), "until does not apply to DELETE"),
    ] {
        let refusal = ask(method, path, query).expect_err(query).to_string();
        assert!(refusal.contains(words), "{refusal}");
    }
}
