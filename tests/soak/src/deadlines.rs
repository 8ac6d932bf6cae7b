//! A client that judges lifetimes, timers and reads by time by its own clock, which is right. The caller makes the clocks
//! of the servers wrong between its steps. The errors of its methods are violations.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::time::sleep;
use ursula_tests::Response;

use crate::client::{Client, Gateways, Request};

const BUCKET: &str = "/clocks";
const SUBSCRIPTION: &str = "/clocks/__ds/subscriptions/logs";
/// With two streams, the subscription of a simulation relies on commit times.
const LOGS: [&str; 2] = ["log/a", "log/b"];
const JSON: (&str, &str) = ("Content-Type", "application/json");
const PATIENCE: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);
/// A node that uses the time of other nodes knows it only to half a round trip.
const INACCURACY: Duration = Duration::from_millis(100);

/// What ends at a deadline, and how the client has named that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeadlineKind {
    /// `Stream-TTL`.
    Ttl,
    /// `Stream-Expires-At`.
    ExpiresAt,
    /// A timer with `after_ms`.
    After,
    /// A timer with `idle_ms`.
    Idle,
    /// A timer with `at`.
    At,
}

impl DeadlineKind {
    /// Those that are durations.
    pub const RELATIVE: [DeadlineKind; 3] = [DeadlineKind::Ttl, DeadlineKind::After, DeadlineKind::Idle];
    /// Those that are times of day.
    pub const ABSOLUTE: [DeadlineKind; 2] = [DeadlineKind::ExpiresAt, DeadlineKind::At];
}

/// A stream that expires, or that a timer closes.
#[derive(Debug)]
struct Deadline {
    name: String,
    kind: DeadlineKind,
    earliest: OffsetDateTime,
    latest: OffsetDateTime,
}

/// The client.
pub struct Deadlines {
    gateways: Arc<Gateways>,
    time_of_day: fn() -> OffsetDateTime,
    pending: Vec<Deadline>,
    /// Numbers streams and messages.
    count: u64,
}

impl Deadlines {
    /// A client that has sent nothing yet.
    pub fn new(gateways: Arc<Gateways>, time_of_day: fn() -> OffsetDateTime) -> Deadlines {
        Deadlines { gateways, time_of_day, pending: Vec::new(), count: 0 }
    }

    /// Creates the bucket, the logs and their subscription.
    pub async fn set_up(&mut self) -> Result<(), String> {
        let client = &mut self.client();
        succeed(client, &Request::new("PUT", BUCKET)).await?;
        for name in LOGS.into_iter().chain(["wakes"]) {
            send_json(client, "PUT", &format!("{BUCKET}/{name}"), &json!([])).await?;
        }

        let settings = json!({"type": "pull-wake", "pattern": "log/*", "lease_ttl_ms": 1000, "wake_stream": "wakes"});
        send_json(client, "PUT", SUBSCRIPTION, &settings).await?;
        Ok(())
    }

    /// Sets a deadline of each kind, which is `time` away.
    pub async fn set(&mut self, kinds: &[DeadlineKind], time: Duration) -> Result<(), String> {
        let client = &mut self.client();
        for &kind in kinds {
            self.count += 1;
            let name = format!("deadline/{}", self.count);
            let earliest = (self.time_of_day)() + time;
            create(client, &name, kind, time, earliest).await?;
            let latest = (self.time_of_day)() + time;
            self.pending.push(Deadline { name, kind, earliest, latest });
        }
        Ok(())
    }

    /// Waits for the deadlines within `horizon`. No deadline may pass early, nor later than by `late_max`.
    pub async fn watch(&mut self, horizon: Duration, late_max: Duration) -> Result<(), String> {
        let client = &mut self.client();
        let end = (self.time_of_day)() + horizon;
        loop {
            for deadline in std::mem::take(&mut self.pending) {
                let asked = (self.time_of_day)();
                let has_passed = has_passed(client, &deadline).await?;
                let early = deadline.earliest - (self.time_of_day)();
                if has_passed && early > INACCURACY {
                    return Err(format!("a deadline has passed {early} early: {deadline:?}"));
                }
                if !has_passed && asked > deadline.latest + late_max {
                    return Err(format!("a deadline has not passed after {late_max:?}: {deadline:?}"));
                }
                if !has_passed {
                    self.pending.push(deadline);
                }
            }

            if self.pending.iter().all(|deadline| deadline.earliest > end) {
                return Ok(());
            }
            sleep(PAUSE).await;
        }
    }

    /// Appends a message to each log, and returns it.
    pub async fn append(&mut self) -> Result<String, String> {
        let client = &mut self.client();
        self.count += 1;
        let message = json!(format!("message {}", self.count));
        for log in LOGS {
            send_json(client, "POST", &format!("{BUCKET}/{log}"), &message).await?;
        }
        Ok(message.to_string())
    }

    /// Appends a message. Reads and lists by time and the subscription must find it, and commit times must not go back.
    pub async fn check_finding(&mut self) -> Result<(), String> {
        let client = &mut self.client();
        let since = ((self.time_of_day)() - INACCURACY).unix_timestamp_nanos() / 1_000_000;
        let message = self.append().await?;

        let listed = get(client, &format!("{BUCKET}?list&prefix=log/&at={since}")).await?;
        for log in LOGS {
            let found = get(client, &format!("{BUCKET}/{log}?at={since}")).await?;
            if !found.contains(&message) || !listed.contains(log) {
                return Err(format!("a read or a list by time skips {message} in {log}: {found}, {listed}"));
            }

            let records = get(client, &format!("{BUCKET}/{log}?format=records")).await?;
            let records = records.lines().map(parse).collect::<Result<Vec<_>, _>>()?;
            let times: Vec<&str> = records.iter().filter_map(|record| record["time"].as_str()).collect();
            if times.len() < records.len() || !times.is_sorted() {
                return Err(format!("commit times go back in {log}: {records:?}"));
            }
        }

        // The second claim needs the end of the first lease.
        claim(client).await?;
        let claim = claim(client).await?;
        finish(client, &claim, &message).await
    }

