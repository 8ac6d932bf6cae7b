//! Subscriptions: workers that are woken when streams receive data.
//!
//! The state of a subscription is a log in an internal stream of its bucket. Every gateway can serve every request: it decides
//! with `ursula_subscriptions`, and appends the result if the log still ends where it knew. One gateway at a time wakes workers.
//!
//! | part | owns |
//! |---|---|
//! | `store`, `tracker`, `lister`, `locator`, `lookout` | states, tails and positions in memory; each decision |
//! | `workers`, `waiters` | the requests of workers, and their line |
//! | `dead_letters`, `replay`, `erasure`, `former_streams` | the count and the replay of dead letters; what an erasure removes |
//! | `backlog` | how much work waits, and for how long |
//! | `failed_run` | the status of a run with a dead letter |
//! | `election` | which gateway wakes workers |
//! | `scheduler`, `waker`, `feeds`, `registry`, `check` | which subscription is checked when |
//! | `delivery`, `targets`, `webhooks`, `keys` | what subscriptions send, and where |

mod backlog;
mod check;
mod dead_letters;
mod delivery;
mod election;
mod erasure;
mod failed_run;
mod feeds;
mod former_streams;
mod keys;
mod list_entry;
mod lister;
mod locator;
mod lookout;
mod registry;
mod replay;
mod scheduler;
mod store;
mod targets;
mod tracker;
mod waiters;
mod waker;
mod webhooks;
mod workers;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;
use ursula_common::backoff::Temporary;
use ursula_common::limits::LIST_ITEMS_MAX;
use ursula_common::metrics::Registry;
use ursula_common::{BucketName, Clock, Error, Millis};
use ursula_protocol::in_seconds;
use ursula_subscriptions::{
    AddBody, Config, Kind, Linked, Listed, Patch, ReplayBody, Replayed, Sizes, State, SubscriptionError,
    SubscriptionId, Transition, View,
};

use crate::cluster::Cluster;
use crate::metrics::Metrics;
use backlog::Backlogs;
use dead_letters::LetterCounts;
use election::Election;
use former_streams::FormerStreams;
use list_entry::ListEntry;
pub(crate) use store::{Cleanup, SubscriptionKey};
use store::{Decided, KIND, Needs, Store};
use targets::Target;
use waiters::Waiters;
use waker::Waker;
pub(crate) use webhooks::{SignedWebhooks, Webhooks, WebhooksOff};

/// How long a description waits for the searches for positions.
const DESCRIPTION_PATIENCE: Duration = Duration::from_secs(1);

/// Serves the requests about subscriptions.
pub(crate) struct Subscriptions {
    cluster: Cluster,
    metrics: Arc<Metrics>,
    webhooks: Arc<dyn Webhooks>,
    store: Arc<Store>,
    election: Arc<Election>,
    waker: Arc<Waker>,
    waiters: Waiters,
    letter_counts: LetterCounts,
    backlogs: Arc<Backlogs>,
}

/// Whether the client may read the streams of a subscription. It is asked within each decision, because links can be added.
pub(crate) type MayRead<'a> = &'a (dyn Fn(&Linked) -> ReadAccess + Sync);

/// The right of a client to read streams, from the weakest to the strongest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ReadAccess {
    Denied,
    WhilePublic,
    Granted,
    /// The client may also append to them.
    WithAppend,
}

fn check_readable(may_read: MayRead<'_>, linked: &Linked) -> Result<(), SubscriptionError> {
    if may_read(linked) > ReadAccess::Denied { Ok(()) } else { Err(SubscriptionError::Unreadable) }
}

/// Dead letters are copies of messages, and would still be made after the bucket has become private.
fn access_for_links(config: &Config) -> ReadAccess {
    if config.dead_letter.is_some() { ReadAccess::Granted } else { ReadAccess::WhilePublic }
}

/// The refusal names what the token lacks, so the client must know these links already.
fn check_linkable(may_read: MayRead<'_>, linked: &Linked, needed: ReadAccess) -> Result<(), SubscriptionError> {
    if may_read(linked) >= needed {
        return Ok(());
    }

    let (names, prefixes): (Vec<_>, Vec<_>) = linked.exact_parts().partition(|part| part.is_name);
    let name = names.iter().find(|name| may_read(&Linked::of_names(&[name.text.as_str().into()])) < needed);

    Err(SubscriptionError::Unlinkable(match (name, prefixes.first()) {
        (Some(name), _) => format!("the stream {}", name.text),
        (None, Some(prefix)) if !prefix.text.is_empty() => format!("the prefix {}", prefix.text),
        (None, _) => "the whole bucket".to_owned(),
    }))
}

