//! The files of the console, the way to them, and the changes that its pages may make.

use super::*;

const PAGE: (&str, &str) = ("Accept", "text/html,application/xhtml+xml,*/*;q=0.8");

#[test]
fn files_need_no_token_and_keep_their_policy_despite_the_sandbox() {
    let (server, _folder) = guarded("");
    assert!(server.gateway().line_with("Console: ").ends_with(&format!("{}/console/", server.base_url)));
    let page = server.request("GET", "/console/", &[], "");
    assert_eq!(page.body, include_bytes!("../../../../gateway/console/src/index.html"));
    assert_eq!(page.header("content-type"), Some("text/html; charset=utf-8"));
    assert!(page.header("content-security-policy").is_some_and(|policy| policy.starts_with("default-src 'none';")));

    let coding = |accepted| {
        let response = server.request("GET", "/console/", &[("Accept-Encoding", accepted)], "");
        (response.header("content-encoding") == Some("gzip"), response.body.starts_with(&[0x1f, 0x8b]))
    };
    assert_eq!(["br, gzip;q=0.5", "gzip;q=0", "br"].map(coding), [(true, true), (false, false), (false, false)]);
    let known = ("If-None-Match", page.header("etag").expect("a tag"));
    assert_eq!(server.request("GET", "/console/index.html", &[known], "").status, 304);
}

#[test]
fn only_browsers_are_redirected_from_the_root() {
    let server = Server::dev();
    for (path, accept) in [("/", PAGE), ("/console", ("Accept", "*/*"))] {
        let response = server.request("GET", path, &[accept], "");
        assert_eq!((response.status, response.header("location")), (302, Some("console/")), "{path}");
    }
    assert!(server.request("GET", "/", &[("Accept", "*/*")], "").has_code("not_found"));
}

#[test]
fn a_setting_switches_the_console_off() {
    let (server, _folder) = server("console = false");
    for (path, code) in [("/", "not_found"), ("/console", "invalid_name"), ("/console/index.html", "invalid_name")] {
        assert!(server.request("GET", path, &[PAGE], "").has_code(code), "{path}");
    }
}

#[test]
fn own_pages_may_change_streams_only_if_streams_run_in_the_sandbox() {
    let is_refused = |server: &Server, site: Option<&str>| {
        let headers = [("Origin", &*server.base_url)].into_iter().chain(site.map(|site| ("Sec-Fetch-Site", site)));
        server.request("PUT", "/default/s", &headers.collect::<Vec<_>>(), "").has_code("origin_not_allowed")
    };
    assert!(!is_refused(&Server::dev(), Some("same-origin")));
    let listed = "allowed_origins = [\"https://example.com\"]\n";
    let (sandboxed, _folder) = server(&format!("{listed}sandbox_content = true"));
    assert!(!is_refused(&sandboxed, Some("same-origin")));
    // A page of a foreign name that resolves to this server has an `Origin` like its `Host`, but no `Sec-Fetch-Site`.
    assert!([None, Some("same-site"), Some("cross-site")].into_iter().all(|site| is_refused(&sandboxed, site)));
    for settings in ["", "sandbox_content = true\nconsole = false"] {
        assert!(is_refused(&server(&format!("{listed}{settings}")).0, Some("same-origin")), "{settings}");
    }
}
