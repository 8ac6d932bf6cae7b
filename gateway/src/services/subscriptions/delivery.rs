//! Sends what subscriptions send: webhooks, events of wakes and dead letters. Notes the results in their logs.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use serde::Serialize;
use tokio::time::sleep;
use tracing::{debug, warn};
use ursula_common::backoff::Backoff;
use ursula_common::budget::{Budget, Limits};
use ursula_common::limits::APPEND_BYTES_MAX;
use ursula_common::resources::Resources;
use ursula_common::verb::{Append, Op, Producer, Reply};
use ursula_common::{BucketName, Check, ClientOffset, ContentType, Error, Offset, StreamKey, json, pieces};
use ursula_subscriptions::{DeadLetter, DeadLetterEvent, Delivery, MissedLetterEvent, Report, State, Tail, Transition};

use super::check::DueDelivery;
use super::dead_letters::{Letter, LetterEraser};
use super::lister::record_at;
use super::store::{Needs, Store, SubscriptionKey};
use super::targets::{self, Target};
use super::webhooks::Webhooks;
use super::{RequestError, failed_run, registry};
use crate::cluster::Cluster;

/// How long the result of a delivery is offered to the log. Otherwise the delivery is repeated.
const REPORT_TIME: Duration = Duration::from_secs(1);
/// A worker that waits has usually claimed a wake within this time. Its delivery then needs no record.
const CLAIM_TIME: Duration = Duration::from_millis(50);
/// Dead letters of one subscription that are in memory at a time.
const COPIED_AT_ONCE: usize = 4;
/// Dead letters of missed work that one review appends.
const MISSED_LETTERS_AT_ONCE: usize = 1024;
/// Webhooks in flight, if there are enough descriptors. Each wake has at most one that waits.
const WEBHOOKS_MAX: usize = 2048;

/// Delivers for all subscriptions of the cluster, while this gateway wakes workers.
pub(super) struct Deliverer {
    cluster: Cluster,
    store: Arc<Store>,
    webhooks: Arc<dyn Webhooks>,
    /// A part is a host.
    places: Budget,
}

impl Deliverer {
    pub(super) fn new(cluster: Cluster, store: Arc<Store>, webhooks: Arc<dyn Webhooks>) -> Deliverer {
        let all = WEBHOOKS_MAX.min(Resources::of_process().side_sockets());
        let limits = Limits::fixed(all, all.div_ceil(4)).with_part(all.div_ceil(8));
        Deliverer { cluster, store, webhooks, places: Budget::with_limits(limits) }
    }

    pub(super) fn webhooks_in_flight(&self) -> usize {
        self.places.used()
    }

    /// Delivers a wake and notes the result.
    pub(super) async fn deliver(&self, key: &SubscriptionKey, due: &DueDelivery) {
        let report = match &due.delivery {
            Delivery::Webhook { url, .. } => {
                let host = url.split(['/', '?', '#']).nth(2).unwrap_or(url).to_ascii_lowercase();
                let _place = self.places.share(&key.bucket).part(host).reserve(1).await;
                self.webhooks.deliver(&key.bucket, key.id.as_str(), &due.delivery).await
            }
            Delivery::Event { stream, event, producer } => {
                let producer = Producer { id: producer.as_str().into(), epoch: event.generation, seq: 0 };
                match self.append(&key.bucket, stream, message(event), producer).await {
                    Ok(()) => Report::Accepted,
                    Err(error) => {
                        Report::Failed { reason: format!("wake_stream {stream}: {error}"), retry_after: None }
                    }
                }
            }
        };

        if let (Delivery::Event { event, .. }, Report::Accepted) = (&due.delivery, &report) {
            sleep(CLAIM_TIME).await;
            if self.store.cached(key).is_some_and(|known| !known.state.awaits_delivery(event.generation)) {
                self.store.count_delivery();
                return;
            }
        }

        let needs = match report {
            // These end the wake, and may begin the next one.
            Report::Done | Report::TooLarge(_) => Needs::Tails,
            // The stream then gives its place to another one.
            Report::Failed { .. } if self.store.cached(key).is_some_and(|known| known.state.has_all_leases()) => {
                Needs::Tails
            }
            Report::Accepted | Report::Failed { .. } => Needs::Nothing,
        };
        let note = || self.store.update(key, needs, |transition| transition.report(&due.wake_id, report.clone()));
        if let Err(error) = Backoff::NODES.retry(REPORT_TIME, || async { note().await.map(drop) }).await {
            debug!(bucket = %key.bucket, subscription = %key.id, %error, "the result of a delivery is not noted");
        }
    }

    /// Moves messages to the dead-letter stream, and then the cursors after them.
    pub(super) async fn move_dead_letters(
        &self,
        key: &SubscriptionKey,
        letters: &[DeadLetter],
    ) -> Result<(), RequestError> {
        let mut results = Vec::new();
        for letters in letters.chunks(COPIED_AT_ONCE) {
            results.extend(join_all(letters.iter().map(|letter| self.move_message(key, letter))).await);
        }

        let report = |transition: &mut Transition<'_>| {
            for (letter, moved) in letters.iter().zip(&results) {
                transition.report_dead_letter(letter, moved.clone());
            }
        };
        self.store.update(key, Needs::Nothing, report).await?;

