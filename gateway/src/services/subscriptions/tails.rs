//! Finds the streams of a subscription and their ends. Each group answers for a moment after the call, so the result has every
//! append that was acknowledged before.

use std::collections::BTreeSet;
use std::sync::Arc;

use ursula_common::selection::Part;
use ursula_common::{BucketName, Error, Selection};
use ursula_subscriptions::{Config, LINKS_MAX, Pattern, State, SubscriptionError, Tail, Tails};

use super::{RequestError, Subscriptions};

/// Which streams are linked.
#[derive(Debug, Clone, Default)]
pub(super) struct Linked {
    pattern: Option<Pattern>,
    names: BTreeSet<Arc<str>>,
    wake_stream: Option<Arc<str>>,
}

impl Linked {
    /// The streams that a new subscription links.
    pub(super) fn by(config: &Config) -> Linked {
        let pattern = config.pattern.as_deref().and_then(|text| Pattern::parse(text).ok());
        Linked { pattern, names: config.streams.clone(), wake_stream: config.wake_stream_name().cloned() }
    }

    /// The streams that a subscription links now.
    pub(super) fn of(state: &State) -> Linked {
        Linked { names: state.explicit().cloned().collect(), ..Linked::by(&state.config) }
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        let is_matched = self.pattern.as_ref().is_some_and(|pattern| pattern.matches(name));
        self.names.contains(name) || is_matched && self.wake_stream.as_deref() != Some(name)
    }

    /// Names that include all of them.
    pub(super) fn selection(&self, bucket: &BucketName) -> Selection {
        let names = self.names.iter().map(|name| Part::name(&**name));
        Selection::new(bucket.clone(), names.chain(self.pattern.as_ref().map(Pattern::part)).collect())
    }
}

impl Subscriptions {
    /// The ends of all streams of a subscription, and of `more` streams.
    pub(super) async fn tails(
        &self,
        bucket: &BucketName,
        state: &State,
        more: &[Arc<str>],
    ) -> Result<Tails, RequestError> {
        let mut linked = Linked::of(state);
        linked.names.extend(more.iter().cloned());
        self.tails_of(bucket, &linked).await
    }

    pub(super) async fn tails_of(&self, bucket: &BucketName, linked: &Linked) -> Result<Tails, RequestError> {
        let selection = linked.selection(bucket);
        let is_linked = |name: &str| linked.contains(name);
        let found = self.0.cluster.list_selected(&selection, &is_linked, LINKS_MAX).await?;
        let tails: Tails = found.iter().map(|(name, info)| (name.as_str().into(), Tail::from(info))).collect();
        if tails.len() > LINKS_MAX { Err(SubscriptionError::TooManyStreams(LINKS_MAX).into()) } else { Ok(tails) }
    }
}

impl From<Error> for RequestError {
    fn from(error: Error) -> RequestError {
        RequestError::Error(error)
    }
}

impl From<SubscriptionError> for RequestError {
    fn from(refusal: SubscriptionError) -> RequestError {
        RequestError::Refused(refusal)
    }
}
