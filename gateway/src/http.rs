//! The HTTP side of a gateway: connections, access, quotas and the handlers of requests.

pub(crate) mod access;
pub(crate) mod audit;
pub(crate) mod failures;
pub(crate) mod handlers;
pub(crate) mod observer;
pub(crate) mod origin;
pub(crate) mod quotas;
pub(crate) mod requests;
pub(crate) mod server;
