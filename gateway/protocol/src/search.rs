//! GET of a bucket with a filter, and without `live` and `list`: searches what many streams have now.

use std::ops::Range;
use std::sync::Arc;

use http::{HeaderValue, Response};
use ursula_common::{BucketName, ClientOffset, ClusterId, Condition, Millis};

use crate::content::DataKind;
use crate::headers::{CACHE_CONTROL, CONTENT_TYPE, STREAM_NEXT_PAGE, STREAM_SEARCHED, STREAM_SEARCHED_TO};
use crate::list::{Cursor, QueryId};
use crate::read::scan::has_more;
use crate::records::{self, Item};
use crate::response::{self, NDJSON, NO_STORE, expose};
use crate::{Filter, ProtocolError, at, filter, query, status};

/// The matches in a response, unless the request has a limit.
const LIMIT_DEFAULT: u64 = 1000;

/// The head of a search.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SearchParts {
    /// The bucket.
    pub bucket: BucketName,
    /// Only names with this prefix.
    pub prefix: String,
    /// Only streams whose attributes meet these conditions.
    pub having: Vec<Condition>,
    /// What to find.
    pub filter: Filter,
    /// Only records of this time or later.
    pub at: Option<Millis>,
    /// Only records before this time.
    pub until: Option<Millis>,
    /// Only so many of the last matches of each stream.
    pub last: Option<u64>,
    /// The most matches of the response.
    pub limit: u64,
    /// The text of a [`Cursor`].
    pub after: Option<String>,
}

impl SearchParts {
    pub(crate) fn parse(bucket: BucketName, text: Option<&str>) -> Result<SearchParts, ProtocolError> {
        query::refuse(text, &["offset", "before", "stream"], "is not for a search of many streams: read that stream")?;
        query::refuse(text, &["order", "delimiter"], "needs list")?;
        Ok(SearchParts {
            bucket,
            prefix: query::single(text, "prefix")?.unwrap_or_default(),
            having: filter::conditions(text, "having")?,
            filter: Filter::of_search(text)?,
            at: at::parameter(text, "at")?,
            until: at::parameter(text, "until")?,
            last: query::count(text, "last")?,
            limit: query::count(text, "limit")?.unwrap_or(LIMIT_DEFAULT),
            after: query::single(text, "after")?,
        })
    }

    /// What its cursors belong to.
    pub fn id(&self, cluster: Option<ClusterId>) -> QueryId {
        let SearchParts { bucket, prefix, having, filter, at, until, last, limit: _, after: _ } = self;
        let times = [at, until].map(|time| time.map(|time| time.0));
        QueryId::new(cluster, ("search", bucket.as_str(), prefix, filter, times, last)).with(having)
    }
}

/// A line of the response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// The name of the stream.
    pub stream: Arc<str>,
    /// Whether an earlier page can have had it.
    pub maybe_repeated: bool,
    /// What was found.
    pub finding: Finding,
}

/// What a search finds in a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Finding {
    /// A message or record that matches.
    Match(DataKind, Item),
    /// Records that cannot be read.
    Damage(Range<ClientOffset>),
}

impl Line {
    /// The line with its line feed.
    pub fn text(self) -> String {
        let mut object = match self.finding {
            Finding::Match(kind, item) => records::object(kind, item, Some(&self.stream)),
            Finding::Damage(Range { start, end }) => {
                let stream = records::quoted(&self.stream);
                format!(r#"{{"stream":{stream},"offset":"{start}","next":"{end}","error":"history_damaged"}}"#)
            }
        };
        if self.maybe_repeated {
            object.insert_str(object.len() - 1, r#","maybe_repeated":true"#);
        }
        object + "\n"
    }
}

/// The head of the response to a request that has finished `searched` streams. `next` continues the search.
pub fn response(query: QueryId, next: Option<&Cursor>, searched: usize) -> Response<()> {
    let mut response = response::new(status::OK, ());
    let headers = response.headers_mut();
    headers.extend([(CONTENT_TYPE, NDJSON), (CACHE_CONTROL, NO_STORE)]);
    has_more(headers, next.is_some());
    headers.insert(STREAM_SEARCHED, searched.into());
    expose(headers, "stream-searched, stream-searched-to");
    if let Some(next) = next {
        let text = next.text(query);
        headers.insert(STREAM_NEXT_PAGE, HeaderValue::try_from(text).expect("a cursor is valid in a header"));
        // The streams that have moved are listed by name.
        let reached = next.after.as_ref().filter(|_| !next.is_in_moved);
        if let Some(time) = reached.and_then(|position| at::in_millis(position.stamp.0.time())) {
            headers.insert(STREAM_SEARCHED_TO, HeaderValue::try_from(time).expect("a time is valid in a header"));
        }
    }
    response
}
