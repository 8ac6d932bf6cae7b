//! Reads a stream and follows it live: as events with their positions, or as content in the form in which it is stored.

mod batches;
mod contents;
mod events;
mod heartbeats;
mod live;
mod records;
mod sse;

pub(crate) use batches::Batches;
pub use contents::{Content, ContentKind, Contents};
pub use events::Events;
pub(crate) use live::{Live, LiveEvent, PAUSE, Watchdog, parsed};
