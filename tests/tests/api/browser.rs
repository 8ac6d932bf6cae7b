//! A page with an `EventSource` follows a stream of tokens while every process is restarted. The page receives the
//! same text as a plain GET, and late tokens only while a process is down.

mod many_streams;
mod selection;

use std::env;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ursula_tests::{Cluster, Http, Member, Options, Process, Proxy, Response, eventually};

const TOKENS: &str = "/v1/stream/browser/tokens";
const SEEN: &str = "/v1/stream/browser/seen";
const PAGE: &str = "/v1/stream/browser/page";

/// Each token is the time of its append. The page reports late tokens with that time.
const SCRIPT: &str = r#"<!doctype html><script>
let text = "", late = [], opened = 0
const source = new EventSource("tokens?offset=-1&live=sse")
source.addEventListener("data", (event) => {
  text += event.data
  for (const sent of event.data.trim().split(" ")) late.push([+sent, Date.now() - sent])
})
source.onopen = () => (opened ||= Date.now())
source.onerror = () => {
  if (source.readyState !== EventSource.CLOSED) return
  const body = JSON.stringify({ text, late: late.filter(([sent, delay]) => sent > opened && delay > LATE_MS), events: late.length })
  fetch("seen", { method: "POST", headers: { "Content-Type": "application/json" }, body })
}
</script>"#;

/// A token is late after this time.
const LATE_MS: u64 = 300;

/// The cluster (nothing is restarted without nodes), the time between two restarts, and that between two tokens.
struct Pace {
    nodes: u32,
    gateways: u32,
    calm: Duration,
    token: Duration,
    /// Approximate lifetime of an event stream.
    lifetime: Duration,
}

pub(crate) fn chromium() -> Option<PathBuf> {
    let folders = env::split_paths(&env::var_os("PATH")?).collect::<Vec<_>>();
    folders
        .iter()
        .flat_map(|folder| ["chromium", "google-chrome"].map(|name| folder.join(name)))
        .find(|path| path.exists())
}

/// Opens a page in a browser without background traffic.
pub(crate) fn browse(chromium: &PathBuf, flags: &[&str], url: &str) -> (tempfile::TempDir, Process) {
    let folder = tempfile::tempdir().expect("a folder");
    let mut command = Command::new(chromium);
    command.args([
        "--headless",
        "--disable-gpu",
        "--disable-quic",
        "--no-first-run",
        "--disable-background-networking",
    ]);
    command.args(["--disable-component-update", "--disable-sync", "--disable-dev-shm-usage"]).args(flags);
    // Browsers refuse to run as root without this.
    command.args(rustix::process::geteuid().is_root().then_some("--no-sandbox"));
    command.arg(format!("--user-data-dir={}", folder.path().display())).arg("--remote-debugging-port=0").arg(url);
    let browser = Process::spawn("chromium", command);
    (folder, browser)
}

#[expect(clippy::disallowed_methods, reason = "compared with what the browser notes, by the clock of this machine")]
fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis() as u64
}

