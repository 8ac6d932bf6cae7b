//! Finds the base of a computation: the most complete known state, and of those the latest, from which a stream can be folded on.

use std::cmp::Reverse;
use std::sync::Arc;

use tracing::warn;
use ursula_common::verb::{ForkLink, StreamInfo};
use ursula_common::{Error, Offset, StreamKey};

use super::origin::Origin;
use super::snapshots::{Published, Snapshots, is_trimmed};
use super::states::{State, StateKey, States};
use crate::cluster::Cluster;

/// A fork that has its whole history looks for states of its source only if it would have to fold this much.
const INHERIT_BYTES_MIN: u64 = 1 << 20;

/// What a base is needed for.
#[derive(Clone, Copy)]
pub(super) struct Wanted<'a> {
    /// The stream and the program.
    pub(super) key: &'a StateKey,
    pub(super) info: &'a StreamInfo,
    /// The base ends here at the latest.
    pub(super) until: Offset,
}

impl Wanted<'_> {
    /// Whether the stream can be folded on from a state of any program, and that is no worse than a start with nothing.
    pub(super) fn fits(&self, at: Offset, origin: &Origin) -> bool {
        let Wanted { key, info, until } = self;
        let skips_allowed = key.skip_refused || is_trimmed(info);
        (info.earliest..=*until).contains(&at)
            && origin.start.is_none_or(|start| start <= info.earliest)
            && (origin.skipped == 0 || skips_allowed)
    }

    /// The same for a state of the wanted program.
    pub(super) fn accepts(&self, at: Offset, origin: &Origin) -> bool {
        origin.digest == self.key.digest && self.fits(at, origin)
    }
}

/// A base that was not loaded yet.
enum Candidate {
    Cached(Arc<State>),
    Snapshot(StreamKey, Published),
}

impl Candidate {
    /// The best candidate has the lowest rank.
    fn rank(&self) -> (Option<Offset>, Reverse<Offset>) {
        match self {
            Candidate::Cached(state) => (state.origin.start, Reverse(state.at)),
            Candidate::Snapshot(_, snapshot) => (snapshot.origin.start, Reverse(snapshot.info.at)),
        }
    }
}

/// Searches the cache and the snapshots of a stream and of its sources. Cheap to clone.
#[derive(Clone)]
pub(super) struct Bases {
    cluster: Cluster,
    snapshots: Snapshots,
    states: Arc<States>,
    /// Whether a state of another program can be a base.
    takes_others: bool,
}

impl Bases {
    pub(super) fn new(cluster: Cluster, snapshots: Snapshots, states: Arc<States>) -> Bases {
        Bases { cluster, snapshots, states, takes_others: true }
    }

    /// The bases of previews, which have a cache of their own. A preview is no new version of the stream's fold, so it has no use
    /// for the states of that fold.
    pub(super) fn for_previews(&self, states: Arc<States>) -> Bases {
        Bases { states, takes_others: false, ..self.clone() }
    }

    /// The best base. It is a state of another program only if the beginning of the stream is gone, and no state of the wanted
    /// program is as complete.
    ///
    /// # Errors
    /// [`Error::SnapshotNotFound`] if the best base was replaced: the caller must describe the stream again. Those of the groups.
    pub(super) async fn find(&self, wanted: Wanted<'_>) -> Result<Option<Arc<State>>, Error> {
        self.find_in(wanted.info, wanted).await
    }

    /// Like [`Bases::find`], in the stream that `wanted.key` names and `stream` describes. That can be the source of `wanted.info`.
    pub(super) async fn find_in(&self, stream: &StreamInfo, wanted: Wanted<'_>) -> Result<Option<Arc<State>>, Error> {
        let Wanted { key, info, until } = wanted;
        let published = self.published(stream, wanted).await?;
        let mut candidates = self.candidates(wanted, &published);

        let is_worthwhile = is_trimmed(info) || until.0.saturating_sub(info.earliest.0) >= INHERIT_BYTES_MIN;
        if is_worthwhile && !has_complete(&candidates) {
            candidates.extend(self.inherited(stream.fork.clone(), wanted).await?);
        }

        if self.takes_others && is_trimmed(info) {
            let own_start = candidates.iter().map(|own| own.rank().0).min();
            let is_better = |other: &Published| own_start.is_none_or(|start| other.origin.start < start);
            let others =
                published.into_iter().filter(|other| wanted.fits(other.info.at, &other.origin)).filter(is_better);
            candidates.extend(others.map(|other| Candidate::Snapshot(key.stream.clone(), other)));
        }
        self.load_best(candidates, info).await
    }

