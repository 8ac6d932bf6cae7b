//! Fetches the objects of a backup ahead of their copy, and gives their intact blocks as they are stored. Must not report
//! damage: the copy finds out whether a stream needs what is missing.

use std::collections::VecDeque;
use std::sync::Arc;

use tokio::task::JoinHandle;
use ursula_cold::history::Object;
use ursula_cold::store::{Store, StoreError};
use ursula_common::task::spawn;
use ursula_storage_node::offline::{Blocks, StoredBlock};

use crate::store::REQUESTS_MAX;

type Read = JoinHandle<Result<Fetched, StoreError>>;

/// What the store has of an object.
pub(crate) struct Fetched {
    /// Its intact blocks, in the order of streams and offsets.
    pub(crate) blocks: Vec<StoredBlock>,
    pub(crate) condition: Condition,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Condition {
    Whole,
    Damaged,
    Missing,
}

/// Objects in a given order.
pub(crate) struct Fetcher {
    store: Arc<dyn Store>,
    waiting: VecDeque<Object>,
    in_flight: VecDeque<(Object, Read)>,
    in_flight_bytes: u64,
    /// A larger object is fetched alone.
    in_flight_bytes_max: u64,
}

impl Fetcher {
    pub(crate) fn new(store: Arc<dyn Store>, objects: Vec<Object>, in_flight_bytes_max: u64) -> Fetcher {
        Fetcher { store, waiting: objects.into(), in_flight: VecDeque::new(), in_flight_bytes: 0, in_flight_bytes_max }
    }

    /// The next object.
    pub(crate) async fn next(&mut self) -> Result<Option<(Object, Fetched)>, StoreError> {
        self.begin_reads();

        let Some((object, read)) = self.in_flight.pop_front() else { return Ok(None) };
        let fetched = read.await.map_err(|error| StoreError::Unavailable(error.to_string()))??;
        self.in_flight_bytes -= object.bytes;
        Ok(Some((object, fetched)))
    }

    fn begin_reads(&mut self) {
        while let Some(object) = self.waiting.front().copied().filter(|object| self.has_room_for(object)) {
            let store = self.store.clone();
            let read = spawn(async move { intact_blocks(&*store, &object).await });

            self.waiting.pop_front();
            self.in_flight.push_back((object, read));
            self.in_flight_bytes += object.bytes;
        }
    }

    fn has_room_for(&self, object: &Object) -> bool {
        let fits = self.in_flight_bytes + object.bytes <= self.in_flight_bytes_max;
        self.in_flight.is_empty() || (fits && self.in_flight.len() < REQUESTS_MAX)
    }
}

impl Drop for Fetcher {
    fn drop(&mut self) {
        self.in_flight.iter().for_each(|(_, read)| read.abort());
    }
}

/// Reads a damaged object twice, because the damage may have happened in transit.
async fn intact_blocks(store: &dyn Store, object: &Object) -> Result<Fetched, StoreError> {
    match read(store, object).await? {
        fetched @ Fetched { condition: Condition::Whole, .. } => Ok(fetched),
        _ => read(store, object).await,
    }
}

async fn read(store: &dyn Store, object: &Object) -> Result<Fetched, StoreError> {
    let id = object.head.id;
    let (blocks, condition) = match store.get(&id.name(), 0..object.bytes).await {
        Ok(body) => match Blocks::stored(id, body).await {
            (blocks, true) => (blocks, Condition::Whole),
            (blocks, false) => (blocks, Condition::Damaged),
        },
        Err(StoreError::NotFound(_)) => (Vec::new(), Condition::Missing),
        Err(error) if error.defective().is_some() => (Vec::new(), Condition::Damaged),
        Err(error) => return Err(error),
    };
    Ok(Fetched { blocks, condition })
}
