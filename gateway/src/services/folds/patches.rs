//! The JSON patches that lead to a state from the states before it. They belong to the state, so all live readers of a gateway
//! share them, and no reader holds an old state.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Patches of one state, and their bytes. A reader that is further behind gets the whole state.
const PATCHES_MAX: usize = 64;
const BYTES_MAX: usize = 1 << 20;

/// The patches of a state.
#[derive(Debug, Clone, Default)]
pub(crate) struct Patches {
    /// Oldest first, each with the tag of the state that it applies to.
    steps: Vec<(u64, Bytes)>,
    /// Shared with later states.
    wanted_until: Arc<Mutex<Option<Instant>>>,
}

impl Patches {
    /// Asks for patches to the states that follow within `time`.
    pub(crate) fn want(&self, time: Duration) {
        let mut until = self.wanted_until.lock();
        *until = (*until).max(Some(Instant::now() + time));
    }

    pub(super) fn are_wanted(&self) -> bool {
        self.wanted_until.lock().is_some_and(|until| Instant::now() < until)
    }

    /// The patches of the next state, which has `state_bytes`. `patch` leads to it from this state, whose tag is `tag`.
    pub(super) fn then(&self, tag: u64, patch: Option<Bytes>, state_bytes: usize) -> Patches {
        let mut steps = patch.map_or_else(Vec::new, |patch| [&self.steps[..], &[(tag, patch)]].concat());
        let mut bytes = 0;
        let fits = |(_, patch): &&(u64, Bytes)| {
            bytes += patch.len();
            bytes < state_bytes.min(BYTES_MAX)
        };
        let kept = steps.iter().rev().take(PATCHES_MAX).take_while(fits).count();
        steps.drain(..steps.len() - kept);
        Patches { steps, wanted_until: self.wanted_until.clone() }
    }

    /// One patch that leads to this state from the state with a tag, if that is recent enough. It is shorter than the state.
    pub(crate) fn since(&self, tag: u64) -> Option<Vec<u8>> {
        let first = self.steps.iter().rposition(|(from, _)| *from == tag)?;
        let operations = self.steps[first..].iter().map(|(_, patch)| &patch[1..patch.len() - 1]);
        let operations: Vec<&[u8]> = operations.filter(|operations| !operations.is_empty()).collect();
        Some([b"[", &operations.join(&b',')[..], b"]"].concat())
    }

    pub(super) fn bytes(&self) -> usize {
        self.steps.iter().map(|step| size_of_val(step) + step.1.len()).sum()
    }
}

#[cfg(test)]
mod tests;
