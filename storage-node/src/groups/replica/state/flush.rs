//! Changes the tables of a state while it goes on: writes its changed streams as a new table, and takes the results of merges.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use ursula_stream_core::State;

use super::GroupState;
use crate::disk::tables::{Merged, Tables};

impl GroupState {
    /// Copies the state at once. The future flushes the copy and returns it, and whether the state has taken the new table. It has not if
    /// another flush came first.
    pub(crate) fn flush(this: &Rc<RefCell<Self>>) -> impl Future<Output = io::Result<(State, bool)>> + use<> {
        let (this, state) = (this.clone(), this.borrow());
        let (copy, twin, background) = (state.streams.clone(), state.twin.clone(), state.background());
        let write = move || {
            let table = Tables::of(&copy).write(copy.changes()?)?;
            let mut flushed = copy.clone();
            flushed.settle(&copy, Arc::new(Tables::of(&copy).pushed(table.clone())));
            if let Some(twin) = twin {
                let all = flushed.read(|state| state.encode())?;
                let expected = twin.read(|state| state.encode())?;
                assert!(all == expected, "invariant: tables have all streams as they are");
            }
            Ok((copy, flushed, table))
        };
        async move {
            let (copy, flushed, table) = background.write(write).await?;
            let is_taken = GroupState::change_tables(&this, |state| {
                let tables = state.streams.has_tables_of(&copy).then(|| Arc::new(state.tables().pushed(table)))?;
                let evicted = state.streams.settle(&copy, tables);
                state.discard(evicted);
                Some(())
            });
            let is_taken = is_taken.await.is_some();
            background.shared.runtime.discard(copy);
            Ok((flushed, is_taken))
        }
    }

    /// Takes the result of a merge. Returns `false` if the state no longer has the merged tables.
    pub(crate) async fn take_merged(this: &RefCell<Self>, merged: &Merged) -> bool {
        let replace = |state: &mut GroupState| {
            state.tables().merged(merged).map(|tables| state.streams.replace_tables(Arc::new(tables)))
        };
        GroupState::change_tables(this, replace).await.is_some()
    }

    /// Empties the cache of streams, which may have erased names.
    pub(crate) async fn drop_cache(this: &RefCell<Self>) {
        let drop_cache = |state: &mut GroupState| {
            let evicted = state.streams.drop_cache();
            state.discard(evicted);
        };
        GroupState::change_tables(this, drop_cache).await;
    }

    async fn change_tables<T>(this: &RefCell<Self>, change: impl FnOnce(&mut GroupState) -> T) -> T {
        let deciding = this.borrow().deciding.clone();
        let _deciding = deciding.lock().await;
        change(&mut this.borrow_mut())
    }
}