/// Retries a request until it succeeds.
fn ask(front: &str, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Response {
    eventually(&format!("{method} {path}"), || {
        let mut request = format!("{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n", body.len());
        headers.iter().for_each(|(name, value)| request.push_str(&format!("{name}: {value}\r\n")));
        let mut http = Http::connect(front);
        http.try_send(request + "\r\n" + body).ok()?;
        http.try_response(false).ok().filter(|response| (200..300).contains(&response.status))
    })
}

/// Appends tokens, each once, until `stop`.
fn write(front: &str, pause: Duration, stop: &AtomicBool) {
    for seq in 0.. {
        let seq = seq.to_string();
        let producer = [("Producer-Id", "writer"), ("Producer-Epoch", "0"), ("Producer-Seq", &*seq)];
        let headers = [&[("Content-Type", "text/plain")], &producer[..]].concat();
        ask(front, "POST", TOKENS, &headers, &format!(" {}", now_ms()));
        if stop.load(Ordering::Relaxed) {
            return;
        }
        thread::sleep(pause);
    }
}

/// Returns tokens that were late although no process was down: the time of the append, and the delay.
fn follow(pace: &Pace) -> Vec<(u64, u64)> {
    let Some(chromium) = chromium() else {
        println!("left out: there is no Chromium on PATH");
        return Vec::new();
    };
    let folder = tempfile::tempdir().expect("a folder");
    let config = folder.path().join("gateway.toml");
    // A single process has settings of both tiers.
    let section = if pace.nodes == 0 { "[gateway]\n" } else { "" };
    fs::write(&config, format!("{section}sse_lifetime_ms = {}\n", pace.lifetime.as_millis())).expect("a file");
    let gateway_flags = vec!["--config".to_owned(), config.display().to_string()];
    let mut cluster =
        Cluster::start(Options { nodes: pace.nodes, gateways: pace.gateways, gateway_flags, ..Options::default() });
    let link = Arc::default();
    let proxy = Proxy::start(move |_| Some(Arc::clone(&link)));
    let lead = |cluster: &Cluster| {
        let gateways = cluster.gateways().into_iter().flatten().map(|address| address.parse().expect("an address"));
        proxy.lead_to(&gateways.collect::<Vec<_>>());
    };
    lead(&cluster);
    let front = format!("http://{}", proxy.address());
    ask(&front, "PUT", PAGE, &[("Content-Type", "text/html")], &SCRIPT.replace("LATE_MS", &LATE_MS.to_string()));
    ask(&front, "PUT", SEEN, &[("Content-Type", "application/json")], "");
    ask(&front, "PUT", TOKENS, &[("Content-Type", "text/plain")], "");

    let (_profile, browser) = browse(&chromium, &[], &format!("{front}{PAGE}"));
    let (stop, down) = (AtomicBool::new(false), Mutex::new(Vec::new()));
    thread::scope(|scope| {
        scope.spawn(|| write(&front, pace.token, &stop));
        thread::sleep(pace.calm);
        for member in cluster.members().into_iter().filter(|_| pace.nodes > 0) {
            // An append just before may still be in flight.
            let since = now_ms() - LATE_MS;
            match member {
                // As in a rolling upgrade.
                Member::Gateway(_) => cluster.stop(member),
                Member::Node(_) => cluster.kill(member),
            }
            lead(&cluster);
            cluster.start_member(member);
            lead(&cluster);
            cluster.wait_until_ready();
            down.lock().expect("no panic").push(since..=now_ms());
            thread::sleep(pace.calm);
        }
        stop.store(true, Ordering::Relaxed);
    });
    ask(&front, "POST", TOKENS, &[("Stream-Closed", "true")], "");
    let seen = eventually("the page to tell what it has seen", || {
        assert!(browser.try_wait().is_none(), "{}", browser.output());
        let seen = ask(&front, "GET", SEEN, &[], "").text();
        (seen != "[]").then_some(seen)
    });
    browser.kill();
    let seen: serde_json::Value = serde_json::from_str(&seen).expect("JSON");
    let text = seen[0]["text"].as_str().expect("a text");
    assert!(text == ask(&front, "GET", TOKENS, &[], "").text(), "the page has the text of the stream");
    let late = seen[0]["late"].as_array().expect("a list").iter();
    let late = late.map(|pair| (pair[0].as_u64().expect("a time"), pair[1].as_u64().expect("a delay")));
    let (while_down, calm): (Vec<_>, Vec<_>) = {
        let down = down.into_inner().expect("no panic");
        late.partition(|(sent, _)| down.iter().any(|range| range.contains(sent)))
    };
    let longest = while_down.iter().map(|(_, delay)| *delay).max();
    println!(
        "{} tokens, {} late while something was down, by {longest:?} ms at most; else {calm:?}",
        seen[0]["events"],
        while_down.len()
    );
    calm
}

#[test]
#[ignore = "needs a browser"]
fn a_page_receives_every_token_across_connections() {
    // Delays are only meaningful on an idle machine: see below.
    let second = Duration::from_secs(1);
    follow(&Pace { nodes: 0, gateways: 1, calm: 5 * second, token: second / 20, lifetime: second });
}

#[test]
#[ignore = "takes five minutes of a machine that has nothing else to do"]
fn manual_a_page_receives_late_tokens_only_while_a_process_is_down() {
    let late = follow(&Pace {
        nodes: 3,
        gateways: 2,
        calm: Duration::from_secs(50),
        token: Duration::from_millis(20),
        lifetime: Duration::from_secs(10),
    });
    assert!(late.is_empty(), "time of the append and delay, in ms: {late:?}");
}
