//! Keeps a link connected: opens its call, reads the replies, and ends a connection that is silent. Sends no requests.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::stream::BoxStream;
use futures_util::{StreamExt, stream};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};
use tonic::{Request, Response, Streaming};
use tracing::{info, warn};
use ursula_common::NodeId;
use ursula_common::backoff::Backoff;
use ursula_common::metrics::OpenGauge;
use ursula_proto::compression::{Traffic, compress};
use ursula_proto::peer::v1::Frame;
use ursula_proto::{Start, explain, peer_client};

use super::super::cores::is_on_other_thread;
use super::super::{Inner, PeerAddress, PeerError, Peers};
use super::outbox::Outbox;
use crate::runtime::read_at_flush;

/// How long the other node may take to accept the link.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);
/// The link is closed after this time without any message, if a request is unanswered.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// How often silence is checked.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// Pauses between attempts to connect.
const RECONNECT: Backoff = Backoff::from_millis(50, 800);
/// A node hands connections to its threads in turn, so a link reaches the thread of its core by connecting again. It
/// gives up after this many attempts for each core.
const ATTEMPTS_PER_CORE: usize = 4;

/// The task of a link.
pub(super) struct LinkTask {
    pub(super) peers: Weak<Inner>,
    pub(super) to: NodeId,
    pub(super) address: PeerAddress,
    /// The core whose entries the link carries; `None` for the link of urgent requests.
    pub(super) core: Option<usize>,
    pub(super) outbox: Arc<Outbox>,
    pub(super) is_down: Arc<AtomicBool>,
}

/// An open connection.
struct Connection {
    replies: Streaming<Frame>,
    _open: Option<OpenGauge>,
}

impl LinkTask {
    pub(super) async fn run(self, mut stop: watch::Receiver<()>) {
        tokio::select! {
            _ = stop.changed() => {}
            () = self.keep_connected() => {}
        }
    }

    async fn keep_connected(&self) {
        let mut backoff = RECONNECT;
        let mut reported = None;
        loop {
            let (reason, was_open) = match self.open().await {
                Ok(connection) => {
                    self.report(&mut reported, None);
                    backoff.reset();
                    (self.serve(connection).await, true)
                }
                Err(reason) => (reason, false),
            };

            let refusal = PeerError::unreachable(reason.as_str());
            let failure = if was_open { PeerError::Lost } else { refusal.clone() };
            self.report(&mut reported, Some(reason));
            self.outbox.close(&failure, refusal);
            sleep(backoff.next_limit()).await;
        }
    }

    async fn open(&self) -> Result<Connection, String> {
        let peers = Peers(self.peers.upgrade().ok_or("this node has stopped")?);
        let mut replies = self.call(&peers).await?;
        for _ in 1..ATTEMPTS_PER_CORE * peers.cores() {
            if !is_on_other_thread(replies.metadata()) {
                break;
            }
            replies = self.call(&peers).await?;
        }

        // The start of the other node is stored before the first request: it identifies the process that replies.
        peers.merge_callee_starts(self.to, self.address.incarnation(), replies.metadata()).await?;
        self.outbox.opened();

        // Alerts expect two links for each node, however many cores there are.
        let is_counted = self.core.is_none_or(|core| core == 0);
        let open = is_counted.then(|| OpenGauge::new(peers.0.metrics.peer_links.clone()));
        Ok(Connection { replies: replies.into_inner(), _open: open })
    }

    /// Opens the call on a new connection.
    async fn call(&self, peers: &Peers) -> Result<Response<Streaming<Frame>>, String> {
        let metrics = &peers.0.metrics;
        let traffic =
            Traffic { frame_bytes: metrics.peer_frame_bytes.clone(), sent_bytes: metrics.peer_sent_bytes.clone() };
        let (frames, negotiation) = compress(self.frames(peers), traffic);

        let mut request = Request::new(frames);
        let introduction = peers.introduction(self.to, &self.address).map_err(|error| error.to_string())?;
        introduction.write(request.metadata_mut());
        peers.write_starts(request.metadata_mut());
        peers.write_zone(request.metadata_mut());
        peers.write_core(self.core, request.metadata_mut());

        let channel = self.address.connect().ok_or_else(|| format!("{} is not an address", self.address))?;
        let answered = timeout(OPEN_TIMEOUT, peer_client(channel).exchange(request)).await;
        let answer = answered.map_err(|_| format!("no answer from {} within {OPEN_TIMEOUT:?}", self.address))?;
        let replies = answer.map_err(|status| {
            peers.note_refused_start(self.to, &status);
            explain(&status)
        })?;

        if self.core.is_some() {
            negotiation.conclude(replies.metadata());
        }
        Ok(replies)
    }

    /// The body of a new connection. Entries wait for the flush of their core, and urgent requests for nothing.
    fn frames(&self, peers: &Peers) -> BoxStream<'static, Frame> {
        let (outbox, connection) = (self.outbox.clone(), self.outbox.opening());
        let sizes = peers.0.metrics.peer_frame_messages.clone();
        let frames = stream::poll_fn(move |context| outbox.poll_frame(connection, context));
        let frames = frames.inspect(move |frame| sizes.record(frame.messages.len() as f64));

        if self.core.is_some() { read_at_flush(frames).boxed() } else { frames.boxed() }
    }

    /// Reads the replies of a connection until it is lost, and returns the reason.
    async fn serve(&self, mut connection: Connection) -> String {
        let mut watch = interval(WATCH_INTERVAL);
        watch.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last_message = Instant::now();
        let mut sent_start = self.start();

        loop {
            tokio::select! {
                biased;
                replies = connection.replies.message() => match replies {
                    Ok(Some(frame)) => {
                        last_message = Instant::now();
                        self.outbox.resolve(frame.messages);
                    }
                    Ok(None) => return "the node closed the link".to_owned(),
                    Err(status) => return explain(&status),
                },
                _ = watch.tick() => {
                    // A process that was paused must read what has arrived before it blames the other node.
                    let oldest = self.outbox.oldest();
                    let silence = oldest.map(|oldest| oldest.max(last_message).elapsed()).unwrap_or_default();
                    if silence > SILENCE_MAX {
                        return format!("no answer for {SILENCE_MAX:?}");
                    }
                    if silence > WATCH_INTERVAL {
                        self.outbox.notify(|_| {});
                    }
                    self.tell_new_start(&mut sent_start);
                }
            }
        }
    }

    fn start(&self) -> Option<Start> {
        Peers(self.peers.upgrade()?).start()
    }

    /// Sends the known starts on the urgent link if that of this node is no longer `sent`.
    fn tell_new_start(&self, sent: &mut Option<Start>) {
        let Some(peers) = self.peers.upgrade().map(Peers).filter(|_| self.core.is_none()) else { return };
        let start = peers.start();

        if std::mem::replace(sent, start) != start {
            let texts = peers.known_starts().to_texts();
            self.outbox.notify(|frame| (frame.starts, frame.starts_seen) = texts);
        }
    }

    /// Logs a new reason once, not at each attempt, and only for one of the links of a peer.
    fn report(&self, reported: &mut Option<String>, failure: Option<String>) {
        if self.core.is_none() && failure != *reported {
            match &failure {
                Some(reason) => warn!(peer = %self.to, address = %self.address, %reason, "cannot reach a node"),
                None => info!(peer = %self.to, address = %self.address, "a node is reachable again"),
            }
        }

        self.is_down.store(failure.is_some(), Ordering::Relaxed);
        *reported = failure;
    }
}

impl Drop for LinkTask {
    fn drop(&mut self) {
        self.outbox.close(&PeerError::Lost, PeerError::Lost);
    }
}
