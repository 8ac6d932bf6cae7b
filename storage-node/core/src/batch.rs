//! The encoding of a batch of commands, which is one entry of the log; `proto/commands.proto` describes it.

#[allow(clippy::all, unreachable_pub)]
mod schema {
    include!(concat!(env!("OUT_DIR"), "/ursula.commands.v1.rs"));
}

use bytes::{Buf, Bytes};
use prost::Message;
use ursula_common::verb::{Op, TimerChange};
use ursula_common::wire::direct::{Fields, Reader, Writer};
use ursula_common::{Millis, SessionId, wire};

use crate::{CodecError, Command, Origin};

/// Persisted: the first byte of every batch.
const VERSION: u8 = 1;

/// The field of a batch that has its commands, which are read and written directly.
const COMMAND: u8 = 1;
/// The fields of a command.
const AT: u8 = 1;
const ORIGIN: u8 = 2;
const OP: u8 = 3;
/// The fields of its origin.
const SESSION: u8 = 1;
const SEQ: u8 = 2;
const ACKED: u8 = 3;

/// Upper limit for the size of the fields before the op.
const HEAD_BYTES: usize = 64;

/// The commands to propose as one entry.
#[derive(Debug, Default)]
pub struct Proposed {
    commands: Vec<Command>,
    encoded: Vec<Option<Bytes>>,
}

impl Proposed {
    /// Has room for so many commands.
    pub fn with_capacity(commands: usize) -> Proposed {
        Proposed { commands: Vec::with_capacity(commands), encoded: Vec::with_capacity(commands) }
    }

    /// Adds a command. If its op is available as [`wire::encode_op`] encodes it, these bytes are copied instead of encoded again.
    #[inline]
    pub fn push(&mut self, command: Command, encoded: Option<Bytes>) {
        self.commands.push(command);
        self.encoded.push(encoded);
    }

    /// The commands, for a group without a log.
    pub fn into_commands(self) -> Vec<Command> {
        self.commands
    }

    /// Encodes the entry. Also returns the commands as [`decode_batch`] would: their bodies are slices of the entry.
    pub fn encode(self) -> (Bytes, Vec<Command>) {
        let Proposed { mut commands, encoded } = self;
        let op_bytes: usize = encoded.iter().flatten().map(Bytes::len).sum();
        let mut bytes = Vec::with_capacity(op_bytes + HEAD_BYTES * (1 + commands.len()));
        bytes.push(VERSION);

        let mut places = Vec::with_capacity(commands.len());
        for (command, encoded) in commands.iter().zip(encoded) {
            let op = encoded.unwrap_or_else(|| wire::encode_op(&command.op).into());
            bytes.message(COMMAND, &Logged { command, op: &op });
            places.push((bytes.len() - op.len(), op));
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
}

impl From<Vec<Command>> for Proposed {
    fn from(commands: Vec<Command>) -> Proposed {
        Proposed { encoded: vec![None; commands.len()], commands }
    }
}

/// Encodes commands as one entry of the log.
pub fn encode_batch(commands: &[Command]) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    for command in commands {
        bytes.message(COMMAND, &Logged { command, op: &wire::encode_op(&command.op) });
    }
    bytes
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

/// A command with its encoded op, which is its last field.
struct Logged<'a> {
    command: &'a Command,
    op: &'a [u8],
}

impl Fields for Logged<'_> {
    #[inline]
    fn write(&self, writer: &mut impl Writer) {
        writer.number(AT, self.command.at.0);
        if let Some(origin) = &self.command.origin {
            writer.message(ORIGIN, origin);
        }
        writer.bytes(OP, self.op);
    }
}

impl Fields for Origin {
    #[inline]
    fn write(&self, writer: &mut impl Writer) {
        writer.fixed(SESSION, self.session.0);
        writer.number(SEQ, self.seq);
        writer.number(ACKED, self.acked);
    }
}

/// Decodes an entry of the log. The bodies are slices of `bytes`, not copies.
///
/// # Errors
/// A [`CodecError`] for anything that [`encode_batch`] does not write.
pub fn decode_batch(mut bytes: Bytes) -> Result<Vec<Command>, CodecError> {
    match bytes.try_get_u8() {
        Ok(VERSION) => read_commands(&bytes).map_or_else(|| decode_commands(bytes), Ok),
        Ok(other) => Err(CodecError::UnknownVersion(other)),
        Err(_) => Err(CodecError::Damaged),
    }
}

/// `None` unless all commands are valid, with their fields in order.
fn read_commands(bytes: &Bytes) -> Option<Vec<Command>> {
    let mut counted = Reader(bytes);
    let count = std::iter::from_fn(|| counted.bytes(COMMAND)).count();
    counted.end()?;

    let (mut batch, mut decoder) = (Reader(bytes), wire::OpDecoder::default());
    let mut commands = Vec::with_capacity(count);
    while let Some(mut fields) = batch.bytes(COMMAND).map(Reader) {
        let at = Millis(fields.number(AT).unwrap_or(0));
        let origin = match fields.bytes(ORIGIN) {
            Some(origin) => Some(read_origin(Reader(origin))?),
            None => None,
        };
        let op = decoder.decode_within(bytes, fields.bytes(OP)?).ok()?;
        fields.end()?;

        commands.push(Command { at, origin, op });
    }
    Some(commands)
}

fn read_origin(mut fields: Reader<'_>) -> Option<Origin> {
    let session = SessionId(fields.fixed(SESSION).unwrap_or(0));
    let seq = fields.number(SEQ).unwrap_or(0);
    let acked = fields.number(ACKED).unwrap_or(0);
    fields.end()?;

    Some(Origin { session, seq, acked })
}

fn decode_commands(bytes: Bytes) -> Result<Vec<Command>, CodecError> {
    let entries = schema::Batch::decode(bytes)?.commands;
    let mut commands = Vec::with_capacity(entries.len());

    for schema::Command { at, origin, op } in entries {
        let origin = origin.map(|o| Origin { session: SessionId(o.session), seq: o.seq, acked: o.acked });
        commands.push(Command { at: Millis(at), origin, op: wire::decode_op(op)? });
    }
    Ok(commands)
}

#[cfg(test)]
mod tests;
