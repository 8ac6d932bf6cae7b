//! CORS headers of responses.

use super::*;

fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
    pairs.iter().map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value))).collect()
}

fn cors(origins: &[&str]) -> Result<Cors, String> {
    Cors::parse(&origins.iter().map(|origin| (*origin).to_owned()).collect::<Vec<_>>())
}

/// `Access-Control-Allow-Origin`, and whether credentials are allowed.
fn allowed(cors: &Cors, origin: &'static str) -> (Option<String>, bool) {
    let mut answer = response::new(status::OK, ()).into_parts().0.headers;
    if let Some(page) = cors.origin(&headers(&[("origin", origin)])) {
        cors.apply(page, &mut answer);
        assert_eq!(answer[VARY], "origin");
    }
    let allowed = answer.get(ACCESS_CONTROL_ALLOW_ORIGIN).map(|value| value.to_str().expect("ASCII").to_owned());
    (allowed, answer.contains_key(ACCESS_CONTROL_ALLOW_CREDENTIALS))
}

#[test]
fn allows_credentials_only_for_listed_origins() {
    let (any, none) = ((Some("*".to_owned()), false), (None, false));
    let itself = |origin: &str| (Some(origin.to_owned()), true);
    assert_eq!(allowed(&Cors::default(), "https://a.com"), any);
    assert_eq!(cors(&["*"]), Ok(Cors::default()));

    let some = cors(&["https://a.com", "https://*.b.com", "http://localhost:*"]).expect("origins");
    for origin in ["https://a.com", "https://x.b.com", "https://x.y.b.com", "http://localhost:5173"] {
        assert_eq!(allowed(&some, origin), itself(origin));
    }
    for origin in ["https://b.com", "http://a.com", "https://a.com:8443", "https://evil.com/.b.com", "null", ""] {
        assert_eq!(allowed(&some, origin), none, "{origin}");
    }
    let both = cors(&["*", "https://a.com"]).expect("origins");
    assert_eq!((allowed(&both, "https://a.com"), allowed(&both, "https://c.com")), (itself("https://a.com"), any));
}

#[test]
fn refuses_invalid_origins() {
    for origin in ["", "a.com", "https://", "https://a.com/", "https://*.*.com", "https://a.com, https://b.com"] {
        assert!(cors(&[origin]).expect_err(origin).contains("https://example.com"), "{origin}");
    }
}

#[test]
fn allows_the_headers_that_a_preflight_lists() {
    let allowed = |list: &'static str| {
        let answer = preflight(&headers(&[("access-control-request-headers", list)]));
        answer.headers()[ACCESS_CONTROL_ALLOW_HEADERS].clone()
    };
    assert_eq!(
        allowed("X-B3-TraceId,  cache-control,x-requested-with"),
        "x-b3-traceid, cache-control, x-requested-with"
    );
    for list in ["", "a b", "x:y", "a,\u{1}"] {
        if let Ok(list) = HeaderValue::from_str(list) {
            let asked = HeaderMap::from_iter([(ACCESS_CONTROL_REQUEST_HEADERS, list)]);
            assert_eq!(preflight(&asked).headers()[ACCESS_CONTROL_ALLOW_HEADERS], ALLOWED_HEADERS);
        }
    }
    let answer = preflight(&HeaderMap::new());
    assert_eq!(answer.headers()[ACCESS_CONTROL_ALLOW_METHODS], "GET, POST, PUT, PATCH, DELETE, HEAD, OPTIONS");
    for name in ["content-type", "if-none-match", "if-match", "last-event-id", "producer-id", "stream-expected-offset"]
    {
        assert!(answer.headers()[ACCESS_CONTROL_ALLOW_HEADERS].to_str().expect("ASCII").contains(name), "{name}");
    }
}
