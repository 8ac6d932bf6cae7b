//! Changes a stream: creates it, appends to it, and sets its attributes and timers.

mod append;
pub(crate) mod attributes;
pub(crate) mod create;
pub(crate) mod lines;
pub(crate) mod message;
pub(crate) mod timer;
pub(crate) mod writer;
