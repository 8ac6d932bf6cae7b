//! Writes content to standard output unchanged. If the reader has closed the pipe, the command ends without an error.

use std::cell::RefCell;
use std::io::ErrorKind;

use serde::Serialize;
use serde_json::value::RawValue;
use tokio::io::{AsyncWriteExt, Stdout, stdout};

use crate::failure::{End, Failure};

/// Standard output, for content.
pub(crate) struct Sink(RefCell<Option<Stdout>>);

impl Sink {
    pub(crate) fn new() -> Sink {
        Sink(RefCell::new(Some(stdout())))
    }

    /// Writes and flushes bytes.
    ///
    /// # Errors
    /// If standard output cannot be written.
    pub(crate) async fn write(&self, bytes: &[u8]) -> Result<(), Failure> {
        if bytes.is_empty() {
            return Ok(());
        }
        // No other call uses the output meanwhile: a command writes sequentially.
        let mut out = self.0.take().unwrap_or_else(stdout);
        let written = async {
            out.write_all(bytes).await?;
            out.flush().await
        }
        .await;
        self.0.replace(Some(out));
        written.map_err(|error| match error.kind() {
            ErrorKind::BrokenPipe => Failure::of(End::Unread, ""),
            _ => Failure::refused(format!("cannot write to standard output: {error}")),
        })
    }
}

/// An object on a line of its own.
pub(super) fn json_line(object: &impl Serialize) -> String {
    serde_json::to_string(object).expect("objects with texts as keys are valid in JSON") + "\n"
}

/// Prints the messages of a JSON array one per line, otherwise unchanged.
///
/// # Errors
/// If the content is not a JSON array.
pub(super) fn lines_of(array: &[u8]) -> Result<Vec<u8>, Failure> {
    let messages: Vec<&RawValue> = serde_json::from_slice(array)
        .map_err(|error| Failure::refused(format!("the server did not send a JSON array: {error}")))?;
    let mut lines = Vec::with_capacity(array.len() + 1);
    for message in messages {
        // A line feed in a message is only white space: in strings it is escaped.
        lines.extend(message.get().bytes().map(|byte| if matches!(byte, b'\n' | b'\r') { b' ' } else { byte }));
        lines.push(b'\n');
    }
    Ok(lines)
}

/// Writes a text that is JSON as it is, so that numbers keep all their digits.
#[expect(clippy::ref_option, reason = "serde passes the field")]
pub(super) fn as_json<S: serde::Serializer>(text: &Option<String>, serializer: S) -> Result<S::Ok, S::Error> {
    let value = text.as_deref().map(serde_json::from_str::<&RawValue>).transpose();

    value.map_err(serde::ser::Error::custom)?.serialize(serializer)
}
