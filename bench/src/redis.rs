//! Redis Streams as the server under load: each stream is a key, `XADD` appends and `XREAD` reads.

mod reply;

use std::sync::Arc;

use self::reply::{Token, entries, reply_length, token};
use crate::link::Link;
use crate::target::unique_name;
use crate::{Error, Malformed};

/// Entries in one reply to a reader.
const READ_COUNT_MAX: &str = "1000";

/// The address of the server, and the names that this run uses.
#[derive(Debug, Clone)]
pub(crate) struct Redis {
    authority: Arc<str>,
    run: Arc<str>,
}

impl Redis {
    /// A server at `host:port`, with unique keys.
    pub(crate) fn at(authority: &str) -> Redis {
        Redis { authority: authority.into(), run: unique_name().into() }
    }

    /// Checks that the server answers. The first `XADD` creates a stream.
    pub(crate) async fn ping(&self) -> Result<(), Error> {
        let mut link = Link::connect(&self.authority).await?;
        link.send(&command(&[b"PING"])).await?;
        accepted(next_reply(&mut link).await?).map(|_| ())
    }

    /// A command that appends one message to stream `index`.
    pub(crate) fn xadd(&self, index: usize, message: &[u8]) -> Vec<u8> {
        command(&[b"XADD", self.key(index).as_bytes(), b"*", b"d", message])
    }

    /// A connection for appends.
    pub(crate) fn writer(&self) -> Writer {
        Writer { authority: self.authority.clone(), link: None }
    }

    /// Opens a connection that reads stream `index`.
    pub(crate) async fn reader(&self, index: usize) -> Result<Reader, Error> {
        Ok(Reader { link: Link::connect(&self.authority).await?, key: self.key(index) })
    }

    fn key(&self, index: usize) -> String {
        format!("{}-{index}", self.run)
    }
}

/// A connection that opens on demand, also after a failure.
pub(crate) struct Writer {
    authority: Arc<str>,
    link: Option<Link>,
}

impl Writer {
    /// Sends a pipeline of `count` appends and reads all replies. It fails if the server refuses any of them.
    pub(crate) async fn append(&mut self, pipeline: &[u8], count: usize) -> Result<(), Error> {
        let mut link = match self.link.take() {
            Some(link) => link,
            None => Link::connect(&self.authority).await?,
        };
        link.send(pipeline).await?;
        let mut outcome = Ok(());
        for _ in 0..count {
            match accepted(next_reply(&mut link).await?) {
                Ok(Token::Bulk(_)) => {}
                Ok(_) => return Err(Malformed("reply to XADD").into()),
                Err(error) => outcome = Err(error),
            }
        }
        self.link = Some(link);
        outcome
    }
}

/// The connection of one reader.
pub(crate) struct Reader {
    link: Link,
    key: String,
}

impl Reader {
    /// The IDs and messages after the entry `after`. With `block` it waits until there is one.
    pub(crate) async fn read(
        &mut self,
        after: &str,
        block: bool,
    ) -> Result<impl Iterator<Item = (&[u8], &[u8])> + use<'_>, Error> {
        let (count, key, after) = (READ_COUNT_MAX.as_bytes(), self.key.as_bytes(), after.as_bytes());
        let request = if block {
            command(&[b"XREAD", b"COUNT", count, b"BLOCK", b"0", b"STREAMS", key, after])
        } else {
            command(&[b"XREAD", b"COUNT", count, b"STREAMS", key, after])
        };
        self.link.send(&request).await?;
        let reply = next_reply(&mut self.link).await?;
        accepted(reply)?;
        Ok(entries(reply))
    }
}

fn command(words: &[&[u8]]) -> Vec<u8> {
    use std::io::Write as _;
    let mut command = Vec::with_capacity(words.iter().map(|word| word.len() + 16).sum());
    // Writing to a vector cannot fail.
    let _ = write!(command, "*{}\r\n", words.len());
    for word in words {
        let _ = write!(command, "${}\r\n", word.len());
        command.extend_from_slice(word);
        command.extend_from_slice(b"\r\n");
    }
    command
}

async fn next_reply(link: &mut Link) -> Result<&[u8], Error> {
    loop {
        if let Some(length) = reply_length(link.unparsed())? {
            return Ok(link.consume(length));
        }
        link.fill().await?;
    }
}

/// The first token of a complete reply, unless it is an error.
fn accepted(reply: &[u8]) -> Result<Token<'_>, Error> {
    match token(reply)?.ok_or(Malformed("reply"))?.0 {
        Token::Error(text) => {
            let text = String::from_utf8_lossy(text);
            let (code, text) = text.split_once(' ').unwrap_or((&text, ""));
            Err(Error::Refused { code: code.to_owned(), text: text.to_owned() })
        }
        token => Ok(token),
    }
}

#[cfg(test)]
mod tests;
