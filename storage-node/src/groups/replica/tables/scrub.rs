//! Verifies the tables of a replica in the background. [`Background`] decides which errors are damage, and reports it.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::warn;
use ursula_common::GroupId;

use crate::disk::data_dir::{DataDir, ScrubPosition, Scrubbed};
use crate::disk::tables::Table;
use crate::groups::replica::Group;
use crate::groups::replica::background::Background;

/// The shortest pause, whatever the rate is.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// A restart repeats the reads of about this time.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);

struct Scrub {
    group: GroupId,
    dir: DataDir,
    background: Background,
    /// After each read.
    pause: Duration,
    saved_at: Instant,
    /// The tables whose failure is in the log.
    logged: BTreeSet<u64>,
}

impl Group {
    /// Verifies the files of tables again and again. `bytes_per_second` is not 0.
    pub(crate) async fn scrub_tables(self: Rc<Self>, bytes_per_second: u64) {
        let Some(dir) = self.dir.clone() else { return };
        let background = self.state.borrow().background();
        let read_bytes = background.shared.sizes.section_bytes as u64;
        let pause = Duration::from_millis(read_bytes * 1000 / bytes_per_second).max(PAUSE_MIN);
        let mut scrub =
            Scrub { group: self.id, dir, background, pause, saved_at: Instant::now(), logged: BTreeSet::new() };
        let mut from = scrub.resume(&self.table_files()).await;
        loop {
            sleep(pause).await;
            // A pass has a fixed list, so that it ends although tables are added.
            let tables = self.table_files();
            scrub.logged.retain(|file| tables.contains_key(file));
            for (&file, table) in tables.range(from.file..) {
                let at = if file == from.file { from.at } else { 0 };
                scrub.verify(table, ScrubPosition { file, at }).await;
            }
            from = ScrubPosition::default();
        }
    }

    /// The tables by the numbers of their files. A merge reads its tables anyway, so the scrub need not keep them.
    fn table_files(&self) -> BTreeMap<u64, Weak<Table>> {
        self.all_tables().iter().filter_map(|table| Some((table.number()?, Arc::downgrade(table)))).collect()
    }
}

impl Scrub {
    /// Where the last process stopped. The position may be of an earlier replica, so a failure there is no damage.
    async fn resume(&self, tables: &BTreeMap<u64, Weak<Table>>) -> ScrubPosition {
        let saved = self.dir.scrub_position(Scrubbed::Tables(self.group)).await;
        if let Some(table) = tables.get(&saved.file).and_then(Weak::upgrade)
            && self.dir.blocking(move || table.verified(saved.at, 0)).await.is_ok()
        {
            return saved;
        }
        ScrubPosition { at: 0, ..saved }
    }

    /// Reads the rest of a table. After an error it continues with the next part.
    async fn verify(&mut self, table: &Weak<Table>, mut position: ScrubPosition) {
        while let Some(table) = table.upgrade().filter(|table| position.at < table.bytes()) {
            let ScrubPosition { file, at } = position;
            let part_end = table.part_end(at);
            let bytes_max = self.background.shared.sizes.section_bytes;
            match self.background.read(move || Ok(table.verified(at, bytes_max)?.len() as u64)).await {
                Ok(bytes) => {
                    self.background.shared.count(|metrics| &metrics.scrubbed_bytes, bytes);
                    position.at += bytes;
                }
                Err(error) => {
                    if self.logged.insert(file) {
                        warn!(group = %self.group, %error, "the scrub cannot verify a part of a table");
                    }
                    position.at = part_end;
                }
            }
            if self.saved_at.elapsed() >= SAVE_INTERVAL {
                self.dir.save_scrub_position(Scrubbed::Tables(self.group), position).await;
                self.saved_at = Instant::now();
            }
            sleep(self.pause).await;
        }
    }
}
