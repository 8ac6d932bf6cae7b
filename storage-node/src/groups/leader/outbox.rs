//! Delivers the outbox of a group: sends its messages to other groups and proposes their replies as commands.
//!
//! A message stays in the replicated outbox until its reply is applied. If a leader, a node or a reply is lost, the
//! next attempt sends the message again. Every message is idempotent.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::sleep;
use ursula_common::error::Retry;
use ursula_common::verb::{Op, SagaStep};
use ursula_stream_core::Message;

use super::Leader;

/// Delay before a message is sent again after another group could not take it.
const RETRY_AFTER: Duration = Duration::from_millis(50);

impl Leader {
    /// Sends the messages of the entries that were applied since the last call.
    pub(super) fn send_new_messages(self: &Rc<Self>) {
        let messages = self.group.state.borrow_mut().take_outgoing();
        messages.into_iter().for_each(|message| self.send(message));
    }

    /// Sends all messages that have no reply yet and are not in flight.
    pub(in crate::groups) fn send_unanswered_messages(self: &Rc<Self>) {
        let messages: Vec<Message> = self.group.state.borrow().streams().outbox().collect();
        messages.into_iter().for_each(|message| self.send(message));
    }

    fn send(self: &Rc<Self>, message: Message) {
        if self.messages_in_flight.borrow_mut().insert((message.saga, message.message)) {
            self.spawn(self.clone().deliver(message));
        }
    }

    async fn deliver(self: Rc<Self>, message: Message) {
        let Message { saga, message, to, op } = message;
        let outcome = loop {
            match (self.shared.deliver)(&to, op.clone()).await {
                Err(error) if error.retry() != Retry::Never => sleep(RETRY_AFTER).await,
                outcome => break outcome,
            }
        };

        self.messages_in_flight.borrow_mut().remove(&(saga, message));
        self.enqueue(Op::SagaStep(SagaStep { saga, message, outcome }));
    }
}
