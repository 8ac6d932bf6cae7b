//! Tests of the runtime that the programs share.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Barrier};

use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::*;

const BURST: usize = 32;
const PAUSE: Duration = Duration::from_millis(50);
const PATIENCE: Duration = Duration::from_secs(30);

#[test]
fn occasional_calls_do_not_keep_the_threads_of_a_burst() {
    let ended = Arc::new(AtomicUsize::new(0));
    let counter = ended.clone();
    let mut builder = Builder::new_current_thread();
    builder.on_thread_stop(move || {
        counter.fetch_add(1, Ordering::Relaxed);
    });

    runtime(&mut builder).unwrap().block_on(async {
        let all_run = Arc::new(Barrier::new(BURST));
        let burst: Vec<_> = vec![all_run; BURST].into_iter().map(|all| spawn_blocking(move || all.wait())).collect();
        for call in burst {
            call.await.unwrap();
        }

        let occasional_calls = async {
            while ended.load(Ordering::Relaxed) < BURST * 3 / 4 {
                spawn_blocking(|| ()).await.unwrap();
                sleep(PAUSE).await;
            }
        };
        timeout(PATIENCE, occasional_calls).await.expect("most threads end");
    });
}
