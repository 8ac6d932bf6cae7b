//! Removes the dead letters of erased streams: appends the other messages again, and trims everything before the copies.
//!
//! Any step can be repeated after a failure. A copy whose original is still there is ignored, by a replay and by the next
//! attempt. No replay runs meanwhile, so each copy can say whether its original was replayed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde_json::value::{RawValue, to_raw_value};
use tokio::time::{Instant, sleep};
use tracing::warn;
use ursula_common::limits::APPEND_BYTES_MAX;
use ursula_common::selection::Part;
use ursula_common::verb::{Append, Op, Trim};
use ursula_common::{BucketName, Check, ContentType, Error, Fingerprint, Offset};
use ursula_subscriptions::SubscriptionError;

use super::{Letter, LetterStream, Message, PAGE_BYTES};
use crate::cluster::Cluster;
use crate::services::lease::{Held, Lease};
use crate::services::subscriptions::store::{Needs, Store};
use crate::services::subscriptions::{RequestError, SubscriptionKey, registry};

/// One erasure of a bucket copies at a time. Another one waits for this time after its failure.
const LEASE_PERIOD: Duration = Duration::from_secs(4);
const LEASE_PATIENCE: Duration = Duration::from_secs(10);
const LEASE_PAUSE: Duration = Duration::from_millis(100);

/// Only a client that keeps appending to the stream causes more. An erasure must end all the same.
const CONFLICTS_MAX: u32 = 8;

type IsErased<'a> = &'a (dyn Fn(&Letter) -> bool + Sync);

/// One dead-letter stream, and the subscriptions that append to it.
pub(crate) struct LetterEraser<'a> {
    cluster: &'a Cluster,
    store: &'a Store,
    bucket: &'a BucketName,
    name: Arc<str>,
    subscriptions: Vec<SubscriptionKey>,
    /// Whether an erasure has not come to its end. It may have trimmed, and not asked for a purge.
    is_unfinished: bool,
}

impl<'a> LetterEraser<'a> {
    /// For a stream that no subscription appends to.
    pub(crate) fn new(
        cluster: &'a Cluster,
        store: &'a Store,
        bucket: &'a BucketName,
        name: Arc<str>,
    ) -> LetterEraser<'a> {
        LetterEraser { cluster, store, bucket, name, subscriptions: Vec::new(), is_unfinished: false }
    }

    /// One for each dead-letter stream of these subscriptions.
    pub(crate) async fn all(
        cluster: &'a Cluster,
        store: &'a Store,
        keys: &'a [SubscriptionKey],
    ) -> Result<Vec<LetterEraser<'a>>, RequestError> {
        let mut erasers = BTreeMap::new();

        for key in keys {
            let Some(known) = store.load(key).await? else { continue };
            let Some(config) = &known.state.config.dead_letter else { continue };

            let new = || LetterEraser::new(cluster, store, &key.bucket, config.stream.clone());
            let eraser = erasers.entry(config.stream.clone()).or_insert_with(new);
            eraser.subscriptions.push(key.clone());
            eraser.is_unfinished |= known.state.copying_letters_since.is_some();
        }

        Ok(erasers.into_values().collect())
    }

    /// The streams of the selected letters.
    pub(crate) async fn streams_of(&self, is_selected: IsErased<'_>) -> Result<BTreeSet<Arc<str>>, Error> {
        let mut names = BTreeSet::new();
        let Some(stream) = self.open().await? else { return Ok(names) };

        let mut unread = stream.retained();
        while !unread.is_empty() {
            let page = stream.page(unread.clone()).await?;
            let letters = page.messages().filter_map(|message| message.letter);

            names.extend(letters.filter(is_selected).map(|letter| letter.stream));
            unread.start = page.next();
        }

        Ok(names)
    }

    /// Removes letters from the stream, and asks for a purge of its trimmed bytes. `has_any` says whether there are such.
    pub(crate) async fn remove(&self, has_any: bool, is_erased: IsErased<'_>) -> Result<(), RequestError> {
        if !has_any && !self.is_unfinished {
            return Ok(());
        }

        let mut lease = Lease::new(registry::letters_lease(self.cluster, self.bucket)?, None, LEASE_PERIOD);
        let deadline = Instant::now() + LEASE_PATIENCE;

        while Instant::now() < deadline {
            match lease.hold(self.rewrite(is_erased)).await? {
                Held::Done(Ok(())) => return Ok(()),
                Held::Done(Err(error)) => {
                    warn!(bucket = %self.bucket, stream = %self.name, %error, "an erasure cannot rewrite dead letters");
                    return Err(error);
                }
                Held::Missing => drop(lease.create().await?),
                Held::Elsewhere => sleep(LEASE_PAUSE).await,
            }
        }

        Err(Error::Overloaded.into())
    }

    async fn rewrite(&self, is_erased: IsErased<'_>) -> Result<(), RequestError> {
        let states = self.set_copying(true).await?;

        let mut conflicts = 0;
        while !self.streams_of(is_erased).await?.is_empty() {
            let Some(stream) = self.open().await? else { break };
            let replayed = states.iter().map(|(id, state)| (id.as_str(), state.replayed_in(&self.name, &stream.tail)));

            // A letter that arrives among the copies would overtake earlier ones of its stream, so the copy begins again.
            let keeps_order = conflicts < CONFLICTS_MAX;
            match stream.copy_others(is_erased, &replayed.collect(), keeps_order).await {
                Err(Error::OffsetMismatch { .. }) => {
                    conflicts += 1;
                    continue;
                }
                copied => copied?,
            }

            self.cluster.submit(&Op::Trim(Trim { key: stream.key, to: stream.tail.tail, cut: None })).await?;
        }

        // The index of garbage has no names for the trimmed bytes of ordinary streams.
        let garbage = [Fingerprint::NAMELESS, Fingerprint::of_part(self.bucket, &Part::name(&*self.name))];
        self.cluster.submit(&Op::RequestErasure(garbage.into_iter().collect())).await?;

        self.set_copying(false).await.map(drop)
    }

    /// Returns the states after that, by the ids of their subscriptions.
    async fn set_copying(&self, is_copying: bool) -> Result<Vec<(String, ursula_subscriptions::State)>, RequestError> {
        let mut states = Vec::new();

        for key in &self.subscriptions {
            match self.store.update(key, Needs::Nothing, |transition| transition.set_copying_letters(is_copying)).await
            {
                Ok(decided) => states.push((key.id.to_string(), decided.known.state.clone())),
                Err(RequestError::Refused(SubscriptionError::NotFound)) => {}
                Err(error) => return Err(error),
            }
        }

        Ok(states)
    }

    async fn open(&self) -> Result<Option<LetterStream<'a>>, Error> {
        LetterStream::open(self.cluster, self.bucket, &self.name).await
    }
}

