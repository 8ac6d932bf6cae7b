//! A whole node: starts all parts, serves gRPC and the operations listener, and runs the tasks that need all groups.

pub(crate) mod admin;
pub(crate) mod engine;
pub(crate) mod formation;
pub(crate) mod listener;
pub(crate) mod node;
pub(crate) mod operations;
pub(crate) mod service;
