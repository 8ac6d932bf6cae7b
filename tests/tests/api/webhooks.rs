//! Webhooks of whole servers. Each test runs in a network namespace that has only loopback, so that no fault of the server can
//! reach another machine.

use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::mpsc::{Receiver as Incoming, channel};
use std::thread;

use aws_lc_rs::signature::{ED25519, UnparsedPublicKey};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};
use tempfile::TempDir;
use ursula_tests::{Http, PATIENCE, Response, Server, eventually};

/// Set within the namespace.
const INSIDE: &str = "URSULA_TEST_HAS_ONLY_LOOPBACK";

/// Runs the test with this name again in a new network namespace, and there `test` itself.
fn with_only_loopback(name: &str, test: fn()) {
    if std::env::var_os(INSIDE).is_some() {
        return test();
    }
    let mut command = Command::new("unshare");
    command.args(["-n", "--", "bash", "-c", "ip link set lo up && exec \"$@\"", "lo"]);
    command.arg(std::env::current_exe().expect("a program knows where it is"));
    command.args(["--exact", &format!("api::webhooks::{name}"), "--include-ignored", "--nocapture"]).env(INSIDE, "1");
    let output = command.output().expect("unshare runs");
    let text = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned();
    assert!(output.status.success() && text.contains("1 passed"), "{text}");
}

/// A receiver of webhooks.
struct Receiver {
    url: String,
    requests: Incoming<Hook>,
}

/// A request that the receiver got.
struct Hook {
    signature: String,
    authorization: Option<String>,
    body: Vec<u8>,
}

impl Receiver {
    /// Answers with these responses, the last one again and again.
    #[expect(clippy::disallowed_methods, reason = "it answers while the test does other things")]
    fn start(answers: &[&str]) -> Receiver {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}/hook", listener.local_addr().expect("an address"));
        let mut answers: VecDeque<String> = answers.iter().map(|answer| (*answer).to_owned()).collect();
        let (sender, requests) = channel();
        thread::spawn(move || {
            for socket in listener.incoming() {
                let mut socket = socket.expect("a connection");
                let hook = Hook::read(&socket);
                let answer = if answers.len() > 1 { answers.pop_front() } else { answers.front().cloned() };
                socket.write_all(answer.expect("an answer").as_bytes()).expect("the server reads the answer");
                if sender.send(hook).is_err() {
                    return;
                }
            }
        });
        Receiver { url, requests }
    }

    fn next(&self) -> Hook {
        self.requests.recv_timeout(PATIENCE).expect("a webhook")
    }
}

impl Hook {
    fn read(socket: &TcpStream) -> Hook {
        let mut reader = BufReader::new(socket);
        let (mut length, mut signature) = (0, String::new());
        let mut authorization = None;
        loop {
            let mut line = String::new();
            reader.read_line(&mut line).expect("a line");
            match line.trim().split_once(": ") {
                Some(("content-length", value)) => length = value.parse().expect("a number"),
                Some(("webhook-signature", value)) => value.clone_into(&mut signature),
                Some(("authorization", value)) => authorization = Some(value.to_owned()),
                _ if line.trim().is_empty() => break,
                _ => {}
            }
        }
        let mut body = vec![0; length];
        reader.read_exact(&mut body).expect("a body");
        Hook { signature, authorization, body }
    }

    fn json(&self) -> Value {
        serde_json::from_slice(&self.body).expect("JSON")
    }

    /// Verifies the signature with the key set of the server, as docs/reference/subscriptions.md says.
    fn verify(&self, server: &Server) {
        let fields: Vec<&str> = self.signature.split([',', '=']).collect();
        let ["t", time, "kid", id, "ed25519", signature] = fields[..] else { panic!("{}", self.signature) };
        let set = parsed(&server.request("GET", "/v1/stream/__ds/jwks.json", &[], ""));
        let keys = set["keys"].as_array().expect("keys");
        let key = keys.iter().find(|key| key["kid"] == id).expect("a published key");
        let decode = |text: &str| URL_SAFE_NO_PAD.decode(text).expect("base64url");
        let key = UnparsedPublicKey::new(&ED25519, decode(key["x"].as_str().expect("a key")));
        let signed = [time.as_bytes(), b".", &self.body].concat();
        key.verify(&signed, &decode(signature)).expect("a valid signature");
    }
}

