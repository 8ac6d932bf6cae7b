//! Counts the dead letters that were not replayed. The count comes from their stream, so it also has those of earlier
//! versions, and follows trims. A gateway remembers how far it has counted.

use std::time::Duration;

use quick_cache::sync::Cache;
use tokio::time::{Instant, timeout_at};
use ursula_common::{Error, Offset};
use ursula_subscriptions::{Cursor, DeadLetters, LastDeadLetter, State, reason_of};

use super::{LetterStream, Page};
use crate::cluster::Cluster;
use crate::services::subscriptions::SubscriptionKey;

/// Subscriptions whose counts are remembered. Each takes at most 2 KiB.
const COUNTS_MAX: usize = 1024;
/// How long a description counts. The next one goes on.
const COUNT_TIME: Duration = Duration::from_millis(500);

pub(crate) struct LetterCounts(Cache<SubscriptionKey, Counted>);

#[derive(Clone)]
struct Counted {
    from: Cursor,
    until: Offset,
    letters: DeadLetters,
}

impl LetterCounts {
    pub(crate) fn new() -> LetterCounts {
        LetterCounts(Cache::new(COUNTS_MAX))
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// `None` without a dead-letter stream, or if that cannot be read.
    pub(crate) async fn count(&self, cluster: &Cluster, key: &SubscriptionKey, state: &State) -> Option<DeadLetters> {
        let name = &state.config.dead_letter.as_ref()?.stream;
        let deadline = Instant::now() + COUNT_TIME;

        let opened = timeout_at(deadline, LetterStream::open(cluster, &key.bucket, name)).await.ok()?.ok()?;
        let Some(stream) = opened else { return Some(DeadLetters::default()) };

        let from = stream.tail.cursor(state.replayed_in(name, &stream.tail));
        let earlier = self.0.get(key).filter(|counted| counted.from == from);
        let mut counted = earlier.unwrap_or(Counted { from, until: from.offset(), letters: DeadLetters::default() });

        while counted.until < stream.tail.tail {
            let page = timeout_at(deadline, stream.page(counted.until..stream.tail.tail)).await;
            let Ok(page) = page.unwrap_or(Err(Error::Unavailable)) else { break };
            counted.add(&page, &stream, key);
        }

        self.0.insert(key.clone(), counted.clone());

        // The client may read only the streams that are linked now.
        let last = counted.letters.last.filter(|last| state.linked().contains(&last.stream));
        Some(DeadLetters { count: counted.letters.count, is_partial: counted.until < stream.tail.tail, last })
    }
}

impl Counted {
    fn add(&mut self, page: &Page, stream: &LetterStream<'_>, key: &SubscriptionKey) {
        let letters = page.messages().filter_map(|message| message.letter);

        for letter in letters.filter(|letter| stream.awaits_replay(letter, key.id.as_str())) {
            let reason = letter.reason.as_deref().and_then(reason_of);
            self.letters.count += 1;
            self.letters.last = Some(LastDeadLetter { stream: letter.stream, reason });
        }

        self.until = page.next();
    }
}
