//! The trace context of the HTTP request that a task serves, for its calls to storage nodes.

use tokio::task_local;

task_local! {
    static PARENT: Box<str>;
}

/// Runs `work` with a trace context.
pub(crate) async fn scope<T>(parent: String, work: impl Future<Output = T>) -> T {
    PARENT.scope(parent.into(), work).await
}

/// The trace context of the current task, if its request is traced.
pub(crate) fn parent() -> Option<Box<str>> {
    PARENT.try_with(Clone::clone).ok()
}
