//! The state machine of subscriptions: which worker is woken when, and which one may acknowledge.
//!
//! ```text
//! log of the subscription -> State      streams -> Tails
//!                   State + Tails + request + Context -> Transition: records for the log, and the answer
//! ```
//!
//! A [`State`] is what the records in the log of a subscription add up to. A [`Transition`] decides with a copy of it, and
//! counts once its records are in the log right after those of the state. So every gateway can serve every request.
//!
//! Has no clock, randomness or input and output: see [`Context`].

mod body;
mod config;
mod cursors;
mod delivery;
mod error;
mod event;
mod leases;
mod linked;
mod list;
mod pattern;
mod stalls;
mod state;
mod tails;
mod token;
mod transition;
mod work;

pub use body::{
    Ack, AckBody, AddBody, ClaimBody, Claimed, DeadLetterEvent, Link, ReleaseBody, Signing, View, WakeEvent,
};
pub use config::{Config, DeadLetterConfig, Kind, Leases, MOST_LEASE_MS, SubscriptionId};
pub use cursors::{Cursor, CursorMap};
pub use delivery::{DeadLetter, Delivery, Due, Report};
pub use error::SubscriptionError;
pub use event::{Event, Note, decode, encode};
pub use leases::LeaseAges;
pub use linked::Linked;
pub use pattern::Pattern;
pub use stalls::Stalled;
pub use state::{FailedDeliveries, State, Status, Wake};
pub use tails::{LINKS_MAX, NAME_BYTES_MAX, Tail, Tails, UNFINISHED_MAX};
pub use token::ClaimAccess;
pub use transition::{Context, FINISHED_MIN, Transition};

#[cfg(test)]
mod tests;
