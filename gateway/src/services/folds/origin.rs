//! The origin of a state: which program computed it, and what it lacks. A snapshot carries this in parameters of its content type.

use std::fmt::Write;
use std::sync::Arc;

use sha2::{Digest, Sha256};
use ursula_common::{ClientOffset, ContentType, Offset};

const PROGRAM: &str = "fold=";
const START: &str = "fold-start=";
const SKIPPED: &str = "fold-skipped=";
/// Hexadecimal digits of a digest.
const DIGEST_DIGITS: usize = 32;

/// The origin of a state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Origin {
    /// The [`digest`] of the program.
    pub(super) digest: Arc<str>,
    /// Where the state begins, if that is not the first byte of the stream. A lower value is more complete.
    pub(super) start: Option<Offset>,
    /// Events that the fold refused and skipped.
    pub(super) skipped: u64,
}

impl Origin {
    /// The origin of a snapshot; `None` for a snapshot of a client. The client libraries have a parameter `fold`, too,
    /// with a quoted name.
    pub(super) fn parse(content_type: &ContentType) -> Option<Origin> {
        let value = |name| content_type.as_str().split(';').skip(1).find_map(|part| part.trim().strip_prefix(name));
        let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        let digest = value(PROGRAM).filter(|digest| digest.len() == DIGEST_DIGITS && digest.bytes().all(is_digit))?;
        let start = value(START).map(str::parse::<ClientOffset>).transpose().ok()?.map(|start| start.at);
        let skipped = value(SKIPPED).map_or(Ok(0), str::parse).ok()?;
        Some(Origin { digest: digest.into(), start, skipped })
    }

    /// The content type of a snapshot with a state of this type.
    pub(super) fn add_to(&self, content_type: &ContentType) -> ContentType {
        let mut text = format!("{}; {PROGRAM}{}", content_type.as_str(), self.digest);
        if let Some(start) = self.start {
            write!(text, "; {START}{start}").expect("a string takes all");
        }
        if self.skipped > 0 {
            write!(text, "; {SKIPPED}{}", self.skipped).expect("a string takes all");
        }
        ContentType::parse(&text)
    }
}

/// The content type without the origin.
pub(super) fn unmarked(content_type: &ContentType) -> ContentType {
    let is_mark = |part: &&str| [PROGRAM, START, SKIPPED].iter().any(|name| part.trim().starts_with(name));
    let parts: Vec<&str> = content_type.as_str().split(';').filter(|part| !is_mark(part)).collect();
    ContentType::parse(&parts.join(";"))
}

/// Identifies a version of a program in less space than its name.
pub(super) fn digest(version: &str) -> Arc<str> {
    let digest = Sha256::digest(version.as_bytes());
    digest.iter().take(DIGEST_DIGITS / 2).map(|byte| format!("{byte:02x}")).collect::<String>().into()
}

#[cfg(test)]
mod tests;
