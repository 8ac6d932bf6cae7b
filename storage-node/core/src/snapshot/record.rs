//! The records of a snapshot, generated from `proto/state.proto`.

#![allow(clippy::all, unreachable_pub)]

include!(concat!(env!("OUT_DIR"), "/ursula.state.v1.rs"));

pub(super) use record::Kind;
