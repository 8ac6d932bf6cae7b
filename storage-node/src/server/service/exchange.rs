//! The receiving end of a link. The core of its groups reads it, if they have one core; other requests go through
//! mailboxes. Each frame back holds all replies that are ready.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use tokio::sync::{Semaphore, mpsc};
use tonic::{Status, Streaming};
use tracing::debug;
use ursula_common::task::{spawn, spawn_local};
use ursula_common::{GroupId, NodeId};
use ursula_proto::compression::Decompressor;
use ursula_proto::in_process::Messages;
use ursula_proto::peer::v1::{Frame, Message};
use ursula_proto::{Handshake, Starts, refusal};

use crate::groups::directory::Directory;
use crate::replication::peers::{FRAME_MESSAGES_MAX, InboundRequest, Peers, QueuedReply, Responder};
use crate::runtime::read_at_flush;

/// Requests of one link in flight. Beyond it the link is not read.
const IN_FLIGHT_MAX: usize = 4096;
const _: () = assert!(FRAME_MESSAGES_MAX < IN_FLIGHT_MAX);
/// Replies in one frame. They are small.
const FRAME_REPLIES_MAX: usize = 1024;

/// Serves a link until the other node closes it or may no longer call.
pub(super) async fn open(
    frames: Streaming<Frame>,
    caller: Handshake,
    core: Option<usize>,
    peers: Peers,
    directory: Directory,
) -> Messages<Frame> {
    let (replies, ready) = mpsc::unbounded_channel();
    let (probe, probes) = mpsc::channel(1);
    let (failed, failure) = mpsc::channel(1);
    let in_flight = Arc::new(Semaphore::new(IN_FLIGHT_MAX));
    let receiver = Receiver { caller, peers, directory: directory.clone(), replies, in_flight, probe, failed };
    let answers = stream::unfold((ready, probes, failure), next_frame).boxed();

    let Some(core) = core else {
        spawn(receiver.run(frames, None::<(usize, fn(InboundRequest))>));
        return answers;
    };
    directory.start_link(core, move |answer| drop(spawn_local(receiver.run(frames, Some((core, answer)))))).await;
    read_at_flush(answers).boxed()
}

struct Receiver {
    caller: Handshake,
    peers: Peers,
    directory: Directory,
    replies: mpsc::UnboundedSender<QueuedReply>,
    in_flight: Arc<Semaphore>,
    probe: mpsc::Sender<()>,
    failed: mpsc::Sender<Status>,
}

impl Receiver {
    /// `here` is the core on which this runs, and the way to its groups.
    async fn run(self, frames: Streaming<Frame>, here: Option<(usize, impl Fn(InboundRequest))>) {
        if let Err(status) = self.receive(frames, here.as_ref()).await {
            drop(self.failed.send(status).await);
        }
    }

    async fn receive(
        &self,
        mut frames: Streaming<Frame>,
        here: Option<&(usize, impl Fn(InboundRequest))>,
    ) -> Result<(), Status> {
        let mut version = None;
        let mut decompressor = Decompressor::default();
        loop {
            let next = tokio::select! {
                next = frames.message() => next,
                // The other node no longer reads replies.
                () = self.replies.closed() => return Ok(()),
            };
            let frame = match next {
                Ok(Some(frame)) => decompressor.restore(frame).await?,
                Ok(None) => return Ok(()),
                Err(status) => {
                    debug!(%status, peer = self.caller.from, "a link was cut");
                    return Err(status);
                }
            };
            if !frame.starts.is_empty() {
                let reported = Starts::from_texts(&frame.starts, &frame.starts_seen).unwrap_or_default();
                self.peers.merge_later_starts(&self.caller, reported).await?;
            }
            let current = Some(self.peers.version());
            if version != current {
                self.peers.check(&self.caller).map_err(refusal)?;
                self.peers.check_start(&self.caller)?;
                version = current;
            }
            if frame.messages.is_empty() {
                // A probe that is still pending has the same effect.
                let _ = self.probe.try_send(());
            }
            self.distribute(frame, here).await?;
        }
    }

    async fn distribute(&self, frame: Frame, here: Option<&(usize, impl Fn(InboundRequest))>) -> Result<(), Status> {
        if frame.messages.len() > FRAME_MESSAGES_MAX {
            return Err(refusal("a frame has more requests than a node accepts"));
        }
        let mut cores: BTreeMap<usize, Vec<InboundRequest>> = BTreeMap::new();
        for Message { id, group, body } in frame.messages {
            let body = body.ok_or_else(|| refusal("a message has no request"))?;
            let group = GroupId(group);
            let permit = self.in_flight.clone().acquire_owned().await.expect("invariant: never closed");
            let reply = Responder::new(id, group, self.replies.clone(), permit);
            let inbound = InboundRequest { from: NodeId(self.caller.from), group, body, reply };

            let core = self.directory.core_of(group);
            match here {
                Some((own, answer)) if *own == core => answer(inbound),
                Some(_) | None => cores.entry(core).or_default().push(inbound),
            }
        }
        for (core, requests) in cores {
            // A core that has stopped drops the requests, and each drop sends a refusal.
            self.directory.ask(core, requests).await;
        }
        Ok(())
    }
}

type Sources = (mpsc::UnboundedReceiver<QueuedReply>, mpsc::Receiver<()>, mpsc::Receiver<Status>);

async fn next_frame((mut ready, mut probes, mut failure): Sources) -> Option<(Result<Frame, Status>, Sources)> {
    let mut taken = Vec::new();
    tokio::select! {
        biased;
        Some(status) = failure.recv() => return Some((Err(status), (ready, probes, failure))),
        count = ready.recv_many(&mut taken, FRAME_REPLIES_MAX) => if count == 0 { return None },
        Some(()) = probes.recv() => {}
    }
    let messages = taken.into_iter().map(|(message, _in_flight)| message).collect();
    Some((Ok(Frame { messages, ..Frame::default() }), (ready, probes, failure)))
}
