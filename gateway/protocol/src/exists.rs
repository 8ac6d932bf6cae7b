//! The error for a create request that conflicts with an existing stream: names the settings that differ.

use ursula_common::verb::{Create, Lifetime, Retention, StreamInfo};
use ursula_common::{ContentType, Error, Offset, StreamKey};

use crate::Refusal;
use crate::fold_name::{chosen, plain_type};

const FORKS_NAMED_MAX: usize = 10;

/// The refusal of a conflicting create request; `found` is the existing stream, if it can still be read.
pub fn stream_exists(error: &Error, create: &Create, found: Option<&StreamInfo>) -> Refusal {
    let differences = found.map(|found| differences(create, found)).unwrap_or_default();
    if differences.is_empty() {
        return error.clone().into();
    }
    let differences = differences.iter().map(|Difference { name, there, wanted }| {
        let show = |value: &Option<String>| value.clone().unwrap_or_else(|| "none".to_owned());
        format!("{name} is {} there and {} in this request", show(there), show(wanted))
    });
    let differences = differences.collect::<Vec<_>>().join(", ");
    Refusal::from(error.clone())
        .with_message(format!("a stream of this name exists with other settings: {differences}"))
}

/// The refusal of a create request for the name of a deleted stream that forks still need. `forks` are those that the client
/// may read.
pub fn name_reserved(error: &Error, forks: &[StreamKey]) -> Refusal {
    let named: Vec<String> = forks.iter().take(FORKS_NAMED_MAX).map(|fork| format!("/{fork}")).collect();
    let such_as = if named.is_empty() { String::new() } else { format!(", such as {}", named.join(", ")) };
    let message = format!("a deleted stream keeps this name for as long as it has forks{such_as}");
    Refusal::from(error.clone()).with_message(message)
}

#[derive(Debug, PartialEq, Eq)]
struct Difference {
    /// The header of the setting.
    name: &'static str,
    there: Option<String>,
    wanted: Option<String>,
}

/// A fork has the settings of its source where the request names none.
fn differences(create: &Create, found: &StreamInfo) -> Vec<Difference> {
    let mut differences = Vec::new();
    let mut compare = |name, there: Option<String>, wanted: Option<String>| {
        if there != wanted {
            differences.push(Difference { name, there, wanted });
        }
    };
    let source = found.fork.as_ref().map(|fork| fork.source.to_string());
    compare("Stream-Forked-From", source, create.fork.as_ref().map(|fork| fork.source.to_string()));
    if let (Some(there), Some(wanted)) = (&found.fork, &create.fork) {
        let anchor = |offset: Offset| Some(found.show(found.resolve(offset)).to_string());
        compare("Stream-Fork-Offset", anchor(there.anchor), anchor(wanted.offset.unwrap_or(there.anchor)));
        compare("Stream-Fork-Sub-Offset", text(there.sub_offset), text(wanted.sub_offset));
    }
    let is_fork = create.fork.is_some();
    let content_type = match &create.content_type {
        None if is_fork => found.content_type.clone(),
        wanted => wanted.clone().unwrap_or_default(),
    };
    if !content_type.same_media_type(&found.content_type) {
        let show = |content_type: &ContentType| text(plain_type(content_type));
        compare("Content-Type", show(&found.content_type), show(&content_type));
    }
    if let Some(fold) = chosen(&content_type) {
        compare("Stream-Fold", chosen(&found.content_type).and_then(text), text(fold));
    }
    if !is_fork || create.lifetime != Lifetime::Forever {
        let (there, wanted) = (lifetime(&found.lifetime), lifetime(&create.lifetime));
        compare("Stream-TTL", there.0, wanted.0);
        compare("Stream-Expires-At", there.1, wanted.1);
    }
    if !is_fork || create.retention != Retention::default() {
        let (there, wanted) = (found.retention, create.retention);
        compare("Stream-Retention-Max-Age", there.max_age.and_then(text), wanted.max_age.and_then(text));
        compare("Stream-Retention-Max-Bytes", there.max_bytes.and_then(text), wanted.max_bytes.and_then(text));
        compare("Stream-Retention-Snapshot", text(there.snapshot), text(wanted.snapshot));
        compare("Stream-Retention-Max-Snapshots", text(there.snapshots()), text(wanted.snapshots()));
    }
    compare("Stream-Closed", text(found.closed), text(create.closed));
    // A TTL may be a default of the bucket, which matches. Only without another cause is it certainly none.
    if create.lifetime == Lifetime::Forever && found.fork.is_none() && differences.len() > 1 {
        differences.retain(|difference| difference.name != "Stream-TTL");
    }
    differences
}

fn text(value: impl ToString) -> Option<String> {
    Some(value.to_string())
}

/// `Stream-TTL` and `Stream-Expires-At`.
fn lifetime(lifetime: &Lifetime) -> (Option<String>, Option<String>) {
    match lifetime {
        Lifetime::Forever | Lifetime::NoDefault => (None, None),
        Lifetime::Ttl(seconds) => (text(seconds), None),
        Lifetime::ExpiresAt { text, .. } => (None, Some(text.to_string())),
    }
}

#[cfg(test)]
mod tests;
