//! Describes a stream, and tells a stream from the state that the server returns for the name of a missing one.

use std::str::FromStr;
use std::time::{Duration, SystemTime};

use http::{HeaderMap, Method};

use crate::transport::Transport;
use crate::transport::error::code;
use crate::transport::request::{self, Repeat, Request};
use crate::transport::time;
use crate::{Error, ErrorKind, Offset, Position, Settings, Stream};

/// A stream as it is now.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Info {
    /// The end of the stream.
    pub tail: Offset,
    /// The beginning of a trimmed stream.
    pub earliest_offset: Option<Offset>,
    /// The offset of the newest snapshot.
    pub snapshot_offset: Option<Offset>,
    /// Whether the stream accepts no more appends.
    pub is_closed: bool,
    /// The settings, without the source of a fork.
    pub settings: Settings,
    /// When the stream was created; `None` if the server does not know.
    pub created_at: Option<SystemTime>,
    /// The time of the last append, or else of the creation.
    pub appended_at: Option<SystemTime>,
    /// The path of the source of a fork, if the token may read that stream.
    pub forked_from: Option<String>,
    /// Where the own records of a fork begin.
    pub fork_offset: Option<Offset>,
}

/// Properties of a stream.
#[derive(Debug, Clone)]
pub struct Properties(HeaderMap);

impl Properties {
    /// Media type.
    pub fn content_type(&self) -> &str {
        self.header("content-type").unwrap_or("application/octet-stream")
    }

    /// The end of the stream.
    pub fn next_offset(&self) -> Option<Offset> {
        self.header("stream-next-offset").map(Offset::from)
    }

    /// The beginning of a trimmed stream.
    pub fn earliest_offset(&self) -> Option<Offset> {
        self.header("stream-earliest-offset").map(Offset::from)
    }

    /// The offset of the newest snapshot.
    pub fn snapshot_offset(&self) -> Option<Offset> {
        self.header("stream-snapshot-offset").map(Offset::from)
    }

    /// Whether the stream accepts no more appends.
    pub fn is_closed(&self) -> bool {
        request::is(&self.0, "stream-closed")
    }

    /// Any header of the response; docs/reference/requests.md lists them.
    pub fn header(&self, name: &str) -> Option<&str> {
        request::text(&self.0, name)
    }

    fn parsed<T: FromStr>(&self, name: &str) -> Result<Option<T>, Error> {
        let invalid = |_| Error::malformed(format!("the response has an invalid header {name}"));
        self.header(name).map(str::parse).transpose().map_err(invalid)
    }
}

impl Stream {
    /// The positions and the settings of the stream.
    ///
    /// # Errors
    /// The stream is missing, or the token does not permit reading.
    pub async fn info(&self) -> Result<Info, Error> {
        let found = self.properties().await?;
        let settings = Settings {
            content_type: Some(found.content_type().to_owned()),
            ttl: found.parsed("stream-ttl")?.map(Duration::from_secs),
            expires_at: found.parsed("stream-expires-at")?,
            max_age: found.parsed("stream-retention-max-age")?.map(Duration::from_secs),
            max_bytes: found.parsed("stream-retention-max-bytes")?,
            trims_at_snapshot: request::is(&found.0, "stream-retention-snapshot"),
            max_snapshots: found.parsed("stream-retention-max-snapshots")?,
            fold: found.parsed("stream-fold")?,
            fork_of: None,
            fork_offset: None,
        };
        Ok(Info {
            tail: request::next_offset(&found.0)?,
            earliest_offset: found.earliest_offset(),
            snapshot_offset: found.snapshot_offset(),
            is_closed: found.is_closed(),
            settings,
            created_at: found.header("stream-created-at").and_then(time::parse),
            appended_at: found.header("stream-appended-at").and_then(time::parse),
            forked_from: found.parsed("stream-source")?,
            fork_offset: found.header("stream-source-offset").map(Offset::from),
        })
    }

    /// The same as [`Stream::info`], as headers.
    ///
    /// # Errors
    /// Those of [`Stream::info`].
    pub async fn properties(&self) -> Result<Properties, Error> {
        properties(self.transport(), &self.path()).await
    }
}

/// The errors that only a read of a state has.
const STATE_ERRORS: [&str; 3] = [code::FOLD_FAILED, code::STATE_INCOMPLETE, "state_not_found"];

pub(crate) async fn properties(transport: &Transport, path: &str) -> Result<Properties, Error> {
    let transport = transport.hedged();
    let head = Request::new(Method::HEAD, path.to_owned(), Repeat::Read);
    let response = match transport.send(&head).await {
        // A response to HEAD has no body and so no error code. A read at the tail fails for the same reason, with a code.
        Err(error) if error.kind() == ErrorKind::Foreign && !error.is_temporary() => {
            let read = Request::new(Method::GET, format!("{path}?{}", Position::Now.query()), Repeat::Read);
            match transport.send(&read).await {
                Err(error) if STATE_ERRORS.iter().any(|code| error.has_code(code)) => {
                    return Err(only_a_state());
                }
                // The stream was created meanwhile, or a proxy refuses HEAD. A read does not return the settings.
                Ok(read) => transport.send(&head).await.unwrap_or(read),
                Err(error) => return Err(error),
            }
        }
        response => response?,
    };
    response.next_offset()?;
    refuse_state(&response.headers)?;
    Ok(Properties(response.headers))
}

/// Whether the server answers a read of this path with the state of another stream, if this stream is missing.
pub(crate) fn may_be_state(path: &str) -> bool {
    path.ends_with("/state")
}

/// Fails like a read of a missing stream if the response is a state.
pub(crate) fn refuse_state(headers: &HeaderMap) -> Result<(), Error> {
    // HEAD of a stream has `Stream-Fold`, too, but neither of the others.
    let has = |name| headers.contains_key(name);
    if has("stream-fold") && (has("stream-fold-version") || has("stream-up-to-date")) {
        Err(only_a_state())
    } else {
        Ok(())
    }
}

fn only_a_state() -> Error {
    let message = "the stream does not exist: its name stands for the state of the stream before `/state`";
    Error::reported(code::STREAM_NOT_FOUND, format!("{message} ({})", code::STREAM_NOT_FOUND))
}