const FAILED: &str = "HTTP/1.1 500 Internal Server Error\r\ncontent-length: 0\r\n\r\n";
const ACCEPTED: &str = "HTTP/1.1 202 Accepted\r\ncontent-length: 0\r\n\r\n";
const DONE: &str = "HTTP/1.1 200 OK\r\ncontent-length: 13\r\n\r\n{\"done\":true}";

const MAIL: &str = "/v1/stream/__ds/subscriptions/mail";

fn parsed(response: &Response) -> Value {
    serde_json::from_str(&response.text()).unwrap_or_else(|error| panic!("{error}: {}", response.text()))
}

/// A server whose webhooks may call this machine. The folder has its data.
fn server(folder: &TempDir) -> Server {
    let path = |name: &str| folder.path().join(name).to_str().expect("a path of text").to_owned();
    std::fs::write(path("config.toml"), "[gateway]\nwebhook_loopback = true\n").expect("a file");
    Server::dev_with(&["--config", &path("config.toml"), "--data-dir", &path("data")])
}

fn subscribe(server: &Server, url: &str) -> Response {
    let body = json!({ "type": "webhook", "pattern": "mail/*", "webhook": { "url": url } });
    server.request("PUT", MAIL, &[], body.to_string())
}

fn append(server: &Server, stream: &str) {
    let headers = [("content-type", "application/json")];
    let created = server.request("PUT", &format!("/v1/stream/{stream}"), &headers, "[1]");
    assert_eq!(created.status, 201, "{}", created.text());
}

#[test]
#[ignore = "needs root"]
fn a_webhook_that_is_too_large_is_repeated_with_the_short_list() {
    with_only_loopback("a_webhook_that_is_too_large_is_repeated_with_the_short_list", || {
        let folder = TempDir::new().expect("a folder");
        let receiver = Receiver::start(&["HTTP/1.1 413 Content Too Large\r\ncontent-length: 0\r\n\r\n", DONE]);
        let server = server(&folder);
        append(&server, "mail/idle");
        assert_eq!(subscribe(&server, &receiver.url).status, 201);
        append(&server, "mail/new");
        assert_eq!(receiver.next().json()["streams"][0]["path"], "mail/idle");
        let short = receiver.next().json();
        assert_eq!((&short["streams"][0]["path"], &short["streams"][1]), (&json!("mail/new"), &Value::Null));
        let shown = parsed(&server.request("GET", MAIL, &[], ""));
        assert_eq!((&shown["status"], &shown["pending_only"]), (&json!("active"), &json!(true)));
    });
}

#[test]
#[ignore = "needs root"]
fn with_leases_for_streams_a_webhook_that_hangs_delays_no_other() {
    with_only_loopback("with_leases_for_streams_a_webhook_that_hangs_delays_no_other", || {
        let folder = TempDir::new().expect("a folder");
        let (receiver, server) = (Receiver::start(&[ACCEPTED, DONE]), server(&folder));
        let mut body = json!({ "type": "webhook", "pattern": "mail/*", "webhook": { "url": receiver.url } });
        (body["leases"], body["lease_ttl_ms"]) = ("stream".into(), 600_000.into());
        assert_eq!(parsed(&server.request("PUT", MAIL, &[], body.to_string()))["leases"], "stream");
        for name in ["mail/held", "mail/1", "mail/2"] {
            append(&server, name);
            let hook = receiver.next().json();
            assert_eq!((&hook["streams"][0]["path"], &hook["streams"][1]), (&json!(name), &Value::Null));
        }
        let leased = || parsed(&server.request("GET", MAIL, &[], ""))["leased_streams"].clone();
        eventually("one lease", || (leased() == 1).then_some(()));
    });
}