/// Why a request failed.
#[derive(Debug)]
pub(crate) enum RequestError {
    /// The request is wrong, or does not fit the state of the subscription.
    Refused(SubscriptionError),
    /// The cluster did not do it.
    Cluster(Error),
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RequestError::Refused(refusal) => refusal.fmt(f),
            RequestError::Cluster(error) => error.fmt(f),
        }
    }
}

impl From<Error> for RequestError {
    fn from(error: Error) -> RequestError {
        RequestError::Cluster(error)
    }
}

impl From<SubscriptionError> for RequestError {
    fn from(error: SubscriptionError) -> RequestError {
        RequestError::Refused(error)
    }
}

/// A decision reads the log again, so it can be repeated also if its outcome is unknown.
impl Temporary for RequestError {
    fn is_temporary(&self) -> bool {
        matches!(self, RequestError::Cluster(_))
    }
}

impl Subscriptions {
    pub(crate) fn new(
        cluster: Cluster,
        clock: Arc<dyn Clock>,
        metrics: Arc<Metrics>,
        webhooks: Arc<dyn Webhooks>,
        sizes: Sizes,
    ) -> Subscriptions {
        let store = Arc::new(Store::new(cluster.clone(), clock, metrics.clone(), sizes));
        let backlogs = Arc::new(Backlogs::new(cluster.clone()));
        let waker = Waker::new(cluster.clone(), store.clone(), backlogs.clone(), metrics.clone(), webhooks.clone());
        let election = Arc::new(Election::new(cluster.clone()));
        let waiters = Waiters::new(metrics.clone());
        Subscriptions {
            cluster,
            metrics,
            webhooks,
            store,
            election,
            waker: Arc::new(waker),
            waiters,
            backlogs,
            letter_counts: LetterCounts::new(),
        }
    }

    /// Begins to wake workers when no other gateway does. Needs a tokio runtime.
    pub(crate) fn start(&self) {
        self.election.join(self.waker.clone());
    }

    /// Lets another gateway wake workers, because this one stops.
    pub(crate) async fn leave(&self) {
        self.election.leave().await;
    }

    /// Updates the metrics that change without an event.
    pub(crate) fn report(&self, transient: &Registry) {
        let (states, tails) = self.store.cached_bytes();
        self.metrics.subscriptions.cached_bytes.set(states as f64);
        self.metrics.subscriptions.tails_bytes.set(tails as f64);
        self.metrics.subscriptions.letter_counts.set(self.letter_counts.len() as f64);
        self.waker.report();
        self.backlogs.report(transient, self.store.now());
    }

    /// The public keys of webhooks.
    pub(crate) async fn jwks(&self) -> Result<Bytes, Error> {
        self.webhooks.jwks().await
    }

    /// Begins to replace the key that signs webhooks. Returns the public keys.
    pub(crate) async fn rotate_keys(&self) -> Result<Bytes, Error> {
        self.webhooks.rotate_keys().await
    }

    /// Creates a subscription, or confirms that it exists with this configuration. Returns whether it is new.
    pub(crate) async fn create(
        &self,
        key: &SubscriptionKey,
        mut config: Config,
        may_read: MayRead<'_>,
    ) -> Result<(bool, View), RequestError> {
        check_linkable(may_read, &config.linked(), access_for_links(&config))?;
        config.read_only = config.dead_letter.is_some() && may_read(&config.linked()) < ReadAccess::WithAppend;

        let check = |state: &State| check_readable(may_read, &state.linked());
        loop {
            match self.store.decide(key, Needs::Tails, check, |transition| transition.confirm(&config)).await {
                Ok(decided) => return Ok((false, self.view_of(key, decided, config.pending_only).await?)),
                Err(RequestError::Refused(SubscriptionError::NotFound)) => {}
                Err(error) => return Err(error),
            }
            self.cluster.describe_bucket(&key.bucket).await?;
            self.check_targets(&key.bucket, &config, None).await?;
            let (state, tails) = match Box::pin(self.store.first_state(&key.bucket, &config)).await {
                // Another worker may have created the subscription before those events came.
                Err(RequestError::Refused(SubscriptionError::StartRequired))
                    if self.store.load(key).await?.is_some() =>
                {
                    continue;
                }
                first => first?,
            };
            // First, so that the gateway that wakes workers looks for the subscription.
            registry::add(&self.cluster, &key.bucket).await?;
            self.election.announce().await?;
            if self.store.create_log(key, &state).await? {
                return Ok((
                    true,
                    self.view(key, &state, Some(Listed::new(&state, &tails, config.pending_only))).await?,
                ));
            }
        }
    }

