//! The body of a request that sets a timer. Every limit of the op is checked here, because a storage node takes an op
//! beyond them for a damaged one.

use bytes::Bytes;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use ursula_common::limits::{TIMER_IDLE_MS_MIN, TIMER_MS_MAX, TIMERS_BYTES_MAX};
use ursula_common::verb::{ChangeTimer, Op, Timer, TimerChange, TimerTime};
use ursula_common::{AttributePatch, ContentType, Error, Millis};

use super::parts::{TimerParts, invalid, is_valid_key};
use crate::fold_name::plain_type;
use crate::{Context, ProtocolError, Refusal, StoredBody, at};

/// Longer bodies are not parsed. The largest timer and its key fit, even if each character is escaped.
const BODY_BYTES_MAX: usize = 64 << 10;
const EXAMPLE: &str = r#"{"after_ms":60000,"data":"timeout"}"#;

/// A timer for a stream whose type is not known yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewTimer {
    parts: TimerParts,
    /// With the body for a JSON stream.
    timer: Timer,
    /// The body for all other streams, if the data is a string that is not empty.
    text: Option<Bytes>,
}

/// `null` counts as absent, except in `data`, where it is a message.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, bound(deserialize = "'de: 'a"))]
struct Fields<'a> {
    after_ms: Option<&'a RawValue>,
    at: Option<&'a RawValue>,
    idle_ms: Option<&'a RawValue>,
    #[serde(default, deserialize_with = "present")]
    data: Option<&'a RawValue>,
    attributes: Option<&'a RawValue>,
    close: Option<&'a RawValue>,
    #[serde(rename = "while")]
    condition: Option<&'a RawValue>,
    key: Option<&'a RawValue>,
}

impl NewTimer {
    /// Parses a body, which may begin with a byte order mark.
    ///
    /// # Errors
    /// The first rule that the body breaks.
    pub fn parse(mut parts: TimerParts, body: &[u8]) -> Result<NewTimer, Refusal> {
        if body.len() > BODY_BYTES_MAX {
            return Err(too_large(body.len()));
        }
        let fields = Fields::parse(body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body))?;
        if let Some(key) = fields.key()? {
            if parts.idempotency_key.is_some_and(|in_query| *in_query != key) {
                return Err(invalid("the query and the body have different keys: send only one").into());
            }
            parts.idempotency_key = Some(key.into());
        }
        let timer = Timer {
            id: parts.id.clone(),
            time: fields.time()?,
            body: fields.message()?,
            attributes: fields.attributes()?,
            close: fields.close()?,
            condition: fields.condition()?,
        };
        let text = fields.data.and_then(string).filter(|text| !text.is_empty());
        Ok(NewTimer { parts, timer, text: text.map(Bytes::from) })
    }

    /// The verb for a stream of this type.
    ///
    /// # Errors
    /// If such a stream cannot have the data, or the timer is too large.
    pub fn op(&self, content_type: &ContentType) -> Result<Op, Refusal> {
        let mut timer = self.timer.clone();
        if !content_type.is_json() && !timer.body.is_empty() {
            timer.body = self.text.clone().ok_or_else(|| {
                let name = plain_type(content_type);
                invalid(format!("the stream has the type {name}, so data must be a string that is not empty"))
            })?;
        }
        if timer.bytes() > TIMERS_BYTES_MAX {
            return Err(too_large(timer.bytes()));
        }
        let change = self.parts.change(TimerChange::Set(timer));
        Ok(Op::ChangeTimer(Box::new(ChangeTimer { content_type: Some(content_type.clone()), ..change })))
    }

    /// Whether the timer closes its stream.
    pub fn closes(&self) -> bool {
        self.timer.close
    }

    /// The refusal for an error of the cluster. Without a key, a repeated request could append twice.
    pub fn refusal(&self, error: Error) -> Refusal {
        Refusal::of_append(error, Context { repeatable: self.parts.idempotency_key.is_none(), ..Context::default() })
    }
}

