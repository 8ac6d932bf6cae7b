//! The client library for Rust against real servers, whose responses are lost, doubled and late, and which are restarted.

mod command_line;
mod defaults;
mod deletion;
mod documents;
mod finding;
mod losses;
mod model;
mod operations;
mod states;
mod timers;
mod work;

use std::convert::Infallible;
use std::future::ready;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use ursula_client::{Client, Error, Event, EventData, Follow, Offset, Position, Settings, Stream, WriterOptions};
use ursula_tests::{Http, Link, Process, Proxy, Server, address_of, blocks, eventually, run};

/// The offset of the start of every stream.
const START: &str = "0000000000000000_0000000000000000";
const CLIENTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../clients");

fn block<T>(work: impl Future<Output = T>) -> T {
    Runtime::new().expect("a runtime").block_on(work)
}

fn client(url: &str) -> Client {
    Client::new(url).expect("a client")
}

/// The messages from a position up to the tail.
async fn messages(stream: &Stream, from: impl Into<Position>) -> Vec<Value> {
    let events = stream.read(from).into_vec().await.expect("events");
    events.iter().map(|event| event.json().expect("a message")).collect()
}

fn numbers(count: u32) -> Vec<Value> {
    (0..count).map(Value::from).collect()
}

fn json_settings() -> Settings {
    Settings { content_type: Some("application/json".to_owned()), ..Settings::default() }
}

/// The code of the error of an operation that must fail.
#[track_caller]
fn code<T: std::fmt::Debug>(result: Result<T, Error>) -> String {
    result.expect_err("an error").code().unwrap_or_default().to_owned()
}

/// Runs the current test in a process of its own, where [`child_url`] returns `url`.
fn child(url: &str) -> Process {
    let test = std::thread::current().name().expect("the name of the test").to_owned();
    let mut command = Command::new(std::env::current_exe().expect("this program"));
    command.args(["--exact", &test, "--include-ignored", "--nocapture"]).env("URSULA_CHILD_URL", url);
    Process::spawn("a child", command)
}

fn child_url() -> Option<String> {
    std::env::var("URSULA_CHILD_URL").ok()
}

/// The whole output of a child that succeeds.
fn output_of(child: &Process) -> String {
    assert!(child.wait().success(), "{}", child.output());
    eventually("the end of the output", || Some(child.output()).filter(|output| output.contains("test result")))
}

/// The proxy of all client libraries.
struct FaultyProxy {
    url: String,
    _process: Process,
}

impl FaultyProxy {
    fn start(server: &Server) -> FaultyProxy {
        let mut command = Command::new("python3");
        command.arg(format!("{CLIENTS}/testing/faulty_proxy.py")).args(["--server", &server.base_url]);
        let process = Process::spawn("the faulty proxy", command);
        FaultyProxy { url: process.line_with("http://"), _process: process }
    }

    fn set(&self, faults: &Value) {
        let set = Http::connect(&self.url).request("PUT", "/_faults", &[], faults.to_string());
        assert!(set.status < 300, "{}", set.text());
    }

    fn state(&self) -> Value {
        let state = Http::connect(&self.url).request("GET", "/_faults", &[], "");
        serde_json::from_str(&state.text()).expect("JSON")
    }

    /// How many event streams were requested.
    fn event_streams(&self) -> usize {
        let state = self.state();
        let paths = state["requests"].as_array().expect("a list").iter().filter_map(|request| request["path"].as_str());
        paths.filter(|path| path.contains("live=sse")).count()
    }
}

