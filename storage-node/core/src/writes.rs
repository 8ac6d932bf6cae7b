//! Stops and resumes the writes of clients, so that packs can have everything that was acknowledged. Expiry, offload and
//! the messages between groups continue.

use ursula_common::Error;
use ursula_common::verb::{BucketChange, ConfigureBucket, Op, Reply};

use crate::saga::{Phase, Saga};
use crate::{PackPlan, State};

impl State {
    /// Whether the group refuses the changes of clients.
    pub fn are_writes_stopped(&self) -> bool {
        self.writes_stopped
    }

    /// Whether neither an operator nor a restore keeps clients from writing.
    pub fn accepts_writes(&self) -> bool {
        !self.writes_stopped && !self.is_importing()
    }

    /// Whether writes are stopped, and packs have everything that was acknowledged once they have this one.
    pub(crate) fn is_final_pack(&self, plan: &PackPlan) -> bool {
        let whole = plan.streams.iter().filter(|planned| planned.whole).count();
        self.writes_stopped && !self.is_busy() && whole + plan.removed.len() == self.queue_len()
    }

    /// The saga of a bucket would be acknowledged after the next pack, and a job would change streams after it.
    fn is_busy(&self) -> bool {
        let is_busy = |saga: &Saga| matches!(saga, Saga::Bucket(saga) if saga.phase != Phase::Change);
        self.sagas.running.values().any(is_busy) || self.maintenance.jobs() > 0
    }
}

/// Whether an op is refused while writes are stopped. The end of public access is not: it must never wait.
pub(crate) fn is_write(op: &Op) -> bool {
    let private = BucketChange { is_public: Some(false), ..BucketChange::default() };
    match op {
        Op::ConfigureBucket(ConfigureBucket { create, change, .. }) => create.is_some() || *change != private,
        Op::CreateBucket(..) | Op::DeleteBucket(_) | Op::FireTimer(_) => true,
        Op::RequestPurge | Op::RequestErasure(_) => true,
        op => op.stream_key().is_some(),
    }
}

/// Stops or resumes writes. Packs record it.
pub(crate) fn set_stopped(state: &mut State, is_stopped: bool) -> Reply {
    state.writes_stopped = is_stopped;
    state.mark_group_changed();
    Reply::Done
}

/// Makes a pack due. The leader holds the reply until packs have everything.
pub(crate) fn offload_all(state: &mut State) -> Result<Reply, Error> {
    if !state.writes_stopped {
        let reason = format!("writes to group {} were resumed meanwhile: stop them again", state.group);
        return Err(Error::ClusterRefused { reason: reason.into() });
    }
    if state.is_busy() {
        return Err(Error::BucketBusy);
    }
    if state.packs.is_none() {
        return Err(Error::StoreUnavailable);
    }
    state.mark_group_changed();
    Ok(Reply::Done)
}
