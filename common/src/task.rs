//! Spawns boxed futures. tokio generates about 100 functions for each type of future that it spawns, and boxed ones
//! with the same output share them.

use std::pin::Pin;

use tokio::task::JoinHandle;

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