    /// Whether the health of the cluster says that a group is ahead of the clocks.
    pub async fn is_reported(&mut self) -> Result<bool, String> {
        let health = parse(&get(&mut self.client(), "/v1/cluster").await?)?;
        let mut problems = health["problems"].as_array().into_iter().flatten();
        Ok(problems.any(|problem| problem["runbook"] == "grouptimeahead"))
    }

    /// Each step connects again, because it may run on another host.
    fn client(&self) -> Client {
        Client::new(self.gateways.clone(), self.count as usize)
    }
}

async fn create(
    client: &mut Client,
    name: &str,
    kind: DeadlineKind,
    time: Duration,
    at: OffsetDateTime,
) -> Result<(), String> {
    let at = at.format(&Rfc3339).expect("the year has four digits");
    let (seconds, ms) = (time.as_secs().to_string(), time.as_millis() as u64);
    let (header, timer) = match kind {
        DeadlineKind::Ttl => (("Stream-TTL", seconds.as_str()), None),
        DeadlineKind::ExpiresAt => (("Stream-Expires-At", at.as_str()), None),
        DeadlineKind::After => (JSON, Some(json!({"after_ms": ms, "close": true}))),
        DeadlineKind::Idle => (JSON, Some(json!({"idle_ms": ms, "close": true}))),
        DeadlineKind::At => (JSON, Some(json!({"at": at, "close": true}))),
    };

    succeed(client, &Request { headers: &[header], ..Request::new("PUT", &format!("{BUCKET}/{name}")) }).await?;
    if let Some(timer) = timer {
        send_json(client, "PUT", &format!("{BUCKET}/__ds/timers/{name}?id=end&key=end"), &timer).await?;
    }
    Ok(())
}

async fn has_passed(client: &mut Client, deadline: &Deadline) -> Result<bool, String> {
    let response = send(client, &Request::new("HEAD", &format!("{BUCKET}/{}", deadline.name))).await;
    match (deadline.kind, response.status) {
        (DeadlineKind::Ttl | DeadlineKind::ExpiresAt, 404) => Ok(true),
        (_, 200) => Ok(response.header("stream-closed").is_some()),
        (_, status) => Err(format!("{status} for {deadline:?}")),
    }
}

/// Waits for the lease of the subscription.
async fn claim(client: &mut Client) -> Result<Value, String> {
    let (path, body) = (format!("{SUBSCRIPTION}/claim"), json!({"worker": "w"}).to_string());
    loop {
        let response = send(client, &Request { body: body.as_bytes(), ..Request::new("POST", &path) }).await;
        match response.status {
            200 => return parse(&response.text()),
            409 => sleep(PAUSE).await,
            status => return Err(format!("{path}: {status} {}", response.text())),
        }
    }
}

/// Checks that a claim has the message in each log, and acknowledges everything.
async fn finish(client: &mut Client, claim: &Value, message: &str) -> Result<(), String> {
    let mut acks = Vec::new();
    for log in LOGS {
        let link = claim["streams"].as_array().into_iter().flatten().find(|link| link["path"] == log);
        let offset = link.and_then(|link| link["acked_offset"].as_str());
        let offset = offset.ok_or_else(|| format!("the subscription skips {log}: {claim}"))?;
        let page = succeed(client, &Request::new("GET", &format!("{BUCKET}/{log}?offset={offset}"))).await?;
        if !page.text().contains(message) {
            return Err(format!("the subscription skips {message} in {log}: {claim}"));
        }
        acks.push(json!({"stream": log, "offset": page.header("stream-next-offset")}));
    }

    let ack = json!({"wake_id": claim["wake_id"], "generation": claim["generation"], "acks": acks, "done": true});
    let (path, body) = (format!("{SUBSCRIPTION}/ack"), ack.to_string());
    let token = format!("Bearer {}", claim["token"].as_str().unwrap_or_default());
    let headers = [JSON, ("Authorization", &token)];
    let request = Request { headers: &headers, body: body.as_bytes(), ..Request::new("POST", &path) };
    // The lease may have ended meanwhile. The next claim then has these messages again.
    let response = send(client, &request).await;
    if response.status == 200 || response.has_code("FENCED") { Ok(()) } else { Err(response.text()) }
}

async fn get(client: &mut Client, path: &str) -> Result<String, String> {
    Ok(succeed(client, &Request::new("GET", path)).await?.text())
}

async fn send_json(client: &mut Client, method: &str, path: &str, body: &Value) -> Result<Response, String> {
    let body = body.to_string();
    succeed(client, &Request { headers: &[JSON], body: body.as_bytes(), ..Request::new(method, path) }).await
}

async fn succeed(client: &mut Client, request: &Request<'_>) -> Result<Response, String> {
    let response = send(client, request).await;
    if response.status >= 300 {
        return Err(format!("{} {}: {} {}", request.method, request.path, response.status, response.text()));
    }
    Ok(response)
}

/// Repeats a request until it gets a final response.
async fn send(client: &mut Client, request: &Request<'_>) -> Response {
    loop {
        if let Ok(response) = client.request(request, PATIENCE).await {
            if !matches!(response.status, 408 | 424 | 429 | 503 | 504) {
                return response;
            }
            client.turn();
        }
        sleep(PAUSE).await;
    }
}

fn parse(text: &str) -> Result<Value, String> {
    serde_json::from_str(text).map_err(|error| format!("{error}: {text}"))
}
