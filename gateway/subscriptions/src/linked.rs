//! Which names a subscription links.

use std::collections::BTreeSet;
use std::sync::Arc;

use ursula_common::name::is_internal;
use ursula_common::selection::Part;
use ursula_common::{BucketName, Selection};

use crate::config::Config;
use crate::pattern::Pattern;

/// Up to so many names are sent to storage nodes one by one when recent changes are wanted.
const LISTED_MAX: usize = 64;

/// The pattern and the explicit links of a subscription. Cheap to clone, and to compare with a clone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Linked {
    pattern: Option<Pattern>,
    names: Arc<BTreeSet<Arc<str>>>,
    /// The streams that the subscription appends to.
    own: Vec<Arc<str>>,
}

impl Config {
    /// The streams of a new subscription.
    pub fn linked(&self) -> Linked {
        Linked::new(self, Arc::new(self.streams.clone()))
    }
}

impl Linked {
    pub(crate) fn new(config: &Config, names: Arc<BTreeSet<Arc<str>>>) -> Linked {
        let pattern = config.pattern.as_deref().and_then(|text| Pattern::parse(text).ok());
        Linked { pattern, names, own: config.own_streams().cloned().collect() }
    }

    /// With more explicit links.
    #[must_use]
    pub fn with(mut self, more: &[Arc<str>]) -> Linked {
        if more.iter().any(|name| !self.names.contains(name)) {
            Arc::make_mut(&mut self.names).extend(more.iter().cloned());
        }
        self
    }

    /// Whether a name is linked.
    pub fn contains(&self, name: &str) -> bool {
        let is_matched = || self.pattern.as_ref().is_some_and(|pattern| pattern.matches(name));
        !is_internal(name) && (self.is_explicit(name) || is_matched() && self.own.iter().all(|own| **own != *name))
    }

    /// The streams that are linked by name.
    pub fn names(&self) -> &Arc<BTreeSet<Arc<str>>> {
        &self.names
    }

    /// Names that include all matches of the pattern.
    pub fn pattern_part(&self) -> Option<Part> {
        self.pattern.as_ref().map(Pattern::part)
    }

    /// Whether a stream is linked by name.
    pub fn is_explicit(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    /// Whether the pattern has a wildcard, so that streams can be in every group.
    pub fn has_wildcard(&self) -> bool {
        self.pattern.as_ref().is_some_and(|pattern| !pattern.part().is_name)
    }

    /// Only these streams.
    pub fn of_names(names: &[Arc<str>]) -> Linked {
        Linked { pattern: None, names: Arc::new(names.iter().cloned().collect()), own: Vec::new() }
    }

    /// The names and prefixes that a client must be able to read.
    pub fn exact_parts(&self) -> impl Iterator<Item = Part> {
        self.pattern.iter().flat_map(Pattern::exact_parts).chain(self.names.iter().map(|name| Part::name(&**name)))
    }

    /// Names that include all linked ones.
    pub fn selection(&self, bucket: &BucketName) -> Selection {
        let names = self.names.iter().map(|name| Part::name(&**name));
        Selection::new(bucket.clone(), names.chain(self.pattern.as_ref().map(Pattern::part)).collect())
    }

    /// Like [`Linked::selection`], but always short: many names are replaced by their common prefix.
    pub fn short_selection(&self, bucket: &BucketName) -> Selection {
        match (self.names.first(), self.names.last()) {
            (Some(first), Some(last)) if self.names.len() > LISTED_MAX => {
                let common: String =
                    first.chars().zip(last.chars()).map_while(|(a, b)| (a == b).then_some(a)).collect();
                let parts = self.pattern.iter().map(Pattern::part).chain([Part::prefix(common)]);
                Selection::new(bucket.clone(), parts.collect())
            }
            _ => self.selection(bucket),
        }
    }
}
