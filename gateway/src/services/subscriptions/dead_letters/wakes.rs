//! Removes the names of erased streams from a wake stream, by a trim after the last event that has one.
//!
//! The trim also removes earlier events. So wakes that still wait for a worker are appended again, and so is every message
//! of a client. Any step can be repeated after a failure.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use serde::Deserialize;
use ursula_common::verb::{Op, Trim};
use ursula_common::{Error, Offset};

use super::{LetterStream, Message};

/// The event of a wake.
#[derive(Deserialize)]
struct Wake {
    #[serde(rename = "type")]
    kind: String,
    subscription_id: String,
    stream: Arc<str>,
    generation: u64,
}

/// The wakes that no worker has taken: the id of the subscription, and the generation.
pub(crate) type Waiting = BTreeSet<(String, u64)>;

impl LetterStream<'_> {
    /// `select` returns the erased ones among some names. Returns whether there were any.
    pub(crate) async fn erase_wakes<F: Future<Output = Result<BTreeSet<Arc<str>>, Error>>>(
        &self,
        waiting: &Waiting,
        select: impl Fn(BTreeSet<Arc<str>>) -> F,
    ) -> Result<bool, Error> {
        let mut end = None;
        let mut needed = BTreeSet::new();

        let mut unread = self.retained();
        while !unread.is_empty() {
            let page = self.page(unread.clone()).await?;
            let wakes = Vec::from_iter(page.messages().filter_map(|message| Some((wake_in(&message)?, message.place))));
            let erased = select(wakes.iter().map(|(wake, _)| wake.stream.clone()).collect()).await?;

            for (wake, place) in wakes {
                if erased.contains(&wake.stream) {
                    end = Some(place.end);
                } else if waiting.contains(&(wake.subscription_id, wake.generation)) && !self.tail.is_closed {
                    needed.insert(place.start);
                }
            }
            unread.start = page.next();
        }

        // A wake is a record of its own, so the trim can end right after it.
        let Some(end) = end else { return Ok(false) };
        self.copy_needed(self.retained().start..end, &needed).await?;
        self.cluster.submit(&Op::Trim(Trim { key: self.key.clone(), to: end, cut: None })).await?;

        Ok(true)
    }

    /// Appends the messages of clients again, and the wakes that begin at the `needed` offsets.
    async fn copy_needed(&self, mut unread: Range<Offset>, needed: &BTreeSet<Offset>) -> Result<(), Error> {
        while !unread.is_empty() {
            let page = self.page(unread.clone()).await?;

            let mut copies = Vec::new();
            for message in page.messages() {
                let stored = [message.text, b","].concat();

                if needed.contains(&message.place.start) {
                    self.append(stored, &mut None).await?;
                } else if wake_in(&message).is_none() {
                    copies.extend(stored);
                }
            }

            self.append(copies, &mut None).await?;
            unread.start = page.next();
        }

        Ok(())
    }
}

fn wake_in(message: &Message<'_>) -> Option<Wake> {
    serde_json::from_slice(message.text).ok().filter(|wake: &Wake| wake.kind == "wake")
}
