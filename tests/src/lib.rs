//! Shared helpers of system tests: servers as real processes, raw HTTP, server-sent events and metrics.
//!
//! Depends on no crate of this project, so that tests see the server as users do. The kernel chooses ports. Tests
//! never sleep for a fixed time; they wait for a condition, with a generous timeout.

mod authority;
mod cluster;
mod disk;
mod document;
mod garage;
mod http;
mod metrics;
mod moto;
mod objects;
mod offsets;
mod process;
mod programs;
mod proxy;
mod python;
mod server;
mod socket_owner;
mod sse;
mod tables;
mod tls;
pub mod tree;
mod typescript;
mod wait;
mod wall_clock;

// Only for their features: see `Cargo.toml`.
use {ursula_cold as _, ursula_wal as _};

pub use authority::{Authority, CertificateFiles};
pub use cluster::{Cluster, Leaders, Member, Options, Release};
pub use disk::{Disk, Hang};
pub use document::{blocks, example};
pub use garage::Garage;
pub use http::{Decoder, Head, Http, Response, address_of};
pub use metrics::Metrics;
pub use moto::Moto;
pub use objects::{Matches, decompress_blocks, noise, pack_version};
pub use offsets::without_checks;
pub use process::{Process, attempt, raise_open_files, run, succeed};
pub use programs::{old_release, program};
pub use proxy::{Flow, Identify, Link, Proxy};
pub use python::python;
pub use server::Server;
pub use socket_owner::owner;
pub use sse::{Event, EventParser, Events};
pub use tables::with_whole_keys;
pub use tls::TlsClient;
pub use typescript::TypeScriptClient;
pub use wait::{Attempt, PATIENCE, Stopwatch, eventually};
pub use wall_clock::WallClock;
