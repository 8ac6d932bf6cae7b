//! How a fake node answers the calls for recent changes.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tonic::Status;
use ursula_common::Error;
use ursula_proto::in_process::Messages;
use ursula_proto::v1::recent_of_group;
use ursula_proto::{encode_failure, to_status, v1};

use super::{FakeNode, Service};

#[derive(Default)]
pub(super) struct RecentCalls {
    /// The groups of each answered call.
    answered: Vec<Vec<u32>>,
    /// Groups that fail. Those without an error never answer.
    faults: BTreeMap<u32, Option<Error>>,
}

impl FakeNode {
    /// The groups of each call for recent changes since the last time.
    pub(crate) fn take_recent_calls(&self) -> Vec<Vec<u32>> {
        std::mem::take(&mut self.inner.recent.lock().answered)
    }

    pub(crate) fn fail_recent(&self, group: u32, error: Error) {
        self.inner.recent.lock().faults.insert(group, Some(error));
    }

    pub(crate) fn stall_recent(&self, group: u32) {
        self.inner.recent.lock().faults.insert(group, None);
    }
}

impl Service {
    pub(super) async fn recent_of_one(&self, request: v1::ListRecentRequest) -> Result<v1::ListRecentReply, Status> {
        self.0.recent.lock().answered.push(vec![request.group]);
        self.recent(request).await.map_err(to_status)
    }

    pub(super) fn recent_of_many(
        &self,
        requests: Vec<v1::ListRecentRequest>,
    ) -> Result<Messages<v1::RecentOfGroup>, Status> {
        if self.0.is_below_floor.load(Ordering::Relaxed) {
            return Err(Status::unimplemented(""));
        }

        let mut calls = self.0.recent.lock();
        if !requests.is_empty() {
            calls.answered.push(requests.iter().map(|request| request.group).collect());
        }

        let answers = FuturesUnordered::new();
        // A real node answers in any order.
        for (index, request) in requests.into_iter().enumerate().rev() {
            let service = self.clone();
            answers.push(async move {
                let result = match service.recent(request).await {
                    Ok(reply) => recent_of_group::Result::Reply(reply),
                    Err(error) => recent_of_group::Result::Failure(encode_failure(error)),
                };
                Ok(v1::RecentOfGroup { request: index as u32, result: Some(result) })
            });
        }

        Ok(self.guard(answers.boxed()))
    }

    /// Tells only the position. Unless nothing is selected, the caller must search.
    async fn recent(&self, request: v1::ListRecentRequest) -> Result<v1::ListRecentReply, Error> {
        let v1::ListRecentRequest { group, selection, .. } = request;
        let fault = self.0.recent.lock().faults.get(&group).cloned();
        match fault {
            Some(Some(error)) => return Err(error),
            Some(None) => std::future::pending().await,
            None => {}
        }

        let position = match self.0.groups.get() {
            Some(groups) => groups.position(group).await,
            None => self.0.changes.lock().end(),
        };

        let is_complete = selection.is_some_and(|selection| selection.parts.is_empty());
        Ok(v1::ListRecentReply { position: Some(position.into()), is_complete, ..Default::default() })
    }
}
