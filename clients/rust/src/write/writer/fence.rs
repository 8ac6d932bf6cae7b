//! What a writer knows about the lease that it belongs to.

use futures_util::future::BoxFuture;

use crate::Offset;

/// A lease, which gives a writer its epoch and ends it.
pub(crate) trait Fence: Send + Sync {
    fn epoch(&self) -> u64;

    /// Where the writer's stream ended at the claim, if it is the leased one. The writer must reach no later stream of that name.
    fn claimed_tail(&self) -> Option<Offset>;

    /// Whether the first event of the lease has had an attempt, which may have closed the writer's stream.
    fn is_retry(&self) -> bool;

    /// Whether the writer must send nothing more.
    fn is_lost(&self) -> bool;

    /// Waits for [`Fence::is_lost`].
    fn lost(&self) -> BoxFuture<'_, ()>;

    /// Gives up the lease, because the server has refused its epoch.
    fn report_stale_epoch(&self);
}
