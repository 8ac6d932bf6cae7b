//! The encoding of a batch of commands, which is one entry of the log; `proto/commands.proto` describes it.

#[allow(clippy::all, unreachable_pub)]
mod schema {
    include!(concat!(env!("OUT_DIR"), "/ursula.commands.v1.rs"));
}

use bytes::{Buf, Bytes};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use ursula_common::verb::{Op, TimerChange};
use ursula_common::{Millis, SessionId, wire};

use crate::{CodecError, Command, Origin};

/// Persisted: the first byte of every batch.
const VERSION: u8 = 1;

/// Field numbers: of a command in a batch, and of the op in a command.
const COMMAND_TAG: u32 = 1;
const OP_TAG: u32 = 3;
/// Upper limit for the size of the fields before the op.
const HEAD_BYTES: usize = 64;

/// A command to propose.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposed {
    /// The command.
    pub command: Command,
    /// Its op as [`wire::encode_op`] encodes it, if available: these bytes are copied instead of encoded again.
    pub encoded: Option<Bytes>,
}

impl From<Command> for Proposed {
    fn from(command: Command) -> Proposed {
        Proposed { command, encoded: None }
    }
}

/// Encodes commands as one entry of the log.
pub fn encode_batch(commands: &[Command]) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    for command in commands {
        put(&mut bytes, command, &wire::encode_op(&command.op));
    }
    bytes
}

/// Encodes commands as one entry of the log. Also returns the commands as [`decode_batch`] would: their bodies
/// are slices of the entry.
pub fn encode_proposed(proposed: Vec<Proposed>) -> (Bytes, Vec<Command>) {
    let op_bytes: usize = proposed.iter().flat_map(|proposed| &proposed.encoded).map(Bytes::len).sum();
    let mut bytes = Vec::with_capacity(op_bytes + HEAD_BYTES * (1 + proposed.len()));
    bytes.push(VERSION);

    let mut commands = Vec::with_capacity(proposed.len());
    let mut places = Vec::with_capacity(proposed.len());
    for Proposed { command, encoded } in proposed {
        let op = encoded.unwrap_or_else(|| wire::encode_op(&command.op).into());
        places.push((put(&mut bytes, &command, &op), op));
        commands.push(command);
    }

    let bytes = Bytes::from(bytes);
    for (command, (start, op)) in commands.iter_mut().zip(places) {
        let Some(body) = body(&mut command.op) else { continue };

        let inside = (body.as_ptr() as usize).checked_sub(op.as_ptr() as usize);
        match inside.filter(|inside| inside + body.len() <= op.len()) {
            Some(inside) => *body = bytes.slice(start + inside..start + inside + body.len()),
            None => {
                let op = wire::decode_op(bytes.slice(start..start + op.len()));
                command.op = op.expect("invariant: what was just encoded can be decoded");
            }
        }
    }
    (bytes, commands)
}

fn body(op: &mut Op) -> Option<&mut Bytes> {
    let body = match op {
        Op::Append(append) => &mut append.body,
        Op::Create(create) => &mut create.body,
        Op::ChangeTimer(op) => match &mut op.change {
            TimerChange::Set(timer) => &mut timer.body,
            TimerChange::Cancel(_) | TimerChange::Renew(_) => return None,
        },
        Op::FireTimer(fire) => &mut fire.body,
        _ => return None,
    };
    (!body.is_empty()).then_some(body)
}

/// Adds a command with its encoded op. Returns where the op begins.
fn put(bytes: &mut Vec<u8>, command: &Command, op: &[u8]) -> usize {
    let origin = |o: Origin| schema::Origin { session: o.session.0, seq: o.seq, acked: o.acked };
    let head = schema::CommandHead { at: command.at.0, origin: command.origin.map(origin) };
    // The field number of the op takes one byte.
    let len = head.encoded_len() + 1 + encoded_len_varint(op.len() as u64) + op.len();
    encode_key(COMMAND_TAG, WireType::LengthDelimited, bytes);
    encode_varint(len as u64, bytes);
    head.encode_raw(bytes);
    encode_key(OP_TAG, WireType::LengthDelimited, bytes);
    encode_varint(op.len() as u64, bytes);
    let start = bytes.len();
    bytes.extend_from_slice(op);
    start
}

/// Decodes an entry of the log. The bodies are slices of `bytes`, not copies.
///
/// # Errors
/// A [`CodecError`] for anything that [`encode_batch`] does not write.
pub fn decode_batch(mut bytes: Bytes) -> Result<Vec<Command>, CodecError> {
    let entries = match bytes.try_get_u8() {
        Ok(VERSION) => schema::Batch::decode(bytes)?.commands,
        Ok(other) => return Err(CodecError::UnknownVersion(other)),
        Err(_) => return Err(CodecError::Damaged),
    };

    let mut decoder = wire::OpDecoder::default();
    let mut commands = Vec::with_capacity(entries.len());
    for schema::Command { at, origin, op } in entries {
        let origin = origin.map(|o| Origin { session: SessionId(o.session), seq: o.seq, acked: o.acked });
        let (op, _) = decoder.decode(&op)?;
        commands.push(Command { at: Millis(at), origin, op });
    }
    Ok(commands)
}

#[cfg(test)]
mod tests;