#[test]
#[ignore = "needs root"]
fn deliveries_continue_after_a_restart() {
    with_only_loopback("deliveries_continue_after_a_restart", || {
        let folder = TempDir::new().expect("a folder");
        let receiver = Receiver::start(&[FAILED, FAILED, DONE]);
        let first = server(&folder);
        let created = subscribe(&first, &receiver.url);
        assert_eq!(created.status, 201, "{}", created.text());
        let signing = parsed(&created)["webhook"]["signing"].clone();
        assert_eq!(signing["jwks_url"], format!("{}/v1/stream/__ds/jwks.json", first.base_url));
        append(&first, "mail/7");
        let hook = receiver.next();
        hook.verify(&first);
        let body = hook.json();
        assert_eq!(body["callback_url"], format!("{}{MAIL}/callback", first.base_url));
        assert_eq!((&body["subscription_id"], &body["streams"][0]["path"]), (&json!("mail"), &json!("mail/7")));
        eventually("a failure", || {
            let shown = parsed(&first.request("GET", MAIL, &[], ""));
            (shown["status"] == "failed" && shown["failure"].as_str().is_some_and(|text| text.contains("500")))
                .then_some(())
        });
        first.gateway().kill();
        drop(first);

        let second = server(&folder);
        let repeated = receiver.next();
        repeated.verify(&second);
        let repeated = repeated.json();
        assert_eq!((&repeated["wake_id"], &repeated["generation"]), (&body["wake_id"], &body["generation"]));
        let shown = eventually("the end of the work", || {
            let shown = parsed(&second.request("GET", MAIL, &[], ""));
            (shown["streams"][0]["acked_offset"] == body["streams"][0]["tail_offset"]).then_some(shown)
        });
        assert_eq!((&shown["status"], &shown["webhook"]["signing"]["kid"]), (&json!("active"), &signing["kid"]));
    });
}

#[test]
#[ignore = "needs root"]
fn receivers_report_to_the_callback_url() {
    with_only_loopback("receivers_report_to_the_callback_url", || {
        let folder = TempDir::new().expect("a folder");
        let receiver = Receiver::start(&[ACCEPTED]);
        let server = server(&folder);
        assert_eq!(subscribe(&server, &receiver.url).status, 201);
        append(&server, "mail/1");
        let hook = receiver.next().json();
        let text = |name: &str| hook[name].as_str().expect("text").to_owned();
        let stream = &hook["streams"][0];
        let report = json!({
            "wake_id": hook["wake_id"], "generation": hook["generation"], "done": true,
            "acks": [{ "stream": stream["path"], "offset": stream["tail_offset"] }],
        });
        let path = text("callback_url").replace(&server.base_url, "");
        let token = format!("Bearer {}", text("callback_token"));
        let reported = server.request("POST", &path, &[("authorization", &token)], report.to_string());
        assert_eq!(parsed(&reported), json!({ "ok": true, "next_wake": false }));
        let repeated = server.request("POST", &path, &[("authorization", &token)], report.to_string());
        assert_eq!((repeated.status, &parsed(&repeated)["error"]["code"]), (409, &json!("FENCED")));
    });
}

