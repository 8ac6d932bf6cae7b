//! Fan-out to live readers: feeds of single streams, feeds of groups for readers of many streams, and direct writes to sockets.

pub(crate) mod changes;
pub(crate) mod hub;
pub(crate) mod outlet;
