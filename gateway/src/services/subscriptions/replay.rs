//! Reads a page of dead letters, and queues their messages for the workers again. Nothing is appended to any stream.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use serde::Deserialize;
use ursula_common::{Error, Offset, StreamKey, StreamName, json, pieces};
use ursula_subscriptions::{Replayed, ReplayedMessage, State, SubscriptionError, Tail};

use super::RequestError;
use super::lister::{Lister, record_at};
use super::store::{Needs, Store, SubscriptionKey};
use crate::cluster::Cluster;
use crate::cluster::link::RangeRequest;

/// A request reads about so much of the dead-letter stream.
const PAGE_BYTES: usize = 1 << 20;

/// The fields of a dead letter that name its message.
#[derive(Deserialize)]
struct Letter {
    subscription_id: String,
    stream: Arc<str>,
    offset: String,
    next: String,
}

/// Replays the next dead letters before `until`, as far as the subscription has room.
pub(super) async fn replay(
    cluster: &Cluster,
    store: &Store,
    key: &SubscriptionKey,
    state: &State,
    until: Option<Offset>,
) -> Result<Replayed, RequestError> {
    let Some(config) = &state.config.dead_letter else {
        return Err(SubscriptionError::Invalid("the subscription has no dead-letter stream".to_owned()).into());
    };
    let dead_key = StreamKey::parse(key.bucket.as_str(), &config.stream).map_err(|_| Error::Malformed)?;
    let dead = match cluster.describe(&dead_key).await {
        Ok(info) => Tail::from(&info),
        Err(Error::StreamNotFound | Error::StreamGone) => {
            let problem = format!("the dead-letter stream {} does not exist", config.stream);
            return Err(SubscriptionError::Invalid(problem).into());
        }
        Err(error) => return Err(error.into()),
    };
    let until = until.map_or(dead.tail, |until| until.min(dead.tail));
    let from = state.replayed_in(&config.stream, &dead);
    let nothing = Replayed { more: from < until, until: until.to_string(), ..Replayed::default() };
    if from >= until || state.replay_room() == 0 {
        return Ok(nothing);
    }
    let request = |target| RangeRequest { bytes_max: PAGE_BYTES, ..record_at(from)(target) };
    let (_, range) = cluster.read(&dead_key, None, request).await?;
    let page = pieces::join(&range.pieces);
    let (letters, next) = letters(&page, range.start, from..until, key.id.as_str(), state.replay_room());
    let names: Vec<Arc<str>> = letters.iter().map(|(letter, _)| letter.stream.clone()).collect();
    let lister = Lister { cluster, bucket: &key.bucket, state, linked: &state.linked() };
    let streams = BTreeMap::from_iter(lister.look_up(&names).await?);
    let message = |(letter, end): &(Letter, Offset)| {
        let tail = streams.get(&letter.stream)?;
        let place = |text: &str| {
            let at = text.parse::<Offset>().ok()?.resolve(tail.tail, &tail.former);
            (tail.earliest.max(tail.start)..=tail.tail).contains(&at).then(|| tail.cursor(at))
        };
        let message =
            ReplayedMessage { from: place(&letter.offset)?, until: place(&letter.next)?, letter: dead.cursor(*end) };
        Some((letter.stream.clone(), message))
    };
    let messages: Vec<_> = letters.iter().filter_map(message).collect();
    let queued = store.decide(key, Needs::Nothing, |_| Ok(()), |it| Ok(it.replay(state, &messages, dead.cursor(next))));
    if !queued.await?.answer {
        return Ok(nothing);
    }
    Ok(Replayed { replayed: messages.len(), missing: letters.len() - messages.len(), more: next < until, ..nothing })
}

/// Up to `most` dead letters of a subscription that begin in `wanted`, each with the offset after it. Also how far the
/// page was read. Subscriptions can share a dead-letter stream, and clients can append anything to it.
fn letters(
    page: &[u8],
    start: Offset,
    wanted: Range<Offset>,
    subscription: &str,
    most: usize,
) -> (Vec<(Letter, Offset)>, Offset) {
    let mut letters = Vec::new();
    let mut at = start;
    for message in json::messages(page) {
        if at >= wanted.end || letters.len() == most {
            break;
        }
        let end = Offset(at.0 + message.len() as u64 + 1);
        if let Ok(letter) = serde_json::from_slice::<Letter>(message)
            && at >= wanted.start
            && letter.subscription_id == subscription
            && StreamName::parse(&letter.stream).is_ok()
        {
            letters.push((letter, end));
        }
        at = end;
    }
    (letters, at)
}
