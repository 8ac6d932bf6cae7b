//! The name of a fold. A stream that chooses a fold when it is created has this name as the last parameter of its content type,
//! which storage nodes keep verbatim and never compare. Clients see it only as `Stream-Fold`.

use ursula_common::ContentType;
use ursula_common::limits::CONTENT_TYPE_BYTES_MAX;

use crate::ProtocolError;
use crate::headers::{self, CONTENT_TYPE};

const PARAMETER: &str = ";ursula-fold=";
/// The longest name of a fold.
const NAME_BYTES_MAX: usize = 64;

/// The name of a fold in its bucket: 1 to 64 characters of a-z, A-Z, 0-9, `_`, `-` and `.`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoldName(String);

impl FoldName {
    /// Checks a name.
    ///
    /// # Errors
    /// [`ProtocolError::FoldName`].
    pub fn parse(text: &str) -> Result<FoldName, ProtocolError> {
        let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
        match (1..=NAME_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_valid) {
            true => Ok(FoldName(text.to_owned())),
            false => Err(ProtocolError::FoldName),
        }
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// The name of the fold that a stream with this stored content type chose.
pub fn chosen(stored: &ContentType) -> Option<&str> {
    stored.as_str().rsplit_once(PARAMETER).map(|(_, fold)| fold)
}

/// The content type as the client sent it.
pub(crate) fn plain_type(stored: &ContentType) -> &str {
    stored.as_str().rsplit_once(PARAMETER).map_or(stored.as_str(), |(plain, _)| plain)
}

/// The content type to store for a stream that chooses this fold.
pub(crate) fn stored_type(content_type: &ContentType, fold: &FoldName) -> Result<ContentType, ProtocolError> {
    let stored = format!("{}{PARAMETER}{}", plain_type(content_type), fold.as_str());
    if stored.len() > CONTENT_TYPE_BYTES_MAX {
        return Err(headers::invalid(CONTENT_TYPE, "and the name of the fold together are longer than 243 bytes"));
    }
    Ok(ContentType::parse(&stored))
}
