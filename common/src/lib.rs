//! The vocabulary that all tiers share: names, ids, offsets, limits, errors, verbs and their encoding, placement, time.
//!
//! Knows nothing of HTTP, gRPC, Raft or disks. Values are checked when they are parsed; other crates do not check them
//! again.

pub mod attributes;
#[cfg(feature = "cli")]
pub mod backoff;
#[cfg(feature = "budget")]
pub mod budget;
#[cfg(feature = "cli")]
pub mod cli;
pub mod clock;
pub mod cluster;
pub mod commit;
pub mod compression;
pub mod condition;
#[cfg(feature = "config")]
pub mod config;
pub mod content_type;
pub mod data_dir;
#[cfg(feature = "config")]
pub mod encoding;
pub mod error;
mod feature_level;
mod fingerprint;
pub mod host;
pub mod ids;
pub mod json;
pub mod limits;
#[cfg(feature = "cli")]
pub mod logs;
#[cfg(feature = "metrics")]
pub mod metrics;
pub mod name;
pub mod offset;
#[cfg(feature = "cli")]
pub mod operations_token;
mod pack_set;
pub mod packs;
pub mod pieces;
pub mod placement;
#[cfg(feature = "cli")]
pub mod process;
pub mod record;
#[cfg(feature = "cli")]
pub mod resources;
pub mod selection;
mod shared_map;
pub mod shell;
mod stamp;
#[cfg(feature = "cli")]
pub mod task;
pub mod times;
#[cfg(feature = "traces")]
pub mod traces;
pub mod units;
pub mod verb;
#[cfg(feature = "cli")]
pub mod watched;
pub mod wire;
pub mod work;
#[cfg(feature = "cli")]
pub mod workers;
mod zone;

pub use attributes::{AttributePatch, Attributes};
pub use clock::{Clock, Millis};
pub use cluster::ClusterId;
pub use commit::CommitPosition;
pub use condition::Condition;
pub use content_type::ContentType;
pub use error::{Error, Outcome};
pub use feature_level::FeatureLevel;
pub use fingerprint::{Fingerprint, Fingerprints};
pub use ids::{GroupId, NodeId, SagaId, SessionId, Slot, StreamId};
pub use name::{BucketName, InternalKind, StreamKey, StreamKind, StreamName};
pub use offset::{Check, ClientOffset, Former, Inherited, Lineage, Offset};
pub use pack_set::PackSet;
pub use record::{Record, RecordEnd};
pub use selection::Selection;
pub use shared_map::SharedMap;
pub use stamp::Stamp;
pub use zone::{Zone, Zones};
