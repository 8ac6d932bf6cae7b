//! The storage node: groups of streams on cores, replicated by Raft, with recent bytes in memory.
//!
//! It knows neither HTTP nor gateways; it serves the gRPC contract of `ursula-proto`. Each of its folders uses only those
//! after it: `server`, `groups`, `cluster`, `replication`, `history` and `disk`.

mod cluster;
mod config;
mod disk;
mod groups;
mod history;
mod metrics;
pub mod offline;
mod platform;
pub mod process;
mod replicas;
mod replication;
mod runtime;
mod server;

pub use config::{Formation, NodeConfig, NodeFlags, ZoneName};
pub use history::store_owner::StoreOwner;
pub use platform::{Connect, Platform, Sizes};
pub use runtime::{Blocking, CallDuration, Runtime, Work};
pub use server::listener::{serve, serve_on};
pub use server::node::Node;
pub use server::operations::serve as serve_operations;
