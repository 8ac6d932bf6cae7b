//! Builds runtimes, and spawns boxed futures on them. tokio generates about 100 functions for each type of future that
//! it spawns, and boxed ones with the same output share them.

use std::io;
use std::pin::Pin;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

/// A thread for blocking calls ends after this time without one, which frees its share of the allocator: about 1 MiB.
/// Idle threads take calls in turn. So with the default of 10 s, a few calls a second keep all threads of the largest burst.
const IDLE_THREAD_LIFETIME: Duration = Duration::from_millis(100);

/// Builds a runtime for a server, with sockets and timers.
///
/// # Errors
/// If the system refuses it.
pub fn runtime(builder: &mut Builder) -> io::Result<Runtime> {
    builder.enable_all().thread_keep_alive(IDLE_THREAD_LIFETIME).build()
}

/// Like [`tokio::spawn`].
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let boxed: Pin<Box<dyn Future<Output = T> + Send>> = Box::pin(future);
    tokio::spawn(boxed)
}

/// Like [`tokio::task::spawn_local`].
pub fn spawn_local<T: 'static>(future: impl Future<Output = T> + 'static) -> JoinHandle<T> {
    let boxed: Pin<Box<dyn Future<Output = T>>> = Box::pin(future);
    tokio::task::spawn_local(boxed)
}

#[cfg(test)]
mod tests;
