//! Access control between tenants and against clients without a token.

mod model;
mod steps;
mod strangers;
mod tenants;
mod timers;

use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};
use tempfile::TempDir;
use ursula_tests::{Response, Server, eventually};

const SECRET: &[u8] = b"a secret that only the tests and their servers know";
const JSON: (&str, &str) = ("Content-Type", "application/json");
/// In the year 2100.
const NEVER: u64 = 4_102_444_800;

/// The header `Authorization` with a token that has these claims, and confirms its wide grants.
fn bearer(mut claims: Value) -> String {
    claims["whole_buckets"] = json!(["*", "default", "first", "second", "shop", "acme", "globex"]);
    claims["open_ended"] = json!(true);

    format!("Bearer {}", sign(claims))
}

/// A token for the key of [`key_set`].
pub(crate) fn sign(mut claims: Value) -> String {
    claims["aud"] = json!("ursula");
    claims["exp"] = claims.get("exp").cloned().unwrap_or(json!(NEVER));
    let signed = [json!({ "alg": "HS256" }), claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, SECRET), signed.as_bytes());
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
}

pub(crate) fn key_set() -> String {
    json!({ "keys": [{ "kty": "oct", "k": URL_SAFE_NO_PAD.encode(SECRET) }] }).to_string()
}

fn admin() -> String {
    bearer(json!({ "bucket": "*", "permissions": ["read", "append", "create", "delete", "manage"] }))
}

/// A server that needs tokens.
struct Guarded {
    server: Server,
    _folder: TempDir,
}

impl Guarded {
    /// `settings` are lines for the table of the gateway.
    fn start(settings: &str) -> Guarded {
        let folder = TempDir::new().expect("a folder");
        let (keys, config) = (folder.path().join("keys.json"), folder.path().join("dev.toml"));
        std::fs::write(&keys, key_set()).expect("a file");
        std::fs::write(&config, format!("[gateway]\ntoken_keys = [{keys:?}]\n{settings}")).expect("a file");
        Guarded { server: Server::dev_with(&["--config", config.to_str().expect("text")]), _folder: folder }
    }

    /// Sends a request with JSON.
    fn ask(&self, bearer: &str, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Response {
        self.server.request(method, path, &[&[("Authorization", bearer), JSON], headers].concat(), body)
    }

    /// A request of the administrator, which must succeed.
    #[track_caller]
    fn must(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Response {
        let response = self.ask(&admin(), method, path, headers, body);
        assert!(response.status < 300, "{method} {path}: {}", response.text());
        response
    }

    /// Creates a subscription whose workers claim the streams of a pattern.
    fn subscribe(&self, bucket: &str, id: &str, pattern: &str) -> String {
        let path = format!("/{bucket}/__ds/subscriptions/{id}");
        self.must(
            "PUT",
            &path,
            &[],
            &json!({ "type": "pull-wake", "pattern": pattern, "wake_stream": "wakes" }).to_string(),
        );
        path
    }
}

/// The token of a claim, and the body that ends its lease.
fn done(claim: &Response) -> (String, String) {
    let claim: Value = serde_json::from_slice(&claim.body).expect("a claim");
    let pending = claim["streams"].as_array().expect("streams").iter().filter(|link| link["has_pending"] == true);
    let acks: Vec<Value> =
        pending.map(|link| json!({ "stream": link["path"], "offset": link["tail_offset"] })).collect();
    let body = json!({ "wake_id": claim["wake_id"], "generation": claim["generation"], "acks": acks, "done": true });
    (format!("Bearer {}", claim["token"].as_str().expect("a token")), body.to_string())
}