    /// Changes settings, and keeps all work.
    pub(crate) async fn update(
        &self,
        key: &SubscriptionKey,
        patch: Patch,
        may_read: MayRead<'_>,
    ) -> Result<View, RequestError> {
        let known = self.store.load(key).await?.ok_or(SubscriptionError::NotFound)?;
        let patch = &patch.of_client(may_read(&known.state.linked()) == ReadAccess::WithAppend);
        let check = |state: &State| {
            check_readable(may_read, &state.linked())?;
            check_linkable(may_read, &state.linked(), access_for_links(&patch.apply(&state.config)?))
        };
        check(&known.state)?;
        let before = &known.state.config;
        let after = patch.apply(before)?;
        self.check_targets(&key.bucket, &after, Some(before)).await?;

        let left = before.own_streams().filter(|name| after.own_streams().all(|own| own != *name));
        let left = Vec::from_iter(left.cloned());
        Box::pin(self.former_streams(&key.bucket).add(left)).await;

        let decided = self.store.decide(key, Needs::Tails, check, |transition| transition.update(patch)).await?;
        Ok(self.view_of(key, decided, false).await?)
    }

    /// Hands the next dead letters to the workers again.
    pub(crate) async fn replay(
        &self,
        key: &SubscriptionKey,
        body: ReplayBody,
        may_read: MayRead<'_>,
    ) -> Result<Replayed, RequestError> {
        let known = self.store.load(key).await?.ok_or(SubscriptionError::NotFound)?;
        check_readable(may_read, &known.state.linked())?;
        Box::pin(replay::replay(&self.cluster, &self.store, key, &known.state, body.until)).await
    }

    /// Checks where a subscription sends to, as far as that is new.
    async fn check_targets(
        &self,
        bucket: &BucketName,
        config: &Config,
        before: Option<&Config>,
    ) -> Result<(), RequestError> {
        match &config.kind {
            kind if before.is_some_and(|before| before.kind == *kind) => {}
            Kind::Webhook(url) => self.webhooks.check(url).await.map_err(SubscriptionError::UrlRejected)?,
            Kind::PullWake(stream) => targets::check(&self.cluster, bucket, Target::Wakes, stream).await?,
        }
        if let Some(dead_letter) = &config.dead_letter
            && before.is_none_or(|before| before.dead_letter != config.dead_letter)
        {
            targets::check(&self.cluster, bucket, Target::DeadLetters, &dead_letter.stream).await?;
        }
        Ok(())
    }

    /// A subscription with all its streams, or only those with work; or with only one stream.
    pub(crate) async fn describe(
        &self,
        key: &SubscriptionKey,
        pending_only: bool,
        stream: Option<&str>,
        may_read: MayRead<'_>,
    ) -> Result<View, RequestError> {
        let check = |state: &State| check_readable(may_read, &state.linked());
        let look = |needs| self.store.decide(key, needs, check, |_| Ok(()));
        let mut decided = look(Needs::Tails).await?;
        if decided.tails().is_some_and(|tails| tails.unlocated(&decided.known.state).next().is_some()) {
            drop(decided);
            // The status must also be available while the object store is not.
            decided = match timeout(DESCRIPTION_PATIENCE, look(Needs::AllPositions)).await {
                Ok(Ok(located)) => located,
                Ok(Err(_)) | Err(_) => look(Needs::Tails).await?,
            };
        }

        let known = decided.known.clone();
        let listed = decided.tails().map(|tails| match stream {
            Some(name) => Listed::only(name.trim_matches('/'), &known.state, tails, pending_only),
            None => Listed::new(&known.state, tails, pending_only),
        });
        let backlog = decided.tails().filter(|_| stream.is_none()).map(|tails| known.state.known_backlog(tails));
        drop(decided);

        let mut view = self.view(key, &known.state, listed).await?;
        if let Some(backlog) = backlog {
            // Workers ask for the description too, and need no backlog.
            let measured = Box::pin(self.backlogs.measure(key, &known.state, backlog)).await;
            view.backlog = measured.ok().flatten().map(|measured| measured.at(self.store.now()));
        }
        view.dead_letters = self.letter_counts.count(&self.cluster, key, &known.state).await;
        Ok(view)
    }

