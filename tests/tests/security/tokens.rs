//! Access tokens of backends and identity providers, against real processes.

mod providers;

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::thread;

use tempfile::TempDir;
use ursula_tests::{Http, Process, Server, WallClock, blocks, eventually, python, run};

const TEXT: (&str, &str) = ("Content-Type", "text/plain");

/// Creates a key, and returns the path of its files without their endings.
fn key(folder: &Path, name: &str) -> PathBuf {
    let path = folder.join(name);
    assert!(run("ursula", &["token".as_ref(), "key".as_ref(), path.as_os_str()], &[]).status.success());
    path
}

/// A token for the default bucket.
fn token(key: &Path, allow: &str) -> String {
    let file = format!("{}.pem", key.display());
    let output = run("ursula", &["token", "create", "--key", &file, "--allow", allow, "--subject", "al\"ice"], &[]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text").trim().to_owned()
}

/// The status of a request.
fn status(server: &Server, method: &str, path: &str, token: &str) -> u16 {
    let bearer = format!("Bearer {token}");
    server.request(method, path, &[TEXT, ("Authorization", &bearer)], "").status
}

#[test]
fn a_new_token_is_accepted_as_soon_as_the_clock_of_the_server_is_corrected() {
    let folder = TempDir::new().expect("a folder");
    let key = key(folder.path(), "backend");
    let clock = WallClock::prepare(folder.path(), "server");
    clock.jump(-600_000);
    let keys = format!("{}.json", key.display());
    let listen = ["--listen", "--operations-listen", "--node-operations-listen"];
    let mut args = vec!["dev", "--token-keys", &keys];
    args.extend(listen.into_iter().flat_map(|flag| [flag, "127.0.0.1:0"]));
    let variables = clock.variables().map(|(name, path)| (name, path.to_str().expect("a path of text")));
    let server = Process::start("ursula", &args, &variables);
    let line = server.line_with("serves streams on ");
    let mut http = Http::connect(line.rsplit(' ').next().expect("a URL"));

    let bearer = format!("Bearer {}", token(&key, "read"));
    let mut read = || http.request("GET", "/default/missing", &[("Authorization", &bearer)], "");
    eventually("a refusal", || read().has_code("token_not_yet_valid").then_some(()));
    clock.jump(0);
    assert!(!read().has_code("token_not_yet_valid"));
    eventually("an answer", || read().has_code("stream_not_found").then_some(()));
}

#[test]
#[ignore = "needs Python"]
fn tokens_of_other_libraries_are_accepted() {
    let folder = TempDir::new().expect("a folder");
    key(folder.path(), "backend");
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("py/tokens.py");
    let output = Command::new(python().join("bin/python3")).arg(script).arg(folder.path()).output().expect("python");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tokens: BTreeMap<String, String> = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(tokens.len(), 6, "{tokens:?}");

    let files = tokens.keys().map(|name| folder.path().join(name).to_str().expect("text").to_owned());
    let flags: Vec<String> = files.flat_map(|file| ["--token-keys".to_owned(), file]).collect();
    let server = Server::dev_with(&flags.iter().map(String::as_str).collect::<Vec<_>>());
    for (index, (name, token)) in tokens.iter().enumerate() {
        assert_eq!(status(&server, "PUT", &format!("/v1/stream/mine/{index}"), token), 201, "{name}");
        assert_eq!(status(&server, "PUT", &format!("/v1/stream/yours/{index}"), token), 403, "{name}");
    }
    // A token cannot choose the key that is used for it.
    let swapped = Server::dev_with(&["--token-keys", flags[1].as_str()]);
    assert_eq!(status(&swapped, "PUT", "/v1/stream/mine/0", &tokens["HS256.json"]), 401);
}

#[test]
#[ignore = "needs Python"]
fn the_tokens_of_the_guide_permit_only_the_streams_of_their_user() {
    const GUIDE: &str = "docs/operate/security.md";
    let folder = TempDir::new().expect("a folder");
    let key = key(folder.path(), "backend");
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");

    // The environment has PyJWT, but not aiohttp, so the types come without the rest of their package.
    let types = root.join("clients/python/ursula_client/admin");
    let script = blocks(GUIDE, "python")[0].replace("ursula_client", "claims") + "print(token_for('ada'), end='')";
    let mut python = Command::new(python().join("bin/python3"));
    let of_python = python.args(["-B", "-c", &script]).env("PYTHONPATH", types).current_dir(&folder).output();

    let example = std::fs::read_to_string(root.join("clients/rust/examples/access_token.rs")).expect("a file");
    assert!(example.contains(&blocks(GUIDE, "rust")[0]));
    let of_rust = run("examples/access_token", &[key.with_extension("pem")], &[]);

    for output in [of_python.expect("python"), of_rust] {
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let server = Server::dev_with(&["--token-keys", &format!("{}.json", key.display())]);
        let token = String::from_utf8_lossy(&output.stdout);

        assert_eq!(status(&server, "PUT", "/v1/stream/user/ada/chat", &token), 201);
        assert_eq!(status(&server, "GET", "/v1/stream/user/ada/chat", &token), 200);
        assert_eq!(status(&server, "PUT", "/v1/stream/user/adam/chat", &token), 403);
    }
}

/// An identity provider: serves the key set that is set, or nothing.
struct Provider {
    address: SocketAddr,
    keys: Arc<Mutex<Option<String>>>,
}

impl Provider {
    #[expect(clippy::disallowed_methods, reason = "it answers while the test does other things")]
    fn start() -> Provider {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let (address, keys) = (listener.local_addr().expect("an address"), Arc::new(Mutex::new(None::<String>)));
        let served = keys.clone();
        thread::spawn(move || {
            for mut socket in listener.incoming().flatten() {
                let _ = socket.read(&mut [0; 4096]);
                let keys = served.lock().expect("no panic").clone();
                let (status, body) = keys.map_or(("503 Service Unavailable", String::new()), |keys| ("200 OK", keys));
                let _ = write!(socket, "HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
            }
        });
        Provider { address, keys }
    }

    fn serve(&self, key: Option<&Path>) {
        let read = |key: &Path| std::fs::read_to_string(format!("{}.json", key.display())).expect("a key set");
        *self.keys.lock().expect("no panic") = key.map(read);
    }
}

#[test]
#[ignore = "slow"]
fn keys_of_an_identity_provider_are_followed() {
    let folder = TempDir::new().expect("a folder");
    let (old, new) = (key(folder.path(), "old"), key(folder.path(), "new"));
    let (old_token, new_token) = (token(&old, "create"), token(&new, "create"));
    let provider = Provider::start();
    *provider.keys.lock().expect("no panic") = Some("<html>maintenance</html>".to_owned());
    let server = Server::start_dev(&["--token-keys", &format!("http://{}/keys?secret", provider.address)]);
    let create = |token: &str| status(&server, "PUT", "/v1/stream/it", token);
    assert!(!server.gateway().line_with("cannot read the keys").contains("secret"));
    assert_eq!([create(&old_token), status(&server, "GET", "/ready", "")], [503, 503], "there are no keys yet");
    provider.serve(Some(&old));
    eventually("the first keys", || (create(&old_token) == 201).then_some(()));
    provider.serve(Some(&new));
    let bearer = format!("Bearer {new_token}");
    let mut clients: Vec<_> = (0..10).map(|_| server.connect()).collect();
    clients.iter_mut().for_each(|client| client.send_request("GET", "/default", &[("Authorization", &bearer)], ""));
    assert!(clients.iter_mut().all(|client| client.response(false).status == 200), "all wait for the new key");
    assert_eq!(create(&old_token), 401, "the old key is gone");
    provider.serve(None);
    assert_eq!(create(&new_token), 200, "the last known keys stay");
}

#[test]
fn a_page_of_a_list_and_the_log_follow_the_token() {
    let folder = TempDir::new().expect("a folder");
    let key = key(folder.path(), "backend");
    let server = Server::tiers_with(&["--token-keys", &format!("{}.json", key.display())], &[]);
    let everything = token(&key, "create,read,delete");
    for name in ["a/1", "a/2", "b/1", "c"] {
        assert_eq!(status(&server, "PUT", &format!("/v1/stream/{name}"), &everything), 201);
    }
    let file = format!("{}.pem", key.display());
    let some = run("ursula", &["token", "create", "--key", &file, "--allow", "read", "--prefix", "a/"], &[]);
    let some = String::from_utf8(some.stdout).expect("text");
    let bearer = format!("Bearer {}", some.trim());
    for page in ["/default?list", "/default?list&limit=2"] {
        let list = server.request("GET", page, &[("Authorization", &bearer)], "").text();
        assert_eq!(list, r#"{"bucket":"default","streams":[{"name":"a/1"},{"name":"a/2"}]}"#, "{page}");
    }

    let secret = token(&key, "delete");
    let path = format!("/v1/stream/c?access_token={secret}");
    assert_eq!(server.request("DELETE", &path, &[("X-Request-Id", "r-1")], "").status, 204);
    let line = server.gateway().line_with("action=\"delete\"");
    for part in ["bucket=\"default\"", "stream=\"c\"", r#"subject="al\"ice""#, "client=127.0.0.1", "request_id=\"r-1\""]
    {
        assert!(line.contains(part), "no {part} in {line}");
    }
    assert!(!server.gateway().output().contains(&secret), "the token is in the log");
}

#[test]
fn the_tokens_of_compose_and_aws_permit_everything() {
    let folder = TempDir::new().expect("a folder");
    let key = key(folder.path(), "backend");
    let server = Server::dev_with(&["--token-keys", &format!("{}.json", key.display())]);
    for file in [include_str!("../../../compose.yaml"), include_str!("../../../deploy/aws/outputs.tf")] {
        let (_, flags) = file.split_once("--allow").expect("a command that creates a token");
        let allow = flags.split([' ', '"']).find(|word| word.contains("read")).expect("permissions");
        let token = token(&key, allow);
        for (method, path, expected) in [
            ("PUT", "/v1/stream/a", 201),
            ("GET", "/v1/stream/a", 200),
            ("GET", "/default/__ds/subscriptions", 200),
            ("DELETE", "/v1/stream/a", 204),
            ("POST", "/default/__ds/erasures?stream=a", 202),
        ] {
            assert_eq!(status(&server, method, path, &token), expected, "{method} {path} with {allow}");
        }
    }
}
