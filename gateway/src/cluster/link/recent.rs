//! The calls that ask a node for the recent changes of one group, or of several at once. Does not choose the node, and does not
//! retry: see `cursor.rs`.

use futures_util::TryStreamExt;
use tokio::sync::oneshot;
use tonic::{Request, Status};
use ursula_common::verb::StreamInfo;
use ursula_common::{CommitPosition, Error, GroupId, Selection, StreamName};
use ursula_proto::v1::recent_of_group;
use ursula_proto::{decode_failure, in_process, v1};

use super::{NodeLink, error_of, listed_stream};

/// Asks a group which selected streams changed after a position.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RecentQuery<'a> {
    pub(crate) group: GroupId,
    pub(crate) selection: &'a Selection,
    pub(crate) after: Option<CommitPosition>,
}

/// The streams that changed after a position.
#[derive(Debug)]
pub(crate) struct RecentStreams {
    /// The position of the group.
    pub(crate) position: CommitPosition,
    /// Without details if they no longer exist. `None` if the group cannot tell them.
    pub(crate) changed: Option<Vec<(StreamName, Option<StreamInfo>)>>,
}

/// One call that carries the queries for several groups of a node.
pub(crate) struct SharedCall {
    link: NodeLink,
    requests: Vec<v1::ListRecentRequest>,
    /// For each request, until it is answered.
    waiting: Vec<Option<oneshot::Sender<Outcome>>>,
}

/// The part of a [`SharedCall`] that belongs to one query.
pub(crate) struct SharedAnswer {
    link: NodeLink,
    outcome: oneshot::Receiver<Outcome>,
}

type Outcome = Result<RecentStreams, Error>;

impl NodeLink {
    /// Selected streams that changed after a position, from the memory of the leader.
    pub(crate) async fn list_recent(&self, query: RecentQuery<'_>) -> Result<RecentStreams, Error> {
        let reply = self.client().list_recent(query.request()).await.map_err(error_of)?;
        recent_streams(reply.into_inner())
    }
}

impl RecentQuery<'_> {
    fn request(self) -> v1::ListRecentRequest {
        let RecentQuery { group, selection, after } = self;
        v1::ListRecentRequest { group: group.0, selection: Some(selection.into()), after: after.map(Into::into) }
    }
}

impl SharedCall {
    pub(crate) fn new(link: NodeLink) -> SharedCall {
        SharedCall { link, requests: Vec::new(), waiting: Vec::new() }
    }

    /// Adds a query. Its answer arrives while [`SharedCall::run`] is polled.
    pub(crate) fn add(&mut self, query: RecentQuery<'_>) -> SharedAnswer {
        let (sender, outcome) = oneshot::channel();
        self.requests.push(query.request());
        self.waiting.push(Some(sender));

        SharedAnswer { link: self.link.clone(), outcome }
    }

    /// Makes the call, and passes each answer on as it arrives.
    pub(crate) async fn run(mut self) {
        let Err(status) = self.receive().await else { return };

        for sender in self.waiting.into_iter().flatten() {
            drop(sender.send(Err(error_of(status.clone()))));
        }
    }

    async fn receive(&mut self) -> Result<(), Status> {
        let mut request = Request::new(v1::ListRecentOfGroupsRequest { requests: std::mem::take(&mut self.requests) });
        in_process::accept(&mut request);
        let response = self.link.client().list_recent_of_groups(request).await?;
        let mut answers = in_process::response_messages(response);

        for left in (0..self.waiting.len()).rev() {
            let Some(answer) = answers.try_next().await? else { break };
            // The caller drops the call after the last answer. Before its end that would reset it, and HTTP/2 limits resets.
            if left == 0 {
                answers.try_next().await?;
            }
            self.deliver(answer);
        }

        Ok(())
    }

    fn deliver(&mut self, answer: v1::RecentOfGroup) {
        let Some(sender) = self.waiting.get_mut(answer.request as usize).and_then(Option::take) else { return };

        let result = match answer.result {
            Some(recent_of_group::Result::Reply(reply)) => recent_streams(reply),
            Some(recent_of_group::Result::Failure(failure)) => Err(decode_failure(&failure)),
            None => Err(Error::Malformed),
        };

        // Another node may have answered the query meanwhile.
        drop(sender.send(result));
    }
}

impl SharedAnswer {
    pub(crate) fn comes_from(&self, link: &NodeLink) -> bool {
        self.link.is(link)
    }

    /// The same result as that of [`NodeLink::list_recent`].
    pub(crate) async fn receive(self) -> Result<RecentStreams, Error> {
        // A call that is reset on its way can look as if it had ended.
        self.outcome.await.unwrap_or(Err(Error::Unavailable))
    }
}

fn recent_streams(reply: v1::ListRecentReply) -> Result<RecentStreams, Error> {
    let mut changed = Vec::new();
    for name in reply.removed {
        changed.push((StreamName::parse_stored(&name).map_err(|_| Error::Malformed)?, None));
    }
    for item in reply.items {
        let (name, info) = listed_stream(item)?;
        changed.push((name, Some(info)));
    }

    let position = reply.position.ok_or(Error::Malformed)?.into();
    Ok(RecentStreams { position, changed: reply.is_complete.then_some(changed) })
}
