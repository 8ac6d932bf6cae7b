//! Returns one by one what a reader receives in batches. Requests nothing before it is polled, and ends after the first error.

use std::collections::VecDeque;
use std::task::{Context, Poll, ready};

use futures_util::stream::{BoxStream, StreamExt};

use crate::Error;

/// `P` describes what to read.
pub(crate) struct Batches<P, T> {
    source: Source<P, T>,
    ready: VecDeque<T>,
}

enum Source<P, T> {
    /// Nothing was requested yet.
    Planned(P),
    Reading(BoxStream<'static, Result<Vec<T>, Error>>),
    End,
}

impl<P, T> Batches<P, T> {
    pub(crate) fn new(plan: P) -> Batches<P, T> {
        Batches { source: Source::Planned(plan), ready: VecDeque::new() }
    }

    /// Batches that need no plan.
    pub(crate) fn reading(batches: BoxStream<'static, Result<Vec<T>, Error>>) -> Batches<P, T> {
        Batches { source: Source::Reading(batches), ready: VecDeque::new() }
    }

    /// The plan, until the first request.
    pub(crate) fn plan(&mut self) -> Option<&mut P> {
        if let Source::Planned(plan) = &mut self.source { Some(plan) } else { None }
    }

    /// The next item. `read` opens the batches of a plan.
    pub(crate) fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
        read: impl Fn(&P) -> BoxStream<'static, Result<Vec<T>, Error>>,
    ) -> Poll<Option<Result<T, Error>>> {
        loop {
            if let Some(item) = self.ready.pop_front() {
                return Poll::Ready(Some(Ok(item)));
            }
            let next = match &mut self.source {
                Source::End => return Poll::Ready(None),
                Source::Reading(batches) => ready!(batches.poll_next_unpin(cx)),
                Source::Planned(plan) => {
                    self.source = Source::Reading(read(plan));
                    continue;
                }
            };
            match next {
                Some(Ok(batch)) => self.ready = batch.into(),
                Some(Err(error)) => {
                    self.source = Source::End;
                    return Poll::Ready(Some(Err(error)));
                }
                None => self.source = Source::End,
            }
        }
    }
}
