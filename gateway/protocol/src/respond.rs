//! The responses of all features under one name. Each is defined beside the parser of its request.

pub use crate::append::appended;
pub use crate::bucket::response::{
    Permitted, PermittedStreams, bucket, bucket_created, bucket_with_usage, buckets, list,
};
pub use crate::create::created;
pub use crate::deletion::trimmed;
pub use crate::describe::{add_history, head};
pub use crate::fold::response::{StateHead, fold, folds, state};
pub use crate::health::{Readiness, health, ready};
pub use crate::read::page::{PageHead, no_new_data, page, page_head};
pub use crate::read::range::WantedRange;
pub use crate::read::scan::{Coverage, confirm_choice, has_more, scanned, scanned_body};
pub use crate::read::whole::{Part, part, response_bytes};
pub use crate::response::{add_timing, applied, deleted, keep_private, location, sandbox};
pub use crate::snapshot::response::{page_part, published, snapshot, snapshot_part, snapshots};

#[cfg(test)]
pub(crate) mod tests;
