//! Collections in temporary files, for what grows with the number of streams. All of them block.

pub(crate) mod scratch;
pub(crate) mod spool;
pub(crate) mod stream_map;
