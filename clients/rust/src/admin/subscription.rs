//! Creates, changes, describes and deletes subscriptions.

pub(crate) mod info;

use std::fmt;
use std::time::Duration;

use http::{Method, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use self::info::{Leases, SubscriptionInfo};
use crate::transport::error::code;
use crate::transport::request::{Repeat, Request, Response, encoded};
use crate::write::message::JSON;
use crate::{Client, Error, Settings};

const DEFAULT_WAKE_STREAM: &str = "wakes";
/// The retention of a wake stream that this library creates.
const WAKE_MAX_AGE: Duration = Duration::from_secs(3600);
/// The settings that cannot change.
const FIXED: [&str; 5] = ["type", "pattern", "streams", "wake_stream", "from"];
const ALREADY_EXISTS: &str = "SUBSCRIPTION_ALREADY_EXISTS";
/// The start of a program that has chosen none. The server refuses it if the choice makes a difference.
const ASK: &str = "ask";

/// Settings of a subscription. What is not named has its default in a new subscription, and stays in an update.
#[derive(Clone, Default)]
#[must_use]
pub struct SubscriptionOptions {
    fields: Map<String, Value>,
    updates: bool,
    clears_missed: bool,
}

impl fmt::Debug for SubscriptionOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = self.fields.clone();
        if let Some(Value::String(secret)) = fields.get_mut("authorization") {
            *secret = "...".to_owned();
        }
        f.debug_struct("SubscriptionOptions")
            .field("fields", &fields)
            .field("updates", &self.updates)
            .field("clears_missed", &self.clears_missed)
            .finish()
    }
}

impl SubscriptionOptions {
    /// Links all streams that match, also later ones. `*` is one segment, `**` any number. Cannot be changed.
    pub fn pattern(self, pattern: &str) -> SubscriptionOptions {
        self.with("pattern", pattern.into())
    }

    /// Links these streams, which need not exist. Cannot be changed.
    pub fn streams(self, names: impl IntoIterator<Item = impl Into<String>>) -> SubscriptionOptions {
        self.with("streams", names.into_iter().map(|name| Value::String(name.into())).collect())
    }

    /// Whether the subscription includes what its streams hold already. A new subscription needs this choice if they
    /// have events. Cannot be changed.
    pub fn from_start(self, from_start: bool) -> SubscriptionOptions {
        self.with("from", if from_start { "start" } else { "now" }.into())
    }

    /// The stream that gets an event for each wake-up; `wakes` by default. Cannot be changed.
    pub fn wake_stream(self, name: &str) -> SubscriptionOptions {
        self.with("wake_stream", name.trim_matches('/').into())
    }

    /// The server calls this URL, and the subscription has no workers.
    pub fn webhook(self, url: &str) -> SubscriptionOptions {
        self.with("webhook", json!({ "url": url }))
    }

    /// The header `Authorization` for the webhook, such as `Bearer TOKEN`. The server never shows it. `None` removes it.
    pub fn authorization<'a>(self, value: impl Into<Option<&'a str>>) -> SubscriptionOptions {
        self.with("authorization", json!(value.into()))
    }

    /// What a lease is for; by default the whole subscription.
    pub fn leases(self, leases: Leases) -> SubscriptionOptions {
        self.with("leases", json!(leases))
    }

    /// How long a silent worker keeps a lease: 1 second to 10 minutes, 30 seconds by default.
    pub fn lease_ttl(self, time: Duration) -> SubscriptionOptions {
        self.with("lease_ttl_ms", u64::try_from(time.as_millis()).unwrap_or(u64::MAX).into())
    }

    /// The JSON stream for events that fail too often. With `None`, the default, events are tried for ever.
    pub fn dead_letter<'a>(self, stream: impl Into<Option<&'a str>>) -> SubscriptionOptions {
        self.with("dead_letter", json!(stream.into().map(|name| json!({ "stream": name.trim_matches('/') }))))
    }

    /// The attempts before an event becomes a dead letter: 1 to 1000, 5 by default.
    pub fn max_attempts(self, attempts: u32) -> SubscriptionOptions {
        self.with("max_attempts", attempts.into())
    }

    /// A text for people. `None` removes it.
    pub fn description<'a>(self, text: impl Into<Option<&'a str>>) -> SubscriptionOptions {
        self.with("description", json!(text.into()))
    }

    /// Whether [`create`](crate::Subscription::create) changes the named settings of a subscription that exists with
    /// other values. By default that is an error.
    pub fn update(self, updates: bool) -> SubscriptionOptions {
        SubscriptionOptions { updates, ..self }
    }

    /// Whether [`update`](crate::Subscription::update) accepts the loss that [`SubscriptionInfo::missed`] counts, so that
    /// it no longer fails the subscription.
    pub fn clear_missed(self, clears_missed: bool) -> SubscriptionOptions {
        SubscriptionOptions { clears_missed, ..self }
    }

    fn with(mut self, name: &str, value: Value) -> SubscriptionOptions {
        self.fields.insert(name.to_owned(), value);
        self
    }

    /// The body of a request. `is_new`: the subscription has no dead-letter stream yet.
    fn body(&self, is_new: bool) -> Result<Value, Error> {
        let mut fields = self.fields.clone();
        if let Some(attempts) = fields.remove("max_attempts") {
            if fields.get("dead_letter").map_or(is_new, Value::is_null) {
                return Err(Error::invalid("max_attempts needs a dead_letter stream"));
            }
            fields.entry("dead_letter").or_insert(json!({}))["max_attempts"] = attempts;
        }

        match fields.remove("authorization") {
            None => {}
            Some(Value::Null) if is_new => {}
            Some(_) if is_new && !fields.contains_key("webhook") => {
                return Err(Error::invalid("authorization needs a webhook"));
            }
            Some(value) => fields.entry("webhook").or_insert(json!({}))["authorization"] = value,
        }
        Ok(fields.into())
    }

    /// The patch that gives an existing subscription the named settings. The server compares those that cannot change.
    fn revision(&self, creation: &Value) -> Result<Value, Error> {
        let mut body = self.body(false)?;
        if creation["webhook"].is_null() {
            body["webhook"] = Value::Null;
        }

        for name in FIXED {
            let is_open = name == "from" && creation[name] == ASK;
            if !is_open {
                body[name] = creation[name].clone();
            }
        }
        Ok(body)
    }
}

