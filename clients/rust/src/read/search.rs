//! Searches the messages of many streams.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use futures_util::stream::{StreamExt, try_unfold};
use http::Method;
use serde::Deserialize;

use super::found::{Found, take_within};
use crate::read::event::{lines, record};
use crate::read::filter::has_more;
use crate::transport::request::{Repeat, Request, encoded};
use crate::transport::time;
use crate::{Client, Error, Event, Filter};

/// The maximum page size of a search.
const MATCHES_MAX: u64 = 100_000;
/// The page size without a limit. Each page lists streams and reads ahead again.
const PAGE: u64 = 20_000;

/// What to find, and in which streams of a bucket.
#[derive(Debug, Clone)]
#[must_use]
pub struct Search {
    prefix: String,
    having: Filter,
    filter: Filter,
    at: Option<SystemTime>,
    until: Option<SystemTime>,
    last: Option<u64>,
    limit: Option<u64>,
    after: String,
}

/// How far a search has come.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SearchProgress {
    /// The streams that are searched; 0 with a server that does not tell.
    pub streams: u64,
    /// The streams with a later last append are searched.
    pub time: Option<SystemTime>,
    /// The position for [`Search::after`]. It is empty at the beginning.
    pub next: String,
}

impl Search {
    /// The messages that match a filter, in all streams whose names begin with `prefix`.
    pub fn new(prefix: impl Into<String>, filter: Filter) -> Search {
        Search {
            prefix: prefix.into(),
            having: Filter::default(),
            filter,
            at: None,
            until: None,
            last: None,
            limit: None,
            after: String::new(),
        }
    }

    /// Only streams whose attributes match the conditions of this filter, which cannot have texts.
    pub fn having(self, having: Filter) -> Search {
        Search { having, ..self }
    }

    /// Only messages of this time or later.
    pub fn at(self, time: SystemTime) -> Search {
        Search { at: Some(time), ..self }
    }

    /// Only messages before this time.
    pub fn until(self, time: SystemTime) -> Search {
        Search { until: Some(time), ..self }
    }

    /// Only the last matches of each stream, newest first. 1 finds the streams that have a match.
    pub fn last(self, matches: u64) -> Search {
        Search { last: Some(matches), ..self }
    }

    /// Ends after this many matches.
    pub fn limit(self, matches: u64) -> Search {
        Search { limit: Some(matches), ..self }
    }

    /// Continues the same search at a [`SearchProgress::next`]. A stream that has grown since can match again.
    pub fn after(self, position: impl Into<String>) -> Search {
        Search { after: position.into(), ..self }
    }

    fn query(&self) -> String {
        let numbers = [
            ("at", self.at.map(time::milliseconds)),
            ("until", self.until.map(time::milliseconds)),
            ("last", self.last.map(u128::from)),
            ("limit", Some(self.limit.map_or(PAGE, |limit| limit.min(MATCHES_MAX)).into())),
        ];
        let numbers: String =
            numbers.iter().filter_map(|(name, number)| Some(format!("&{name}={}", (*number)?))).collect();
        format!("prefix={}{}{}{numbers}", encoded(&self.prefix), self.having.having(), self.filter.query())
    }
}

impl Client {
    /// The matches of a search. The stream with the latest append comes first, and its matches are in their order. Damaged records
    /// are an error, which follows all matches.
    pub fn search(&self, search: Search) -> Found<Event> {
        self.search_with_progress(search, |_| {})
    }

    /// Like [`Client::search`]. Calls `on_progress` before each request, when all earlier matches have been returned.
    pub fn search_with_progress(
        &self,
        search: Search,
        on_progress: impl FnMut(&SearchProgress) + Send + 'static,
    ) -> Found<Event> {
        let pages = Pages {
            client: self.clone(),
            after: Some(search.after.clone()),
            search,
            searched: BTreeSet::new(),
            damage: None,
            progress: SearchProgress::default(),
            on_progress: Box::new(on_progress),
        };
        let next = async |mut pages: Pages| Ok(pages.next().await?.map(|matches| (matches, pages)));
        Found::new(try_unfold(pages, next).boxed())
    }
}

/// Requests the pages of a search. A page can be empty before the end.
struct Pages {
    client: Client,
    search: Search,
    /// Where the search continues; `None` at its end.
    after: Option<String>,
    /// The streams whose lines came at their regular place.
    searched: BTreeSet<Arc<str>>,
    /// The first damage, which follows the last matches.
    damage: Option<Error>,
    progress: SearchProgress,
    on_progress: Box<dyn FnMut(&SearchProgress) + Send>,
}

/// The fields of a line that decide whether it is a match.
#[derive(Deserialize)]
struct Marks {
    #[serde(default)]
    maybe_repeated: bool,
    error: Option<String>,
}

impl Pages {
    async fn next(&mut self) -> Result<Option<Vec<Event>>, Error> {
        if self.search.filter.is_empty() {
            return Err(Error::invalid("a search needs a condition or a text"));
        }
        if self.search.having.has_texts() {
            return Err(Error::invalid("having takes only conditions on attributes"));
        }
        let Some(after) = self.after.take().filter(|_| self.search.limit != Some(0)) else {
            return self.damage.take().map_or(Ok(None), Err);
        };
        self.progress.next.clone_from(&after);
        (self.on_progress)(&self.progress);
        let rest = if after.is_empty() { String::new() } else { format!("&after={}", encoded(&after)) };
        let path = format!("{}?{}{rest}", self.client.bucket_path().await?, self.search.query());
        let response = self.client.send(&Request::new(Method::GET, path, Repeat::Read)).await?;
        if has_more(&response.headers)? {
            let next = response.header("stream-next-page").filter(|next| *next != after);
            self.after = Some(next.ok_or_else(|| Error::malformed("the search does not advance"))?.to_owned());
        }
        let streams = response.header("stream-searched").and_then(|count| count.parse().ok());
        self.progress.streams = self.progress.streams.saturating_add(streams.unwrap_or(0));
        self.progress.time = response.header("stream-searched-to").and_then(time::parse).or(self.progress.time);
        let mut matches = self.matches(&response.body)?;
        take_within(&mut self.search.limit, &mut matches);
        Ok(Some(matches))
    }

    /// The new matches of a page.
    fn matches(&mut self, body: &Bytes) -> Result<Vec<Event>, Error> {
        let (mut matches, mut stream) = (Vec::new(), Arc::from(""));
        for line in lines(body) {
            let (Some(event), Ok(Marks { maybe_repeated, error })) =
                (record(&line, &stream), serde_json::from_slice(&line))
            else {
                return Err(Error::malformed("the server sent an invalid match"));
            };
            stream = event.stream.clone();
            if !maybe_repeated {
                self.searched.insert(stream.clone());
            } else if self.searched.contains(&stream) {
                continue;
            }
            if let Some(code) = error {
                let message = format!("{stream} cannot be searched from {} to {} ({code})", event.offset, event.next);
                self.damage.get_or_insert(Error::reported(&code, message));
                continue;
            }
            matches.push(event);
        }
        Ok(matches)
    }
}
