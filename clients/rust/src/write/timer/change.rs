//! What a timer changes, and when.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

use crate::Error;
use crate::transport::error::code;
use crate::transport::exact::check_floats;
use crate::transport::time;

/// When a timer is due, and what it does then, in one step. The call that sets it reports invalid values.
#[derive(Debug, Clone)]
#[must_use]
pub struct Timer {
    fields: Fields,
    pub(crate) key: Option<String>,
    invalid: Option<String>,
}

/// The body of a request.
#[derive(Debug, Clone, Default, Serialize)]
struct Fields {
    #[serde(skip_serializing_if = "Option::is_none")]
    after_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    idle_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    attributes: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    close: bool,
    #[serde(rename = "while", skip_serializing_if = "Option::is_none")]
    condition: Option<Box<RawValue>>,
}

impl Timer {
    /// Due this long after it is set.
    pub fn after(delay: Duration) -> Timer {
        Timer::new(Fields { after_ms: Some(time::milliseconds_up(delay)), ..Fields::default() })
    }

    /// Due at this time on the clock of the server, or at once if that has passed.
    pub fn at(time: SystemTime) -> Timer {
        let at = time::format(time);
        let invalid = at.is_none().then(|| "the time of a timer must be before the year 10000".to_owned());
        Timer { invalid, ..Timer::new(Fields { at, ..Fields::default() }) }
    }

    /// Due after this time without an append or a [renewal](crate::Stream::renew_timer); at least 100 ms.
    pub fn idle(time: Duration) -> Timer {
        Timer::new(Fields { idle_ms: Some(time::milliseconds_up(time)), ..Fields::default() })
    }

    fn new(fields: Fields) -> Timer {
        Timer { fields, key: None, invalid: None }
    }

    /// Appends this message. A stream that is not JSON needs a string.
    pub fn data<T: Serialize + ?Sized>(mut self, message: &T) -> Timer {
        self.fields.data = self.encode("data", message);
        self
    }

    /// Changes the attributes with this JSON merge patch.
    pub fn attributes<T: Serialize + ?Sized>(mut self, patch: &T) -> Timer {
        self.fields.attributes = self.encode("attributes", patch);
        self
    }

    /// Whether the timer closes the stream.
    pub fn close(mut self, closes: bool) -> Timer {
        self.fields.close = closes;
        self
    }

    /// The server cancels the timer as soon as the attributes lack the values of this object. Null means absent.
    pub fn only_while<T: Serialize + ?Sized>(mut self, values: &T) -> Timer {
        self.fields.condition = self.encode("only_while", values);
        self
    }

    /// An idempotency key: a later call with the same id and key changes nothing, also after the timer has fired.
    pub fn key(self, key: impl Into<String>) -> Timer {
        Timer { key: Some(key.into()), ..self }
    }

    fn encode<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Option<Box<RawValue>> {
        let encoded = to_raw_value(value).and_then(|json| check_floats(value, json.get()).map(|()| json));
        if let Err(error) = &encoded {
            self.invalid = Some(format!("`{name}` of the timer is not JSON: {error}"));
        }
        encoded.ok()
    }

    pub(super) fn body(&self) -> Result<Bytes, Error> {
        if let Some(why) = &self.invalid {
            return Err(Error::invalid(why).with_code(code::INVALID_TIMER));
        }
        Ok(serde_json::to_vec(&self.fields).expect("all fields are JSON").into())
    }
}
