//! The commands of `ursula` that need neither a gateway nor a storage node in their own process.
//!
//! They are a crate of their own, so that they compile beside the tiers, with less optimisation, and not again after a tier has
//! changed.

pub mod advice;
pub mod bucket;
pub mod certificate;
pub mod cluster;
pub mod debug;
pub mod demo;
pub mod failure;
pub mod fold;
pub mod format;
mod limit_flag;
pub mod log;
pub mod output;
pub mod stream;
pub mod subscription;
mod table;
pub mod time_flag;
pub mod token;
pub mod top;
