//! Deletes a stream, or its beginning.

use futures_util::FutureExt;
use http::Method;

use crate::transport::error::code;
use crate::transport::request::{Repeat, Request, encoded};
use crate::{Error, Offset, Stream};

/// How a stream is trimmed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[must_use]
pub struct TrimOptions {
    loses_state: bool,
}

impl TrimOptions {
    /// Whether to trim also if the state of the stream's fold cannot be saved, and so becomes incomplete.
    pub fn lose_state(self, loses_state: bool) -> TrimOptions {
        TrimOptions { loses_state }
    }
}

impl Stream {
    /// Deletes the stream after the earlier appends and the accepted messages of its writers. Returns false if it did not exist.
    ///
    /// # Errors
    /// The token does not permit it, or the server was away for too long.
    pub async fn delete(&self) -> Result<bool, Error> {
        let request = Request::new(Method::DELETE, self.own_path()?, Repeat::Idempotent);
        match self.after_appends(self.transport().send(&request).boxed()).await {
            Err(error) if error.has_code(code::STREAM_NOT_FOUND) => Ok(false),
            response => response?.deleted().map(|_| true),
        }
    }

    /// Deletes the messages before an offset. Returns where the stream begins now: whole records are deleted.
    ///
    /// # Errors
    /// The stream is missing, the token does not permit it, or the state of its fold cannot be saved first (`state_not_saved`).
    pub async fn trim(&self, before: &Offset) -> Result<Offset, Error> {
        self.trim_with(before, &TrimOptions::default()).await
    }

    /// [`Stream::trim`] with options.
    ///
    /// # Errors
    /// Those of [`Stream::trim`].
    pub async fn trim_with(&self, before: &Offset, options: &TrimOptions) -> Result<Offset, Error> {
        let consent = if options.loses_state { "&lose-state=true" } else { "" };
        let path = format!("{}?before={}{consent}", self.own_path()?, encoded(before.as_str()));
        let response =
            self.transport().send(&Request::new(Method::DELETE, path, Repeat::Idempotent)).await?.deleted()?;
        Ok(response.header("stream-earliest-offset").map_or_else(|| before.clone(), Offset::from))
    }
}