impl<'a> Fields<'a> {
    fn parse(body: &'a [u8]) -> Result<Fields<'a>, ProtocolError> {
        // Serde would take an array for the fields in their order.
        if !body.trim_ascii_start().starts_with(b"{") {
            return Err(invalid(format!("the body must be a JSON object in UTF-8, such as {EXAMPLE}")));
        }
        serde_json::from_slice(body).map_err(|error| match error.is_data() {
            true => invalid(format!("{error}; durations are in milliseconds, as in {EXAMPLE}")),
            false => ProtocolError::InvalidJson(error.to_string()),
        })
    }

    fn time(&self) -> Result<TimerTime, ProtocolError> {
        match (self.after_ms, self.at, self.idle_ms) {
            (Some(after), None, None) => duration("after_ms", after, 0).map(TimerTime::After),
            (None, Some(at), None) => date(at).map(TimerTime::At),
            (None, None, Some(idle)) => duration("idle_ms", idle, TIMER_IDLE_MS_MIN).map(TimerTime::Idle),
            (None, None, None) => Err(invalid("it has no time: send one of after_ms, at and idle_ms")),
            _ => Err(invalid("it has several times: send only one of after_ms, at and idle_ms, or set several timers")),
        }
    }

    /// The data in the stored form of a JSON stream. An array is one message, too.
    fn message(&self) -> Result<Bytes, ProtocolError> {
        let Some(data) = self.data else { return Ok(Bytes::new()) };
        StoredBody::of_json(&format!("[{data}]")).map(StoredBody::into_bytes)
    }

    fn attributes(&self) -> Result<Option<AttributePatch>, ProtocolError> {
        let Some(patch) = self.attributes else { return Ok(None) };
        Ok(Some(AttributePatch::parse(patch.get().as_bytes())?))
    }

    fn condition(&self) -> Result<Option<AttributePatch>, ProtocolError> {
        let Some(values) = self.condition else { return Ok(None) };
        let parsed = AttributePatch::parse(values.get().as_bytes());
        parsed.map(Some).map_err(|error| invalid(format!("while takes values of attributes, and {error}")))
    }

    fn close(&self) -> Result<bool, ProtocolError> {
        let Some(close) = self.close else { return Ok(false) };
        close.get().parse().map_err(|_| invalid("close must be true or false"))
    }

    fn key(&self) -> Result<Option<String>, ProtocolError> {
        let Some(key) = self.key else { return Ok(None) };
        let key = string(key).filter(|key| is_valid_key(key));
        key.map(Some).ok_or_else(|| invalid("key must be a string of 1 to 2048 bytes"))
    }
}

fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(deserializer).map(Some)
}

fn string(value: &RawValue) -> Option<String> {
    serde_json::from_str(value.get()).ok()
}

/// Takes `1500.0`, too, which is how Python writes `1.5 * 1000`.
fn duration(name: &str, value: &RawValue, ms_min: u64) -> Result<u64, ProtocolError> {
    let range = ms_min as f64..=TIMER_MS_MAX as f64;
    match value.get().parse::<f64>() {
        Ok(ms) if range.contains(&ms) && ms.fract() == 0.0 => Ok(ms as u64),
        _ => Err(invalid(format!("{name} must be a whole number of milliseconds from {ms_min} to {TIMER_MS_MAX}"))),
    }
}

fn date(value: &RawValue) -> Result<Millis, ProtocolError> {
    let problem = "at must be an RFC 3339 date and time with a zone, like \"2030-01-31T12:00:00Z\", and not a number, \
                   which could be seconds or milliseconds";
    let time = string(value).as_deref().and_then(at::parse_date).ok_or_else(|| invalid(problem))?;
    if time > at::LATEST { Err(invalid("at must not be after the year 9999")) } else { Ok(time) }
}

fn too_large(bytes: usize) -> Refusal {
    let message = format!(
        "the timer has {bytes} bytes, and all timers of a stream can have {TIMERS_BYTES_MAX}: give it less data"
    );
    Refusal::from(Error::TooManyTimers).with_message(message)
}
