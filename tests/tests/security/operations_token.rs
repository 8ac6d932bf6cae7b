//! Operations listeners that require a token.

use std::process::Command;

use ursula_tests::{Http, Response, Server, address_of, run};

const TOKEN: &str = "a-token-for-operators";

fn get(url: &str, page: &str, token: Option<&str>) -> Response {
    let header = token.map(|token| format!("Bearer {token}"));
    let headers: Vec<(&str, &str)> = header.iter().map(|value| ("Authorization", value.as_str())).collect();
    Http::connect(url).request("GET", page, &headers, "")
}

#[test]
fn operations_pages_need_the_token() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = |name: &str| folder.path().join(name).to_str().expect("a path of text").to_owned();
    let file = path("token");
    std::fs::write(&file, format!("{TOKEN}\n")).expect("a file");
    let flags = ["--operations-token-file", &file];
    let server = Server::tiers_with(&flags, &flags);
    for url in [&server.gateway_metrics_url, &server.node_metrics_url] {
        for page in ["/metrics", "/settings", "/process", "/log"] {
            let missing = get(url, page, None);
            assert_eq!(missing.status, 401, "{url} {page}: {}", missing.text());
            assert!(missing.header("www-authenticate").is_some_and(|value| value.starts_with("Bearer")));
            assert_eq!(get(url, page, Some("another-token-for-operators")).status, 401);
            let page = get(url, page, Some(TOKEN));
            assert_eq!(page.status, 200, "{}", page.text());
            assert!(!page.text().contains(TOKEN), "{}", page.text());
        }
        assert_eq!(get(url, "/health", None).status, 200);
        assert_eq!(get(url, "/ready", None).status, 200);
    }

    let (node, out) = (server.node_address.as_deref().expect("a node"), path("report.tar.gz"));
    let metrics = address_of(&server.node_metrics_url).0;
    let bundle = ["debug", "bundle", "--address", node, "--metrics-address", metrics, "--out", &out];
    let with_token = |flags: &[&str]| {
        let output = run("ursula", &[&bundle, flags].concat(), &[]);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let list = Command::new("tar").args(["-tzf", &out]).output().expect("tar runs");
        String::from_utf8_lossy(&list.stdout).contains("/metrics.txt")
    };
    assert_eq!([with_token(&[]), with_token(&flags)], [false, true]);

    std::fs::write(&file, "short").expect("a file");
    for program in ["ursula-gateway", "ursula-storage-node"] {
        let output = run(
            program,
            &[&flags[..], &["--listen", "127.0.0.1:0", "--operations-listen", "127.0.0.1:0"]].concat(),
            &[("URSULA_NODE_IN_MEMORY", "true")],
        );
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains("must have a token of at least 16"), "{error}");
    }
}
