//! The workers of a subscription.
//!
//! A `worker` gets a `lease` for each free slot from its `claimer`. `handler` passes the events to the program, each
//! with a `delivery`, and one `reporter` renews and ends all leases. `api` has their requests.

pub(crate) mod api;
mod checks;
pub(crate) mod claimer;
mod delivery;
pub(crate) mod handler;
mod lease;
mod reporter;
mod steps;
pub(crate) mod worker;
