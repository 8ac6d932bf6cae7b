//! The server's side of the web console: its files, the list of buckets, previews of folds, and the health of the cluster.

mod buckets;
mod files;
mod health;
mod previews;

use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};
use tempfile::TempDir;
use ursula_tests::{Response, Server};

const JSON: (&str, &str) = ("Content-Type", "application/json");
const SECRET: &[u8] = b"a secret of the tests of the console";

/// `ursula dev` with these lines in the table of the gateway.
fn server(settings: &str) -> (Server, TempDir) {
    start(TempDir::new().expect("a folder"), settings)
}

/// The same, and it needs tokens.
fn guarded(settings: &str) -> (Server, TempDir) {
    let folder = TempDir::new().expect("a folder");
    let keys = folder.path().join("keys.json");
    let set = json!({ "keys": [{ "kty": "oct", "k": URL_SAFE_NO_PAD.encode(SECRET) }] });
    std::fs::write(&keys, set.to_string()).expect("a file");
    start(folder, &format!("token_keys = [{keys:?}]\n{settings}"))
}

fn start(folder: TempDir, settings: &str) -> (Server, TempDir) {
    let config = folder.path().join("dev.toml");
    std::fs::write(&config, format!("[gateway]\n{settings}")).expect("a file");
    (Server::dev_with(&["--config", config.to_str().expect("text")]), folder)
}

/// The value of `Authorization` for a token with these grants.
fn bearer(grants: &Value) -> String {
    let buckets: Vec<&Value> = grants.as_array().into_iter().flatten().map(|grant| &grant["bucket"]).collect();
    let claims = json!({
        "aud": "ursula", "exp": 4_000_000_000_u64, "grants": grants, "whole_buckets": buckets, "open_ended": true,
    });
    let signed = [json!({ "alg": "HS256" }), claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, SECRET), signed.as_bytes());
    format!("Bearer {signed}.{}", URL_SAFE_NO_PAD.encode(signature))
}

/// A request of an administrator, which must succeed. An open server ignores the token.
#[track_caller]
fn must(server: &Server, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Response {
    let token = bearer(&json!([{ "bucket": "*", "permissions": ["read", "append", "create", "delete", "manage"] }]));
    let response = server.request(method, path, &[&[JSON, ("Authorization", &token)], headers].concat(), body);
    assert!(response.status < 300, "{method} {path}: {}", response.text());
    response
}

#[track_caller]
fn body(response: &Response) -> Value {
    assert_eq!(response.status, 200, "{}", response.text());
    serde_json::from_slice(&response.body).expect("JSON")
}
