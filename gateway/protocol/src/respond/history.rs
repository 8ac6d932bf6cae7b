//! The headers that say when a stream was created and appended to, and where it was forked.

use http::{HeaderMap, HeaderValue};
use ursula_common::StreamKey;
use ursula_common::verb::StreamInfo;

use super::expose;
use crate::headers::{STREAM_APPENDED_AT, STREAM_CREATED_AT, STREAM_SOURCE, STREAM_SOURCE_OFFSET};
use crate::path;
use crate::records::date;

/// Adds what is known. `may_name` says whether the client may learn the name of the source.
pub fn add_history(headers: &mut HeaderMap, info: &StreamInfo, may_name: impl Fn(&StreamKey) -> bool) {
    let fork = info.fork.as_ref();
    let values = [
        (STREAM_CREATED_AT, date(info.created.time())),
        (STREAM_APPENDED_AT, date(info.appended.time())),
        // The protocol forbids the headers of a request for a fork in responses.
        (STREAM_SOURCE, fork.filter(|fork| may_name(&fork.source)).map(|fork| path::of(&fork.source))),
        (STREAM_SOURCE_OFFSET, fork.map(|fork| fork.at.to_string())),
    ];
    headers.extend(values.into_iter().filter_map(|(name, text)| Some((name, HeaderValue::try_from(text?).ok()?))));
    expose(headers, "stream-created-at, stream-appended-at, stream-source, stream-source-offset");
}
