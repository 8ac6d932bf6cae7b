//! Reads a page of dead letters, and queues their messages for the workers again. Nothing is appended to any stream.

use std::collections::BTreeMap;
use std::sync::Arc;

use ursula_common::{ClientOffset, Offset};
use ursula_subscriptions::{Replayed, ReplayedMessage, State, SubscriptionError};

use super::RequestError;
use super::dead_letters::{Letter, LetterStream};
use super::lister::Lister;
use super::store::{Needs, Store, SubscriptionKey};
use crate::cluster::Cluster;

/// Replays the next dead letters before `until`, as far as the subscription has room.
pub(super) async fn replay(
    cluster: &Cluster,
    store: &Store,
    key: &SubscriptionKey,
    state: &State,
    until: Option<ClientOffset>,
) -> Result<Replayed, RequestError> {
    let Some(config) = &state.config.dead_letter else {
        return Err(SubscriptionError::Invalid("the subscription has no dead-letter stream".to_owned()).into());
    };
    if state.copying_letters_since.is_some() {
        return Err(SubscriptionError::Erasing.into());
    }
    let Some(stream) = LetterStream::open(cluster, &key.bucket, &config.stream).await? else {
        let problem = format!("the dead-letter stream {} does not exist", config.stream);
        return Err(SubscriptionError::Invalid(problem).into());
    };

    // An erasure may have moved the letters to the end since the last request.
    let dead = &stream.tail;
    let until = until
        .map(|until| until.at)
        .filter(|until| *until > dead.earliest)
        .map_or(dead.tail, |until| until.min(dead.tail));
    let from = state.replayed_in(&config.stream, dead);
    let nothing = Replayed { more: from < until, until: dead.lineage.show(until).to_string(), ..Replayed::default() };
    if from >= until || state.replay_room() == 0 {
        return Ok(nothing);
    }

    let mut letters: Vec<(Letter, Offset)> = Vec::new();
    let page = stream.page(from..until).await?;
    let mut next = page.next();
    for message in page.messages() {
        if letters.len() == state.replay_room() {
            next = message.place.start;
            break;
        }

        let letter = message.letter.filter(|letter| stream.awaits_replay(letter, key.id.as_str()));
        letters.extend(letter.map(|letter| (letter, message.place.end)));
    }

    let names: Vec<Arc<str>> = letters.iter().map(|(letter, _)| letter.stream.clone()).collect();
    let lister = Lister { cluster, bucket: &key.bucket, state, linked: &state.linked() };
    let streams = BTreeMap::from_iter(lister.look_up(&names).await?);
    let message = |(letter, end): &(Letter, Offset)| {
        let tail = streams.get(&letter.stream).filter(|_| letter.missed.is_none())?;
        let place = |text: &str| {
            let offset = text.parse().ok().filter(|offset| tail.lineage.accepts(*offset))?;
            let at = offset.at.resolve(tail.tail, &tail.former);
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
