//! Fails the exit of a program whose writers have unconfirmed messages, unless a call has returned that error. The runtime has
//! ended by then and `main` has chosen its code, so only an exit handler can do that. Also notices a runtime that has stopped.

use std::ffi::c_int;
use std::sync::Once;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use crate::Error;
use crate::transport::error::warn;

/// A runtime that runs no task for this time counts as stopped.
const STALL: Duration = Duration::from_secs(3);

/// The writers that would fail the exit.
static WRITERS_AT_RISK: AtomicUsize = AtomicUsize::new(0);

#[expect(unsafe_code, reason = "the standard library has no exit handlers")]
unsafe extern "C" {
    safe fn atexit(handler: extern "C" fn()) -> c_int;
    safe fn _exit(code: c_int) -> !;
}

/// Whether one writer would fail the exit. That outlasts the writer.
#[derive(Default)]
pub(super) struct Risk(bool);

impl Risk {
    pub(super) fn set(&mut self, is_at_risk: bool) {
        static HANDLER: Once = Once::new();

        match (std::mem::replace(&mut self.0, is_at_risk), is_at_risk) {
            (false, true) => {
                HANDLER.call_once(|| _ = atexit(fail_after_loss));
                WRITERS_AT_RISK.fetch_add(1, Ordering::Relaxed);
            }
            (true, false) => _ = WRITERS_AT_RISK.fetch_sub(1, Ordering::Relaxed),
            (true, true) | (false, false) => {}
        }
    }
}

extern "C" fn fail_after_loss() {
    if WRITERS_AT_RISK.load(Ordering::Relaxed) > 0 {
        warn(
            "exiting with 1, because messages of a writer may be lost: call `flush` or `finish` before the program ends",
        );
        // An exit handler must not call `exit`.
        _exit(1);
    }
}

/// Completes if the caller is in another runtime than `home`, and `home` runs no tasks: a runtime with one thread runs them only
/// within its `block_on`.
pub(super) async fn stalled(home: Option<&Handle>) -> Error {
    let Some(home) = home.filter(|home| Handle::try_current().is_ok_and(|here| here.id() != home.id())) else {
        return std::future::pending().await;
    };
    while timeout(STALL, home.spawn(async {})).await.is_ok() {
        sleep(STALL).await;
    }
    Error::invalid("the runtime in which this writer began does not run: use a writer in one runtime").uncertain()
}
