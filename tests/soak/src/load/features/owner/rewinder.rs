//! Rewinders own streams that only the snapshots of their folds trim, and forks of those. Such a stream has a complete state at every
//! stored position, so a rewinder reads states between the beginning and the tail. Other owners soon trim their streams by hand.

use std::sync::Arc;

use rand::RngExt as _;

use super::super::round::{Round, pause};
use super::{JOB, Owner, PAUSE_MS, STEPS_MAX, TEMPLATE};
use crate::model::Wanted;
use crate::violation::Violation;

/// A rewinder takes one step for this many of another owner.
const SLOWER: usize = 4;

impl Round {
    pub(in super::super) async fn rewind(self: Arc<Self>, index: usize) -> Result<(), Violation> {
        let mut owner = Owner::new(&self, index);
        owner.create(TEMPLATE).await?;
        owner.append(TEMPLATE, 3).await?;
        owner.create(JOB).await?;

        for _ in 0..STEPS_MAX / SLOWER {
            if self.shared.stops() {
                break;
            }
            let place = if owner.random.random() { TEMPLATE } else { JOB };
            owner.rewind(place).await.map_err(|violation| violation.seen(owner.name(place)))?;
            owner.client.turn();
            pause(&mut owner.random, SLOWER as u64 * PAUSE_MS).await;
        }
        Ok(())
    }
}

impl Owner {
    async fn rewind(&mut self, place: usize) -> Result<(), Violation> {
        if place == JOB && self.random.random_ratio(1, 3) {
            self.delete(JOB).await?;
            self.create(JOB).await?;
        } else {
            self.append(place, 1).await?;
        }

        let (id, name) = (self.current(place).id, self.name(place));
        let earliest = self.round.read_beginning(&mut self.client, id).await?;
        let position = {
            let stream = &self.round.models().history.streams[id];
            stream.position(self.random.random_range(earliest..=stream.len()))
        };
        let accepts_partial = self.random.random();
        self.round.read_state(&mut self.client, &name, Wanted::At(position), accepts_partial).await.map(drop)
    }
}
