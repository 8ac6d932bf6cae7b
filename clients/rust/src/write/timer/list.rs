//! Lists the pending timers of a stream. Their JSON is kept as text, so that numbers keep their digits.

use std::time::{Duration, SystemTime};

use http::Method;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::transport::request::{Repeat, Request};
use crate::transport::time;
use crate::{Attributes, Error, Stream};

/// The result of [`Stream::timers`].
#[derive(Debug, Clone, Deserialize)]
#[non_exhaustive]
pub struct Timers {
    /// The pending timers, by due time.
    pub timers: Vec<PendingTimer>,
    /// The time on the clock of the server.
    #[serde(deserialize_with = "time::deserialize")]
    pub now: SystemTime,
    /// The id of the last timer that skipped its patch, because the attributes had no room for it.
    pub incomplete: Option<String>,
}

/// A timer that has not fired.
#[derive(Debug, Clone, Deserialize)]
#[non_exhaustive]
pub struct PendingTimer {
    /// Its name within the stream.
    pub id: String,
    /// When it fires, unless something changes.
    #[serde(deserialize_with = "time::deserialize")]
    pub due_at: SystemTime,
    /// The time of an idle timer.
    #[serde(rename = "idle_ms", default, deserialize_with = "duration")]
    pub idle: Option<Duration>,
    /// The message that it appends; a JSON string if the stream is not JSON.
    #[serde(default, deserialize_with = "present")]
    pub data: Option<Box<RawValue>>,
    /// Its patch of the attributes.
    pub attributes: Option<Attributes>,
    /// Whether it closes the stream.
    #[serde(default)]
    pub close: bool,
    /// The values that the attributes must keep.
    #[serde(rename = "while")]
    pub only_while: Option<Attributes>,
}

impl Stream {
    /// The pending timers of the stream.
    ///
    /// # Errors
    /// The stream is missing, or the token does not permit reading.
    pub async fn timers(&self) -> Result<Timers, Error> {
        let request = Request::new(Method::GET, self.resource_path("timers").await?, Repeat::Read);
        let response = self.transport().hedged().send(&request).await?;
        serde_json::from_slice(&response.body)
            .map_err(|error| Error::malformed(format!("the server did not return timers: {error}; check the URL")))
    }
}

fn duration<'de, D: Deserializer<'de>>(field: D) -> Result<Option<Duration>, D::Error> {
    Ok(Some(Duration::from_millis(u64::deserialize(field)?)))
}

/// Tells the message `null` from an absent field.
fn present<'de, D: Deserializer<'de>>(field: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::<RawValue>::deserialize(field).map(Some)
}
