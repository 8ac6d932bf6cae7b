//! When a core flushes.

use std::cell::Cell;
use std::rc::Rc;

use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use ursula_common::task::{spawn, spawn_local};

use super::*;

/// More tasks than one poll of a task set runs, and fewer than a core runs without a flush.
const CHAIN: usize = 150;

/// Runs `step` in a chain of tasks, each of which starts the next.
fn chain(length: usize, step: Rc<dyn Fn()>) {
    if length > 0 {
        spawn_local(async move {
            step();
            chain(length - 1, step);
        });
    }
}

/// How many steps of a chain have run when the first flush comes.
async fn steps_before_flush(length: usize) -> usize {
    let (steps, seen) = (Rc::new(Cell::new(0)), Rc::new(Cell::new(0)));
    let (tasks, result) = (LocalSet::new(), seen.clone());

    tasks.spawn_local(async move {
        let counted = steps.clone();
        chain(length, Rc::new(move || counted.set(counted.get() + 1)));
        next_flush().await;
        seen.set(steps.get());
    });
    run_with_flushes(tasks).await;
    result.get()
}

#[tokio::test]
async fn flushes_when_no_task_is_ready() {
    assert_eq!(steps_before_flush(CHAIN).await, CHAIN);
}

#[tokio::test]
async fn a_core_that_is_never_idle_still_flushes() {
    assert!(steps_before_flush(100_000).await < 1000);
}

#[tokio::test]
async fn a_reader_outside_of_the_core_gets_all_items_of_a_turn_at_once() {
    let (sender, items) = mpsc::unbounded_channel();
    let mut batches = read_at_flush(UnboundedReceiverStream::new(items).ready_chunks(1000));
    let reader = spawn(async move { batches.next().await.map(|batch| batch.len()) });
    yield_now().await;

    let tasks = LocalSet::new();
    tasks.spawn_local(async move { chain(CHAIN, Rc::new(move || sender.send(()).expect("it is read"))) });
    run_with_flushes(tasks).await;

    // A task may receive 128 items before it has to yield.
    assert!(reader.await.expect("it ends") >= Some(128));
}
