//! One page follows many streams with `EventSource` over HTTPS, each with a token for that stream only, while its other requests
//! are answered. Browsers open only six connections to a server, so this needs HTTP/2.

use std::collections::BTreeMap;
use std::path::Path;

use ursula_tests::{Server, eventually, run};

use super::{browse, chromium};

const STREAMS: usize = 50;
const FOLDER: &str = "/v1/stream/many/";

/// Reports when all streams are open and other requests were answered, and again when each stream has the text `onetwo`.
const SCRIPT: &str = r#"<!doctype html><script>
const tokens = TOKENS
const url = (stream, query = "") => `${stream}?access_token=${tokens[stream]}&${query}`
const numbers = [...Array(STREAMS).keys()]
const texts = numbers.map(() => "")
const report = (body) => fetch(url("reports"), { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) })

const follow = (number) => new Promise((opened) => {
  const source = new EventSource(url(number, "offset=-1&live=sse"))
  source.onopen = opened
  source.addEventListener("data", (event) => {
    texts[number] += event.data
    if (texts.every((text) => text === "onetwo")) report({ texts })
  })
})

Promise.all(numbers.map(follow)).then(async () => {
  const answers = await Promise.all(numbers.map((number) => fetch(url(number)).then((answer) => answer.text())))
  const protocols = new Set(performance.getEntriesByType("resource").map((entry) => entry.nextHopProtocol))
  report({ answers, protocols: [...protocols] })
})
</script>"#;

/// Creates a token for one stream, or for all of them.
fn token(key: &Path, stream: Option<&str>, permissions: &str) -> String {
    let key = format!("{}.pem", key.display());
    let mut args = vec!["token", "create", "--key", &key, "--allow", permissions];
    let name = stream.map(|stream| format!("many/{stream}"));
    args.extend(name.iter().flat_map(|name| ["--stream", name.as_str()]));
    let output = run("ursula", &args, &[]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text").trim().to_owned()
}

#[test]
#[ignore = "needs a browser"]
fn a_page_follows_many_streams_and_sends_other_requests() {
    let Some(chromium) = chromium() else {
        println!("left out: there is no Chromium on PATH");
        return;
    };
    let folder = tempfile::tempdir().expect("a folder");
    let key = folder.path().join("backend");
    assert!(run("ursula", &["token".as_ref(), "key".as_ref(), key.as_os_str()], &[]).status.success());
    let keys = format!("{}.json", key.display());
    // A page in the sandbox has another origin, so the browser would not tell it the protocol of its requests.
    let config = folder.path().join("dev.toml");
    std::fs::write(&config, "[gateway]\nsandbox_content = false\n").expect("a file");
    let server = Server::dev_with(&["--tls", "--token-keys", &keys, "--config", config.to_str().expect("text")]);
    let everything = format!("Bearer {}", token(&key, None, "create,append,read"));
    let mut http = server.connect();
    let mut send = |method: &str, stream: &str, kind: &str, body: &str| {
        let answer = http.request(
            method,
            &format!("{FOLDER}{stream}"),
            &[("Content-Type", kind), ("Authorization", &everything)],
            body,
        );
        assert!((200..300).contains(&answer.status), "{method} {stream}: {}", answer.text());
        answer.text()
    };
    let numbers: Vec<String> = (0..STREAMS).map(|number| number.to_string()).collect();
    let mut tokens: BTreeMap<&str, String> =
        numbers.iter().map(|number| (number.as_str(), token(&key, Some(number), "read"))).collect();
    tokens.insert("reports", token(&key, Some("reports"), "append"));
    let tokens = serde_json::to_string(&tokens).expect("JSON");
    send("PUT", "page", "text/html", &SCRIPT.replace("STREAMS", &STREAMS.to_string()).replace("TOKENS", &tokens));
    send("PUT", "reports", "application/json", "");
    numbers.iter().for_each(|number| drop(send("PUT", number, "text/plain", "one")));

    // The certificate is valid, but its authority is unknown to the browser.
    let (_profile, browser) = browse(
        &chromium,
        &["--ignore-certificate-errors"],
        &format!("{}{FOLDER}page?access_token={}", server.base_url, token(&key, Some("page"), "read")),
    );
    let mut report = |place: usize| {
        eventually("a report of the page", || {
            assert!(browser.try_wait().is_none(), "{}", browser.output());
            let reports: serde_json::Value = serde_json::from_str(&send("GET", "reports", "", "")).expect("JSON");
            reports.get(place).cloned()
        })
    };
    let expected = serde_json::json!({ "answers": vec!["one"; STREAMS], "protocols": ["h2"] });
    assert_eq!(report(0), expected, "while all streams are open");
    let mut writer = server.connect();
    for number in &numbers {
        let headers = [("Content-Type", "text/plain"), ("Authorization", &everything)];
        let answer = writer.request("POST", &format!("{FOLDER}{number}"), &headers, "two");
        assert_eq!(answer.status, 204, "{}", answer.text());
    }
    assert_eq!(report(1), serde_json::json!({ "texts": vec!["onetwo"; STREAMS] }));
    browser.kill();
}