#[test]
#[ignore = "needs Python"]
fn each_message_is_stored_once_despite_faults() {
    let server = Server::dev();
    let proxy = FaultyProxy::start(&server);
    let busy = json!({ "error": { "code": "unavailable", "message": "busy", "retry": "later" } });
    let unknown = json!({ "error": { "code": "outcome_unknown", "message": "late", "retry": "if_idempotent" } });
    proxy.set(&json!([
        { "method": "POST", "fault": "drop-before" },
        { "method": "PUT", "fault": "drop-after" },
        { "method": "POST", "fault": "drop-after", "skip": 2 },
        { "method": "POST", "fault": "status", "status": 503, "headers": { "Retry-After": "0" }, "body": busy, "times": 2 },
        { "method": "POST", "fault": "status-after", "status": 504, "body": unknown },
        { "method": "POST", "fault": "status-after", "status": 502, "body": "<html>" },
        { "method": "POST", "fault": "duplicate", "times": 2 },
        { "method": "GET", "fault": "cut", "bytes": 100, "skip": 1 },
        { "method": "GET", "fault": "drop-before" },
        { "method": "GET", "fault": "slow", "bytes": 1000, "delay_ms": 1 },
    ]));
    block(async {
        let stream = client(&proxy.url).stream("faults");
        let writer = stream.writer("a");
        for number in 0..2000 {
            writer.append(&number).await.expect("it is accepted");
            if number % 100 == 0 {
                writer.flush().await.expect("it is stored");
            }
        }
        assert_eq!(writer.flush().await.expect("all are stored").messages, 2000);
        for _ in 0..3 {
            assert_eq!(messages(&stream, Position::Start).await, numbers(2000));
        }
    });
    assert_eq!(proxy.state()["left"], json!([]));
}

/// A server with data on disk, behind an address that stays.
struct Restarted {
    folder: TempDir,
    front: Proxy,
    server: Option<Server>,
}

impl Restarted {
    fn start() -> Restarted {
        let link = Arc::new(Link::default());
        let front = Proxy::start(move |_| Some(link.clone()));
        let mut world = Restarted { folder: TempDir::new().expect("a folder"), front, server: None };
        world.restart();
        world
    }

    fn restart(&mut self) {
        if let Some(server) = self.server.take() {
            server.gateway().kill();
        }
        let server = Server::dev_with(&["--data-dir", self.folder.path().to_str().expect("a path of text")]);
        self.front.lead_to(&[address_of(&server.base_url).0.parse().expect("an address")]);
        self.server = Some(server);
    }

    fn client(&self) -> Client {
        client(&format!("http://{}", self.front.address()))
    }
}

#[test]
#[ignore = "slow"]
fn writers_and_readers_survive_restarts() {
    const COUNT: u32 = 60_000;
    let mut world = Restarted::start();
    let stream = world.client().stream("restarts");
    let runtime = Runtime::new().expect("a runtime");
    let writer = Arc::new(stream.writer_with(WriterOptions::default().name("a").buffer_bytes(20_000)));
    let reading = runtime.spawn(stream.follow(Position::Start).into_vec());
    let appends = writer.clone();
    let writing = runtime.spawn(async move {
        for number in 0..COUNT {
            appends.append(&number).await?;
        }
        appends.flush().await
    });
    for part in 1..=3 {
        eventually("progress", || (writer.progress().messages >= u64::from(COUNT / 5 * part)).then_some(()));
        world.restart();
    }
    let stored = runtime.block_on(writing).expect("no panic").expect("all are stored");
    assert_eq!(stored.messages, u64::from(COUNT));
    let writer = Arc::into_inner(writer).expect("the only one");
    let end = runtime.block_on(writer.finish()).expect("it is closed");
    let events = runtime.block_on(reading).expect("no panic").expect("events");
    let read: Vec<Value> = events.iter().map(|event| event.json().expect("a message")).collect();
    assert!(read == numbers(COUNT), "{} messages", read.len());
    assert_eq!(events.last().map(|last| &last.next), Some(&end));
}

#[test]
fn a_later_writer_continues_and_fences_the_earlier_one() {
    let server = Server::dev();
    block(async {
        let stream = client(&server.base_url).stream("runs");
        for run in 0..3 {
            let writer = stream.writer("import");
            writer.append(&run).await.expect("it is accepted");
            writer.flush().await.expect("a run after another one is not discarded");
        }
        let (earlier, later) = (stream.writer("import"), stream.writer("import"));
        earlier.append(&3).await.expect("it is accepted");
        earlier.flush().await.expect("it is stored");
        later.append(&4).await.expect("it is accepted");
        later.flush().await.expect("it is stored");
        earlier.append(&"lost").await.expect("it is accepted");
        let fenced = earlier.flush().await.expect_err("the later one has taken over");
        assert_eq!(fenced.code(), Some("producer_epoch_stale"));
        assert_eq!(earlier.append(&"lost").await.expect_err("it has stopped").code(), fenced.code());
        assert_eq!(earlier.failure().await.code(), fenced.code());
        assert_eq!(messages(&stream, Position::Start).await, numbers(5));
    });
}

