//! The state that a fold of the server computes from a stream.

use bytes::Bytes;
use http::Method;
use serde::de::DeserializeOwned;

use crate::transport::error::code;
use crate::transport::request::{Repeat, Request, path_of};
use crate::{Error, Offset, Position, Stream};

const PARTIAL_HINT: &str = "in this library, `folded_partial` returns the partial state";

/// A state that the server has computed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Folded {
    /// The state covers the stream up to this offset. Continue reading here.
    pub offset: Offset,
    /// The media type of the data.
    pub content_type: String,
    /// The state.
    pub data: Bytes,
    /// The name of the fold.
    pub fold: String,
    /// Its version; `None` if another version of the fold computed the state.
    pub version: Option<String>,
    /// How many messages the fold has refused and skipped.
    pub skipped: u64,
    /// Only from [`Stream::folded_partial`]: the state lacks the trimmed messages before this offset.
    pub start: Option<Offset>,
    /// Only from [`Stream::folded_partial`]: why the state is incomplete, or ends before the position.
    pub error: Option<String>,
}

impl Folded {
    /// The state, if it is JSON.
    ///
    /// # Errors
    /// If the state is not a `T`.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_slice(&self.data)
            .map_err(|error| Error::invalid(format!("the state at {} has another form: {error}", self.offset)))
    }
}

impl Stream {
    /// The state that a fold of the bucket computes from the stream, up to a position.
    ///
    /// # Errors
    /// No fold applies (`state_not_found`), or the state lacks trimmed messages or its fold has stopped before the position
    /// (`state_incomplete`).
    pub async fn folded(&self, at: impl Into<Position>) -> Result<Folded, Error> {
        match self.read_state(&at.into().query()).await {
            Err(error) if error.has_code(code::STATE_INCOMPLETE) => Err(error.with_hint(PARTIAL_HINT)),
            folded => folded,
        }
    }

    /// Like [`Stream::folded`], but also returns an incomplete state: see [`Folded::start`] and [`Folded::error`].
    ///
    /// # Errors
    /// No fold applies (`state_not_found`).
    pub async fn folded_partial(&self, at: impl Into<Position>) -> Result<Folded, Error> {
        self.read_state(&format!("{}&partial=true", at.into().query())).await
    }

    async fn read_state(&self, query: &str) -> Result<Folded, Error> {
        // The short form, `<stream>/state`, could name another stream.
        let path = path_of(self.client.named_bucket(), &format!("__ds/state/{}", self.name));
        let request = Request::new(Method::GET, format!("{path}?{query}"), Repeat::Read);
        let response = self.transport().send(&request).await?;
        let offset = response.next_offset()?;

        let text = |name| response.header(name).map(str::to_owned);
        Ok(Folded {
            content_type: text("content-type").unwrap_or_else(|| "application/octet-stream".to_owned()),
            fold: text("stream-fold").ok_or_else(|| Error::malformed("the response has no Stream-Fold header"))?,
            version: text("stream-fold-version"),
            skipped: text("stream-fold-skipped").and_then(|count| count.parse().ok()).unwrap_or(0),
            start: response.header("stream-fold-start").map(Offset::from),
            error: text("stream-fold-error"),
            data: response.body,
            offset,
        })
    }
}
