//! Remembers how far each scrub has come, so that a restart continues its pass. A position is only a hint: the file has
//! no checksum and is never synced. Persisted: `docs/formats/directory.md` describes the bytes.

use tracing::debug;
use ursula_common::GroupId;

use super::{DataDir, files};

const FILE: &str = "scrub";
const SLOT_BYTES: u64 = 16;

/// What a scrub reads.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Scrubbed {
    Log,
    Tables(GroupId),
}

/// The next byte that a scrub reads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ScrubPosition {
    /// The number of a segment or table. A pass reads them in ascending order.
    pub(crate) file: u64,
    pub(crate) at: u64,
}

impl Scrubbed {
    fn slot_at(self) -> u64 {
        match self {
            Scrubbed::Log => 0,
            Scrubbed::Tables(group) => (u64::from(group.0) + 1) * SLOT_BYTES,
        }
    }
}

impl DataDir {
    /// The saved position, or the beginning if there is none.
    pub(crate) async fn scrub_position(&self, scrubbed: Scrubbed) -> ScrubPosition {
        let DataDir(inner) = self.clone();
        let read = move || {
            let mut slot = [[0; 8]; 2];
            inner.io.open(&inner.path.join(FILE))?.read_at(slot.as_flattened_mut(), scrubbed.slot_at())?;
            let [file, at] = slot.map(u64::from_le_bytes);
            Ok(ScrubPosition { file, at })
        };
        self.blocking(read).await.unwrap_or_default()
    }

    /// Saves a position. After a failure, the next process reads some bytes again.
    pub(crate) async fn save_scrub_position(&self, scrubbed: Scrubbed, position: ScrubPosition) {
        let DataDir(inner) = self.clone();
        let write = move || {
            let path = inner.path.join(FILE);
            let file = match files::open(&*inner.io, &path)? {
                Some(file) => file,
                None => inner.io.create(&path)?,
            };
            let slot = [position.file, position.at].map(u64::to_le_bytes);
            file.write_at(slot.as_flattened(), scrubbed.slot_at())
        };
        if let Err(error) = self.blocking(write).await {
            debug!(%error, "cannot save the position of the scrub");
        }
    }
}
