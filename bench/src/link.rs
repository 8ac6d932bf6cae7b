//! An open connection to Redis or NATS with its unparsed bytes. It knows neither protocol.

use std::io;

use crate::socket::Socket;
use crate::{Error, Malformed};

const BUFFER_BYTES: usize = 8 * 1024;
/// The buffer grows until it holds a whole reply, up to this size.
const BUFFER_BYTES_MAX: usize = 64 << 20;

/// A socket and its receive buffer. After an error the owner drops it.
pub(crate) struct Link {
    socket: Socket,
    buffer: Vec<u8>,
    /// `buffer[start..end]` has been received and not consumed.
    start: usize,
    end: usize,
}

impl Link {
    /// Connects to `host:port`.
    pub(crate) async fn connect(authority: &str) -> Result<Link, Error> {
        Ok(Link { socket: Socket::connect(authority, None).await?, buffer: vec![0; BUFFER_BYTES], start: 0, end: 0 })
    }

    /// Sends all bytes.
    pub(crate) async fn send(&mut self, bytes: &[u8]) -> Result<(), Error> {
        Ok(self.socket.send(bytes).await?)
    }

    /// The bytes that have not been consumed.
    pub(crate) fn unparsed(&self) -> &[u8] {
        &self.buffer[self.start..self.end]
    }

    /// Consumes and returns the first `length` unparsed bytes.
    pub(crate) fn consume(&mut self, length: usize) -> &[u8] {
        self.start += length;
        &self.buffer[self.start - length..self.start]
    }

    /// Receives more bytes. The end of the connection is an error.
    pub(crate) async fn fill(&mut self) -> Result<(), Error> {
        self.buffer.copy_within(self.start..self.end, 0);
        (self.start, self.end) = (0, self.end - self.start);
        if self.end == self.buffer.len() {
            if self.end >= BUFFER_BYTES_MAX {
                return Err(Malformed("too long").into());
            }
            self.buffer.resize(self.end * 2, 0);
        }
        match self.socket.receive(&mut self.buffer[self.end..]).await? {
            0 => Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
            received => {
                self.end += received;
                Ok(())
            }
        }
    }
}

/// The first line without its line end, and its length with it; `None` if the line is incomplete.
pub(crate) fn line(input: &[u8]) -> Option<(&[u8], usize)> {
    let end = input.iter().position(|byte| *byte == b'\n')?;
    Some((input[..end].strip_suffix(b"\r").unwrap_or(&input[..end]), end + 1))
}

/// Parses a length or a count. With 32 bits, sums of them cannot overflow.
pub(crate) fn length(digits: &[u8]) -> Result<usize, Malformed> {
    let number = std::str::from_utf8(digits).ok().and_then(|digits| digits.parse::<u32>().ok());
    number.map(|number| number as usize).ok_or(Malformed("length"))
}

/// The `length` bytes at `start`, which a line end must follow; `None` if they are incomplete.
pub(crate) fn payload(input: &[u8], start: usize, length: usize) -> Result<Option<&[u8]>, Malformed> {
    let Some(bytes) = input.get(start..start + length + 2) else { return Ok(None) };
    bytes.strip_suffix(b"\r\n").map(Some).ok_or(Malformed("end of a payload"))
}

#[cfg(test)]
pub(crate) mod scripted;
