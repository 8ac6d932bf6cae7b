//! Requests for timers.