    /// The published states of a stream, of any program. Its retired base costs a request, so it is among them only if needed.
    async fn published(&self, stream: &StreamInfo, wanted: Wanted<'_>) -> Result<Vec<Published>, Error> {
        let mut published = self.snapshots.list(&wanted.key.stream, stream).await?;
        if is_trimmed(wanted.info) && !has_complete(&self.candidates(wanted, &published)) {
            let retired = self.snapshots.retired_base(&wanted.key.stream, stream).await?;
            published.extend(retired);
        }
        Ok(published)
    }

    /// Does without a snapshot that the object store has lost, if the state will be as complete.
    async fn load_best(&self, mut candidates: Vec<Candidate>, info: &StreamInfo) -> Result<Option<Arc<State>>, Error> {
        candidates.sort_by_key(Candidate::rank);
        let best_start = candidates.first().and_then(|best| best.rank().0);
        candidates.retain(|candidate| candidate.rank().0 == best_start);

        let mut loss = None;
        for candidate in candidates {
            let (key, snapshot) = match candidate {
                Candidate::Cached(state) => return Ok(Some(state)),
                Candidate::Snapshot(key, snapshot) => (key, snapshot),
            };
            match self.snapshots.load(&key, &snapshot).await {
                Err(error @ Error::HistoryDamaged { .. }) => {
                    warn!(stream = %key, at = %snapshot.info.at, "the object store has lost the snapshot of a state");
                    loss = Some(error);
                }
                loaded => return Ok(Some(Arc::new(loaded?))),
            }
        }

        match loss {
            Some(error) if is_trimmed(info) => Err(error),
            _ => Ok(None),
        }
    }

    /// The acceptable states of one stream. The cached ones come first, so that they win a tie.
    fn candidates(&self, wanted: Wanted<'_>, published: &[Published]) -> Vec<Candidate> {
        let cached = self.states.get(&StateKey { at: None, ..wanted.key.clone() });
        let accepts = |state: &Arc<State>| wanted.accepts(state.at, &state.origin);
        // A client that steps through a stream continues from its last step.
        let earlier = wanted.key.at.and_then(|_| self.states.earlier(wanted.key, wanted.until).find(accepts));
        let cached = cached.filter(accepts).into_iter().chain(earlier).map(Candidate::Cached);
        let published = published.iter().filter(|snapshot| wanted.accepts(snapshot.info.at, &snapshot.origin));
        let published = published.map(|snapshot| Candidate::Snapshot(wanted.key.stream.clone(), snapshot.clone()));
        cached.chain(published).collect()
    }

    /// The acceptable states of the sources of a fork that cover only inherited records.
    async fn inherited(&self, mut link: Option<ForkLink>, wanted: Wanted<'_>) -> Result<Vec<Candidate>, Error> {
        let (mut until, mut found) = (wanted.until, Vec::new());
        while let Some(ForkLink { source, source_id, at, .. }) = link.take() {
            until = until.min(at);
            if until < wanted.info.earliest || has_complete(&found) {
                break;
            }

            let key = StateKey { stream: source, id: source_id, ..wanted.key.clone() };
            let wanted = Wanted { key: &key, until, ..wanted };
            let published = match self.cluster.describe(&key.stream).await {
                Ok(info) if info.id == source_id => {
                    link.clone_from(&info.fork);
                    self.published(&info, wanted).await?
                }
                // A deleted source has no snapshots.
                Ok(_) | Err(Error::StreamNotFound | Error::StreamGone) => Vec::new(),
                Err(error) => return Err(error),
            };
            found.extend(self.candidates(wanted, &published));
        }
        Ok(found)
    }
}

fn has_complete(candidates: &[Candidate]) -> bool {
    candidates.iter().any(|candidate| candidate.rank().0.is_none())
}
