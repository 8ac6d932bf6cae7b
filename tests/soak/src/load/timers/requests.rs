//! The requests of the load of timers, and their responses in the terms of the model. Each is safe to repeat.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::time::sleep;
use ursula_tests::Response;

use super::steps::CONDITIONS;
use crate::client::Request;
use crate::load::PATIENCE;
use crate::load::caller::Caller;
use crate::load::features::{JSON, expect, parse};
use crate::model::fail;
use crate::model::timer::{Action, Event, Outcome, Pending, Sender, Step, Time, Timer};
use crate::violation::{Violation, ViolationKind};

const BUCKET: &str = "/timers";
/// The code with which a gateway of 0.3.0 answers requests for timers.
const UNKNOWN_ROUTE: &str = "not_found";
const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Requests(pub(super) Caller);

impl Requests {
    /// Creates the bucket, and waits until the cluster has timers. False if it has none when the load stops.
    pub(super) async fn set_up(&mut self, is_offloaded: bool) -> Result<bool, Violation> {
        let headers = [("Bucket-Ack", if is_offloaded { "offloaded" } else { "quorum" })];
        self.0.send(&Request { headers: &headers, ..Request::new("PUT", BUCKET) }, &[200, 201]).await?;
        self.create("probe").await?;
        let path = format!("{BUCKET}/__ds/timers/probe?id=probe&key=probe");
        let request = Request { headers: &[JSON], body: br#"{"after_ms":0,"data":0}"#, ..Request::new("PUT", &path) };
        let mut client = self.0.shared.client(0);
        loop {
            match client.request(&request, PATIENCE).await {
                Ok(response) if matches!(response.status, 200 | 201) => return Ok(true),
                Ok(response) if response.has_code("upgrade_pending") || response.has_code(UNKNOWN_ROUTE) => {
                    self.0.shared.checked.count("timers_before_upgrades");
                    if self.0.shared.stops() {
                        return Ok(false);
                    }
                }
                Ok(response) => expect(&response, &[408, 424, 429, 503, 504]).map_err(|found| found.seen(&path))?,
                Err(_) => {}
            }
            client.turn();
            self.pause(&path).await?;
        }
    }

    pub(super) async fn create(&mut self, name: &str) -> Result<(), Violation> {
        let path = format!("{BUCKET}/{name}");
        let attributes = Value::from_iter(CONDITIONS.map(|name| (name, "running"))).to_string();
        let headers = [JSON, ("Stream-Attributes", &attributes)];
        self.0.send(&Request { headers: &headers, ..Request::new("PUT", &path) }, &[200, 201]).await?;
        Ok(())
    }

    pub(super) async fn delete(&mut self, name: &str) -> Result<(), Violation> {
        self.0.send(&Request::new("DELETE", &format!("{BUCKET}/{name}")), &[204, 404]).await?;
        Ok(())
    }

    /// Takes a step in a stream whose last append has this epoch.
    pub(super) async fn take(&mut self, name: &str, step: Step, epoch: u64) -> Result<Outcome, Violation> {
        let Step { number, action, sender } = step;
        let stream = format!("{BUCKET}/{name}");
        let timers = format!("{BUCKET}/__ds/timers/{name}");
        let attributes = format!("{BUCKET}/__ds/attributes/{name}");
        let (method, path, body) = match action {
            Action::Set(timer) => ("PUT", format!("{timers}?id={}&key={number}", timer.id), Some(body(timer, number))),
            Action::Cancel(id) => ("DELETE", format!("{timers}?id={id}&key={number}"), None),
            Action::Renew(id) => ("POST", format!("{timers}?id={id}"), None),
            Action::Append => ("POST", stream, Some(json!({"number": number}))),
            Action::EndCondition(name) => ("PATCH", attributes, Some(json!({name: "done"}))),
            Action::Close => ("POST", stream, None),
        };
        let epoch = match (action, sender) {
            (Action::Append, _) => number.to_string(),
            (_, Sender::Stale) => (epoch - 1).to_string(),
            (_, Sender::Current | Sender::Replay) => epoch.to_string(),
        };
        let producer = [("Producer-Id", "owner"), ("Producer-Epoch", epoch.as_str())];
        let mut headers = vec![JSON];
        match action {
            Action::Set(_) | Action::Cancel(_) | Action::Renew(_) => headers.extend(producer),
            Action::Append => headers.extend(producer.into_iter().chain([("Producer-Seq", "0")])),
            Action::EndCondition(_) => {}
            Action::Close => headers.push(("Stream-Closed", "true")),
        }
        let body = body.map(|body| body.to_string()).unwrap_or_default();
        let response = self.send(&Request { method, path: &path, headers: &headers, body: body.as_bytes() }).await?;
        outcome(&response).map_err(|found| found.seen(format!("{method} {path}")))
    }

    pub(super) async fn list(&mut self, name: &str) -> Result<Pending, Violation> {
        let path = format!("{BUCKET}/__ds/timers/{name}");
        let list = parse(&self.send(&Request::new("GET", &path)).await?.text())?;
        let timers = list["timers"].as_array().filter(|_| list["incomplete"].is_null());
        let Some(timers) = timers else { return fail(ViolationKind::Unexpected, format!("{path}: {list}")) };
        let ahead_ms = list["ahead_ms"].as_u64().unwrap_or_default();
        let mut pending = Pending { now: time(&list["now"])? + ahead_ms, ahead_ms, ..Pending::default() };
        for timer in timers {
            pending.due.insert(number(&timer["data"])?, time(&timer["due_at"])? + ahead_ms);
        }
        Ok(pending)
    }

    /// All records, and whether the stream is closed.
    pub(super) async fn read(&mut self, name: &str) -> Result<(Vec<Event>, bool), Violation> {
        let path = format!("{BUCKET}/{name}?format=records");
        loop {
            let response = self.0.get(&path, &[200]).await?;
            // A replica that lags may answer in place of a slow leader.
            if response.header("stream-up-to-date").is_some() {
                let events = response.text().lines().map(event).collect::<Result<_, _>>()?;
                return Ok((events, response.header("stream-closed").is_some()));
            }
            self.pause(&path).await?;
        }
    }

    /// The numbers of the timers whose patches the attributes have.
    pub(super) async fn patched(&mut self, name: &str) -> Result<BTreeSet<u64>, Violation> {
        let response = self.0.get(&format!("{BUCKET}/__ds/attributes/{name}"), &[200]).await?;
        let attributes = parse(&response.text())?;
        let fired = attributes["fired"].as_object().into_iter().flatten();
        Ok(fired.filter_map(|(number, _)| number.parse().ok()).collect())
    }

    /// Also repeats a `POST` with an unknown outcome, and passes gateways that are not upgraded yet.
    async fn send(&mut self, request: &Request<'_>) -> Result<Response, Violation> {
        loop {
            let (response, _) = self.0.send(request, &[200, 201, 204, 403, 404, 409, 424]).await?;
            if response.status != 424 && !response.has_code(UNKNOWN_ROUTE) {
                return Ok(response);
            }
            self.pause(request.path).await?;
        }
    }

    async fn pause(&mut self, path: &str) -> Result<(), Violation> {
        if self.0.shared.is_overdue() {
            return fail(ViolationKind::Unexpected, format!("{path} never succeeds"));
        }
        self.0.turn();
        sleep(RETRY_PAUSE).await;
        Ok(())
    }
}

fn body(timer: Timer, number: u64) -> Value {
    let mut body = json!({
        "data": {"number": number, "timer": true},
        "attributes": {"fired": {number.to_string(): true}},
        "close": timer.closes,
    });
    match timer.time {
        Time::After(ms) => body["after_ms"] = ms.into(),
        Time::Idle(ms) => body["idle_ms"] = ms.into(),
        Time::At(ms) => {
            let at = OffsetDateTime::UNIX_EPOCH + Duration::from_millis(ms);
            body["at"] = at.format(&Rfc3339).expect("the year has four digits").into();
        }
    }
    if let Some(name) = timer.condition {
        body["while"] = json!({name: "running"});
    }
    body
}

fn outcome(response: &Response) -> Result<Outcome, Violation> {
    match response.status {
        201 => Ok(Outcome::Created),
        200 | 204 => Ok(Outcome::Done),
        403 if response.has_code("producer_epoch_stale") => Ok(Outcome::StaleEpoch),
        404 if response.has_code("timer_not_found") => Ok(Outcome::NotPending),
        409 if response.has_code("stream_closed") => Ok(Outcome::Closed),
        409 if response.has_code("timer_condition_unmet") => Ok(Outcome::ConditionUnmet),
        status => fail(ViolationKind::Unexpected, format!("{status} {}", response.text())),
    }
}

fn event(line: &str) -> Result<Event, Violation> {
    let record = parse(line)?;
    let data = &record["data"];
    Ok(Event { number: number(data)?, is_of_timer: data["timer"] == true, time: time(&record["time"])? })
}

fn number(data: &Value) -> Result<u64, Violation> {
    data["number"].as_u64().ok_or_else(|| Violation::new(ViolationKind::Damaged, format!("no client wrote {data}")))
}

fn time(text: &Value) -> Result<u64, Violation> {
    match text.as_str().and_then(|text| OffsetDateTime::parse(text, &Rfc3339).ok()) {
        Some(time) => Ok((time.unix_timestamp_nanos() / 1_000_000) as u64),
        None => fail(ViolationKind::Unexpected, format!("not a time: {text}")),
    }
}
