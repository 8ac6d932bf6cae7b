//! Selects streams by their names within the limits of a request.

use std::collections::BTreeSet;

use crate::request::encoded;

/// The most names and prefixes of a request.
const SELECTED_MAX: usize = 4096;
/// Their size. A server takes 64 KiB for the URL and the headers together.
const QUERY_BYTES_MAX: usize = 60 << 10;

/// The parameters that select these streams. If they do not fit into a request, long names are cut to prefixes, which select
/// other streams too.
pub(super) fn query(names: &BTreeSet<String>) -> String {
    let longest = names.iter().map(|name| name.chars().count()).max().unwrap_or_default();
    cut_after(names, longest).unwrap_or_else(|| {
        let lengths: Vec<usize> = (1..longest).collect();
        let greatest = lengths.partition_point(|length| cut_after(names, *length).is_some());
        cut_after(names, greatest).unwrap_or_default()
    })
}

/// The parameters with at most `length` characters of each name; `None` if they do not fit.
fn cut_after(names: &BTreeSet<String>, length: usize) -> Option<String> {
    let part = |name: &String| match name.char_indices().nth(length) {
        Some((end, _)) => format!("&prefix={}", encoded(&name[..end])),
        None => format!("&stream={}", encoded(name)),
    };
    let mut parts: Vec<String> = names.iter().map(part).collect();
    parts.dedup();
    let query = parts.concat();
    (parts.len() <= SELECTED_MAX && query.len() <= QUERY_BYTES_MAX).then_some(query)
}
