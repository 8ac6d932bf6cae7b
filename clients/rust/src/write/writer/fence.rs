//! What a writer knows about the lease that it belongs to.

use futures_util::future::BoxFuture;

/// A lease, which gives a writer its epoch and ends it.
pub(crate) trait Fence: Send + Sync {
    fn epoch(&self) -> u64;

    /// Whether the writer must send nothing more.
    fn is_lost(&self) -> bool;

    /// Waits for [`Fence::is_lost`].
    fn lost(&self) -> BoxFuture<'_, ()>;

    /// Gives up the lease, because the server has refused its epoch.
    fn report_stale_epoch(&self);
}