/// Both find no stream, and both create it. Each message is stored, or its writer fails.
#[test]
fn writers_that_start_together_lose_nothing_silently() {
    let server = Server::dev();
    block(async {
        for round in 0..20 {
            let stream = client(&server.base_url).stream(&format!("together/{round}"));
            let write = |number: u32| {
                let writer = stream.writer("import");
                async move {
                    writer.append(&number).await?;
                    writer.flush().await
                }
            };
            let (first, second) = (tokio::spawn(write(1)), tokio::spawn(write(2)));
            let results = [(1, first.await), (2, second.await)];
            let succeeded = results.into_iter().filter(|(_, result)| result.as_ref().is_ok_and(Result::is_ok));
            let succeeded: Vec<Value> = succeeded.map(|(number, _)| Value::from(number)).collect();
            let stored = messages(&stream, Position::Start).await;
            assert!(!succeeded.is_empty() && succeeded.iter().all(|number| stored.contains(number)), "{stored:?}");
        }
    });
}

#[test]
fn a_message_that_is_not_stored_is_an_error() {
    let server = Server::dev();
    block(async {
        let stream = client(&server.base_url).stream("ends");
        let writer = stream.writer("a");
        writer.append(&1).await.expect("it is accepted");
        let end = writer.finish_with(&2).await.expect("it is closed");
        let properties = stream.properties().await.expect("properties");
        assert_eq!((properties.is_closed(), properties.next_offset()), (true, Some(end.clone())));

        assert_eq!(stream.writer("a").finish().await.expect("it is closed already"), end);
        let late = stream.writer("a").finish_with(&3).await.expect_err("it is closed");
        assert_eq!(late.code(), Some("stream_closed"));
        assert_eq!(messages(&stream, Position::Start).await, [1, 2]);

        let text = client(&server.base_url).stream("text");
        let settings = Settings { content_type: Some("text/plain".to_owned()), ..Settings::default() };
        assert!(text.create(&settings).await.expect("a stream").is_new);
        let writer = text.writer("a");
        writer.append(&1).await.expect("it is accepted");
        assert_eq!(writer.flush().await.expect_err("another type").code(), Some("content_type_mismatch"));
    });
}

#[test]
fn text_and_bytes_arrive_unchanged() {
    let server = Server::dev();
    block(async {
        let bytes: Vec<u8> = (0..=255).collect();
        for (content_type, parts) in
            [("text/plain; charset=utf-8", vec!["a\r\n".into(), "é\"".into()]), ("image/png", vec![bytes, vec![0]])]
        {
            let stream = client(&server.base_url).stream(&format!("types/{}", content_type.len()));
            let reading = tokio::spawn(stream.follow(Position::Start).into_vec());
            let writer = stream.writer_with(WriterOptions::default().content_type(content_type));
            for part in &parts {
                writer.append_bytes(part.clone()).await.expect("it is accepted");
            }
            writer.finish().await.expect("it is closed");
            let events = reading.await.expect("no panic").expect("events");
            let read: Vec<u8> = events.iter().flat_map(|event| event.bytes().expect("bytes")).collect();
            assert_eq!(read, parts.concat(), "{content_type}");
        }
    });
}

#[test]
#[ignore = "needs Python"]
fn readers_continue_after_planned_disconnects() {
    let folder = TempDir::new().expect("a folder");
    let config = folder.path().join("config.toml");
    std::fs::write(&config, "[gateway]\nsse_lifetime_ms = 300\n").expect("a file");
    let server = Server::dev_with(&["--config", config.to_str().expect("a path of text")]);
    let proxy = FaultyProxy::start(&server);
    block(async {
        let stream = client(&proxy.url).stream("lifetimes");
        let (writer, mut events) = (stream.writer("a"), stream.follow(Position::Start));
        let mut number = 0;
        while proxy.event_streams() < 4 {
            writer.append(&number).await.expect("it is accepted");
            let event = events.next().await.expect("an event").expect("no error");
            assert_eq!(event.json::<u32>().expect("a number"), number);
            number += 1;
        }
        writer.finish().await.expect("it is closed");
        assert!(events.next().await.is_none());
    });
}

