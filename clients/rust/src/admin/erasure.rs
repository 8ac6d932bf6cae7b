//! Erasures: removes streams for good, and asks when no file and no object has them any more.

use std::time::{Duration, SystemTime};

use futures_util::stream::{StreamExt, try_unfold};
use http::Method;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use tokio::time::sleep;

use crate::transport::request::{Repeat, Request, encoded};
use crate::transport::time;
use crate::{Client, Error, Filter, Found};

/// The first pause between two requests for the status of an erasure, which doubles each time, and the longest one.
const POLL_MIN: Duration = Duration::from_millis(100);
const POLL_MAX: Duration = Duration::from_secs(5);
/// The most streams that one request erases. The server also limits its time.
const PIECE_STREAMS: u32 = 10_000;
/// The sizes of the pages of a preview. The first is small, because many callers want only a sample.
const FIRST_PAGE_STREAMS: u32 = 100;
const PAGE_STREAMS: u32 = 1000;

/// The streams to erase.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct Erase {
    names: Names,
    filters: Vec<Filter>,
    before: Option<SystemTime>,
    forks: bool,
    is_open_ended: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Names {
    Stream(String),
    Prefix(String),
    All,
}

impl Erase {
    /// The streams that have or had this name.
    pub fn stream(name: &str) -> Erase {
        Erase::of(Names::Stream(name.to_owned()))
    }

    /// The streams whose names begin with this text. It must end with `/`, except with [`Erase::open_ended`].
    pub fn prefix(prefix: &str) -> Erase {
        Erase::of(Names::Prefix(prefix.to_owned()))
    }

    /// All streams of the bucket.
    pub fn all() -> Erase {
        Erase::of(Names::All)
    }

    /// Of a prefix or of all streams, only those whose attributes match. The filter must have conditions, and no texts.
    pub fn matching(mut self, filter: Filter) -> Erase {
        self.filters.push(filter);
        self
    }

    /// Of a prefix or of all streams, only those whose last append is before this time.
    pub fn before(self, time: SystemTime) -> Erase {
        Erase { before: Some(time), ..self }
    }

    /// Whether their forks are erased, too, in any bucket. Otherwise a fork prevents the erasure.
    pub fn forks(self, forks: bool) -> Erase {
        Erase { forks, ..self }
    }

    /// Permits a prefix that does not end with `/`: `user/1` then also erases `user/10` and `user/11`.
    pub fn open_ended(self, is_open_ended: bool) -> Erase {
        Erase { is_open_ended, ..self }
    }

    fn of(names: Names) -> Erase {
        Erase { names, filters: Vec::new(), before: None, forks: false, is_open_ended: false }
    }

    fn has_conditions(&self) -> bool {
        !self.filters.is_empty() || self.before.is_some()
    }

    /// Refuses a prefix that may select more than the caller means.
    fn check_prefix(&self) -> Result<(), Error> {
        match &self.names {
            Names::Prefix(prefix) if !prefix.is_empty() && !prefix.ends_with('/') && !self.is_open_ended => {
                Err(Error::invalid(format!(
                    "the prefix {prefix:?} does not end with `/`, so it also erases streams such as \"{prefix}0\": \
                     end it with `/`, or add `open_ended(true)`"
                )))
            }
            Names::Prefix(_) | Names::Stream(_) | Names::All => Ok(()),
        }
    }

    fn query(&self) -> Result<String, Error> {
        let mut query = match &self.names {
            Names::Stream(text) | Names::Prefix(text) if text.is_empty() => {
                return Err(Error::invalid("the name or prefix is empty: Erase::all() erases a whole bucket"));
            }
            Names::Stream(_) if self.has_conditions() => {
                return Err(Error::invalid("conditions need Erase::prefix() or Erase::all(), not one stream"));
            }
            Names::Prefix(prefix) if self.has_conditions() => format!("matching=true&within={}", encoded(prefix)),
            Names::All if self.has_conditions() => "matching=true".to_owned(),
            Names::Stream(name) => format!("stream={}", encoded(name)),
            Names::Prefix(prefix) => format!("prefix={}", encoded(prefix)),
            Names::All => "all=true".to_owned(),
        };
        for filter in &self.filters {
            if filter.is_empty() || filter.has_texts() {
                return Err(Error::invalid("the filter of an erasure must have conditions, and no texts"));
            }
            query += &filter.query();
        }
        if let Some(before) = self.before {
            query += &format!("&before={}", time::milliseconds(before));
        }
        if self.is_open_ended && matches!(self.names, Names::Prefix(_)) {
            query += "&open-ended=true";
        }
        Ok(format!("?{query}&forks={}", self.forks))
    }

    fn page(&self, limit: u32, after: &str) -> Result<String, Error> {
        let after = if after.is_empty() { String::new() } else { format!("&after={}", encoded(after)) };
        Ok(format!("{}&limit={limit}{after}", self.query()?))
    }
}

/// A stream that an erasure would remove.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct SelectedStream {
    /// The name that it has or had.
    pub name: String,
    /// Whether it is deleted, but still stored.
    #[serde(rename = "deleted")]
    pub is_deleted: bool,
    /// Only for a fork in another bucket.
    pub bucket: Option<String>,
}