#[test]
#[ignore = "needs root"]
fn only_the_receiver_gets_the_authorization() {
    with_only_loopback("only_the_receiver_gets_the_authorization", || {
        let folder = TempDir::new().expect("a folder");
        let receiver = Receiver::start(&["HTTP/1.1 401 Unauthorized\r\nretry-after: 3600\r\n\r\n", DONE]);
        let first = server(&folder);
        let webhook = json!({ "url": receiver.url, "authorization": "Bearer madeup-1" });
        let body = json!({ "type": "webhook", "pattern": "**", "webhook": webhook });
        assert_eq!(parsed(&first.request("PUT", MAIL, &[], body.to_string()))["webhook"]["has_authorization"], true);
        append(&first, "mail/1");
        assert_eq!(receiver.next().authorization.as_deref(), Some("Bearer madeup-1"));
        eventually("a failure", || (parsed(&first.request("GET", MAIL, &[], ""))["status"] == "failed").then_some(()));

        // A new secret ends the pause.
        let patched = first.request("PATCH", MAIL, &[], r#"{"webhook":{"authorization":"Bearer madeup-2"}}"#);
        let hook = receiver.next();
        assert_eq!(hook.authorization.as_deref(), Some("Bearer madeup-2"));

        let paths = [
            MAIL,
            "/v1/stream/__ds/subscriptions",
            "/default/~ds/subscriptions/mail/bootstrap",
            "/default/__ds/search",
        ];
        let mut shown = paths.map(|path| first.request("GET", path, &[], "").text()).concat();
        shown.extend([patched.text(), hook.json().to_string(), first.gateway().output()]);
        assert!(!shown.contains("madeup"), "{shown}");

        eventually("the end of the work", || {
            let streams =
                parsed(&first.request("GET", &format!("{MAIL}?pending_only=true"), &[], ""))["streams"].clone();
            (streams == json!([])).then_some(())
        });
        first.gateway().kill();
        drop(first);
        let second = server(&folder);
        append(&second, "mail/2");
        assert_eq!(receiver.next().authorization.as_deref(), Some("Bearer madeup-2"));
    });
}

#[test]
#[ignore = "needs root"]
fn receivers_that_are_not_allowed_are_refused() {
    with_only_loopback("receivers_that_are_not_allowed_are_refused", || {
        let folder = TempDir::new().expect("a folder");
        let server = server(&folder);
        // The crate `ursula-webhooks` tests the rules for addresses without any network.
        let urls = [
            "http://user:password@127.0.0.1/hook",
            "http://127.0.0.1/hook#part",
            "ftp://127.0.0.1/hook",
            "http://receiver.invalid/hook",
            "https://receiver.invalid/hook",
            "127.0.0.1",
            "",
        ];
        for url in urls {
            let refused = subscribe(&server, url);
            let code = parsed(&refused)["error"]["code"].clone();
            assert_eq!((refused.status, code), (400, json!("WEBHOOK_URL_REJECTED")), "{url}: {}", refused.text());
            assert_eq!(server.request("GET", MAIL, &[], "").status, 404, "{url}");
        }
        let without_setting = Server::dev();
        let refused = subscribe(&without_setting, "http://127.0.0.1:9/hook");
        assert_eq!(parsed(&refused)["error"]["code"], "WEBHOOK_URL_REJECTED");
    });
}

#[test]
#[ignore = "needs root"]
fn redirects_are_not_followed() {
    with_only_loopback("redirects_are_not_followed", || {
        let folder = TempDir::new().expect("a folder");
        let other = Receiver::start(&[DONE]);
        let answer = format!("HTTP/1.1 307 Temporary Redirect\r\nlocation: {}\r\ncontent-length: 0\r\n\r\n", other.url);
        let receiver = Receiver::start(&[&answer, DONE]);
        let server = server(&folder);
        assert_eq!(subscribe(&server, &receiver.url).status, 201);
        append(&server, "mail/1");
        let first = receiver.next().json();
        // The second attempt goes to the same receiver.
        assert_eq!(receiver.next().json()["wake_id"], first["wake_id"]);
        assert!(other.requests.try_recv().is_err());
    });
}

#[test]
#[ignore = "needs root"]
fn keys_can_be_replaced() {
    with_only_loopback("keys_can_be_replaced", || {
        let folder = TempDir::new().expect("a folder");
        let server = server(&folder);
        let keys = || {
            let set = parsed(&server.request("GET", "/v1/stream/__ds/jwks.json", &[], ""));
            set["keys"].as_array().expect("keys").iter().map(|key| key["kid"].clone()).collect::<Vec<_>>()
        };
        let old = keys();
        assert_eq!(old.len(), 1);
        let rotate = || Http::connect(&server.gateway_metrics_url).request("POST", "/webhook-keys", &[], "");
        assert_eq!(rotate().status, 200);
        let new = keys();
        assert_eq!((new.len(), &new[0]), (2, &old[0]));
        // The new key does not sign yet, so another one would replace it too early.
        assert_eq!(rotate().status, 200);
        assert_eq!(keys(), new);
        let created = subscribe(&server, "http://127.0.0.1:9/hook");
        assert_eq!(parsed(&created)["webhook"]["signing"]["kid"], old[0]);
    });
}