impl LetterStream<'_> {
    /// Appends all messages again that are not erased. `replayed` has how far each subscription has replayed them.
    async fn copy_others(
        &self,
        is_erased: IsErased<'_>,
        replayed: &BTreeMap<&str, Offset>,
        keeps_order: bool,
    ) -> Result<(), Error> {
        let mut unread = self.retained();
        let mut expected = keeps_order.then_some(self.tail.tail);
        let mut copies = Vec::new();

        while !unread.is_empty() {
            let page = self.page(unread.clone()).await?;

            for message in page.messages() {
                if message.letter.as_ref().is_some_and(|letter| is_erased(letter) || self.has_original_of(letter)) {
                    continue;
                }

                let copy = copy_of(&message, replayed)?;
                if copies.len() + copy.len() > PAGE_BYTES {
                    self.append(std::mem::take(&mut copies), &mut expected).await?;
                }
                copies.extend(copy);
                copies.push(b',');
            }

            unread.start = page.next();
        }

        self.append(copies, &mut expected).await
    }

    /// Appends at the expected offset, if there is one, and moves it.
    pub(super) async fn append(&self, stored: Vec<u8>, expected: &mut Option<Offset>) -> Result<(), Error> {
        if stored.is_empty() {
            return Ok(());
        }

        let expected_offset = *expected;
        *expected = expected_offset.map(|at| Offset(at.0 + stored.len() as u64));

        let append = Append {
            key: self.key.clone(),
            content_type: Some(ContentType::parse("application/json")),
            body: stored.into(),
            close: false,
            producer: None,
            stream_seq: None,
            expected_offset,
            expected_check: Check::NONE,
        };
        self.cluster.submit(&Op::Append(append)).await.map(drop)
    }
}

/// A message that is no dead letter stays as it is.
fn copy_of(message: &Message<'_>, replayed: &BTreeMap<&str, Offset>) -> Result<Vec<u8>, Error> {
    let Some(letter) = &message.letter else { return Ok(message.text.to_vec()) };
    let mut fields: BTreeMap<String, &RawValue> = serde_json::from_slice(message.text).map_err(|_| Error::Malformed)?;

    let original = to_raw_value(&message.place.start.to_string()).expect("a text is valid in JSON");
    fields.insert("copy_of".to_owned(), &original);

    if replayed.get(&*letter.subscription_id).is_some_and(|until| message.place.start < *until) {
        fields.insert("replayed".to_owned(), RawValue::TRUE);
    }

    let encode = |fields: &BTreeMap<String, &RawValue>| serde_json::to_vec(fields).expect("checked JSON is valid");
    let copy = encode(&fields);
    if copy.len() < APPEND_BYTES_MAX {
        return Ok(copy);
    }

    // As in any letter of this size, the offsets still lead to the message.
    fields.retain(|name, _| name != "data" && name != "base64");
    Ok(encode(&fields))
}
