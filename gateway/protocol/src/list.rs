//! GET of a bucket with `list` and an order, conditions or a delimiter: its streams with details.

mod cursor;

use bytes::Bytes;
use http::Response;
use serde::Serialize;
use serde_json::value::RawValue;
use ursula_common::verb::{ListEntry, ListOrder, StreamInfo};
use ursula_common::work::Meter;
use ursula_common::{Attributes, BucketName, ClusterId, Condition, Millis, StreamKey};

use crate::content::DataKind;
use crate::fold_name::plain_type;
use crate::query::{self, invalid};
use crate::{Filter, ListParts, ProtocolError, at, filter, path, response, status};
pub use cursor::{Cursor, QueryId, StreamRest};

/// The head of a request for a list with details.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DetailsParts {
    /// The names and the page.
    pub list: ListParts,
    /// The order.
    pub order: ListOrder,
    /// What the attributes must meet.
    pub conditions: Vec<Condition>,
    /// The texts that the name or the attributes must have.
    pub texts: Filter,
    /// Only streams whose last append is of this time or later.
    pub at: Option<Millis>,
    /// Only streams whose last append is before this time.
    pub until: Option<Millis>,
}

impl DetailsParts {
    /// Parses a query that has `list`. `None` if it asks only for names.
    pub(crate) fn parse(list: &ListParts, text: Option<&str>) -> Result<Option<DetailsParts>, ProtocolError> {
        let only_in_searches = "is not for lists: omit list to search the content of streams";
        query::refuse(text, &["last", "having", "join"], only_in_searches)?;
        let (conditions, named) = (filter::conditions(text, "where")?, query::single(text, "order")?);
        let order = match (named.as_deref(), query::single(text, "delimiter")?.as_deref()) {
            (None | Some("name"), None) => ListOrder::Name,
            (None | Some("name"), Some("/")) => ListOrder::Folders(list.prefix.len()),
            (Some("recent"), None) => ListOrder::Recent,
            (Some("recent"), Some(_)) => return Err(invalid("delimiter", "cannot be combined with order=recent")),
            (None | Some("name"), Some(_)) => return Err(invalid("delimiter", "must be /")),
            (Some(_), _) => return Err(invalid("order", "must be name or recent")),
        };
        if order != ListOrder::Recent && list.after.as_ref().is_some_and(|after| after.starts_with(cursor::BEGIN)) {
            return Err(invalid("after", "is from a list with order=recent or from a search: this list needs a name"));
        }
        if matches!(order, ListOrder::Folders(_)) {
            query::refuse(text, &["contains", "at", "until"], "cannot be combined with delimiter")?;
        }
        let (texts, at, until) = (Filter::of_texts(text)?, at::parameter(text, "at")?, at::parameter(text, "until")?);
        let parts = DetailsParts { list: list.clone(), order, conditions, texts, at, until };
        let has_details = named.is_some() || order != ListOrder::Name || !parts.conditions.is_empty();
        Ok((has_details || parts.is_selective()).then_some(parts))
    }

    /// Whether it asks for something that the groups do not test.
    pub fn is_selective(&self) -> bool {
        !self.texts.is_empty() || self.at.is_some() || self.until.is_some()
    }

    /// Tests that on an entry from a group.
    pub async fn selects(&self, ListEntry { position, info }: &ListEntry, meter: &mut Meter) -> bool {
        let Some(info) = info.as_ref().filter(|_| self.is_selective()) else { return true };
        let time = info.appended.time();
        if self.at.is_some_and(|at| time < at) || self.until.is_some_and(|until| time >= until) {
            return false;
        }
        let attributes = info.attributes.as_ref().map_or(Attributes::NONE, Attributes::as_str);
        let searched = format!("[{},{attributes}]", serde_json::Value::from(position.name.as_str()));
        self.texts.matches(DataKind::Json, searched.as_bytes(), meter).await
    }

    /// What its cursors belong to.
    pub fn id(&self, cluster: Option<ClusterId>) -> QueryId {
        let conditions: Vec<&str> = self.conditions.iter().map(Condition::as_str).collect();
        let further = (self.texts.clone(), [self.at, self.until].map(|time| time.map(|time| time.0)));
        QueryId::new(cluster, ("list", self.list.bucket.as_str(), &self.list.prefix, conditions)).with(&further)
    }
}

/// An entry of a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// The stream or folder.
    pub entry: ListEntry,
    /// Whether an earlier page can have had it.
    pub maybe_repeated: bool,
}

#[derive(Serialize)]
struct Page<'a> {
    bucket: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    position: Option<&'a str>,
    streams: Vec<Details<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    folders: Option<Vec<&'a str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<&'a str>,
}

#[derive(Serialize)]
struct Details<'a> {
    name: &'a str,
    content_type: &'a str,
    bytes: u64,
    tail: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    earliest: Option<String>,
    closed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    created_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    appended_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    forked_from: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    fork_offset: Option<String>,
    attributes: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timers: Option<u32>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    maybe_repeated: bool,
}

/// A page of a list. `position` is where a reader of many streams continues it. `may_name` says whether the client may learn the name of the source of a fork.
pub fn page(
    bucket: &BucketName,
    order: ListOrder,
    listed: &[Listed],
    next: Option<&str>,
    position: Option<&str>,
    may_name: impl Fn(&StreamKey) -> bool,
) -> Response<Bytes> {
    let streams = listed.iter().filter_map(|listed| Some(details(listed, listed.entry.info.as_ref()?, &may_name)));
    let folders = listed.iter().filter(|listed| listed.entry.info.is_none());
    let folders = folders.map(|listed| listed.entry.position.name.as_str());
    let folders = matches!(order, ListOrder::Folders(_)).then(|| folders.collect());
    response::json(status::OK, &Page { bucket: bucket.as_str(), position, streams: streams.collect(), folders, next })
}

fn details<'a>(listed: &'a Listed, info: &'a StreamInfo, may_name: impl Fn(&StreamKey) -> bool) -> Details<'a> {
    Details {
        name: &listed.entry.position.name,
        content_type: plain_type(&info.content_type),
        bytes: info.tail.0.saturating_sub(info.earliest.0),
        tail: info.show(info.tail).to_string(),
        earliest: (info.earliest > info.tail.first()).then(|| info.show(info.earliest).to_string()),
        closed: info.closed,
        created_at: at::in_millis(info.created.time()),
        appended_at: at::in_millis(info.appended.time()),
        forked_from: info.fork.as_ref().filter(|fork| may_name(&fork.source)).map(|fork| path::of(&fork.source)),
        fork_offset: info.fork.as_ref().map(|fork| info.show(fork.at).to_string()),
        attributes: serde_json::from_str(info.attributes.as_ref().map_or(Attributes::NONE, Attributes::as_str)).ok(),
        timers: (info.timers > 0).then_some(info.timers),
        maybe_repeated: listed.maybe_repeated,
    }
}

#[cfg(test)]
mod tests;
