//! Previews: the state that a built-in fold would compute from a stream. Stores nothing, and tells operators nothing.
//!
//! Previews have a cache and places of their own, so they neither evict the states of folds nor take their places. A preview is
//! computed in slices, each of which is cached: the work ends one slice after its request, and a repeated request continues it.

use std::sync::Arc;

use tokio::time::{Instant, timeout_at};
use ursula_common::Error;
use ursula_folds::Fold;
use ursula_protocol::ProtocolError;
use ursula_protocol::fold::{FoldEntry, PreviewParts};

use super::bases::Bases;
use super::compute::{Computer, Job};
use super::read::{RESTART_BACKOFF, is_current};
use super::states::{State, StateKey, States};
use super::{FoldRequestError, Folds, StreamState};
use crate::config::GatewayConfig;
use crate::timing;

/// Stands for the name of a fold in responses.
const NAME: &str = "preview";

/// The previews of a gateway.
pub(super) struct Previews {
    pub(super) states: Arc<States>,
    computer: Computer,
}

impl Previews {
    /// `computer` and `bases` are those of the folds.
    pub(super) fn new(config: &GatewayConfig, computer: &Computer, bases: &Bases) -> Previews {
        let states = Arc::new(States::new(config.fold_cache_bytes.div_ceil(2)));
        Previews { computer: computer.for_previews(config, bases.for_previews(states.clone())), states }
    }

    /// The state of a job, from the cache if possible. Requests for the same stream and fold take turns, so that each can continue
    /// from the states of the others.
    async fn state(self: &Arc<Self>, job: &Job) -> Result<Arc<State>, FoldRequestError> {
        let cached = || self.states.get(&job.key).filter(|state| is_current(job, state));
        if let Some(state) = cached() {
            return Ok(state);
        }
        let computation = self.states.begin(&StateKey { at: None, ..job.key.clone() }).ok_or(Error::Overloaded)?;
        let _guard = computation.lock().await;
        let mut state = cached();
        loop {
            match state {
                Some(state) if job.ends_with(&state) => return Ok(state),
                base => state = Some(self.slice(job, base).await?),
            }
        }
    }

    /// Computes and caches one slice. It runs in a task, which keeps its place until the thread is free again, also if the client
    /// leaves.
    async fn slice(self: &Arc<Self>, job: &Job, base: Option<Arc<State>>) -> Result<Arc<State>, FoldRequestError> {
        let place = self.computer.place(job).await;
        let (previews, job) = (self.clone(), job.clone());
        let work = async move {
            let state = Arc::new(previews.computer.advance(&job, base).await?);
            let at = if job.ends_with(&state) { job.until } else { state.reached() };
            previews.states.insert(StateKey { at: Some(at), ..job.key }, state.clone());
            drop(place);
            Ok(state)
        };
        timing::in_task(work).await.unwrap_or(Err(Error::Unavailable.into()))
    }
}

impl Folds {
    /// The state that a built-in fold would compute. Does not count as an access of the stream.
    pub(crate) async fn preview(&self, parts: &PreviewParts) -> Result<StreamState, FoldRequestError> {
        let PreviewParts { key: stream, fold, skip_refused, at, check, .. } = parts;
        let fold = Fold::parse(fold.trim()).map_err(|error| ProtocolError::InvalidFold(error.to_string()))?;
        let (version, skip_refused) = (fold.id().to_owned(), *skip_refused);
        let fold = FoldEntry { name: NAME.to_owned(), prefix: None, version, module: None, skip_refused };
        let (deadline, mut backoff) = (Instant::now() + self.0.timeout, RESTART_BACKOFF);
        while Instant::now() < deadline {
            let info = self.0.cluster.describe(stream).await?;
            info.check_start(*at, *check)?;
            let until = self.position(stream, &info, *at).await?;
            let key = StateKey { at: Some(until), ..StateKey::newest(stream, info.id, &fold) };
            let job = Job { key, info, fold: fold.clone(), until };
            let Ok(state) = timeout_at(deadline, self.0.previews.state(&job)).await else { break };
            match state {
                // The base or the stream was replaced, or the stream was trimmed, since they were looked up.
                Err(FoldRequestError::Stored(
                    Error::SnapshotNotFound | Error::OffsetGone { .. } | Error::StreamNotFound,
                )) => {
                    backoff.wait().await;
                }
                state => return state.map(|state| StreamState { info: job.info, fold, state }),
            }
        }
        Err(ProtocolError::StatePending.into())
    }
}
