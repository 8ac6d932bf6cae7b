//! Reads content from a file or standard input, whole or line by line, and decodes text. Buffers at most one line and one read of
//! a long input.

use std::path::Path;

use bytes::{BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};
use ursula_common::encoding::{Decoder, NotText};

use crate::cluster::paint::size;
use crate::failure::Failure;

/// Size of one read.
const READ_BYTES: usize = 256 << 10;

/// A source of content.
pub(super) struct Input {
    source: Box<dyn AsyncRead + Unpin>,
    /// Decodes text; `None` for other content.
    decoder: Option<Decoder>,
    /// Ends the input after the text before it.
    not_text: Option<NotText>,
    /// Whether the command has `--encoding`.
    has_encoding_flag: bool,
    /// Bytes of the last read that were not decoded yet.
    encoded: BytesMut,
    /// Decoded bytes that were not taken yet.
    buffer: BytesMut,
    /// Length of the beginning of `buffer` that has no line feed.
    searched: usize,
    is_read: bool,
    /// If line ends become line feeds: whether the last byte was a carriage return.
    after_return: Option<bool>,
}

impl Input {
    /// Opens a file, or standard input. Without a decoder, the content is not changed.
    ///
    /// # Errors
    /// If the file cannot be opened.
    pub(super) async fn open(file: Option<&Path>, decoder: Option<Decoder>) -> Result<Input, Failure> {
        match file.filter(|path| *path != Path::new("-")) {
            Some(path) => match tokio::fs::File::open(path).await {
                Ok(file) => Ok(Input::new(file, decoder)),
                Err(error) => Err(Failure::refused(format!("cannot read {}: {error}", path.display()))),
            },
            None => Ok(Input::new(tokio::io::stdin(), decoder)),
        }
    }

    pub(super) fn new(source: impl AsyncRead + Unpin + 'static, decoder: Option<Decoder>) -> Input {
        let (encoded, buffer) = (BytesMut::new(), BytesMut::new());
        Input {
            source: Box::new(source),
            decoder,
            not_text: None,
            has_encoding_flag: false,
            encoded,
            buffer,
            searched: 0,
            is_read: false,
            after_return: None,
        }
    }

    /// Turns CR and CRLF into LF, for content in which line ends mean nothing.
    pub(super) fn with_line_feeds(self) -> Input {
        Input { after_return: Some(false), ..self }
    }

    /// Advises `--encoding` for input that is no text.
    pub(super) fn with_encoding_flag(self) -> Input {
        Input { has_encoding_flag: true, ..self }
    }

    /// Reads the whole input.
    ///
    /// # Errors
    /// If the input cannot be read, is empty, or is longer than `bytes_max`.
    pub(super) async fn whole(mut self, bytes_max: usize) -> Result<BytesMut, Failure> {
        while !self.is_read && self.buffer.len() <= bytes_max {
            self.fill().await?;
        }
        if self.buffer.len() > bytes_max {
            return Err(Failure::refused(format!("{}: send it in parts, or with --lines", too_long(bytes_max))));
        }
        match self.buffer.is_empty() {
            true => Err(Failure::refused("there is nothing to send: the input is empty")),
            false => Ok(self.buffer),
        }
    }

    /// Reads the line with this number, including its line feed if it has one; `None` at the end of the input.
    ///
    /// # Errors
    /// If the line cannot be read, or is longer than `bytes_max`.
    pub(super) async fn line(&mut self, number: u64, bytes_max: usize) -> Result<Option<Bytes>, Failure> {
        loop {
            let end = self.buffer[self.searched..].iter().position(|byte| *byte == b'\n');
            let length = end.map_or(self.buffer.len(), |end| self.searched + end + 1);
            if length > bytes_max {
                return Err(Failure::refused(format!("line {number} is {}", too_long(bytes_max))));
            }
            if end.is_some() || self.is_read {
                self.searched = 0;
                return Ok((length > 0).then(|| self.buffer.split_to(length).freeze()));
            }
            self.searched = length;
            self.fill().await?;
        }
    }

    /// The bytes that were read and not taken, and whether the input ends with them.
    pub(super) fn buffer(&mut self) -> (&mut BytesMut, bool) {
        (&mut self.buffer, self.is_read)
    }

    /// Reads more bytes into the buffer.
    ///
    /// # Errors
    /// If the input cannot be read or decoded.
    pub(super) async fn fill(&mut self) -> Result<(), Failure> {
        let wrong = |error: &dyn std::fmt::Display| Failure::refused(format!("cannot read the input: {error}"));
        if let Some(error) = self.not_text {
            let advice = if self.has_encoding_flag { " or name its encoding with --encoding" } else { "" };
            return Err(wrong(&format!("{error}{advice}")));
        }

        let known = self.buffer.len();
        let buffer = if self.decoder.is_some() { &mut self.encoded } else { &mut self.buffer };
        buffer.reserve(READ_BYTES);
        self.is_read = self.source.read_buf(buffer).await.map_err(|error| wrong(&error))? == 0;
        if let Some(decoder) = &mut self.decoder {
            let (text, not_text) = decoder.decode(&self.encoded, self.is_read);
            self.buffer.extend_from_slice(text.as_bytes());
            self.is_read &= not_text.is_none();
            self.not_text = not_text;
            self.encoded.clear();
        }
        if let Some(after_return) = &mut self.after_return
            && (*after_return || self.buffer[known..].contains(&b'\r'))
        {
            for byte in self.buffer.split_off(known) {
                match (byte, std::mem::replace(after_return, byte == b'\r')) {
                    (b'\n', true) => {}
                    (b'\r', _) => self.buffer.put_u8(b'\n'),
                    _ => self.buffer.put_u8(byte),
                }
            }
        }
        Ok(())
    }
}

fn too_long(bytes_max: usize) -> String {
    format!("longer than {}, the largest append", size(bytes_max as u64))
}
