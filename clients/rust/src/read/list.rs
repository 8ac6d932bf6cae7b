//! Lists streams with their details: by name, by their last append, or as a folder.

use std::collections::BTreeSet;
use std::time::SystemTime;

use futures_util::stream::{StreamExt, try_unfold};
use http::Method;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::found::{Found, take_within};
use crate::transport::request::{Repeat, Request, encoded};
use crate::transport::time;
use crate::{Attributes, Client, Error, Filter, Offset};

/// The maximum page size of a list.
const LISTED_MAX: u64 = 1000;

/// Which streams of a bucket to list, and in which order.
#[derive(Debug, Clone)]
#[must_use]
pub struct List {
    prefix: String,
    is_recent: bool,
    filter: Filter,
    at: Option<SystemTime>,
    until: Option<SystemTime>,
    limit: Option<u64>,
    after: String,
    has_repeats: bool,
}

impl List {
    /// All streams whose names begin with `prefix`, in the order of the bytes of their names.
    pub fn prefix(prefix: impl Into<String>) -> List {
        List {
            prefix: prefix.into(),
            is_recent: false,
            filter: Filter::default(),
            at: None,
            until: None,
            limit: None,
            after: String::new(),
            has_repeats: false,
        }
    }

    /// Begins with the stream that has the latest append.
    pub fn recent(self) -> List {
        List { is_recent: true, ..self }
    }

    /// Lets a list by activity repeat a stream that gets an append meanwhile. Then it need not remember all names.
    pub fn with_repeats(self) -> List {
        List { has_repeats: true, ..self }
    }

    /// Only streams whose names follow this one. Not for a list by activity.
    pub fn after(self, name: impl Into<String>) -> List {
        List { after: name.into(), ..self }
    }

    /// Only streams whose attributes match the conditions of this filter, and that have its texts in their name or attributes.
    pub fn matching(self, filter: Filter) -> List {
        List { filter, ..self }
    }

    /// Only streams whose last append is of this time or later.
    pub fn at(self, time: SystemTime) -> List {
        List { at: Some(time), ..self }
    }

    /// Only streams whose last append is before this time.
    pub fn until(self, time: SystemTime) -> List {
        List { until: Some(time), ..self }
    }

    /// Ends after this many streams and folders.
    pub fn limit(self, entries: u64) -> List {
        List { limit: Some(entries), ..self }
    }
}

impl From<&str> for List {
    fn from(prefix: &str) -> List {
        List::prefix(prefix)
    }
}

/// A stream in a list.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct StreamDetails {
    /// The name.
    pub name: String,
    /// Media type.
    pub content_type: String,
    /// The size of what can be read, with what a fork has inherited.
    pub bytes: u64,
    /// The end of the stream.
    pub tail: Offset,
    /// The beginning of a trimmed stream.
    #[serde(rename = "earliest")]
    pub earliest_offset: Option<Offset>,
    /// Whether the stream accepts no more appends.
    #[serde(rename = "closed", default)]
    pub is_closed: bool,
    /// When the stream was created; `None` if the server does not know.
    #[serde(default, deserialize_with = "time::deserialize_some")]
    pub created_at: Option<SystemTime>,
    /// The time of the last append, or else of the creation.
    #[serde(default, deserialize_with = "time::deserialize_some")]
    pub appended_at: Option<SystemTime>,
    /// The path of the source of a fork, if the token may read that stream.
    pub forked_from: Option<String>,
    /// Where the own records of a fork begin.
    pub fork_offset: Option<Offset>,
    /// The attributes.
    pub attributes: Attributes,
    /// The number of pending timers.
    #[serde(default)]
    pub timers: u32,
}

/// What is directly below a prefix, by name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Folder {
    /// The prefixes of the streams further below. Each ends with `/`.
    pub folders: Vec<String>,
    /// The streams without a `/` after the prefix.
    pub streams: Vec<StreamDetails>,
}

