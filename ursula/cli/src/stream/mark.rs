//! The mark in the content type of a snapshot that is the state of a fold: see docs/formats/folds.md. It can contain an offset, which
//! a copy of the stream must translate.

use sha2::{Digest, Sha256};
use ursula_common::{ClientOffset, Offset};

const PROGRAM: &str = "fold=";
const START: &str = "fold-start=";
/// Hexadecimal digits of the digest of a program.
const DIGEST_DIGITS: usize = 32;

/// Whether a fold has computed the snapshot of this type. Clients have a quoted name in the same parameter.
pub(super) fn is_state(content_type: &str) -> bool {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    parameter(content_type, PROGRAM).is_some_and(|digest| digest.len() == DIGEST_DIGITS && digest.bytes().all(is_digit))
}

/// Where an incomplete state begins. A lower value is more complete.
pub(super) fn start(content_type: &str) -> Option<Offset> {
    parameter(content_type, START).filter(|_| is_state(content_type))?.parse().ok().map(|start: ClientOffset| start.at)
}

/// The type with another beginning, if it is that of an incomplete state.
pub(super) fn moved(content_type: &str, to: impl FnOnce(Offset) -> Offset) -> String {
    match start(content_type) {
        Some(start) => content_type.replacen(&format!("{START}{start}"), &format!("{START}{}", to(start)), 1),
        None => content_type.to_owned(),
    }
}

/// The type of a snapshot with a state of this version of a fold.
pub(super) fn marked(content_type: &str, version: &str, start: Option<Offset>, skipped: Option<&str>) -> String {
    let mut text = format!("{content_type}; {PROGRAM}{}", &sha256(version.as_bytes())[..DIGEST_DIGITS]);
    text.extend(start.map(|start| format!("; {START}{start}")));
    text.extend(skipped.map(|count| format!("; fold-skipped={count}")));
    text
}

/// The SHA-256 in hexadecimal digits, as in the etag of a snapshot.
pub(super) fn sha256(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect()
}

fn parameter<'a>(content_type: &'a str, name: &str) -> Option<&'a str> {
    content_type.split(';').skip(1).find_map(|part| part.trim().strip_prefix(name))
}
