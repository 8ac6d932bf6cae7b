//! Busy-polls the connection of a lone closed-loop client, which sends its next request as soon as it has the response.
//! Waking a thread takes longer than an append in memory. Other connections pay for two comparisons per request.

use std::cell::Cell;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Context;

use tokio::task::yield_now;

/// Consecutive requests of one connection before its thread busy-polls.
const REQUESTS_MIN: u32 = 16;
/// Polls without a request before the thread sleeps. Each is one system call, and lets other tasks run before it.
const POLLS_MAX: u32 = 100;

thread_local! {
    /// The connection that sent the last request on this thread, and the number of its consecutive requests.
    static LAST: Cell<(usize, u32)> = const { Cell::new((0, 0)) };
}

/// The busy-poll state of one connection.
#[derive(Debug)]
pub(super) struct BusyPoll {
    /// Not an address: whether the allocator uses one again would change the order of tasks in a simulation.
    connection: usize,
    polls: u32,
}

impl BusyPoll {
    pub(super) fn new() -> BusyPoll {
        static NEXT: AtomicUsize = AtomicUsize::new(1);
        BusyPoll { connection: NEXT.fetch_add(1, Ordering::Relaxed), polls: 0 }
    }

    /// Records that a request has begun to arrive.
    pub(super) fn request_began(&mut self) {
        self.polls = 0;
        let (connection, in_a_row) = LAST.get();
        LAST.set((self.connection, if connection == self.connection { in_a_row.saturating_add(1) } else { 1 }));
    }

    /// Called while no request has arrived. If one is likely to arrive at once, the task is polled again after all
    /// other ready tasks and a check of the sockets.
    pub(super) fn wait_for_request(&mut self, cx: &mut Context<'_>) {
        let (connection, in_a_row) = LAST.get();
        if connection != self.connection || in_a_row < REQUESTS_MIN {
            return;
        }
        self.polls += 1;
        if self.polls > POLLS_MAX {
            return LAST.set((0, 0));
        }
        // The first poll of `yield_now` schedules exactly that.
        let _pending = pin!(yield_now()).poll(cx);
    }
}

#[cfg(test)]
mod tests;
