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
mod error;
mod event;
mod pattern;
mod state;
mod tails;
mod token;
mod transition;

pub use body::{Ack, AckBody, AddBody, ClaimBody, Claimed, Link, ReleaseBody, Signing, View, WakeEvent};
pub use config::{Config, Kind, MOST_LEASE_MS, SubscriptionId};
pub use error::SubscriptionError;
pub use event::{Event, decode, encode};
pub use pattern::Pattern;
pub use state::{FailedDeliveries, State, Status, Wake};
pub use tails::{Cursor, LINKS_MAX, Tail, Tails};
pub use transition::{Context, Delivery, Due, Report, Transition};

#[cfg(test)]
mod tests;
