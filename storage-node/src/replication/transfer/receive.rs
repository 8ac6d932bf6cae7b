//! Receives a snapshot: into a file until it is complete, then into the log of this node.

use std::io;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use ursula_common::{GroupId, Millis, Offset, Record, StreamId};
use ursula_wal::File;

use super::{SnapshotData, kind};
use crate::disk::data_dir::{DataDir, TemporaryFile};
use crate::disk::record_index::{GroupIndex, RecordIndex};
use crate::disk::sections::Assembler;
use crate::disk::tables::{TableOutput, Tables};

/// Bytes of the file that are read at a time.
const READ_BYTES: u64 = 1 << 20;

/// The file for a snapshot until it is complete. Dropping it deletes the file.
pub(crate) struct IncomingFile {
    file: TemporaryFile,
    len: u64,
}

impl IncomingFile {
    /// # Errors
    /// If the file cannot be created.
    pub(crate) fn create(dir: &DataDir, group: GroupId) -> io::Result<IncomingFile> {
        Ok(IncomingFile { file: dir.temporary_file(group)?, len: 0 })
    }

    /// Appends the next bytes.
    ///
    /// # Errors
    /// If the disk fails.
    pub(crate) async fn write(&mut self, chunk: Bytes) -> io::Result<()> {
        let (file, at) = (self.file.file(), self.len);
        self.len += chunk.len() as u64;
        self.file.runtime().blocking(move || file.write_at(&chunk, at)).await
    }

    /// The complete snapshot.
    pub(crate) fn finish(self) -> SnapshotData {
        SnapshotData::Received(ReceivedFile { file: self.file, at: 0, len: self.len })
    }
}

/// Reads the complete file, and deletes it when dropped.
pub(crate) struct ReceivedFile {
    file: TemporaryFile,
    at: u64,
    len: u64,
}

impl ReceivedFile {
    pub(super) async fn next(&mut self) -> io::Result<Option<Bytes>> {
        let wanted = (self.len - self.at).min(READ_BYTES);
        if wanted == 0 {
            return Ok(None);
        }
        let (file, at): (Arc<dyn File>, u64) = (self.file.file(), self.at);
        self.at += wanted;
        let read = move || {
            let mut bytes = vec![0; wanted as usize];
            file.read_at(&mut bytes, at)?;
            Ok(Some(bytes.into()))
        };
        self.file.runtime().blocking(read).await
    }
}

/// A snapshot that is on the disk of this node.
pub(crate) struct Installed {
    pub(crate) state: Bytes,
    /// Its tables, unless `state` has all streams.
    pub(crate) tables: Option<Tables>,
    /// The positions of the stream bytes in the log. The bytes are kept only while this exists.
    pub(crate) arrived: RecordIndex,
}

/// Copies a snapshot into the log of `record_index`, and into the store of `empty`.
///
/// # Errors
/// If the snapshot is damaged or incomplete, or the disk has failed.
pub(crate) async fn install(
    group: GroupId,
    record_index: &RecordIndex,
    empty: &Tables,
    mut snapshot: SnapshotData,
) -> io::Result<Installed> {
    // No stream refers to the bytes before all have arrived.
    let (arrived, journal) = (record_index.staging(), record_index.journal());
    arrived.restore(group, Some(GroupIndex::new(empty.clone())));
    let (mut sections, mut state): (_, Vec<Bytes>) = (Assembler::default(), Vec::new());
    let (mut tables, mut table): (Option<Tables>, Option<TableOutput>) = (None, None);
    while let Some(chunk) = snapshot.next().await? {
        sections.push(&chunk);
        while let Some((kind, mut body)) = sections.next()? {
            match kind {
                kind::STATE => state.push(body),
                kind::HEAD => {
                    tables = Some(empty.clone());
                    state.push(body);
                }
                kind::TABLE => {
                    let mut output = table.take().unwrap_or_else(|| TableOutput::new(empty.store().clone()));
                    table = Some(journal.blocking(move || output.put(&body).map(|()| output)).await?);
                }
                kind::TABLE_END => {
                    let ended = tables.as_mut().zip(table.take()).zip(body.try_get_u64_le().ok());
                    let ((tables, output), root_at) = ended.ok_or_else(|| invalid("a table has no content"))?;
                    *tables = tables.pushed(Some(journal.blocking(move || output.finish(root_at)).await?));
                }
                kind::TIMED_RECORDS => add(&arrived, group, body)?,
                kind::END if table.is_none() => {
                    journal.sync().await?;
                    return Ok(Installed { state: ursula_common::pieces::join(&state), tables, arrived });
                }
                _ => return Err(invalid("a section has an unknown kind")),
            }
        }
        // Bounds the bytes that wait for the disk and the records without an index.
        journal.sync().await?;
        while arrived.index_oldest(|segment| journal.dir().is_complete(segment)).await? {}
    }
    Err(invalid("it is truncated"))
}

/// Adds the records of a section.
fn add(arrived: &RecordIndex, group: GroupId, mut body: Bytes) -> io::Result<()> {
    if body.len() < 16 {
        return Err(invalid("a section is too short"));
    }
    let (stream, start) = (StreamId(body.get_u64_le()), Offset(body.get_u64_le()));
    let mut records = Vec::new();
    while !body.is_empty() {
        if body.len() < 12 {
            return Err(invalid("a record has no length"));
        }
        let time = Millis(body.get_u64_le());
        let len = body.get_u32_le() as usize;
        if len == 0 || body.len() < len {
            return Err(invalid("the length of a record is wrong"));
        }
        records.push(Record { time, data: body.split_to(len) });
    }
    arrived.copy(group, stream, start, &records);
    Ok(())
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("a snapshot of another node cannot be used: {what}"))
}
