//! The handle of a stream: its client, its name and its settings. The folders `write`, `read` and `admin` add the operations.

use std::sync::Arc;
use std::time::Duration;

use crate::transport::Transport;
use crate::transport::error::code;
use crate::transport::request::{encoded, path_of};
use crate::{Client, Error, Offset};

/// A stream, which may not exist yet. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Stream {
    pub(crate) client: Client,
    pub(crate) name: Arc<str>,
    /// What an append creates a missing stream with.
    pub(crate) settings: Arc<Settings>,
}

/// Settings of a new stream. What is `None` is left to the server.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settings {
    /// Media type. A stream of `application/json` has messages.
    pub content_type: Option<String>,
    /// Deletes the stream when it was not used for this time, in whole seconds. See also [`Settings::NO_TTL`].
    pub ttl: Option<Duration>,
    /// Deletes the stream at this time, such as `2030-01-31T12:00:00Z`.
    pub expires_at: Option<String>,
    /// Deletes records that are older, in whole seconds.
    pub max_age: Option<Duration>,
    /// Deletes the oldest records when the stream has more bytes.
    pub max_bytes: Option<u64>,
    /// Deletes records that the oldest kept snapshot covers.
    pub trims_at_snapshot: bool,
    /// How many snapshots the server keeps; by default only the newest.
    pub max_snapshots: Option<u32>,
    /// The fold of the bucket with which the server computes the state of the stream.
    pub fold: Option<String>,
    /// Creates a fork: a stream that begins with the records of this stream in the same bucket.
    pub fork_of: Option<String>,
    /// Where the fork leaves its source; by default at the tail.
    pub fork_offset: Option<Offset>,
}

impl Settings {
    /// The `ttl` of a stream that never expires, whatever the default of its bucket or the lifetime of its source.
    pub const NO_TTL: Duration = Duration::MAX;
}

impl Client {
    /// A stream, which may not exist yet.
    pub fn stream(&self, name: &str) -> Stream {
        Stream { client: self.clone(), name: name.into(), settings: Arc::default() }
    }
}

impl Stream {
    /// A handle whose appends and writers have the content type of these settings, and create a missing stream with them.
    #[must_use]
    pub fn with_settings(self, settings: Settings) -> Stream {
        Stream { settings: Arc::new(settings), ..self }
    }

    /// The name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The path at the server, for [`Request`](crate::request::Request).
    pub fn path(&self) -> String {
        path_of(self.client.named_bucket(), &self.name)
    }

    /// The path for a change. With some names it would change a snapshot, a subscription or the bucket instead.
    pub(crate) fn own_path(&self) -> Result<String, Error> {
        let segments: Vec<&str> = self.name.split('/').collect();
        let is_other =
            matches!(segments[..], ["__ds", ..] | [_, .., "snapshot" | "bootstrap"] | [_, .., "snapshot", _]);
        if is_other || segments.iter().any(|segment| matches!(*segment, "" | "." | "..")) {
            let rule = "it cannot have an empty segment, `.` or `..`, begin with `__ds`, or end in `/snapshot`, \
                        `/snapshot/<x>` or `/bootstrap`";
            let message = format!("{:?} is not the name of a stream: {rule} ({})", self.name, code::INVALID_NAME);
            return Err(Error::reported(code::INVALID_NAME, message));
        }
        Ok(self.path())
    }

    /// Identifies the stream among those of all clients.
    pub(crate) fn url(&self) -> String {
        format!("{}{}", self.transport().base(), self.path())
    }

    /// A handle that retries without a time limit, unless the program has set one.
    pub(crate) fn patient_by_default(self) -> Stream {
        Stream { client: self.client.patient_by_default(), ..self }
    }

    /// The path of its `attributes` or `timers`.
    pub(crate) async fn resource_path(&self, resource: &str) -> Result<String, Error> {
        // A proxy may resolve `..`, and so change the name.
        self.own_path()?;
        let segments: Vec<String> = self.name.split('/').map(encoded).collect();
        Ok(format!("{}/__ds/{resource}/{}", self.client.bucket_path().await?, segments.join("/")))
    }

    pub(crate) fn transport(&self) -> &Transport {
        self.client.transport()
    }
}
