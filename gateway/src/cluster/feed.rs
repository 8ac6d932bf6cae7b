//! Keeps a feed of a group open: a tail of one stream, or the changes of many. It decides which node serves the feed and when
//! the feed is opened again, and knows nothing about the events.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use tokio::time::{Instant, sleep};
use ursula_common::backoff::Backoff;
use ursula_common::{Error, NodeId};
use ursula_proto::from_status;
use ursula_proto::in_process::Messages;

use super::view::View;
use super::{Cluster, Tail, TailSource};

/// How long a replica serves a feed before the gateway tries the leader again.
const RETURN_TO_LEADER_AFTER: Duration = Duration::from_secs(5);
/// A feed that was open for this long has worked, so the backoff after its failure begins with a short pause.
const STABLE_AFTER: Duration = Duration::from_millis(200);

/// The owner of a feed. It keeps the position at which the next feed continues.
pub(crate) trait FeedConsumer {
    type Event;

    /// Opens the feed at the current position, if possible at another node than that of `avoid`.
    async fn open(&mut self, cluster: &Cluster, avoid: Option<TailSource>) -> Result<Tail<Self::Event>, Error>;

    /// Takes the events of one feed. The future is dropped when the feed moves to another node.
    async fn consume(&mut self, events: FeedEvents<Self::Event>) -> Result<AfterFeed, Error>;

    /// Called when a feed failed or could not be opened. `None` tries again after a pause, at another node if there is one.
    fn on_error(&mut self, error: Error) -> Option<AfterFeed>;

    /// Called when the feed moves to the leader.
    fn on_move(&mut self) {}
}

/// What follows the end of a feed.
#[derive(Debug, Clone, Copy)]
pub(crate) enum AfterFeed {
    /// Open it again at once, because the consumer wants other events.
    Reopen,
    /// The consumer needs no more events.
    Stop,
}

/// The events of an open feed.
pub(crate) struct FeedEvents<E>(pub(super) Messages<E>);

impl<E> FeedEvents<E> {
    /// Waits for the next event. Cancel-safe.
    ///
    /// # Errors
    /// The error of the node, or [`Error::Unavailable`] if the node ends the feed.
    pub(crate) async fn next(&mut self) -> Result<E, Error> {
        self.0.next().await.ok_or(Error::Unavailable)?.map_err(|status| from_status(&status))
    }
}

impl Cluster {
    /// Opens a feed again and again, until its consumer stops.
    pub(crate) async fn keep_open(&self, consumer: &mut impl FeedConsumer) {
        let (mut failed, mut backoff) = (None, Backoff::NODES);
        loop {
            // Boxed, because each feed would otherwise keep its memory.
            let ended = match Box::pin(consumer.open(self, failed.take())).await {
                Ok(Tail { events, source }) => {
                    let opened_at = Instant::now();
                    let ended = tokio::select! {
                        biased;
                        () = self.should_move(&source) => None,
                        ended = consumer.consume(FeedEvents(events)) => Some(ended),
                    };
                    if opened_at.elapsed() >= STABLE_AFTER {
                        backoff.reset();
                    }
                    let Some(ended) = ended else {
                        consumer.on_move();
                        continue;
                    };
                    if let Err(Error::NotLeader { leader, term }) = ended {
                        self.observe_leader(&source, leader, term);
                    }
                    failed = Some(source);
                    ended
                }
                Err(error) => Err(error),
            };
            match ended.map_or_else(|error| consumer.on_error(error), Some) {
                None => backoff.wait().await,
                Some(AfterFeed::Reopen) => failed = None,
                Some(AfterFeed::Stop) => return,
            }
        }
    }

    /// Returns when another node has become leader, when the route has changed, or when a replica has served the feed
    /// for long enough.
    async fn should_move(&self, source: &TailSource) {
        tokio::select! {
            biased;
            () = self.leader_or_route_changed(source) => {}
            () = sleep(RETURN_TO_LEADER_AFTER), if source.is_replica() => {}
        }
    }

    /// Returns when the tail must move: another node has become leader, or the route to its node has changed.
    async fn leader_or_route_changed(&self, tail: &TailSource) {
        let mut news = self.0.views.subscribe();
        let moved = |view: &Arc<View>| {
            let leader = view.placement(tail.group).map(|placement| (placement.leader, placement.term));
            leader.is_some_and(|leader| leader != tail.leader && leader.0.is_some_and(|leader| leader != tail.node))
        };
        if news.wait_for(|view| moved(view) || view.via(tail.node) != tail.via).await.is_err() {
            std::future::pending().await
        }
    }

    /// Records that the node of a tail does not lead, and its hint.
    fn observe_leader(&self, tail: &TailSource, leader: Option<NodeId>, term: u64) {
        self.0.views.observe_leader(tail.group, tail.node, leader, term);
    }
}
