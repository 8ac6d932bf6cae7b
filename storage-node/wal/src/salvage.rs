//! Reads around unreadable sectors, so that they cost only the records in them. Checks no checksum.

use std::io;
use std::ops::Range;

use crate::io::{File, is_unreadable};

/// The system reads files in pages, so a bad sector makes this much unreadable.
const PAGE_BYTES: u32 = 4096;

/// Fills `buf` from position `at`, with zeros for the unreadable parts. Returns their positions in the file, in order.
pub(crate) fn read(file: &dyn File, buf: &mut [u8], at: u32) -> io::Result<Vec<Range<u32>>> {
    let mut holes = Vec::new();
    if is_read(file, buf, at)? {
        return Ok(holes);
    }
    let end = at + buf.len() as u32;
    let mut from = at;
    while from < end {
        let to = (from + 1).next_multiple_of(PAGE_BYTES).min(end);
        let page = &mut buf[(from - at) as usize..(to - at) as usize];
        if !is_read(file, page, from)? {
            page.fill(0);
            holes.push(from..to);
        }
        from = to;
    }
    Ok(holes)
}

fn is_read(file: &dyn File, buf: &mut [u8], at: u32) -> io::Result<bool> {
    match file.read_at(buf, at.into()) {
        Err(error) if is_unreadable(&error) => Ok(false),
        read => read.map(|()| true),
    }
}
