//! A parser of what a NATS server sends, without I/O.

use serde_json::Value;

use crate::link::{length, line, payload};
use crate::{Error, Malformed};

/// One operation of the server.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Frame<'a> {
    Message(Message<'a>),
    Ping,
    Error(&'a [u8]),
    /// `INFO`, `PONG` or `+OK`.
    Other,
}

/// `MSG` or `HMSG`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Message<'a> {
    pub(super) subscription: &'a [u8],
    /// The subject for a reply, or nothing.
    pub(super) reply: &'a [u8],
    pub(super) headers: &'a [u8],
    pub(super) payload: &'a [u8],
}

impl Frame<'_> {
    /// Parses the first frame and returns its length; `None` if the frame is incomplete.
    pub(super) fn parse(input: &[u8]) -> Result<Option<(Frame<'_>, usize)>, Malformed> {
        let Some((line, end)) = line(input) else { return Ok(None) };
        let mut words = line.split(|byte| *byte == b' ').filter(|word| !word.is_empty());
        let has_headers = match words.next().unwrap_or_default() {
            b"MSG" => false,
            b"HMSG" => true,
            b"PING" => return Ok(Some((Frame::Ping, end))),
            b"-ERR" => return Ok(Some((Frame::Error(line.trim_ascii()[4..].trim_ascii()), end))),
            b"INFO" | b"PONG" | b"+OK" => return Ok(Some((Frame::Other, end))),
            _ => return Err(Malformed("operation")),
        };
        let total = length(words.next_back().unwrap_or_default())?;
        let header_bytes = if has_headers { length(words.next_back().unwrap_or_default())? } else { 0 };
        let subscription = words.nth(1).ok_or(Malformed("subscription"))?;
        let reply = words.next().unwrap_or_default();
        let Some(bytes) = payload(input, end, total)? else { return Ok(None) };
        let (headers, payload) = bytes.split_at_checked(header_bytes).ok_or(Malformed("length of headers"))?;
        Ok(Some((Frame::Message(Message { subscription, reply, headers, payload }), end + total + 2)))
    }
}

impl Message<'_> {
    /// Checks the acknowledgement of a publish. The usual one needs no JSON parser.
    pub(super) fn acknowledgement(&self) -> Result<(), Error> {
        let usual =
            self.payload.starts_with(br#"{"stream":"#) && !self.payload.windows(7).any(|key| key == br#""error""#);
        if usual || self.response()?["seq"].is_u64() { Ok(()) } else { Err(Malformed("acknowledgement").into()) }
    }

    /// Parses a response of JetStream. A status in the headers is an error, such as 503 if no stream has the subject.
    pub(super) fn response(&self) -> Result<Value, Error> {
        if let Some(status) = line(self.headers).and_then(|(first, _)| first.strip_prefix(b"NATS/1.0 ")) {
            let status = String::from_utf8_lossy(status);
            let (code, text) = status.split_once(' ').unwrap_or((&status, "no responders"));
            return Err(Error::Refused { code: code.to_owned(), text: text.to_owned() });
        }
        let response: Value = serde_json::from_slice(self.payload).map_err(|_| Malformed("JSON"))?;
        let Some(error) = response.get("error") else { return Ok(response) };
        let text = error["description"].as_str().unwrap_or_default().to_owned();
        Err(Error::Refused { code: error["code"].to_string(), text })
    }

    /// The sequence number of a delivered message in its stream, and the number of messages that wait for the
    /// consumer. The reply subject ends with `.<stream sequence>.<consumer sequence>.<time>.<pending>`.
    pub(super) fn position(&self) -> Option<(u64, u64)> {
        let mut tokens = std::str::from_utf8(self.reply).ok()?.strip_prefix("$JS.ACK.")?.rsplit('.');
        let pending = tokens.next()?.parse().ok()?;
        Some((tokens.nth(2)?.parse().ok()?, pending))
    }
}

#[cfg(test)]
mod tests;
