//! The flags with the settings of a subscription. Each is a field of the request.

use clap::{ArgGroup, Args};
use serde_json::{Map, Value, json};
use ursula_common::encoding;

/// Settings of a new subscription.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("streams").required(true).multiple(true).args(["pattern", "stream"]))]
#[command(group = ArgGroup::new("target").required(true).args(["wake_stream", "webhook"]))]
#[command(mut_arg("max_attempts", |flag| flag.requires("dead_letter")))]
pub(super) struct Settings {
    /// Streams whose names match, also later ones: * stands for one segment, ** for any number.
    #[arg(long)]
    pattern: Option<String>,
    /// A stream, which need not exist yet. Repeat the flag for more.
    #[arg(long, value_name = "NAME")]
    stream: Vec<String>,
    /// Wake workers with an event in this JSON stream.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["all_streams", "authorization"])]
    wake_stream: Option<String>,
    /// Where work begins in the streams that exist already. Required if any of them has events.
    #[arg(long, value_name = "WHERE", value_parser = ["now", "start"])]
    from: Option<String>,
    #[command(flatten)]
    changeable: Changeable,
}

/// Changes of a subscription.
#[derive(Debug, Args)]
pub(super) struct Changes {
    #[command(flatten)]
    changeable: Changeable,
    /// Try failing messages for ever. The dead-letter stream stays.
    #[arg(long, conflicts_with_all = ["dead_letter", "max_attempts"])]
    no_dead_letter: bool,
    /// Send no Authorization header to the webhook any more.
    #[arg(long, conflicts_with = "authorization")]
    no_authorization: bool,
    /// Take note of the work that has expired or was trimmed unhandled, so that the status is active again.
    #[arg(long)]
    clear_missed: bool,
    // The server says why these cannot change, and accepts their present values.
    #[arg(long, hide = true)]
    pattern: Option<String>,
    #[arg(long, hide = true)]
    wake_stream: Option<String>,
    #[arg(long, hide = true)]
    from: Option<String>,
}

/// The settings that can change in place.
#[derive(Debug, Args)]
struct Changeable {
    /// Wake a program with a request to this URL.
    #[arg(long, value_name = "URL")]
    webhook: Option<String>,
    /// File with the Authorization header for the webhook, such as `Bearer TOKEN`. The server never shows it.
    #[arg(long = "authorization-file", value_name = "FILE", value_parser = read_secret)]
    authorization: Option<String>,
    /// List all streams in each webhook, not only those with work.
    #[arg(long)]
    all_streams: bool,
    /// Move a message to this JSON stream when workers fail on it repeatedly.
    #[arg(long, value_name = "NAME")]
    dead_letter: Option<String>,
    /// The attempts before a message is moved, 1 to 1000. The default of the server is 5, which take over ten minutes.
    #[arg(long, value_name = "COUNT")]
    max_attempts: Option<u32>,
    /// How long a worker keeps its lease without a sign of life, 1000 to 600000. The default of the server is 30000.
    #[arg(long, value_name = "MS", value_parser = ursula_common::units::millis)]
    lease: Option<u64>,
    /// What a lease is for. With stream, several workers or webhooks work at a time. The default of the server is subscription.
    #[arg(long, value_name = "KIND", value_parser = ["subscription", "stream"], conflicts_with = "all_streams")]
    leases: Option<String>,
    /// A text for people.
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
}

impl Settings {
    pub(super) fn to_json(&self) -> Value {
        let is_webhook = self.changeable.webhook.is_some();
        let mut fields = self.changeable.to_fields();
        set(&mut fields, "type", Some(if is_webhook { "webhook" } else { "pull-wake" }));
        set(&mut fields, "pattern", self.pattern.as_deref());
        set(&mut fields, "streams", Some(self.stream.clone()).filter(|names| !names.is_empty()));
        set(&mut fields, "wake_stream", self.wake_stream.as_deref());
        set(&mut fields, "from", self.from.as_deref().or(Some("ask")));
        set(&mut fields, "pending_only", (is_webhook && !self.changeable.all_streams).then_some(true));
        Value::Object(fields)
    }
}

impl Changes {
    pub(super) fn to_json(&self) -> Value {
        let mut fields = self.changeable.to_fields();
        set(&mut fields, "dead_letter", self.no_dead_letter.then_some(Value::Null));
        set(&mut fields, "pending_only", self.changeable.all_streams.then_some(false));
        set(&mut fields, "pattern", self.pattern.as_deref());
        set(&mut fields, "wake_stream", self.wake_stream.as_deref());
        set(&mut fields, "from", self.from.as_deref());
        set(&mut fields, "missed", self.clear_missed.then_some(Value::Null));
        if self.no_authorization {
            fields.entry("webhook").or_insert(json!({}))["authorization"] = Value::Null;
        }
        Value::Object(fields)
    }
}

impl Changeable {
    fn to_fields(&self) -> Map<String, Value> {
        let mut dead_letter = Map::new();
        set(&mut dead_letter, "stream", self.dead_letter.as_deref());
        set(&mut dead_letter, "max_attempts", self.max_attempts);
        let mut webhook = Map::new();
        set(&mut webhook, "url", self.webhook.as_deref());
        set(&mut webhook, "authorization", self.authorization.as_deref());
        let mut fields = Map::new();
        set(&mut fields, "webhook", Some(webhook).filter(|given| !given.is_empty()));
        set(&mut fields, "dead_letter", Some(dead_letter).filter(|given| !given.is_empty()));
        set(&mut fields, "lease_ttl_ms", self.lease);
        set(&mut fields, "leases", self.leases.as_deref());
        set(&mut fields, "description", self.description.as_deref());
        fields
    }
}

/// A secret in a flag would show in the list of processes, and in the history of the shell.
fn read_secret(path: &str) -> Result<String, String> {
    let contents = std::fs::read(path).map_err(|error| error.to_string())?;
    let text = encoding::decode(&contents).map_err(|error| error.to_string())?;
    Ok(text.trim().to_owned())
}

fn set(fields: &mut Map<String, Value>, name: &str, value: Option<impl Into<Value>>) {
    if let Some(value) = value {
        fields.insert(name.to_owned(), value.into());
    }
}
