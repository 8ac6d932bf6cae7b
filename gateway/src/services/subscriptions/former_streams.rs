//! Remembers the wake streams and dead-letter streams that subscriptions have left, so that erasures still reach them.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tracing::warn;
use ursula_common::{BucketName, Error, FeatureLevel};

use super::registry;
use super::store::Store;
use crate::cluster::Cluster;
use crate::services::register::{Record, Register};

/// Each erasure of the bucket reads these streams.
const STREAMS_MAX: usize = 1024;

#[derive(Default, Serialize, Deserialize)]
struct Stored {
    former_streams: BTreeSet<Arc<str>>,
}

/// Those of one bucket.
pub(super) struct FormerStreams<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) store: &'a Store,
    pub(super) bucket: &'a BucketName,
}

impl FormerStreams<'_> {
    /// Called before a subscription leaves streams. A failure must not prevent that, because a deletion can make room.
    pub(super) async fn add(&self, names: Vec<Arc<str>>) {
        if names.is_empty() || !self.cluster.has_level(FeatureLevel::FIFTH) {
            return;
        }

        let problem = match self.insert(&names).await {
            Ok(true) => return,
            Ok(false) => format!("the bucket has {STREAMS_MAX} such streams"),
            Err(error) => error.to_string(),
        };
        warn!(bucket = %self.bucket, problem, "erasures do not reach the streams that a subscription has left: erase them");
    }

    /// Forgets the streams that no longer exist. Returns the others, and whether there were such.
    pub(super) async fn prune(&self) -> Result<(BTreeSet<Arc<str>>, bool), Error> {
        let register = self.register()?;
        let names = match register.read().await {
            // No erasure could end otherwise. The register logs the loss.
            Err(Error::HistoryDamaged { until, .. }) => {
                register.start_again(until.at, &Stored::default()).await?;
                BTreeSet::new()
            }
            read => read?.map(|stored| stored.value.former_streams).unwrap_or_default(),
        };

        let gone = self.store.unused(self.bucket, names.clone()).await?;
        if gone.is_empty() {
            return Ok((names, false));
        }

        let remove = |stored: Option<Stored>| {
            let former_streams = &stored.unwrap_or_default().former_streams - &gone;
            Ok::<_, Error>((Stored { former_streams }, ()))
        };
        let (stored, ()) = register.update(remove).await?;
        Ok((stored.former_streams, true))
    }

    /// Returns whether there was room.
    async fn insert(&self, names: &[Arc<str>]) -> Result<bool, Error> {
        let (_, has_room) = self.register()?.update(|stored| Ok::<_, Error>(with(stored, names))).await?;
        if has_room {
            return Ok(true);
        }

        self.prune().await?;
        let (_, has_room) = self.register()?.update(|stored| Ok::<_, Error>(with(stored, names))).await?;
        Ok(has_room)
    }

    fn register(&self) -> Result<Register<Stored>, Error> {
        Ok(Register::new(registry::log(self.cluster, self.bucket)?, None))
    }
}

/// The value with more names, and whether it has room for them.
fn with(stored: Option<Stored>, names: &[Arc<str>]) -> (Stored, bool) {
    let before = stored.unwrap_or_default();
    let former_streams = BTreeSet::from_iter(before.former_streams.iter().chain(names).cloned());

    if former_streams.len() <= STREAMS_MAX { (Stored { former_streams }, true) } else { (before, false) }
}

impl Record for Stored {
    fn parse(message: &[u8]) -> Result<Option<Stored>, Error> {
        Ok(serde_json::from_slice(message).ok())
    }

    fn message(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("texts are valid in JSON")
    }
}
