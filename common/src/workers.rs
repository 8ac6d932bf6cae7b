//! The threads of a gateway: those that serve connections, and those for long computations.
//!
//! A connection never moves to another thread. With a pool, an append would change threads at least four times, and wait for the
//! scheduler each time.

mod background;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Handle};
use tracing::warn;

pub use background::BackgroundThreads;

/// Pause after the system refused a connection, for example because the process has too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The largest number of threads that can be configured.
pub const COUNT_MAX: usize = 256;

/// The runtimes for connections, which are assigned in turn. Cheap to clone.
///
/// A connection stays on its runtime: what it asks of its own thread wakes no other thread.
#[derive(Debug, Clone)]
pub struct Workers(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    runtimes: Vec<Handle>,
    assigned: AtomicUsize,
}

impl Workers {
    /// Uses these runtimes, or that of the caller if there are none.
    pub fn new(runtimes: Vec<Handle>) -> Workers {
        let runtimes = if runtimes.is_empty() { vec![Handle::current()] } else { runtimes };
        Workers(Arc::new(Inner { runtimes, assigned: AtomicUsize::new(0) }))
    }

    /// Starts `count` threads with a runtime each, for the life of the process.
    ///
    /// # Errors
    /// If the system refuses a thread.
    #[expect(clippy::disallowed_methods, reason = "threads of a server binary, which no simulation has")]
    pub fn start(count: usize) -> io::Result<Workers> {
        let start = |index| {
            let runtime = crate::task::runtime(&mut Builder::new_current_thread())?;
            let handle = runtime.handle().clone();
            std::thread::Builder::new()
                .name(format!("worker-{index}"))
                .spawn(move || runtime.block_on(std::future::pending::<()>()))?;
            Ok(handle)
        };
        Ok(Workers::new((0..count).map(start).collect::<io::Result<_>>()?))
    }

    /// Uses only the runtime of the caller.
    pub fn here() -> Workers {
        Workers::new(Vec::new())
    }

    /// All runtimes, at least one.
    pub fn all(&self) -> &[Handle] {
        &self.0.runtimes
    }

    /// Calls `start` in the context of the first runtime: tasks that it spawns run there.
    pub fn enter_first<T>(&self, start: impl FnOnce() -> T) -> T {
        let _beside = self.0.runtimes[0].enter();
        start()
    }

    /// The runtime for the next connection.
    pub fn next(&self) -> &Handle {
        let number = self.0.assigned.fetch_add(1, Ordering::Relaxed);
        &self.0.runtimes[number % self.0.runtimes.len()]
    }
}

/// Accepts the next connection, with its address. Disables Nagle's algorithm, so that small messages are sent at once.
pub async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok((socket, from)) => {
                // The connection works without the option, too.
                let _ = socket.set_nodelay(true);
                return (socket, from);
            }
            Err(error) => {
                warn!(%error, "a connection was not accepted");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}
