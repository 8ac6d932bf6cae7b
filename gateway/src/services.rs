//! Background services of a gateway, and the internal streams in which all gateways keep their shared state.

pub(crate) mod erasure;
pub(crate) mod folds;
pub(crate) mod health;
pub(crate) mod internal_log;
pub(crate) mod lease;
pub(crate) mod outlines;
pub(crate) mod register;
pub(crate) mod scan;
pub(crate) mod search;
pub(crate) mod stored_bytes;
pub(crate) mod subscriptions;
pub(crate) mod traffic;
