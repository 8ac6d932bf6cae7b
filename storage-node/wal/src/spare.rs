//! Spare files, which wait to become segments. They are prepared in advance, so that writes to a segment do not
//! change file system metadata. Knows no records.

use std::io;
use std::sync::Arc;

use crate::dir::Shared;
use crate::io::{File, PacedWriter};
use crate::segment::{self, SegmentId};

/// Number of zeros in one write.
const CHUNK_BYTES: usize = 1 << 20;

/// The spare files that are ready, by number.
#[derive(Debug, Default)]
pub(crate) struct Pool {
    pub(crate) ready: Vec<u64>,
    /// Number of spare files that are being made.
    making: u32,
    pub(crate) next: u64,
    /// The ready files that are known to have only zeros.
    blank: Vec<u64>,
    /// While this is not 0, removed segments do not become spare files.
    pub(crate) redactions: u32,
    /// See [`LogDir::reserve_for_upkeep`](crate::LogDir::reserve_for_upkeep).
    pub(crate) upkeep_bytes: u64,
    pub(crate) upkeep_used_bytes: u64,
}

impl Pool {
    /// An empty pool. Numbers up to `next` are in use.
    pub(crate) fn after(next: u64) -> Pool {
        Pool { next, ..Pool::default() }
    }

    fn take(&mut self) -> Option<u64> {
        let number = self.ready.pop()?;
        self.blank.retain(|other| *other != number);
        Some(number)
    }

    pub(crate) fn wants(&self, spares: u32) -> bool {
        (self.ready.len() as u64) + u64::from(self.making) < u64::from(spares)
    }
}

impl Shared {
    /// Makes a spare file if another one is wanted and the disk keeps enough free space. On a full disk it deletes
    /// one beyond the reserve instead, so that the checkpoints and merges which free space have room.
    pub(crate) fn prepare_spare(&self) -> io::Result<bool> {
        let size = u64::from(self.options.segment_bytes);
        let free_min = self.options.free_bytes_min.saturating_add(self.pool().upkeep_bytes);
        let needed =
            if self.pool().ready.len() < self.options.reserve as usize { size } else { size.saturating_add(free_min) };
        let free = self.io.free(&self.path)?;
        if free < free_min {
            self.delete_surplus_spare()?;
        }
        {
            let mut pool = self.pool();
            if !pool.wants(self.options.spares) || free < needed {
                return Ok(false);
            }
            pool.making += 1;
        }
        let made = self.make_spare();
        let mut pool = self.pool();
        pool.making -= 1;
        let number = made?;
        pool.ready.push(number);
        pool.blank.push(number);
        Ok(true)
    }

    fn delete_surplus_spare(&self) -> io::Result<()> {
        // A redaction must not overlook the file, which may have old records.
        let _turn = self.maintenance();
        let surplus = {
            let mut pool = self.pool();
            if pool.redactions == 0 && pool.ready.len() > self.options.reserve as usize { pool.take() } else { None }
        };
        let Some(number) = surplus else { return Ok(()) };
        self.io.remove(&self.path.join(segment::spare_name(number)))?;
        self.io.sync_dir(&self.path)
    }

    /// Overwrites the records that spare files have from their time as segments. In place, because the files are the reserve
    /// of a full disk.
    pub(crate) fn wipe_spares(&self) -> io::Result<()> {
        loop {
            let number = {
                let Pool { ready, blank, making, .. } = &mut *self.pool();
                let Some(place) = ready.iter().position(|number| !blank.contains(number)) else { return Ok(()) };
                *making += 1;
                ready.remove(place)
            };
            let wiped = self.io.open(&self.path.join(segment::spare_name(number))).and_then(|file| self.zero(file));
            let mut pool = self.pool();
            pool.making -= 1;
            pool.ready.push(number);
            wiped?;
            pool.blank.push(number);
        }
    }

    fn zero(&self, file: Arc<dyn File>) -> io::Result<()> {
        let (mut file, mut rest) = (PacedWriter::new(file), self.options.segment_bytes as usize);
        let zeros = vec![0; CHUNK_BYTES.min(rest)];
        while rest > 0 {
            let chunk = &zeros[..zeros.len().min(rest)];
            file.put(chunk)?;
            rest -= chunk.len();
        }
        file.finish().map(drop)
    }

    /// A file full of zeros that are on disk. If the space were only allocated, the file system would have to
    /// convert extents at each sync.
    fn make_spare(&self) -> io::Result<u64> {
        let number = self.next_spare();
        let path = self.path.join(segment::spare_name(number));
        let unfinished = self.path.join(format!("{}.new", segment::spare_name(number)));
        let made = self.io.create(&unfinished).and_then(|file| {
            self.zero(file)?;
            // The name becomes durable with that of the segment.
            self.io.rename(&unfinished, &path)
        });
        if let Err(error) = made {
            // The file may exist or not, under either name; nothing depends on it.
            let _ = self.io.remove(&unfinished);
            return Err(error);
        }
        Ok(number)
    }

    pub(crate) fn next_spare(&self) -> u64 {
        let mut pool = self.pool();
        pool.next += 1;
        pool.next
    }

    /// Creates the file of a new segment, with an empty header.
    pub(crate) fn begin_segment(&self, id: SegmentId) -> io::Result<Arc<dyn File>> {
        let ready = self.pool().take();
        let number = match ready {
            Some(number) => number,
            None => self.make_spare()?,
        };
        let path = self.path.join(segment::file_name(id));
        self.io.rename(&self.path.join(segment::spare_name(number)), &path)?;
        self.io.sync_dir(&self.path)?;
        self.io.open(&path)
    }
}

/// Clears the header of a file that was a segment, so that the file can become another one. Old records may
/// stay, because they are bound to the old segment.
pub(crate) fn clear_header(file: &dyn File) -> io::Result<()> {
    file.write_at(&[0; segment::HEADER_BYTES as usize], 0)?;
    file.sync_data()
}
