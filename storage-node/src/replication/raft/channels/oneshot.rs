//! A single message.

use std::cell::Cell;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use openraft::OptionalSend;
use openraft::async_runtime::oneshot;

/// The type of one-shot channels for openraft.
#[derive(Debug)]
pub(crate) struct Oneshot;

/// The sender was dropped without a message.
#[derive(Debug, thiserror::Error)]
#[error("the sender was dropped")]
pub(crate) struct Unanswered;

struct Channel<T> {
    message: Cell<Option<T>>,
    reader: Cell<Option<Waker>>,
}

pub(crate) struct Sender<T>(Rc<Channel<T>>);

pub(crate) struct Receiver<T>(Rc<Channel<T>>);

impl oneshot::Oneshot for Oneshot {
    type Sender<T: OptionalSend> = Sender<T>;
    type Receiver<T: OptionalSend> = Receiver<T>;
    type ReceiverError = Unanswered;

    fn channel<T: OptionalSend>() -> (Sender<T>, Receiver<T>) {
        let slot = Rc::new(Channel { message: Cell::new(None), reader: Cell::new(None) });
        (Sender(slot.clone()), Receiver(slot))
    }
}

impl<T> oneshot::OneshotSender<T> for Sender<T> {
    fn send(self, message: T) -> Result<(), T> {
        if Rc::strong_count(&self.0) == 1 {
            return Err(message);
        }
        self.0.message.set(Some(message));
        Ok(())
    }
}

/// Wakes the receiver, with or without a message.
impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if let Some(reader) = self.0.reader.take() {
            reader.wake();
        }
    }
}

impl<T> Future for Receiver<T> {
    type Output = Result<T, Unanswered>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Some(message) = self.0.message.take() {
            return Poll::Ready(Ok(message));
        }
        if Rc::strong_count(&self.0) == 1 {
            return Poll::Ready(Err(Unanswered));
        }
        self.0.reader.set(Some(context.waker().clone()));
        Poll::Pending
    }
}
