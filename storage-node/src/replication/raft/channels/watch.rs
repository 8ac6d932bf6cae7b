//! A value whose readers can wait for the next one.

use std::cell::{Cell, Ref, RefCell};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;

use openraft::async_runtime::watch;
use openraft::{OptionalSend, OptionalSync};

use super::Waiters;

/// The type of watch channels for openraft.
#[derive(Debug)]
pub(crate) struct Watch;

#[derive(Debug)]
struct Watched<T> {
    value: RefCell<T>,
    version: Cell<u64>,
    waiting: Waiters,
}

#[derive(Debug)]
pub(crate) struct Sender<T>(Rc<Watcher<T>>);

/// Dropped with the last sender.
#[derive(Debug)]
struct Watcher<T>(Rc<Watched<T>>);

#[derive(Debug)]
pub(crate) struct Receiver<T> {
    watched: Rc<Watched<T>>,
    seen: u64,
}

impl watch::Watch for Watch {
    type Sender<T: OptionalSend + OptionalSync> = Sender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = Receiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = Ref<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(init: T) -> (Sender<T>, Receiver<T>) {
        let (version, waiting) = Default::default();
        let watched = Rc::new(Watched { value: RefCell::new(init), version, waiting });
        (Sender(Rc::new(Watcher(watched.clone()))), Receiver { watched, seen: 0 })
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Sender(self.0.clone())
    }
}

impl<T> Drop for Watcher<T> {
    fn drop(&mut self) {
        self.0.waiting.close();
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Receiver { watched: self.watched.clone(), seen: self.seen }
    }
}

impl<T> watch::WatchSender<Watch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), watch::SendError<T>> {
        if Rc::strong_count(&self.0.0) == 1 {
            return Err(watch::SendError(value));
        }
        self.send_if_modified(|current| {
            *current = value;
            true
        });
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let Watched { value, version, waiting, .. } = &*self.0.0;
        let is_modified = modify(&mut value.borrow_mut());
        if is_modified {
            version.update(|version| version + 1);
            waiting.wake();
        }
        is_modified
    }

    fn borrow_watched(&self) -> Ref<'_, T> {
        self.0.0.value.borrow()
    }

    fn subscribe(&self) -> Receiver<T> {
        Receiver { watched: self.0.0.clone(), seen: self.0.0.version.get() }
    }
}

impl<T> watch::WatchReceiver<Watch, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), watch::RecvError> {
        let Receiver { watched, seen } = self;
        poll_fn(|context| {
            let version = watched.version.get();
            if *seen != version {
                *seen = version;
                return Poll::Ready(Ok(()));
            }
            if watched.waiting.is_closed() {
                return Poll::Ready(Err(watch::RecvError(())));
            }
            watched.waiting.add(context);
            Poll::Pending
        })
        .await
    }

    fn borrow_watched(&self) -> Ref<'_, T> {
        self.watched.value.borrow()
    }

    fn borrow_and_update(&mut self) -> Ref<'_, T> {
        self.seen = self.watched.version.get();
        self.watched.value.borrow()
    }
}
