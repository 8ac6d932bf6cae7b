//! An object store that hangs or fails on request.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::watch;
use ursula_cold::store::{Answer, Listed, MemoryStore, Name, Put, Store, StoreError};
use ursula_common::clock::SystemClock;
use ursula_storage_node::{Formation, Node, NodeConfig, Platform};

use crate::world::{World, within};

/// How the test store treats packs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mood {
    Open,
    /// Writes hang.
    Slow,
    /// Every request fails at once.
    Away,
    /// Listings are stale: they show no object.
    Stale,
    /// Reads find no object.
    Lost,
}

/// A store in memory with a switchable [`Mood`].
pub(crate) struct Gate {
    inner: MemoryStore,
    mood: watch::Sender<Mood>,
}

impl Gate {
    pub(crate) fn new() -> Arc<Gate> {
        Arc::new(Gate { inner: MemoryStore::default(), mood: watch::channel(Mood::Open).0 })
    }

    /// Starts a node that uses this store.
    pub(crate) async fn start_node(self: &Arc<Gate>, config: NodeConfig) -> World {
        let platform = Platform { store: Some(self.clone()), ..Platform::system(Arc::new(SystemClock)) };
        World::around(within(Node::start_on(&config, Formation::Alone, platform)).await.expect("a node")).await
    }

    pub(crate) fn set(&self, mood: Mood) {
        self.mood.send_replace(mood);
    }

    fn ask<'a, T: Send + 'a>(&'a self, work: Answer<'a, T>) -> Answer<'a, T> {
        let is_away = *self.mood.borrow() == Mood::Away;
        let away = || Err(StoreError::Unavailable("the test says so".to_owned()));
        Box::pin(async move { if is_away { away() } else { work.await } })
    }
}

impl fmt::Debug for Gate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gate").finish_non_exhaustive()
    }
}

impl Store for Gate {
    fn put<'a>(&'a self, name: &'a Name, body: Bytes) -> Answer<'a, Put> {
        Box::pin(async move {
            let mut mood = self.mood.subscribe();
            drop(mood.wait_for(|mood| *mood != Mood::Slow).await);
            self.ask(self.inner.put(name, body)).await
        })
    }

    fn get<'a>(&'a self, name: &'a Name, range: Range<u64>) -> Answer<'a, Bytes> {
        if *self.mood.borrow() == Mood::Lost {
            return Box::pin(async { Err(StoreError::NotFound(name.clone())) });
        }
        self.ask(self.inner.get(name, range))
    }

    fn size<'a>(&'a self, name: &'a Name) -> Answer<'a, u64> {
        self.ask(self.inner.size(name))
    }

    fn delete<'a>(&'a self, name: &'a Name) -> Answer<'a, ()> {
        self.ask(self.inner.delete(name))
    }

    fn list<'a>(&'a self, folder: &'a Name, after: Option<&'a Name>) -> Answer<'a, Vec<Listed>> {
        if *self.mood.borrow() == Mood::Stale {
            return Box::pin(async { Ok(Vec::new()) });
        }
        self.ask(self.inner.list(folder, after))
    }
}
