//! Webhooks: requests to receivers that clients name, and their signatures. The only code that connects to an address that a
//! client chose.
//!
//! [`Policy`] says where webhooks may go, [`Sender`] delivers one request there, and [`KeyRing`] signs it. Knows no cluster: its
//! caller stores the keys, and decides what is sent and when.

mod address;
mod keys;
mod network;
mod send;
mod target;

pub use keys::{KeyRing, Secret, UnusableKeys};
pub use network::{Connection, Internet, Network, Socket};
pub use send::{Answer, Message, SendError, Sender};
pub use target::{Policy, Target, Unsafe};
