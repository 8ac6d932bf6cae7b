//! Selects streams by their names within the limits of a request.

use std::collections::BTreeSet;

use http::Method;

use crate::Event;
use crate::transport::request::{Repeat, Request, encoded};

/// The most names and prefixes of a request.
const SELECTED_MAX: usize = 4096;
/// Their size. A server takes a body of 64 KiB.
const SELECTED_BYTES_MAX: usize = 60 << 10;
/// More go into the body, because many proxies refuse a URL above 8 KiB.
const IN_URL_BYTES_MAX: usize = 4 << 10;

#[derive(Debug, Clone)]
pub(super) struct Selection {
    pub(super) prefix: Option<String>,
    pub(super) names: BTreeSet<String>,
}

impl Selection {
    /// Whether an event that the server sent is wanted.
    pub(super) fn contains(&self, event: &Event) -> bool {
        let has_prefix = self.prefix.as_ref().is_some_and(|prefix| event.stream.starts_with(prefix));
        has_prefix || event.stream.is_empty() || self.names.contains(&*event.stream)
    }
}

/// The request that follows these streams of a bucket, with further parameters.
pub(super) fn request(bucket_path: &str, streams: &Selection, further: &str) -> Request {
    let selected = query(streams);
    if selected.len() <= IN_URL_BYTES_MAX {
        return Request::new(Method::GET, format!("{bucket_path}?live=sse{selected}{further}"), Repeat::Read);
    }

    let mut request = Request::new(Method::POST, format!("{bucket_path}?live=sse{further}"), Repeat::Read);
    request.headers.push(("content-type", "application/x-www-form-urlencoded".to_owned()));
    request.body = selected.into();
    request
}

/// The parameters that select these streams. If they do not fit into a request, long names are cut to prefixes, which select
/// other streams too.
fn query(streams: &Selection) -> String {
    let cut = |length| cut_after(streams, length);
    let longest = streams.names.iter().map(|name| name.chars().count()).max().unwrap_or_default();
    cut(longest).unwrap_or_else(|| {
        let lengths: Vec<usize> = (1..longest).collect();
        let greatest = lengths.partition_point(|length| cut(*length).is_some());
        cut(greatest).unwrap_or_default()
    })
}

/// The parameters with at most `length` characters of each name; `None` if they do not fit.
fn cut_after(streams: &Selection, length: usize) -> Option<String> {
    let part = |name: &String| match name.char_indices().nth(length) {
        Some((end, _)) => format!("&prefix={}", encoded(&name[..end])),
        None => format!("&stream={}", encoded(name)),
    };
    let prefix = streams.prefix.iter().map(|prefix| format!("&prefix={}", encoded(prefix)));
    let mut parts: Vec<String> = prefix.chain(streams.names.iter().map(part)).collect();
    parts.dedup();
    let query = parts.concat();
    (parts.len() <= SELECTED_MAX && query.len() <= SELECTED_BYTES_MAX).then_some(query)
}