#[test]
fn a_refused_token_is_renewed() {
    let folder = TempDir::new().expect("a folder");
    let path = |name: &str| folder.path().join(name).to_str().expect("a path of text").to_owned();
    assert!(run("ursula", &["token", "key", &path("key")], &[]).status.success());
    let server = Server::dev_with(&["--token-keys", &path("key.json")]);
    let create = ["token", "create", "--key", &path("key.pem"), "--allow", "create,append,read"];
    let token = String::from_utf8(run("ursula", &create, &[]).stdout).expect("text");
    let calls = Arc::new(AtomicU32::new(0));
    let counter = calls.clone();
    let renewed = move || {
        let is_first = counter.fetch_add(1, Ordering::Relaxed) == 0;
        ready(Ok::<_, Infallible>(if is_first { "revoked".to_owned() } else { token.clone() }))
    };
    let client = Client::builder(&server.base_url).token_from(renewed).build().expect("a client");
    block(async {
        let writer = client.stream("tokens").writer("a");
        writer.append(&0).await.expect("it is accepted");
        writer.finish().await.expect("it is closed");
        assert_eq!(messages(&client.stream("tokens"), Position::Start).await, numbers(1));
        let fixed = Client::builder(&server.base_url).token("revoked").build().expect("a client");
        let refused = fixed.stream("tokens").properties().await.expect_err("a token that is not valid");
        assert_eq!(refused.code(), Some("token_malformed"));
    });
    assert_eq!(calls.load(Ordering::Relaxed), 2);
}

#[test]
fn a_snapshot_replaces_trimmed_messages() {
    let server = Server::dev();
    block(async {
        let stream = client(&server.base_url).stream("trimmed");
        let writer = stream.writer("a");
        let mut ends = Vec::new();
        for number in 0..4 {
            writer.append(&number).await.expect("it is accepted");
            ends.extend(writer.flush().await.expect("it is stored").next);
        }
        let (begin, at) = (Offset::from(START), &ends[1]);
        assert_eq!(stream.trim(at).await.expect("it is trimmed"), *at);
        let gone = stream.follow(&begin).next().await.expect("an event").expect_err("there is no snapshot");
        assert_eq!((gone.code(), gone.earliest_offset().as_ref()), (Some("offset_gone"), Some(at)));

        assert!(stream.publish(at, "application/json", "{\"sum\":1}").await.expect("it is published"));
        let events: Vec<Event> = stream.follow(&begin).snapshots(true).limit(3).into_vec().await.expect("events");
        let EventData::Snapshot(snapshot) = &events[0].data else { panic!("{:?}", events[0]) };
        assert_eq!((snapshot.json::<Value>().expect("JSON"), &events[0].next), (json!({ "sum": 1 }), at));
        let rest: Vec<u32> = events[1..].iter().map(|event| event.json().expect("a number")).collect();
        assert_eq!(rest, [2, 3]);
    });
}

#[test]
fn follows_many_streams() {
    let server = Server::dev();
    block(async {
        let client = client(&server.base_url);
        let append = async |name: &str, number: u32| {
            let writer = client.stream(name).writer("a");
            writer.append(&number).await?;
            writer.flush().await
        };
        append("runs/1", 1).await.expect("it is stored");
        append("other", 0).await.expect("it is stored");
        let follow = Follow::prefix("runs/");
        let mut events = client.follow(follow.clone().from(Position::Start));
        let next = async |events: &mut ursula_client::ManyEvents| {
            let event = events.next().await.expect("an event")?;
            Ok::<_, Error>((event.stream.to_string(), event.json::<u32>()?))
        };
        assert_eq!(next(&mut events).await.expect("an event"), ("runs/1".to_owned(), 1));
        append("runs/2", 2).await.expect("it is stored");
        assert_eq!(next(&mut events).await.expect("an event"), ("runs/2".to_owned(), 2));
        let resume = events.resume().expect("a position");
        drop(events);
        append("runs/1", 3).await.expect("it is stored");
        let mut events = client.follow(follow.after(&resume));
        assert_eq!(next(&mut events).await.expect("an event"), ("runs/1".to_owned(), 3));
    });
}
