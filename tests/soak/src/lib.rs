//! The soak test: load and faults on a cluster of real processes, and a checker of every response.

mod acks;
mod answer;
mod client;
mod deadlines;
mod idle_runs;
mod ledger;
mod live_runs;
mod load;
mod model;
mod nemesis;
mod program;
mod record;
mod report;
mod run;
mod shared_requests;
mod store;
mod violation;

pub use client::{Connect, Gateways, Opening, Socket};
pub use deadlines::{DeadlineKind, Deadlines};
pub use idle_runs::{IdleReport, IdleRuns};
pub use ledger::{Ledger, Limits, Page, Promised, Restored, Shot, Since};
pub use live_runs::{Freeze, LiveRuns};
pub use load::{
    DeletionOptions, Ended, FOLD_SNAPSHOT_AFTER_BYTES, FeatureOptions, Found, Listener, LoadOptions, OFFLOADED, Packed,
    Tasks, TimerOptions,
};
pub use model::{PERSON, PERSON_DIGITS};
pub use nemesis::Kind;
pub use program::Program;
pub use record::{Format, IN_EVERY_RECORD, Record, Tag};
pub use report::{Report, percentile};
pub use run::{RunOptions, run};
pub use shared_requests::SharedRequests;
pub use violation::{Findings, Violation, ViolationKind};
