//! The storage node: groups of streams on cores, replicated by Raft, with recent bytes in memory.
//!
//! It knows neither HTTP nor gateways; it serves the gRPC contract of `ursula-proto`.

mod admin;
mod changes;
mod checkpoint;
mod cluster;
mod compaction;
mod config;
mod core;
mod data_dir;
mod directory;
mod engine;
mod fitness;
mod formation;
mod group;
mod hot;
mod journal;
mod metrics;
mod node;
mod object_store;
mod operations;
#[allow(dead_code, reason = "what only the cluster uses")]
mod peers;
mod platform;
pub mod process;
mod proposal;
mod purge;
mod raft;
mod reads;
mod record_index;
mod remote_groups;
mod replicas;
pub mod restore;
mod runtime;
mod sections;
mod server;
mod service;
mod stopped_server;
mod store_owner;
mod tables;
mod tails;
mod transfer;
mod versioned;

pub use config::{Formation, NodeConfig, NodeFlags, ZoneName};
pub use node::Node;
pub use operations::serve as serve_operations;
pub use platform::{Connect, Platform, Sizes};
pub use runtime::{Blocking, CallDuration, Runtime, Work};
pub use server::{serve, serve_on};
pub use stopped_server::StoppedServer;
pub use store_owner::StoreOwner;
