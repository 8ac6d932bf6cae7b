//! The worker that the shared scenarios drive. `clients/testing/workers/README.md` describes its input and output.
#![expect(clippy::print_stdout, reason = "the scenarios read the reports")]

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Map, Value, from_value, json};
use tokio::sync::{Notify, mpsc};
use ursula_client::{Client, Event, Subscription, SubscriptionOptions, Timer};

type Failure = Box<dyn std::error::Error + Send + Sync>;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Options {
    url: String,
    subscription: String,
    token_file: Option<String>,
    retry_for_ms: Option<u64>,
    worker: Option<String>,
    concurrency: Option<usize>,
    until_idle: bool,
    retry: bool,
    r#where: Option<Map<String, Value>>,
    call: Option<String>,
    settings: Map<String, Value>,
}

/// A command for a handler.
#[derive(Deserialize)]
#[serde(tag = "do", rename_all = "snake_case")]
enum Command {
    Succeed,
    Fail { message: Option<String> },
    Retry { after_ms: f64, reason: Option<String> },
    Write { target: String, data: Value, finish: Option<bool>, close: Option<bool> },
    SetTimer { timer: String, after_ms: u64, data: Value },
    CancelTimer { timer: String },
}

/// Where commands go.
#[derive(Default)]
struct Inbox {
    handlers: Mutex<BTreeMap<u64, mpsc::UnboundedSender<Command>>>,
    stop: Notify,
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let argument = std::env::args().nth(1).expect("an argument");
    match run(serde_json::from_str(&argument).expect("options")).await {
        Ok(result) => report(&json!({ "report": "exit", "result": result })),
        Err(error) => report(&json!({ "report": "exit", "error": error.to_string() })),
    }
    // The runtime would wait for the thread that reads the input.
    std::process::exit(0);
}

async fn run(options: Options) -> Result<Value, Failure> {
    let mut builder = Client::builder(&options.url);
    if let Some(file) = options.token_file.clone() {
        builder = builder.token_from(move || {
            report(&json!({ "report": "token" }));
            ready(std::fs::read_to_string(&file))
        });
    }
    if let Some(patience) = options.retry_for_ms {
        builder = builder.patience(Duration::from_millis(patience));
    }
    let subscription = builder.build()?.subscription(&options.subscription);
    let info = match options.call.as_deref() {
        None => return work(subscription, options).await.map(|()| Value::Null),
        Some("delete") => return Ok(subscription.delete().await.map(|()| Value::Null)?),
        Some("create") => subscription.create(&settings(options.settings)?).await?,
        Some("update") => subscription.update(&settings(options.settings)?).await?,
        Some("info") => subscription.info().await?,
        Some(call) => return Err(format!("unknown call {call}").into()),
    };
    Ok(json!({ "lease_ttl_ms": info.lease_ttl.as_millis() }))
}

fn settings(fields: Map<String, Value>) -> Result<SubscriptionOptions, Failure> {
    let mut options = SubscriptionOptions::default();
    for (name, value) in fields {
        options = match name.as_str() {
            "pattern" => options.pattern(&from_value::<String>(value)?),
            "streams" => options.streams(from_value::<Vec<String>>(value)?),
            "wake_stream" => options.wake_stream(&from_value::<String>(value)?),
            "leases" => options.leases(from_value(value)?),
            "lease_ttl_ms" => options.lease_ttl(Duration::from_millis(from_value(value)?)),
            "dead_letter" => options.dead_letter(value.as_str()),
            "max_attempts" => options.max_attempts(from_value(value)?),
            "description" => options.description(value.as_str()),
            "from" => options.from_start(value == "start"),
            _ => return Err(format!("unknown setting {name}").into()),
        };
    }
    Ok(options)
}

