//! The metrics of what buckets store. A scrape gets the last figures and starts a survey for the next one. So no scrape waits
//! for storage nodes, and a gateway that is not scraped asks them nothing.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use ursula_common::limits::LIST_ITEMS_MAX;
use ursula_common::metrics::Registry;
use ursula_common::task::spawn;
use ursula_common::verb::BucketUsage;
use ursula_common::{BucketName, Error};
use ursula_protocol::BucketsParts;

use crate::cluster::Cluster;
use crate::metrics::transient::{OTHERS, StoredSeries};

/// The buckets with series of their own.
const NAMED_MAX: usize = 20;
/// The least pause between two surveys.
const SURVEY_PAUSE: Duration = Duration::from_secs(5);

/// The largest buckets. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct StoredBytes(Arc<Mutex<Surveys>>);

#[derive(Default)]
struct Surveys {
    /// `None` if the last one has failed.
    last: Option<Largest>,
    ended: Option<Instant>,
    is_running: bool,
}

#[derive(Default)]
struct Largest {
    named: Vec<(BucketName, BucketUsage)>,
    others: BucketUsage,
}

impl StoredBytes {
    /// Sets the series.
    pub(crate) fn report(&self, cluster: &Cluster, transient: &Registry) {
        let mut surveys = self.0.lock();

        if let Some(Largest { named, others }) = &surveys.last {
            let named = named.iter().map(|(bucket, usage)| (bucket.as_str(), usage));
            for (bucket, usage) in named.chain([(OTHERS, others)]) {
                let series = StoredSeries::register(transient, bucket);
                series.streams.set(usage.streams as f64);
                series.bytes.set(usage.bytes as f64);
            }
        }

        if !surveys.is_running && surveys.ended.is_none_or(|ended| ended.elapsed() >= SURVEY_PAUSE) {
            surveys.is_running = true;
            spawn(self.clone().renew(cluster.clone()));
        }
    }

    async fn renew(self, cluster: Cluster) {
        let last = survey(&cluster).await.ok();
        *self.0.lock() = Surveys { last, ended: Some(Instant::now()), is_running: false };
    }
}

async fn survey(cluster: &Cluster) -> Result<Largest, Error> {
    let mut largest = Largest::default();
    let mut page =
        BucketsParts { prefix: String::new(), after: String::new(), limit: LIST_ITEMS_MAX, with_usage: true };

    loop {
        let (buckets, has_more) = cluster.list_buckets(&page, &[]).await?;
        let names = Vec::from_iter(buckets.into_iter().map(|(name, _)| name));

        largest.named.extend(cluster.usage(&names).await?);
        largest.named.sort_by_key(|(_, usage)| Reverse((usage.bytes, usage.streams)));
        for (_, usage) in largest.named.drain(NAMED_MAX.min(largest.named.len())..) {
            largest.others += usage;
        }

        match names.last() {
            Some(last) if has_more => page.after = last.to_string(),
            Some(_) | None => return Ok(largest),
        }
    }
}
