//! A bounded queue.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::{Rc, Weak};
use std::task::Poll;

use openraft::OptionalSend;
use openraft::async_runtime::mpsc;

use super::Waiters;

/// The type of bounded queues for openraft.
#[derive(Debug)]
pub(crate) struct Mpsc;

#[derive(Debug)]
struct Queue<T> {
    messages: RefCell<VecDeque<T>>,
    capacity: usize,
    reader: Waiters,
    writers: Waiters,
}

#[derive(Debug)]
pub(crate) struct Sender<T>(Rc<Writer<T>>);

#[derive(Debug)]
pub(crate) struct WeakSender<T>(Weak<Writer<T>>);

/// Dropped with the last sender.
#[derive(Debug)]
struct Writer<T>(Rc<Queue<T>>);

#[derive(Debug)]
pub(crate) struct Receiver<T>(Rc<Queue<T>>);

impl mpsc::Mpsc for Mpsc {
    type Sender<T: OptionalSend> = Sender<T>;
    type Receiver<T: OptionalSend> = Receiver<T>;
    type WeakSender<T: OptionalSend> = WeakSender<T>;

    fn channel<T: OptionalSend>(capacity: usize) -> (Sender<T>, Receiver<T>) {
        let (messages, reader, writers) = Default::default();
        let queue = Rc::new(Queue { messages, capacity, reader, writers });
        (Sender(Rc::new(Writer(queue.clone()))), Receiver(queue))
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Sender(self.0.clone())
    }
}

impl<T> Drop for Writer<T> {
    fn drop(&mut self) {
        self.0.reader.close();
    }
}

impl<T> Clone for WeakSender<T> {
    fn clone(&self) -> Self {
        WeakSender(self.0.clone())
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.0.writers.close();
        // Dropping the messages fails the replies that their senders wait for.
        drop(self.0.messages.take());
    }
}

impl<T> mpsc::MpscSender<Mpsc, T> for Sender<T> {
    async fn send(&self, message: T) -> Result<(), mpsc::SendError<T>> {
        let queue = &self.0.0;
        poll_fn(|context| {
            if !queue.writers.is_closed() && queue.messages.borrow().len() >= queue.capacity {
                queue.writers.add(context);
                return Poll::Pending;
            }
            Poll::Ready(())
        })
        .await;
        if queue.writers.is_closed() {
            return Err(mpsc::SendError(message));
        }
        queue.messages.borrow_mut().push_back(message);
        queue.reader.wake();
        Ok(())
    }

    fn downgrade(&self) -> WeakSender<T> {
        WeakSender(Rc::downgrade(&self.0))
    }
}

impl<T> mpsc::MpscWeakSender<Mpsc, T> for WeakSender<T> {
    fn upgrade(&self) -> Option<Sender<T>> {
        self.0.upgrade().map(Sender)
    }
}

impl<T> mpsc::MpscReceiver<T> for Receiver<T> {
    async fn recv(&mut self) -> Option<T> {
        poll_fn(|context| match self.try_recv() {
            Ok(message) => Poll::Ready(Some(message)),
            Err(mpsc::TryRecvError::Disconnected) => Poll::Ready(None),
            Err(mpsc::TryRecvError::Empty) => {
                self.0.reader.add(context);
                Poll::Pending
            }
        })
        .await
    }

    fn try_recv(&mut self) -> Result<T, mpsc::TryRecvError> {
        let message = self.0.messages.borrow_mut().pop_front();
        match message {
            Some(message) => {
                self.0.writers.wake();
                Ok(message)
            }
            None if self.0.reader.is_closed() => Err(mpsc::TryRecvError::Disconnected),
            None => Err(mpsc::TryRecvError::Empty),
        }
    }
}
