//! The source tree and its documents.

mod documents;
mod metrics;
mod tidy;
