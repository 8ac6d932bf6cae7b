//! The response that lists the pending timers of a stream.

use std::borrow::Cow;

use bytes::Bytes;
use http::Response;
use serde::Serialize;
use serde_json::value::RawValue;
use ursula_common::verb::{ListedTimer, TimerList, TimerTime};
use ursula_common::{AttributePatch, ContentType};

use crate::{at, response, status};

#[derive(Serialize)]
struct Listing<'a> {
    now: Option<String>,
    timers: Vec<Entry<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    incomplete: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ahead_ms: Option<u64>,
}

#[derive(Serialize)]
struct Entry<'a> {
    id: &'a str,
    due_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    idle_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<Data<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    attributes: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    close: bool,
    #[serde(rename = "while", skip_serializing_if = "Option::is_none")]
    condition: Option<&'a RawValue>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Data<'a> {
    Message(&'a RawValue),
    Text(Cow<'a, str>),
}

/// The pending timers, or only the one with an id.
pub fn listed(list: &TimerList, id: Option<&str>) -> Response<Bytes> {
    let wanted = list.pending.iter().filter(|listed| id.is_none_or(|id| *listed.timer.id == *id));
    let listing = Listing {
        now: at::in_millis(list.now),
        timers: wanted.map(|listed| entry(listed, &list.content_type)).collect(),
        incomplete: list.incomplete.as_deref(),
        ahead_ms: Some(list.ahead_ms).filter(|ms| *ms > 0),
    };
    response::json(status::OK, &listing)
}

fn entry<'a>(ListedTimer { timer, due }: &'a ListedTimer, content_type: &ContentType) -> Entry<'a> {
    Entry {
        id: &timer.id,
        due_at: at::in_millis(*due),
        idle_ms: match timer.time {
            TimerTime::Idle(ms) => Some(ms),
            TimerTime::After(_) | TimerTime::At(_) => None,
        },
        data: data(&timer.body, content_type),
        attributes: timer.attributes.as_ref().and_then(object),
        close: timer.close,
        condition: timer.condition.as_ref().and_then(object),
    }
}

fn data<'a>(stored: &'a [u8], content_type: &ContentType) -> Option<Data<'a>> {
    if stored.is_empty() {
        None
    } else if content_type.is_json() {
        serde_json::from_slice(stored.strip_suffix(b",")?).ok().map(Data::Message)
    } else {
        Some(Data::Text(String::from_utf8_lossy(stored)))
    }
}

fn object(patch: &AttributePatch) -> Option<&RawValue> {
    serde_json::from_str(patch.as_str()).ok()
}
