//! Simulates clusters in one thread, with simulated time, networks and disks. A seed determines everything that
//! happens.
//!
//! Runs the real gateway, the real storage node with its log, and real gRPC, with the load and the checker of
//! `ursula-soak`. A process simulates a single seed, because randomness and statics are initialized once.

mod choice;
mod clock;
mod damage;
mod determinism;
mod formation;
mod gateway;
mod kill;
mod loss;
mod machine;
mod moving;
mod nemesis;
mod network;
mod objects;
mod operator;
mod plan;
mod profile;
mod remains;
mod replicas;
mod report;
mod seeds;
mod simulation;
mod situations;
mod trace;

pub use choice::{Choice, Direction, LastingFault, Outage};
pub use formation::Model;
pub use plan::{Accident, Disks, Plan};
pub use profile::Profile;
pub use report::report;
pub use seeds::{Scenario, Seeds, run_seeds, run_seeds_with};
pub use simulation::{Outcome, simulate};
