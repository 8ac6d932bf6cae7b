//! What the media type of a stream says about its content.

/// The form of the content of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ContentKind {
    /// Arrays of messages.
    Json,
    /// Bytes. Event streams do not preserve line endings of text, so it is followed by long polls.
    Text,
    /// Bytes, which event streams carry as base64.
    Binary,
}

impl ContentKind {
    /// The form of a content type.
    pub fn of(content_type: &str) -> ContentKind {
        let media = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        if media == "application/json" {
            ContentKind::Json
        } else if media.starts_with("text/") {
            ContentKind::Text
        } else {
            ContentKind::Binary
        }
    }
}