#[derive(Deserialize)]
struct PreviewPage {
    streams: Vec<SelectedStream>,
    next: Option<String>,
}

#[derive(Deserialize)]
struct Piece {
    #[serde(flatten)]
    erasure: Erasure,
    next: Option<String>,
}

/// An erasure, whose streams are gone for all clients.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Erasure {
    /// Names it in later requests.
    pub id: String,
    /// Whether no file of a node and no object has the data any more.
    #[serde(rename = "status", deserialize_with = "is_done")]
    pub is_done: bool,
    /// When it was requested.
    #[serde(deserialize_with = "time::deserialize")]
    pub requested_at: SystemTime,
    /// When it should be done.
    #[serde(deserialize_with = "time::deserialize")]
    pub deadline: SystemTime,
    /// Only from [`Client::erase`]: how many streams it has removed, without those of requests that had to be retried.
    pub streams: Option<u64>,
}

fn is_done<'de, D: Deserializer<'de>>(status: D) -> Result<bool, D::Error> {
    Ok(String::deserialize(status)? == "done")
}

impl Client {
    /// Removes streams for good, with the deleted streams of the same names. Returns when they are gone for all clients.
    /// Many streams take several requests. If the call fails or is dropped, a repeated call erases the rest.
    ///
    /// # Errors
    /// The name, the prefix or a filter is empty, the prefix does not end with `/`, the streams have forks
    /// ([`Error::forks`]), or the token lacks the permission `erase`.
    pub async fn erase(&self, streams: &Erase) -> Result<Erasure, Error> {
        self.erase_with_progress(streams, |_| {}).await
    }

    /// Like [`Client::erase`]. Between two pieces, `progress` gets the number of streams that are erased so far.
    ///
    /// # Errors
    /// Those of [`Client::erase`].
    pub async fn erase_with_progress(&self, streams: &Erase, mut progress: impl FnMut(u64)) -> Result<Erasure, Error> {
        streams.check_prefix()?;

        let mut erased = 0;
        let mut after = String::new();
        loop {
            let piece = self.erase_piece(streams, &after).await;
            let Piece { erasure, next } = piece.map_err(|error| error.uncertain_if(!after.is_empty()))?;
            erased += erasure.streams.unwrap_or(0);
            let Some(next) = next else { return Ok(Erasure { streams: Some(erased), ..erasure }) };
            if next == after && erasure.streams == Some(0) {
                return Err(Error::malformed("the erasure does not advance: check the URL").uncertain());
            }
            progress(erased);
            after = next;
        }
    }

    /// The streams that [`Client::erase`] would select now. Erases nothing, but needs the same permission.
    pub fn preview_erasure(&self, streams: &Erase) -> Found<SelectedStream> {
        let next = async |(client, streams, after): (Client, Erase, Option<String>)| {
            let Some(after) = after else { return Ok(None) };
            let page = client.preview_page(&streams, &after).await?;
            Ok(Some((page.streams, (client, streams, page.next))))
        };
        Found::new(try_unfold((self.clone(), streams.clone(), Some(String::new())), next).boxed())
    }

    /// The erasure with this id.
    ///
    /// # Errors
    /// The cluster does not know the id, or the token does not permit it.
    pub async fn erasure(&self, id: &str) -> Result<Erasure, Error> {
        self.ask_erasures(Method::GET, &format!("/{}", encoded(id)), Repeat::Read).await
    }

    /// Waits until an erasure is done, which can take hours. The erasure continues if the future is dropped, as by
    /// `tokio::time::timeout`.
    ///
    /// # Errors
    /// Those of [`Client::erasure`].
    pub async fn wait_for_erasure(&self, id: &str) -> Result<Erasure, Error> {
        let mut pause = POLL_MIN;
        loop {
            let erasure = self.erasure(id).await?;
            if erasure.is_done {
                return Ok(erasure);
            }
            sleep(pause).await;
            pause = POLL_MAX.min(pause * 2);
        }
    }

    async fn erase_piece(&self, streams: &Erase, after: &str) -> Result<Piece, Error> {
        self.ask_erasures(Method::POST, &streams.page(PIECE_STREAMS, after)?, Repeat::Idempotent).await
    }

    async fn preview_page(&self, streams: &Erase, after: &str) -> Result<PreviewPage, Error> {
        let limit = if after.is_empty() { FIRST_PAGE_STREAMS } else { PAGE_STREAMS };
        match self.ask_erasures::<PreviewPage>(Method::GET, &streams.page(limit, after)?, Repeat::Read).await {
            Ok(page) if page.next.as_deref() == Some(after) => {
                Err(Error::malformed("the preview does not advance: check the URL"))
            }
            page => page,
        }
    }

    async fn ask_erasures<T: DeserializeOwned>(&self, method: Method, rest: &str, repeat: Repeat) -> Result<T, Error> {
        let path = format!("{}/__ds/erasures{rest}", self.bucket_path().await?);
        serde_json::from_slice(&self.send(&Request::new(method, path, repeat)).await?.body)
            .map_err(|error| Error::malformed(format!("the server did not return an erasure: {error}; check the URL")))
    }
}

#[cfg(test)]
mod tests;
