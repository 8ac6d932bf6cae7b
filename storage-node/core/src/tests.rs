//! Tests of the state machine as a whole: scenarios for each verb, and a random walk beside a model.

mod append;
mod bucket;
mod compaction;
mod create;
mod dice;
mod events;
mod find;
mod fork;
mod import;
mod keep;
mod lifetime;
mod maintenance;
mod model;
mod offload;
mod producers;
mod publish;
mod purge;
mod query;
mod quota;
mod random;
mod replica;
mod retention;
mod session;
mod tables;
mod timers;
mod trim;
mod world;
mod writes;

use crate::{State, View};

impl State {
    /// The queries of a state whose tables do not fail.
    pub(crate) fn view(&self) -> View<'_> {
        View(self)
    }
}