        for (DeadLetter { stream, cursor, attempts, .. }, _) in
            letters.iter().zip(&results).filter(|(_, moved)| moved.is_ok())
        {
            let offset = cursor.client_offset();
            warn!(bucket = %key.bucket, subscription = %key.id, %stream, %offset, attempts, "a message was moved to the dead-letter stream");
        }
        Ok(())
    }

    /// Appends the next dead letters of missed work.
    pub(super) async fn write_missed_letters(&self, key: &SubscriptionKey, state: &State) -> Result<(), RequestError> {
        let letters = state.missed_letters();
        let letters = &letters[..letters.len().min(MISSED_LETTERS_AT_ONCE)];
        let (Some(target), Some((last, _))) = (&state.config.dead_letter, letters.last()) else { return Ok(()) };
        targets::check(&self.cluster, &key.bucket, Target::DeadLetters, &target.stream).await?;

        for (number, work) in letters {
            let producer = Producer { id: state.missed_producer().as_str().into(), epoch: *number, seq: 0 };
            let letter = message(&MissedLetterEvent::new(key.id.as_str(), work));
            self.append(&key.bucket, &target.stream, letter, producer).await?;
        }

        self.store.update(key, Needs::Nothing, |transition| transition.report_missed_letters(*last)).await.map(drop)
    }

    /// Returns the offset after the message, or why it stays.
    async fn move_message(&self, key: &SubscriptionKey, letter: &DeadLetter) -> Result<Offset, String> {
        let DeadLetter { target, stream, .. } = letter;
        let copy = async {
            // The stream may have been created after the subscription.
            targets::check(&self.cluster, &key.bucket, Target::DeadLetters, target).await?;
            let next = self.copy(key, letter).await?;
            if letter.ends_run {
                failed_run::mark(&self.cluster, &key.bucket, letter).await?;
            }
            Ok(next)
        };
        let next = copy.await.map_err(|error: RequestError| {
            format!("a message of {stream} cannot be moved to the dead-letter stream {target}: {error}")
        })?;

        if let Err(error) = Box::pin(self.withdraw_if_gone(key, letter)).await {
            warn!(bucket = %key.bucket, subscription = %key.id, %error, "a dead letter may be of a stream that was just erased");
        }
        Ok(next)
    }

    /// An erasure between the read of a message and the append of its dead letter has not found that letter.
    async fn withdraw_if_gone(&self, key: &SubscriptionKey, moved: &DeadLetter) -> Result<(), RequestError> {
        if self.store.unused(&key.bucket, [moved.stream.clone()].into()).await?.is_empty() {
            return Ok(());
        }

        let is_at_cursor = |offset: ClientOffset| offset.at == moved.cursor.offset();
        let is_moved = |letter: &Letter| letter.stream == moved.stream && letter.offset.parse().is_ok_and(is_at_cursor);

        let keys = registry::search(&self.cluster, &key.bucket).await?;
        for eraser in LetterEraser::all(&self.cluster, &self.store, &keys).await? {
            let has_letter = !eraser.streams_of(&is_moved).await?.is_empty();
            eraser.remove(has_letter, &is_moved).await?;
        }
        Ok(())
    }

    /// Returns the offset after the message.
    async fn copy(&self, key: &SubscriptionKey, letter: &DeadLetter) -> Result<Offset, Error> {
        let source = StreamKey::parse(key.bucket.as_str(), &letter.stream).map_err(|_| Error::Malformed)?;
        let at = letter.cursor.offset();
        let (_, range) = self.cluster.read(&source, None, record_at(at)).await?;
        let info = range.info.confirmed().ok_or(Error::Unavailable)?;
        if !letter.cursor.is_of(&Tail::from(info)) || range.next <= at {
            return Err(Error::StreamNotFound);
        }
        let (record, is_json) = (pieces::join(&range.pieces), info.content_type.is_json());
        let place = message_at(&record, at.0.saturating_sub(range.start.0) as usize, is_json);
        let (next, stored) = (Offset(range.start.0 + place.end as u64), &record[place]);
        let event = || DeadLetterEvent {
            subscription_id: key.id.as_str(),
            stream: &letter.stream,
            offset: info.show(at).to_string(),
            next: info.show(next).to_string(),
            attempts: letter.attempts,
            reason: letter.reason.as_deref(),
            content_type: info.content_type.to_string(),
            data: None,
            base64: None,
        };
        let mut body = message(&event().with_content(stored, is_json));
        if body.len() > APPEND_BYTES_MAX {
            // The offsets still lead to the message.
            body = message(&event());
        }
        let producer = Producer { id: letter.producer.as_str().into(), epoch: 0, seq: 0 };
        self.append(&key.bucket, &letter.target, body, producer).await?;
        Ok(next)
    }

    /// Appends a message. A repeated one is stored once.
    async fn append(&self, bucket: &BucketName, stream: &str, body: Vec<u8>, producer: Producer) -> Result<(), Error> {
        // A stored configuration can name an internal stream.
        let key = StreamKey::parse(bucket.as_str(), stream).map_err(|_| Error::StreamNotFound)?;
        let append = Append {
            key,
            content_type: Some(ContentType::parse("application/json")),
            body: body.into(),
            close: false,
            producer: Some(producer),
            stream_seq: None,
            expected_offset: None,
            expected_check: Check::NONE,
        };
        match self.cluster.submit(&Op::Append(append)).await {
            Ok(Reply::Appended(_)) => Ok(()),
            Ok(_) => Err(Error::OutcomeUnknown),
            // A later wake or letter is there already.
            Err(Error::StaleEpoch { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// Where the message is that contains a position. A record of JSON can have several, and is read from its start.
fn message_at(record: &[u8], at: usize, is_json: bool) -> Range<usize> {
    let mut start = 0;
    for end in json::message_ends(if is_json { record } else { &[] }) {
        if end > at {
            return start..end;
        }
        start = end;
    }
    at.min(record.len())..record.len()
}

/// The stored form of a JSON message.
fn message(value: &impl Serialize) -> Vec<u8> {
    let mut stored = serde_json::to_vec(value).expect("texts, numbers and checked JSON are valid in JSON");
    stored.push(b',');
    stored
}

#[cfg(test)]
mod tests;
