//! Requests for the preview of a built-in fold.

use http::HeaderMap;
use ursula_common::verb::ReadFrom;
use ursula_common::{Check, StreamKey};

use super::StateParts;
use crate::{IfNoneMatch, ProtocolError, query};

/// The head of a request for the state that a built-in fold would compute from a stream.
#[derive(Debug, Clone, PartialEq)]
pub struct PreviewParts {
    /// The stream.
    pub key: StreamKey,
    /// The text of the fold, which is not checked yet.
    pub fold: String,
    /// Whether the fold skips an event that it refuses, instead of stopping there.
    pub skip_refused: bool,
    /// See [`StateParts::at`].
    pub at: ReadFrom,
    /// See [`StateParts::check`].
    pub check: Check,
    /// See [`StateParts::accepts_partial`].
    pub accepts_partial: bool,
    /// The versions that the client has.
    pub if_none_match: IfNoneMatch,
}

impl PreviewParts {
    pub(crate) fn parse(key: StreamKey, text: Option<&str>, headers: &HeaderMap) -> Result<Self, ProtocolError> {
        query::refuse(text, &["live", "patch"], "is not supported for a preview: push the fold to follow its state")?;
        let problem = "is missing: send the text of a built-in fold, such as fold=merge";
        let fold = query::text(text, "fold")?.ok_or(ProtocolError::InvalidQuery { name: "fold", problem })?;
        let StateParts { key, at, check, accepts_partial, if_none_match, .. } = StateParts::parse(key, text, headers)?;
        let skip_refused = query::boolean("skip-refused", query::text(text, "skip-refused")?)?;
        Ok(PreviewParts { key, fold, skip_refused, at, check, accepts_partial, if_none_match })
    }
}
