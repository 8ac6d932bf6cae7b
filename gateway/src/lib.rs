//! The gateway: speaks HTTP with clients and gRPC with storage nodes.
//!
//! It holds nothing that cannot be lost: clients resume at another gateway. It knows neither Raft nor storage.
//!
//! | folder | job |
//! |---|---|
//! | `http` | connections, access and handlers |
//! | `services` | folds and subscriptions |
//! | `live` | fan-out to live readers |
//! | `cluster` | the client of the storage nodes |

mod app;
mod cluster;
mod config;
mod http;
mod live;
mod metrics;
mod platform;
pub mod process;
mod services;
mod timing;

pub use crate::http::server::{serve, serve_socket};
pub use app::Gateway;
pub use cluster::Seed;
pub use cluster::lanes::LaneThreads;
pub use cluster::view::Connect;
pub use config::{GatewayConfig, GatewayFlags, TokenProvider};
pub use platform::{Executor, Platform};
pub use ursula_subscriptions::Sizes as SubscriptionSizes;
pub use ursula_webhooks::{Network, Socket};

#[cfg(test)]
mod tests;