pub(crate) async fn create(
    client: &Client,
    id: &str,
    options: &SubscriptionOptions,
) -> Result<SubscriptionInfo, Error> {
    let mut body = options.body(true)?;
    if body["pattern"].is_null() && body["streams"].is_null() {
        return Err(Error::invalid("a subscription needs a pattern, streams, or both"));
    }
    if body["from"].is_null() {
        body["from"] = ASK.into();
    }
    body["keep_pauses"] = true.into();
    if body["webhook"].is_null() {
        let wake_stream = body["wake_stream"].as_str().unwrap_or(DEFAULT_WAKE_STREAM).to_owned();
        create_missing(client, &wake_stream, Some(WAKE_MAX_AGE)).await?;
        body["type"] = "pull-wake".into();
        body["wake_stream"] = wake_stream.into();
    } else {
        body["type"] = "webhook".into();
        body["pending_only"] = true.into();
    }
    if let Some(name) = body["dead_letter"]["stream"].as_str() {
        create_missing(client, name, None).await?;
    }

    let request = json_request(Method::PUT, path(client, id).await?, &body);
    let response = match client.send(&request).await {
        Err(error) if error.has_code(ALREADY_EXISTS) && options.updates => {
            patch(client, id, &options.revision(&body)?).await?
        }
        Err(error) if error.has_code(ALREADY_EXISTS) => {
            let advice = "add `update(true)` to the options to change them, which keeps its pending work";
            return Err(error.reworded(&format!("the subscription exists with other settings: {advice}")));
        }
        Err(error) if error.has_code(code::START_REQUIRED) => {
            let advice = "add `from_start(true)` to the options to handle them, or `from_start(false)` to skip them";
            return Err(error.reworded(&format!("the streams of the subscription have events already: {advice}")));
        }
        response => response?,
    };
    parsed(&response)
}

pub(crate) async fn update(
    client: &Client,
    id: &str,
    options: &SubscriptionOptions,
) -> Result<SubscriptionInfo, Error> {
    let mut body = options.body(false)?;
    if options.clears_missed {
        body["missed"] = Value::Null;
    }

    if let Some(name) = body["dead_letter"]["stream"].as_str() {
        create_missing(client, name, None).await?;
    }
    parsed(&patch(client, id, &body).await?)
}

pub(crate) async fn info(client: &Client, id: &str) -> Result<SubscriptionInfo, Error> {
    let path = format!("{}?pending_only=true", path(client, id).await?);
    parsed(&client.send(&Request::new(Method::GET, path, Repeat::Read)).await?)
}

pub(crate) async fn delete(client: &Client, id: &str) -> Result<(), Error> {
    let request = Request::new(Method::DELETE, path(client, id).await?, Repeat::Idempotent);
    client.send(&request).await?.deleted().map(drop)
}

async fn patch(client: &Client, id: &str, body: &Value) -> Result<Response, Error> {
    client.send(&json_request(Method::PATCH, path(client, id).await?, body)).await
}

/// Creates a JSON stream that never expires, unless a stream has this name.
async fn create_missing(client: &Client, name: &str, max_age: Option<Duration>) -> Result<(), Error> {
    let ttl = Some(Settings::NO_TTL);
    let stream = client.stream(name).with_settings(Settings { ttl, max_age, ..Settings::default() });
    match stream.create_missing(JSON).await {
        // A subscriber needs only the permission to append to a stream that exists.
        Err(refusal) if refusal.status() == Some(StatusCode::FORBIDDEN) => match stream.info().await {
            Err(error) if error.has_code(code::STREAM_NOT_FOUND) => Err(refusal),
            _ => Ok(()),
        },
        created => created,
    }
}

pub(crate) async fn path(client: &Client, id: &str) -> Result<String, Error> {
    Ok(format!("{}/__ds/subscriptions/{}", client.bucket_path().await?, encoded(id)))
}

pub(crate) fn json_request(method: Method, path: String, content: &Value) -> Request {
    let mut request = Request::new(method, path, Repeat::Idempotent);
    request.headers.push(("content-type", "application/json".to_owned()));
    request.body = content.to_string().into();
    request
}

pub(crate) fn parsed<T: DeserializeOwned>(response: &Response) -> Result<T, Error> {
    let wrong = |error| Error::malformed(format!("the server did not answer as a subscription does: {error}"));
    serde_json::from_slice(&response.body).map_err(wrong)
}
