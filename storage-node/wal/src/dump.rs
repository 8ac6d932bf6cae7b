//! Shows a log directory to people: every file, every record, and all damage. Never writes, takes no lock, and
//! continues where opening would refuse.
//!
//! A process may write to the log meanwhile. So damage is read a second time, and a file that was reused is not
//! damage.

mod recreated;

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::Path;

use ursula_common::GroupId;

use crate::index;
use crate::io::Io;
use crate::open::is_complete;
use crate::record::{Header, Kind};
use crate::scan::{self, Item, Scan};
use crate::segment::{self, HeaderBlock, Name, SegmentId};
pub use recreated::Recreated;

/// One line of a dump.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Line {
    /// A segment; its records follow.
    Segment {
        /// Its id.
        id: SegmentId,
        /// The writer that wrote it.
        writer: u32,
        /// The previous segment of the same writer; 0 for none.
        previous: SegmentId,
        /// The identity of the log.
        identity: u64,
        /// Its size.
        size: u32,
    },
    /// A record.
    Record {
        /// Its position.
        at: u32,
        /// Its header.
        says: RecordInfo,
        /// Size of its payload.
        len: u32,
        /// Start of its batch: everything before it was synced first.
        batch: u32,
    },
    /// A position that was written, and is damaged now.
    Damaged {
        /// The position.
        at: u32,
        /// The header of the record, if it is whole.
        said: Option<RecordInfo>,
    },
    /// A segment that is shorter than expected, and not sealed.
    CutOff {
        /// Size of the file.
        len: u32,
        /// The expected size.
        size: u32,
    },
    /// The end of a segment.
    End {
        /// The position after the last record.
        at: u32,
        /// The segment was sealed, by its writer or by the next process.
        sealed: bool,
    },
    /// A file of the index of a segment.
    Index {
        /// Its name.
        name: String,
        /// Number of streams in it, or what is wrong with it.
        rows: Result<u32, String>,
    },
    /// Any other file.
    File {
        /// Its name.
        name: String,
        /// What it is, or what is wrong with it.
        what: String,
        /// The log cannot be opened with this file.
        is_wrong: bool,
    },
}

/// The header fields of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordInfo {
    /// The kind of the record.
    pub kind: &'static str,
    /// Its group, if it belongs to one.
    pub group: Option<GroupId>,
    /// The index of an entry, the offset of a slice, the first index that a truncation discards, the last entry
    /// that a purge discards, or the first entry of a state.
    pub index: u64,
    /// The stream of a slice, or the index after the last entry of a state.
    pub extra: u64,
}

/// Visits the lines of the dump of a directory.
pub fn dump(io: &dyn Io, dir: &Path, visit: &mut dyn FnMut(&Line)) -> io::Result<()> {
    let mut names = io.list(dir)?;
    names.sort_unstable();
    let mut headers = BTreeMap::new();
    for name in &names {
        if let Name::Segment(id) = Name::parse(name) {
            let found = io.open(&dir.join(name)).and_then(|file| scan::read_header(&*file));
            headers.insert(id, found);
        }
    }
    let whole = |(id, found): (&SegmentId, &io::Result<Option<HeaderBlock>>)| match found {
        Ok(Some(HeaderBlock::Header(header))) => Some((*id, *header)),
        _ => None,
    };
    let known: BTreeMap<SegmentId, segment::Header> = headers.iter().filter_map(whole).collect();
    for name in names {
        let file = |what: &str| Line::File { name: name.clone(), what: what.to_owned(), is_wrong: false };
        let wrong = |what: String| Line::File { name: name.clone(), what, is_wrong: true };
        match Name::parse(&name) {
            Name::Segment(id) => match &headers[&id] {
                Ok(Some(HeaderBlock::Header(header))) if header.id != id => {
                    visit(&wrong(format!("holds segment {}: give it back the name it had", header.id)));
                }
                Ok(Some(HeaderBlock::Header(header))) => {
                    match show(io, dir, header, is_complete(&known, header), visit) {
                        Ok(()) => {}
                        Err(error) if is_gone(&error) => visit(&file(REMOVED)),
                        Err(error) => visit(&wrong(format!("cannot be read: {error}"))),
                    }
                }
                Ok(Some(HeaderBlock::Blank)) => visit(&file("an empty segment")),
                Ok(Some(HeaderBlock::Foreign)) => visit(&wrong("not a segment of a log of this server".to_owned())),
                Ok(Some(HeaderBlock::Newer(version))) => {
                    visit(&wrong(format!("a segment of the format {version}, which this release does not know")));
                }
                Ok(Some(HeaderBlock::Damaged)) => visit(&wrong("a segment with a damaged header".to_owned())),
                Ok(None) => visit(&wrong("a segment that was cut off within its header".to_owned())),
                Err(error) if is_gone(error) => visit(&file(REMOVED)),
                Err(error) => visit(&wrong(format!("cannot be read: {error}"))),
            },
            Name::Index(segment, _) => match index::check(io, &dir.join(&name), segment) {
                Err(error) if is_gone(&error) => visit(&file(REMOVED)),
                rows => visit(&Line::Index { name, rows: rows.map_err(|error| error.to_string()) }),
            },
            Name::Summary(segment) => visit(&file(&format!("the summary of segment {segment}"))),
            Name::Spare(_) => visit(&file("a spare file")),
            Name::Unfinished => visit(&file("an unfinished file")),
            Name::Foreign => visit(&wrong("has a name like a file of the log, but is none".to_owned())),
            Name::Other => visit(&file("not a file of the log")),
        }
    }
    Ok(())
}

