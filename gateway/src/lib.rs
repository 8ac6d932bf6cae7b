//! The gateway: speaks HTTP with clients and gRPC with storage nodes.
//!
//! It holds nothing that cannot be lost: clients resume at another gateway. It knows neither Raft nor storage.

mod access;
mod app;
mod audit;
mod budget;
mod changes;
mod cluster;
mod companions;
mod config;
mod failures;
mod folds;
mod handlers;
mod hub;
mod internal_log;
mod jitter;
mod lanes;
mod link;
mod metrics;
mod origin;
mod outlet;
mod pages;
pub mod process;
mod quotas;
mod requests;
mod server;
mod subscriptions;
mod traced;
mod view;

pub use app::Gateway;
pub use cluster::Seed;
pub use config::{GatewayConfig, GatewayFlags};
pub use server::{serve, serve_socket};
pub use view::Connect;

#[cfg(test)]
mod tests;
