//! The fold that a stream chose when it was created. It is stored as the last parameter of the stream's content type, which
//! storage nodes keep verbatim and never compare. Clients see it only as `Stream-Fold`.

use ursula_common::ContentType;
use ursula_common::limits::CONTENT_TYPE_BYTES_MAX;

use super::FoldName;
use crate::ProtocolError;
use crate::headers::{self, CONTENT_TYPE};

const PARAMETER: &str = ";ursula-fold=";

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