async fn work(mut subscription: Subscription, options: Options) -> Result<(), Failure> {
    if let Some(name) = &options.worker {
        subscription = subscription.worker(name);
    }
    if let Some(streams) = options.concurrency {
        subscription = subscription.concurrency(streams);
    }
    if options.until_idle {
        subscription = subscription.until_idle();
    }
    if let Some(fields) = options.r#where {
        subscription = subscription.filter(move |event| {
            let data: Value = event.json().unwrap_or_default();
            fields.iter().all(|(name, value)| data.get(name) == Some(value))
        });
    }
    let inbox = Arc::new(Inbox::default());
    let shared = inbox.clone();
    tokio::task::spawn_blocking(move || read_commands(&shared));
    let mut calls = 0;
    let handler = |event| {
        calls += 1;
        handle(&inbox, calls, event)
    };
    if options.retry {
        subscription.retry().work_until(inbox.stop.notified(), handler).await
    } else {
        subscription.work_until(inbox.stop.notified(), handler).await
    }
}

fn read_commands(inbox: &Inbox) {
    for line in std::io::stdin().lines().map_while(Result::ok) {
        let command: Value = serde_json::from_str(&line).expect("JSON");
        if command["do"] == "stop" {
            inbox.stop.notify_one();
            report(&json!({ "report": "stopping" }));
            continue;
        }
        let id = command["id"].as_u64().expect("an id");
        if let Some(handler) = inbox.handlers.lock().expect("a lock").get(&id) {
            let _ = handler.send(from_value(command).expect("a command"));
        }
    }
    std::process::exit(0);
}

/// A call of the handler, which reports when its future is dropped unfinished.
struct Call<'a> {
    inbox: &'a Inbox,
    id: u64,
    is_finished: bool,
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        self.inbox.handlers.lock().expect("a lock").remove(&self.id);
        if !self.is_finished {
            report(&json!({ "report": "lost", "id": self.id }));
        }
    }
}

async fn handle(inbox: &Inbox, id: u64, event: Event) -> Result<(), Failure> {
    let (sender, commands) = mpsc::unbounded_channel();
    inbox.handlers.lock().expect("a lock").insert(id, sender);
    let mut call = Call { inbox, id, is_finished: false };
    let mut start = json!({ "report": "start", "id": id, "stream": *event.stream, "after_trim": event.after_trim });
    start["data"] = event.json().unwrap_or_default();
    start["attempt"] = event.attempt().expect("the event is from a worker").into();
    report(&start);
    let result = obey(id, &event, commands).await;
    call.is_finished = true;
    drop(call);
    result
}

async fn obey(id: u64, event: &Event, mut commands: mpsc::UnboundedReceiver<Command>) -> Result<(), Failure> {
    while let Some(command) = commands.recv().await {
        match command {
            Command::Succeed => break,
            Command::Fail { message } => return Err(message.as_deref().unwrap_or("scenario failure").into()),
            Command::Retry { after_ms, reason } => {
                let pause = Duration::try_from_secs_f64(after_ms / 1000.0)?;
                let error = match reason {
                    Some(reason) => event.retry_with_reason(pause, reason),
                    None => event.retry_after(pause),
                };
                return Err(error.into());
            }
            Command::Write { target, data, finish, close } => {
                report_write(id, write(event, &target, &data, finish == Some(true), close == Some(true)).await);
            }
            Command::SetTimer { timer, after_ms, data } => {
                let wanted = Timer::after(Duration::from_millis(after_ms)).data(&data);
                report_write(id, event.set_timer(&timer, wanted).await);
            }
            Command::CancelTimer { timer } => report_write(id, event.cancel_timer(&timer).await),
        }
    }
    Ok(())
}

async fn write(event: &Event, target: &str, data: &Value, flushes: bool, closes: bool) -> Result<(), Failure> {
    let writer = event.writer(target)?;
    writer.append(data).await?;

    if closes {
        writer.finish().await?;
    } else if flushes {
        writer.flush().await?;
    }
    Ok(())
}

fn report_write(id: u64, result: Result<(), impl ToString>) {
    report(&json!({ "report": "wrote", "id": id, "error": result.err().map(|error| error.to_string()) }));
}

fn report(line: &Value) {
    println!("{line}");
}