impl Client {
    /// The streams of a list, each once. A list by activity remembers their names for that.
    pub fn streams(&self, list: impl Into<List>) -> Found<StreamDetails> {
        let next = async |mut pages: Pages| Ok(pages.next().await?.map(|page| (page.streams, pages)));
        Found::new(try_unfold(Pages::new(self.clone(), list.into(), ""), next).boxed())
    }

    /// The streams and folders directly below a prefix.
    ///
    /// # Errors
    /// The list is one by activity, the bucket does not exist, the token does not permit it, or the server lists only names.
    pub async fn folders(&self, list: impl Into<List>) -> Result<Folder, Error> {
        let (mut pages, mut all) = (Pages::new(self.clone(), list.into(), "&delimiter=%2F"), Folder::default());
        while let Some(page) = pages.next().await? {
            all.folders.extend(page.folders);
            all.streams.extend(page.streams);
        }
        Ok(all)
    }
}

/// Requests the pages of a list. A page can be empty before the end.
struct Pages {
    client: Client,
    list: List,
    delimiter: &'static str,
    /// Where the list continues; `None` at its end.
    after: Option<String>,
    /// The names so far, of a list by activity. No other list repeats a stream.
    listed: BTreeSet<String>,
}

#[derive(Deserialize)]
struct PageBody<'a> {
    #[serde(borrow)]
    streams: Vec<&'a RawValue>,
    #[serde(default)]
    folders: Vec<String>,
    next: Option<String>,
}

/// The fields of an entry that decide whether it is returned.
#[derive(Deserialize)]
struct Marks {
    name: String,
    #[serde(default)]
    maybe_repeated: bool,
}

impl Pages {
    fn new(client: Client, list: List, delimiter: &'static str) -> Pages {
        let after = Some(list.after.clone());
        Pages { client, list, delimiter, after, listed: BTreeSet::new() }
    }

    async fn next(&mut self) -> Result<Option<Folder>, Error> {
        let Some(after) = self.after.take().filter(|_| self.list.limit != Some(0)) else { return Ok(None) };
        let path = format!("{}?list{}", self.client.bucket_path().await?, self.query(&after));
        let response = self.client.send(&Request::new(Method::GET, path, Repeat::Read)).await?;
        let PageBody { streams: entries, mut folders, next } = parsed(&response.body)?;
        if next.as_ref() == Some(&after) {
            return Err(Error::malformed("the list of streams does not advance: check the URL"));
        }
        let mut streams = Vec::with_capacity(entries.len());
        for entry in entries {
            let Marks { name, maybe_repeated } = parsed(entry.get().as_bytes())?;
            let is_new = !self.list.is_recent || self.list.has_repeats || self.listed.insert(name);
            if is_new || !maybe_repeated {
                streams.push(parsed(entry.get().as_bytes())?);
            }
        }
        take_within(&mut self.list.limit, &mut folders);
        take_within(&mut self.list.limit, &mut streams);
        self.after = next;
        Ok(Some(Folder { folders, streams }))
    }

    fn query(&self, after: &str) -> String {
        let List { prefix, is_recent, filter, at, until, limit, .. } = &self.list;
        let bound =
            |(name, time): (&str, &Option<SystemTime>)| Some(format!("&{name}={}", time::milliseconds((*time)?)));
        let times: String = [("at", at), ("until", until)].into_iter().filter_map(bound).collect();
        let order = if *is_recent { "recent" } else { "name" };
        let limit = limit.map(|limit| format!("&limit={}", limit.min(LISTED_MAX))).unwrap_or_default();
        let after = if after.is_empty() { String::new() } else { format!("&after={}", encoded(after)) };
        format!("&prefix={}&order={order}{}{}{times}{limit}{after}", encoded(prefix), self.delimiter, filter.query())
    }
}

fn parsed<'a, T: Deserialize<'a>>(json: &'a [u8]) -> Result<T, Error> {
    serde_json::from_slice(json).map_err(|error| {
        Error::malformed(format!("the server did not return a list of streams: {error}; check the URL"))
    })
}
