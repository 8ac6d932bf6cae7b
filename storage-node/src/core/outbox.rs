//! Delivers the outbox of a group: sends its messages to other groups and proposes their replies as commands.
//!
//! A message stays in the replicated outbox until its reply is applied. If a leader, a node or a reply is lost, the
//! next attempt sends the message again. Every message is idempotent.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use ursula_common::task::spawn_local;
use ursula_common::verb::{Op, SagaStep};
use ursula_common::{SagaId, error::Retry};
use ursula_stream_core::{Destination, Message};

use crate::directory::Directory;
use crate::group::Group;

/// Delay before a message is sent again after another group could not take it.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// Dispatches the outbox of one group.
pub(crate) struct OutboxDispatcher {
    group: Rc<Group>,
    directory: Directory,
    under_way: RefCell<BTreeSet<(SagaId, u32)>>,
}

impl OutboxDispatcher {
    pub(crate) fn new(group: Rc<Group>, directory: Directory) -> Rc<OutboxDispatcher> {
        Rc::new(OutboxDispatcher { group, directory, under_way: RefCell::default() })
    }

    /// Sends the messages of the entries that were applied since the last call.
    pub(crate) fn send_new(self: &Rc<Self>) {
        let messages = self.group.state.borrow_mut().take_outgoing();
        // Only the leader sends.
        if self.group.replica.leads() {
            messages.into_iter().for_each(|message| self.send(message));
        }
    }

    /// Sends all messages that have no reply yet and are not in flight.
    pub(crate) fn send_again(self: &Rc<Self>) {
        let messages: Vec<Message> = self.group.state.borrow().streams().outbox().collect();
        messages.into_iter().for_each(|message| self.send(message));
    }

    fn send(self: &Rc<Self>, message: Message) {
        if self.under_way.borrow_mut().insert((message.saga, message.message)) {
            spawn_local(self.clone().deliver(message));
        }
    }

    async fn deliver(self: Rc<Self>, message: Message) {
        let Message { saga, message, to, op } = message;
        let outcome = loop {
            if !self.group.replica.leads() {
                // The next leader has the message in its outbox.
                self.under_way.borrow_mut().remove(&(saga, message));
                return;
            }
            let group = match &to {
                Destination::Stream(key) => self.directory.group_of(key),
                Destination::Group(group) => *group,
            };
            match self.directory.propose(group, op.clone()).await {
                Err(error) if error.retry() != Retry::Never => tokio::time::sleep(RETRY_AFTER).await,
                outcome => break outcome,
            }
        };
        self.under_way.borrow_mut().remove(&(saga, message));
        self.group.enqueue_own(Op::SagaStep(SagaStep { saga, message, outcome }));
    }
}

#[cfg(test)]
mod tests;
