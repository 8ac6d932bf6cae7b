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
//!
//! Files import only from their own row or from those above it, and never in a circle:
//!
//! | files | own |
//! |---|---|
//! | `limits`, `error`, `input`, `pauses`, `pattern`, `authorization`, `config`, `patch`, `linked`, `body` | settings and requests |
//! | `tail`, `cursors`, `by_name`, `sweep`, `stalls`, `replay`, `wake`, `stream_leases`, `token` | the parts of a state |
//! | `state`, `position`, `leases`, `event`, `apply` | the state and its log |
//! | `tails`, `work`, `links`, `view`, `delivery` | the streams, and what follows from them and a state |
//! | `transition` | decisions |

mod apply;
mod authorization;
mod body;
mod by_name;
mod config;
mod cursors;
mod delivery;
mod error;
mod event;
mod input;
mod leases;
mod limits;
mod linked;
mod links;
mod patch;
mod pattern;
mod pauses;
mod position;
mod replay;
mod stalls;
mod state;
mod stream_leases;
mod sweep;
mod tail;
mod tails;
mod token;
mod transition;
mod view;
mod wake;
mod work;

pub use authorization::Authorization;
pub use body::{
    Ack, AckBody, AddBody, ClaimBody, Claimed, DeadLetterEvent, Failure, Link, ReleaseBody, RenewBody, Renewal,
    Renewed, ReplayBody, Replayed, WakeEvent,
};
pub use config::{Config, DeadLetterConfig, Kind, Leases, MOST_LEASE_MS, Start, SubscriptionId};
pub use cursors::{Cursor, CursorMap};
pub use delivery::{DeadLetter, Delivery, Report};
pub use error::SubscriptionError;
pub use event::{Event, Note, decode, encode};
pub use leases::LeaseAges;
pub use limits::{LINKS_MAX, SHORT_LIST_MAX, Sizes};
pub use linked::Linked;
pub use patch::Patch;
pub use pattern::Pattern;
pub use replay::{Replay, ReplayedMessage};
pub use stalls::Stalled;
pub use state::{State, Status};
pub use stream_leases::StreamLeases;
pub use sweep::Window;
pub use tail::Tail;
pub use tails::Tails;
pub use token::ClaimAccess;
pub use transition::{Context, Transition};
pub use view::{Listed, Signing, View};
pub use wake::{FailedDeliveries, Wake};

#[cfg(test)]
mod tests;
