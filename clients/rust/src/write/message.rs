//! Encodes messages for an append. Refuses what the server would refuse, before it can spoil a batch.

use bytes::Bytes;
use serde::Serialize;
use serde_json::value::RawValue;

use crate::transport::exact::check_floats;
use crate::{APPEND_BYTES_MAX, ContentKind, Error};

/// The type of a stream of messages.
pub(crate) const JSON: &str = "application/json";
/// The deepest nesting of a message that servers accept.
pub(crate) const LEVELS_MAX: usize = 126;

/// Messages that fit into one append.
#[derive(Debug, Default)]
pub(crate) struct Encoded {
    /// JSON messages are separated by commas, and have no brackets around them.
    pub(crate) bytes: Bytes,
    pub(crate) count: u64,
}

impl Encoded {
    /// A message as JSON, or a string as text.
    pub(crate) fn one<T: Serialize + ?Sized>(kind: ContentKind, message: &T) -> Result<Encoded, Error> {
        Encoded::many(kind, [message])
    }

    pub(crate) fn many<T: Serialize>(
        kind: ContentKind,
        messages: impl IntoIterator<Item = T>,
    ) -> Result<Encoded, Error> {
        let (mut bytes, mut count) = (Vec::with_capacity(128), 0);
        for message in messages {
            if kind == ContentKind::Json {
                bytes.extend((count > 0).then_some(b','));
                let begin = bytes.len();
                serde_json::to_writer(&mut bytes, &message).map_err(not_json)?;
                check_floats(&message, str::from_utf8(&bytes[begin..]).unwrap_or_default()).map_err(not_json)?;
            } else {
                let text = serde_json::to_value(&message).ok().filter(|_| kind == ContentKind::Text);
                let text = text.as_ref().and_then(|text| text.as_str());
                let text = text.ok_or_else(|| Error::invalid("the stream has no JSON messages: use append_bytes"))?;
                bytes.extend_from_slice(text.as_bytes());
            }
            count += 1;
            if bytes.len() > APPEND_BYTES_MAX {
                break;
            }
        }
        Encoded { bytes: bytes.into(), count }.checked(kind)
    }

    /// Text, a record, or the JSON text of one message.
    pub(crate) fn bytes(kind: ContentKind, bytes: Bytes) -> Result<Encoded, Error> {
        let message = Encoded { bytes, count: 1 }.checked(kind)?;
        if kind == ContentKind::Json {
            serde_json::from_slice::<&RawValue>(&message.bytes).map_err(not_json)?;
        }
        Ok(message)
    }

    /// The body of an append with only these messages. JSON is an array, so that a message that is an array stays one message.
    pub(crate) fn body(&self, kind: ContentKind) -> Bytes {
        if kind == ContentKind::Json { [b"[", &*self.bytes, b"]"].concat().into() } else { self.bytes.clone() }
    }

    fn checked(self, kind: ContentKind) -> Result<Encoded, Error> {
        let (size, is_json) = (self.bytes.len(), kind == ContentKind::Json);
        let brackets = if is_json { 2 } else { 0 };
        Err(Error::invalid(match self.count {
            0 => "there is nothing to append: there is no message".to_owned(),
            _ if size == 0 => "there is nothing to append: the message is empty".to_owned(),
            1 if size + brackets > APPEND_BYTES_MAX => {
                format!("the message has {size} bytes, and at most 16 MiB can be stored")
            }
            _ if size + brackets > APPEND_BYTES_MAX => {
                "the messages are too large: an append has at most 16 MiB".to_owned()
            }
            _ if is_json && levels(&self.bytes) > LEVELS_MAX => {
                format!("the message has more than {LEVELS_MAX} levels")
            }
            _ => return Ok(self),
        }))
    }
}

fn not_json(error: serde_json::Error) -> Error {
    Error::invalid(format!("not a JSON message: {error}")).with_code("invalid_json")
}

/// The depth of arrays and objects in valid JSON.
pub(crate) fn levels(json: &[u8]) -> usize {
    let (mut depth, mut deepest, mut in_string, mut is_escaped) = (0_usize, 0, false, false);
    for byte in json {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => in_string = !in_string,
            b'[' | b'{' if !in_string => {
                depth += 1;
                deepest = deepest.max(depth);
            }
            b']' | b'}' if !in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    deepest
}
