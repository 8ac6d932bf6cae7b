//! Encodes messages of `proto/raft.proto` for the disk, each with a version byte in front.

use std::io;

use bytes::{Buf, Bytes};
use prost::Message;

/// Persisted: the first byte of every stored message.
const VERSION: u8 = 1;

/// Encodes the version byte and the message.
pub(crate) fn encode(message: &impl Message) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(1 + message.encoded_len());
    bytes.push(VERSION);
    message.encode_raw(&mut bytes);
    bytes
}

/// Decodes a message; `what` names it in errors.
///
/// # Errors
/// If the bytes are damaged or from a later version.
pub(crate) fn decode<M: Message + Default>(what: &str, mut bytes: Bytes) -> io::Result<M> {
    match bytes.try_get_u8() {
        Ok(VERSION) => M::decode(bytes).map_err(|_| damaged(what)),
        Ok(other) => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("unknown format version {other} of a {what}: it was written by a later version"),
        )),
        Err(_) => Err(damaged(what)),
    }
}

pub(crate) fn damaged(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("a {what} is damaged, truncated or empty"))
}
