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
//! # A tour
//!
//! Follow a question in the stream `chats/ada/7`, for a subscription with the pattern `chats/*/*`.
//!
//! 1. **Which streams have work?** The append changes no state. The gateway learns of it from the storage nodes, and enters
//!    the new end of the stream into its [`Tails`]. The *position* of the stream is its cursor, if the state has one.
//!    Otherwise it is the first record since the *low watermark*, a commit time (`position`). Bytes after the position
//!    are work.
//! 2. **Whose turn is it?** The stream joins the line of its folder, `chats/ada/`, and the lines take turns (`tails/queue`).
//!    Retries have an order of their own, by the ends of their pauses (`retry_order`), and alternate with the lines (`work`).
//! 3. **A worker is woken, and claims.** [`Transition::check`] begins a *wake*. [`Transition::claim`] gives the stream a
//!    *lease*, whose generation fences earlier holders. A lease ends when it is not renewed ([`LeaseAges`]).
//! 4. **The worker reports** (`transition/reports`). Success moves the cursor. A failure makes the stream *stalled*: the state
//!    has its attempts, its pause and the reason (`transition/attempts`). After the last attempt the gateway moves the
//!    message to the dead-letter stream.
//! 5. **The cursor leaves again.** A *sweep* moves the low watermark to the present, gives a cursor to each older
//!    stream with work, and removes those of processed streams (`transition/cleanup`). So idle streams cost nothing.
//! 6. **The log is compacted.** The gateway appends the state, and trims the records before it ([`Log`]).
//!
//! If the stream expires or is trimmed before step 4, its work is counted as *missed* (`risk`, `transition/missed`).
//!
//! # When things grow
//!
//! [`Sizes`] has the numbers. Tests make them tiny, so that ten streams exceed each of them (`tests/sweeps`).
//!
//! | too many | what happens |
//! |---|---|
//! | open streams | Idle ones lose their cursors, and are no longer listed. |
//! | streams with work | The sweep takes one *window* of names at a time. New events and other folders are served *ahead* of it. |
//! | stalled streams for the tails | Only those whose retries are next stay in memory. |
//! | bytes for one record | The state is written as a head and parts (`snapshot`). |
//! | stalled streams for the state | No other stream is handed out. No pause is forgotten. |
//!
//! # Files
//!
//! Files import only from their own row or from those above it, and never in a circle:
//!
//! | files | own |
//! |---|---|
//! | `limits`, `error`, `input`, `pauses`, `reason`, `pattern`, `authorization`, `config`, `patch`, `linked`, `missed`, `body` | settings and requests |
//! | `tail`, `migrate`, `cursors`, `by_name`, `sweep`, `retry_order`, `stalls`, `replay`, `wake`, `stream_leases`, `token` | the parts of a state |
//! | `state`, `position`, `risk`, `leases`, `snapshot`, `event`, `apply`, `log` | the state and its log |
//! | `tails`, `work`, `links`, `view`, `delivery` | the streams, and what follows from them and a state |
//! | `transition` | decisions |

mod apply;
mod authorization;
mod backlog;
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
mod log;
mod migrate;
mod missed;
mod patch;
mod pattern;
mod pauses;
mod position;
mod reason;
mod replay;
mod retry_order;
mod risk;
mod snapshot;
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
pub use backlog::{Backlog, KnownBacklog, OldWork};
pub use body::{
    Ack, AckBody, AddBody, ClaimBody, Claimed, DeadLetterEvent, Failure, Link, MissedLetterEvent, ReleaseBody,
    RenewBody, Renewal, Renewed, ReplayBody, Replayed, WakeEvent,
};
pub use config::{Config, DeadLetterConfig, Kind, Leases, MOST_LEASE_MS, Start, SubscriptionId};
pub use cursors::{Cursor, CursorMap};
pub use delivery::{DeadLetter, Delivery, Report};
pub use error::SubscriptionError;
pub use event::{Event, Note, encode};
pub use leases::LeaseAges;
pub use limits::{LINKS_MAX, SHORT_LIST_MAX, Sizes};
pub use linked::Linked;
pub use log::{Log, Snapshot, Unreadable};
pub use missed::{MissedWork, Removal};
pub use patch::Patch;
pub use pattern::Pattern;
pub use reason::reason_of;
pub use replay::{Replay, ReplayedMessage};
pub use snapshot::{Erased, SnapshotPart};
pub use stalls::Stalled;
pub use state::{State, Status};
pub use stream_leases::StreamLeases;
pub use sweep::Window;
pub use tail::{Expiry, Tail};
pub use tails::Tails;
pub use token::ClaimAccess;
pub use transition::{Context, Transition};
pub use view::{DeadLetters, LastDeadLetter, Listed, Signing, View};
pub use wake::{FailedDeliveries, Wake};

#[cfg(test)]
mod tests;