    /// Subscriptions of a bucket after an id, without their streams. Also whether there are more.
    pub(crate) async fn list(
        &self,
        bucket: &BucketName,
        after: Option<&str>,
        limit: usize,
        is_visible: impl Fn(&SubscriptionId) -> bool,
        may_read: MayRead<'_>,
    ) -> Result<(Vec<ListEntry>, Option<SubscriptionId>), RequestError> {
        let prefix = KIND.prefix();
        let mut last = match after {
            None => String::new(),
            Some(id) => KIND.name(SubscriptionId::parse(id)?.as_str()).map_err(|_| Error::Malformed)?.to_string(),
        };
        let (mut views, mut last_id) = (Vec::new(), None);
        loop {
            let (names, more) = self.cluster.list_all(bucket, &prefix, &last, LIST_ITEMS_MAX).await?;
            for name in &names {
                let Some(key) = registry::subscription(bucket, name).filter(|key| is_visible(&key.id)) else {
                    continue;
                };
                if views.len() == limit {
                    return Ok((views, last_id));
                }
                if let Some(entry) = self.list_entry(&key, may_read).await? {
                    views.push(entry);
                    last_id = Some(key.id);
                }
            }
            match names.last() {
                Some(name) if more => last = name.to_string(),
                _ => return Ok((views, None)),
            }
        }
    }

    /// `None` if the subscription does not exist, or the client may not read its streams.
    async fn list_entry(
        &self,
        key: &SubscriptionKey,
        may_read: MayRead<'_>,
    ) -> Result<Option<ListEntry>, RequestError> {
        match self.store.load(key).await {
            Ok(Some(known)) if check_readable(may_read, &known.state.linked()).is_ok() => {
                Ok(Some(ListEntry::Intact(Box::new(self.view(key, &known.state, None).await?))))
            }
            Ok(_) => Ok(None),
            Err(RequestError::Refused(lost @ SubscriptionError::Lost(_))) => Ok(Some(ListEntry::lost(&key.id, &lost))),
            Err(error) => Err(error),
        }
    }

    /// The streams to which the subscriptions of a bucket move their dead letters.
    pub(crate) async fn dead_letter_streams(&self, bucket: &BucketName) -> Result<Vec<Arc<str>>, Error> {
        let mut streams = Vec::new();

        for key in registry::search(&self.cluster, bucket).await? {
            match self.store.load(&key).await {
                Ok(known) => {
                    streams.extend(known.and_then(|known| Some(known.state.config.dead_letter.clone()?.stream)))
                }
                // Its log is lost.
                Err(RequestError::Refused(_)) => {}
                Err(RequestError::Cluster(error)) => return Err(error),
            }
        }
        Ok(streams)
    }

    /// Returns whether the subscription existed.
    pub(crate) async fn delete(&self, key: &SubscriptionKey) -> Result<bool, Error> {
        // A subscription whose log is lost must be deleted, too.
        if let Ok(Some(known)) = self.store.load(key).await {
            let left = Vec::from_iter(known.state.config.own_streams().cloned());
            Box::pin(self.former_streams(&key.bucket).add(left)).await;
        }

        self.store.delete_log(key).await
    }

    fn former_streams<'a>(&'a self, bucket: &'a BucketName) -> FormerStreams<'a> {
        FormerStreams { cluster: &self.cluster, store: &self.store, bucket }
    }

    pub(crate) async fn link(
        &self,
        key: &SubscriptionKey,
        add: &AddBody,
        may_read: MayRead<'_>,
    ) -> Result<(), RequestError> {
        let added = Linked::of_names(&add.0);
        check_linkable(may_read, &added, ReadAccess::WhilePublic)?;
        let check = |state: &State| check_linkable(may_read, &added, access_for_links(&state.config));
        let may_append = may_read(&added) == ReadAccess::WithAppend;
        let link = |transition: &mut Transition<'_>| {
            transition.link(add.clone())?;
            if may_append { Ok(()) } else { transition.set_read_only() }
        };

        self.store.decide(key, Needs::TailsWith(&add.0), check, link).await.map(drop)
    }

    pub(crate) async fn unlink(&self, key: &SubscriptionKey, stream: &str) -> Result<(), RequestError> {
        self.store.update(key, Needs::Nothing, |transition| transition.unlink(stream)).await.map(drop)
    }

    async fn view_of(&self, key: &SubscriptionKey, decided: Decided<()>, pending_only: bool) -> Result<View, Error> {
        let known = decided.known.clone();
        let links = decided.tails().map(|tails| Listed::new(&known.state, tails, pending_only));
        drop(decided);
        self.view(key, &known.state, links).await
    }

    async fn view(&self, key: &SubscriptionKey, state: &State, links: Option<Listed>) -> Result<View, Error> {
        let signing = match state.config.kind {
            Kind::Webhook(_) => self.webhooks.signing(&key.bucket).await?,
            Kind::PullWake(_) => None,
        };
        Ok(View::new(&key.id, state, links, signing, in_seconds(Millis(state.created_at)), self.store.sizes()))
    }
}

#[cfg(test)]
mod tests;
