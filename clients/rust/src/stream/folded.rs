//! The state that a fold of the server computes from a stream.

use bytes::Bytes;
use http::Method;
use serde::de::DeserializeOwned;

use crate::error::code;
use crate::request::{Repeat, Request, path_of};
use crate::{Error, Offset, Position, Stream};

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
    /// Its version; `None` if an earlier version computed the state.
    pub version: Option<String>,
    /// How many messages the fold has refused and skipped.
    pub skipped: u64,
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
    /// No fold applies (`state_not_found`), the state lacks trimmed messages (`offset_gone`), or the fold has stopped before the
    /// position (`fold_failed`).
    pub async fn folded(&self, at: impl Into<Position>) -> Result<Folded, Error> {
        // The short form, `<stream>/state`, could name another stream.
        let path = path_of(self.client.named_bucket(), &format!("__ds/state/{}", self.name));
        let request = Request::new(Method::GET, format!("{path}?{}", at.into().query()), Repeat::Read);
        let response = self.transport().send(&request).await?;
        let (name, offset) = (&self.name, response.next_offset()?);
        let failed = |code, why: String| Err(Error::reported(code, format!("the state of {name} {why} ({code})")));
        if let Some(start) = response.header("stream-fold-start") {
            return failed(code::OFFSET_GONE, format!("lacks the trimmed messages before {start}"));
        }
        if let Some(problem) = response.header("stream-fold-error") {
            return failed(code::FOLD_FAILED, format!("ends at {offset}, because the fold stopped: {problem}"));
        }
        let text = |name| response.header(name).map(str::to_owned);
        Ok(Folded {
            content_type: text("content-type").unwrap_or_else(|| "application/octet-stream".to_owned()),
            fold: text("stream-fold").ok_or_else(|| Error::malformed("the response has no Stream-Fold header"))?,
            version: text("stream-fold-version"),
            skipped: text("stream-fold-skipped").and_then(|count| count.parse().ok()).unwrap_or(0),
            data: response.body,
            offset,
        })
    }
}
