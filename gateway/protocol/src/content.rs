//! The forms in which responses present stored bytes.

use encoding_rs::{Encoding, UTF_8};
use ursula_common::ContentType;

/// The form in which a response has the content of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Format {
    /// The bytes as they were appended, and JSON messages in an array.
    #[default]
    Content,
    /// An object for each message or record.
    Records,
}

/// How stored bytes are converted to text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DataKind {
    /// UTF-8. Invalid bytes are replaced.
    Text,
    /// Converted from this charset, because events are always UTF-8.
    Converted(&'static Encoding),
    /// An array of messages.
    Json,
    /// Base64, for each event separately.
    Base64,
}

impl DataKind {
    /// The conversion for a content type.
    pub fn of(content_type: &ContentType) -> DataKind {
        if content_type.is_json() {
            DataKind::Json
        } else if content_type.is_text() {
            charset(content_type).map_or(DataKind::Text, DataKind::Converted)
        } else {
            DataKind::Base64
        }
    }

    /// Whether an event may end between any two characters.
    pub fn is_text(self) -> bool {
        matches!(self, DataKind::Text | DataKind::Converted(_))
    }
}

/// The charset of a content type, unless it is unknown, UTF-8 or ASCII.
fn charset(content_type: &ContentType) -> Option<&'static Encoding> {
    let parameters = content_type.as_str().split(';').skip(1).filter_map(|parameter| parameter.split_once('='));
    let (_, label) = parameters.into_iter().find(|(name, _)| name.trim().eq_ignore_ascii_case("charset"))?;
    let label = label.trim().trim_matches('"');
    let is_ascii = ["ascii", "us-ascii"].iter().any(|ascii| label.eq_ignore_ascii_case(ascii));
    let encoding = Encoding::for_label_no_replacement(label.as_bytes())?;
    (encoding != UTF_8 && !is_ascii).then_some(encoding)
}
