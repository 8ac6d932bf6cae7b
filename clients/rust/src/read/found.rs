//! The results of a list or a search, over all their pages.

use std::fmt::{self, Debug, Formatter};
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::stream::{BoxStream, StreamExt};

use super::batches::Batches;
use crate::Error;

/// The streams of a list, or the matches of a search: a [`futures::Stream`](futures_util::Stream) that requests pages as they are
/// needed, and ends after the first error.
#[must_use]
pub struct Found<T> {
    batches: Batches<(), T>,
}

impl<T: Unpin> Found<T> {
    pub(crate) fn new(pages: BoxStream<'static, Result<Vec<T>, Error>>) -> Found<T> {
        Found { batches: Batches::reading(pages) }
    }

    /// The next item; `None` at the end. Can be cancelled without losing one.
    pub async fn next(&mut self) -> Option<Result<T, Error>> {
        StreamExt::next(self).await
    }

    /// All items.
    ///
    /// # Errors
    /// The first error.
    pub async fn into_vec(mut self) -> Result<Vec<T>, Error> {
        let mut items = Vec::new();
        while let Some(item) = self.next().await {
            items.push(item?);
        }
        Ok(items)
    }
}

impl<T> Debug for Found<T> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.debug_struct("Found").finish_non_exhaustive()
    }
}

impl<T: Unpin> futures_util::Stream for Found<T> {
    type Item = Result<T, Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<T, Error>>> {
        self.batches.poll_next(cx, |()| unreachable!("the pages are open from the beginning"))
    }
}

/// Cuts a page to what a limit leaves, and counts the rest.
pub(super) fn take_within<T>(limit: &mut Option<u64>, page: &mut Vec<T>) {
    if let Some(left) = limit {
        page.truncate(usize::try_from(*left).unwrap_or(usize::MAX));
        *left -= page.len() as u64;
    }
}

#[cfg(test)]
mod tests;
