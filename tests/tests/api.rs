//! The HTTP API of whole servers, as their clients see it.

mod bad_input;
pub(crate) mod browser;
mod cancellations;
mod console_routes;
mod finding;
mod folds;
mod follow;
mod kept_snapshots;
mod limits;
mod many_appends;
mod offsets;
mod openapi;
mod otlp;
mod programs;
mod quotas;
mod records;
mod retention;
mod serving;
mod snapshots;
mod storage_quotas;
mod subscriptions;
mod timers;
mod times;
mod undelete;
mod webhooks;
mod writers;
