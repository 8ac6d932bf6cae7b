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

#[test]
fn a_server_without_tokens_allows_only_local_pages_and_its_own() {
    let cors = Cors::local();
    let may_change = |origin| {
        let page = cors.origin(&headers(&[("origin", origin), ("host", "10.0.0.7:4437")])).expect("an origin");
        cors.check(&Method::POST, &page).is_ok()
    };

    for origin in ["http://localhost:5173", "https://app.localhost", "http://127.0.0.1:8000", "http://[::1]:3000"] {
        assert_eq!((allowed(&cors, origin).0.as_deref(), may_change(origin)), (Some(origin), true));
    }
    for origin in ["https://example.com", "http://localhost.example.com", "http://10.0.0.7:8000", "null"] {
        assert_eq!((allowed(&cors, origin).0, may_change(origin)), (None, false), "{origin}");
    }
    assert!(may_change("http://10.0.0.7:4437"));
}

#[test]
fn only_local_pages_embed_the_streams_of_a_server_without_tokens() {
    let policy = |request: &[(&'static str, &'static str)]| {
        let (cors, mut answer) = (Cors::local(), response::new(status::OK, ()).into_parts().0.headers);
        cors.apply(cors.origin(&headers(request)).expect("an origin"), &mut answer);
        answer[CROSS_ORIGIN_RESOURCE_POLICY].clone()
    };
    let cross_site = ("sec-fetch-site", "cross-site");

    assert_eq!(policy(&[cross_site]), "same-origin");
    assert_eq!(policy(&[cross_site, ("referer", "https://example.com/")]), "same-origin");
    assert_eq!(policy(&[cross_site, ("referer", "http://localhost:5173/")]), "cross-origin");
}

#[test]
fn accepts_addresses_and_listed_hosts() {
    let hosts = AllowedHosts::parse(&["Streams".to_owned(), "*.example.com".to_owned()]).expect("hosts");
    let accepts = |uri: &str, host| hosts.check(&uri.parse().expect("a URI"), &headers(&[("host", host)])).is_ok();

    for host in ["10.0.0.7:4437", "[fd00::7]", "localhost:4437", "streams:80", "A.b.example.com."] {
        assert!(accepts("/default/s", host), "{host}");
    }
    for host in ["example.com", "myexample.com", "streams.example.org", "localhost.example.org:4437"] {
        assert!(!accepts("/default/s", host) && accepts("/ready", host), "{host}");
    }
    let of_http2 = "http://example.org/default/s".parse().expect("a URI");
    assert!(hosts.check(&of_http2, &HeaderMap::new()).is_err());

    for entry in ["", "streams:4437", "http://streams", "a.*.com"] {
        assert!(AllowedHosts::parse(&[entry.to_owned()]).is_err(), "{entry}");
    }
}