const REMOVED: &str = "was removed during the dump";

fn is_gone(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound
}

/// Visits the records of a segment.
fn show(
    io: &dyn Io,
    dir: &Path,
    header: &segment::Header,
    complete: bool,
    visit: &mut dyn FnMut(&Line),
) -> io::Result<()> {
    let segment::Header { id, writer, previous, identity, size, .. } = *header;
    let file = io.open(&dir.join(segment::file_name(id)))?;
    visit(&Line::Segment { id, writer, previous, identity, size });
    let len = file.len()?.min(size.into()) as u32;
    let scan = || Scan::new(&*file, header, len, complete);
    let is_another = || Ok::<_, io::Error>(scan::read_header(&*file)? != Some(HeaderBlock::Header(*header)));
    let mut from = segment::HEADER_BYTES;
    loop {
        // A place that is whole at the second look: the record was being written.
        let (mut again, mut gone) = (None, false);
        let mut failed = Ok(());
        let end = scan().run_from(from, &mut |item| {
            let at = match item {
                Item::Record { at, .. } | Item::BadPayload { at, .. } | Item::Lost { at } => at,
            };
            if again.is_some() || gone || failed.is_err() {
                return;
            }
            if !matches!(item, Item::Record { .. }) {
                match is_another().and_then(|gone| Ok((gone, scan().is_whole(at)?))) {
                    Ok((false, false)) => {}
                    Ok((true, _)) => return gone = true,
                    Ok((false, true)) => return again = Some(at),
                    Err(error) => return failed = Err(error),
                }
            }
            visit(&match item {
                Item::Record { at, header, .. } => {
                    Line::Record { at, says: RecordInfo::of(&header), len: header.len, batch: header.batch }
                }
                Item::BadPayload { at, header } => Line::Damaged { at, said: Some(RecordInfo::of(&header)) },
                Item::Lost { at } => Line::Damaged { at, said: None },
            });
        })?;
        failed?;
        match again {
            Some(at) => from = at,
            None if gone || is_another()? => {
                visit(&Line::File { name: segment::file_name(id), what: REMOVED.to_owned(), is_wrong: false });
                return Ok(());
            }
            None => {
                if end.is_cut_off(len, size) {
                    visit(&Line::CutOff { len, size });
                }
                visit(&Line::End { at: end.at, sealed: end.sealed });
                return Ok(());
            }
        }
    }
}

impl RecordInfo {
    fn of(header: &Header) -> RecordInfo {
        let (kind, of_group) = match header.kind {
            Kind::Entry => ("entry", true),
            Kind::Vote => ("vote", true),
            Kind::Committed => ("committed", true),
            Kind::Purged => ("purged", true),
            Kind::Truncate => ("truncate", true),
            Kind::Slice => ("slice", true),
            Kind::Forget => ("forget", true),
            Kind::State => ("state", true),
            Kind::SyncProof => ("mark", false),
            Kind::Seal => ("seal", false),
        };
        RecordInfo { kind, group: of_group.then_some(header.group), index: header.index, extra: header.extra }
    }
}

impl fmt::Display for RecordInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RecordInfo { kind, group, index, extra } = *self;
        let Some(group) = group else { return f.write_str(kind) };
        match kind {
            "entry" => write!(f, "group {group} entry {index}"),
            "slice" => write!(f, "group {group} slice of stream {extra} at {index}"),
            "truncate" => write!(f, "group {group} entries from {index} on are void"),
            "purged" => write!(f, "group {group} entries up to {index} are purged"),
            "state" => write!(f, "group {group} has entries {index}..{extra}"),
            _ => write!(f, "group {group} {kind}"),
        }
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Line::Segment { id, writer, previous, identity, size } => {
                write!(f, "{id}.log: {size} bytes by writer {writer}, after {previous}, identity {identity:016x}")
            }
            Line::Record { at, says, len, batch } => write!(f, "{at:>10} {says}, {len} bytes, batch at {batch}"),
            Line::Damaged { at, said: Some(said) } => write!(f, "{at:>10} DAMAGED: {said}"),
            Line::Damaged { at, said: None } => write!(f, "{at:>10} DAMAGED"),
            Line::CutOff { len, size } => write!(f, "{len:>10} CUT OFF: the file should have {size} bytes"),
            Line::End { at, sealed: true } => write!(f, "{at:>10} end"),
            Line::End { at, sealed: false } => write!(f, "{at:>10} end, not sealed"),
            Line::Index { name, rows: Ok(rows) } => write!(f, "{name}: {rows} streams"),
            Line::Index { name, rows: Err(error) } => write!(f, "{name}: WRONG: {error}"),
            Line::File { name, what, is_wrong: true } => write!(f, "{name}: WRONG: {what}"),
            Line::File { name, what, is_wrong: false } => write!(f, "{name}: {what}"),
        }
    }
}
