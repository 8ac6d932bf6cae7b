//! The attributes of a stream, a JSON object, and merge patches of them (RFC 7396).
//!
//! Both have one canonical text: no white space, sorted keys, and only the escapes that JSON needs. Numbers keep their digits. The
//! state machine merges patches, so this form must never change.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::value::RawValue;
use xxhash_rust::xxh3::xxh3_64;

use crate::Error;
use crate::limits::{ATTRIBUTE_PATCH_BYTES_MAX, ATTRIBUTES_BYTES_MAX, ATTRIBUTES_DEPTH_MAX};

/// The attributes of a stream. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attributes(Arc<str>);

/// A change of attributes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttributePatch(Arc<str>);

/// Why a text is no patch.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidAttributes {
    /// The text is too long.
    #[error("they have more than {ATTRIBUTE_PATCH_BYTES_MAX} bytes")]
    TooLong,
    /// The parser refuses the text.
    #[error("they are not valid JSON: {0}")]
    Syntax(String),
    /// The text is another JSON value.
    #[error("they must be a JSON object, such as {{\"status\":\"done\"}}")]
    NoObject,
    /// Objects and arrays are nested too deeply.
    #[error("they are nested more than {ATTRIBUTES_DEPTH_MAX} deep")]
    TooDeep,
}

type Object<'a> = BTreeMap<String, &'a RawValue>;

impl Attributes {
    /// The text of no attributes.
    pub const NONE: &'static str = "{}";

    /// Takes a text that [`Attributes::as_str`] has returned. Checks only what is cheap, because a restart reads millions.
    ///
    /// # Errors
    /// [`Error::Malformed`].
    pub fn from_stored(text: &str) -> Result<Attributes, Error> {
        let is_object = text.len() <= ATTRIBUTES_BYTES_MAX && text.starts_with('{') && text.ends_with('}');
        if is_object { Ok(Attributes(text.into())) } else { Err(Error::Malformed) }
    }

    /// The canonical text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// A hash of the text, for conditional changes.
    pub fn tag(&self) -> u64 {
        xxh3_64(self.0.as_bytes())
    }

    /// The attributes after a change.
    ///
    /// # Errors
    /// [`Error::AttributesTooLarge`].
    pub fn patched(&self, patch: &AttributePatch) -> Result<Attributes, Error> {
        let text = merge(&self.0, &patch.0).map_err(|_| Error::Malformed)?;
        if text.len() <= ATTRIBUTES_BYTES_MAX { Ok(Attributes(text.into())) } else { Err(Error::AttributesTooLarge) }
    }

    /// Whether a patch would change nothing.
    pub fn include(&self, values: &AttributePatch) -> bool {
        self.patched(values).is_ok_and(|patched| patched == *self)
    }
}

impl Default for Attributes {
    fn default() -> Attributes {
        Attributes(Attributes::NONE.into())
    }
}

impl AttributePatch {
    /// Parses what a client sent.
    ///
    /// # Errors
    /// The first rule that the text breaks.
    pub fn parse(text: &[u8]) -> Result<AttributePatch, InvalidAttributes> {
        if text.len() > ATTRIBUTE_PATCH_BYTES_MAX {
            return Err(InvalidAttributes::TooLong);
        }
        let value: &RawValue = serde_json::from_slice(text)?;
        if !value.get().starts_with('{') {
            return Err(InvalidAttributes::NoObject);
        }
        Ok(AttributePatch(canonical(value.get(), ATTRIBUTES_DEPTH_MAX)?.into()))
    }

    /// The canonical text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<serde_json::Error> for InvalidAttributes {
    fn from(error: serde_json::Error) -> InvalidAttributes {
        InvalidAttributes::Syntax(error.to_string())
    }
}

/// The canonical text of a value in which `depth` more levels are allowed.
fn canonical(value: &str, depth: usize) -> Result<String, InvalidAttributes> {
    let inner = |value: &RawValue| canonical(value.get(), depth - 1);
    Ok(match value.as_bytes().first() {
        Some(b'{' | b'[') if depth == 0 => return Err(InvalidAttributes::TooDeep),
        Some(b'{') => {
            let members = serde_json::from_str::<Object<'_>>(value)?.into_iter();
            object(members.map(|(key, value)| inner(value).map(|value| (key, value))).collect::<Result<_, _>>()?)?
        }
        Some(b'[') => {
            let elements = serde_json::from_str::<Vec<&RawValue>>(value)?.into_iter().map(inner);
            format!("[{}]", elements.collect::<Result<Vec<_>, _>>()?.join(","))
        }
        Some(b'"') => serde_json::to_string(&serde_json::from_str::<String>(value)?)?,
        _ => value.to_owned(),
    })
}

/// Merges canonical texts.
fn merge(target: &str, patch: &str) -> serde_json::Result<String> {
    if !patch.starts_with('{') {
        return Ok(patch.to_owned());
    }
    let members: Object<'_> = if target.starts_with('{') { serde_json::from_str(target)? } else { Object::new() };
    let mut members: BTreeMap<_, _> = members.into_iter().map(|(key, value)| (key, value.get().to_owned())).collect();
    for (key, value) in serde_json::from_str::<Object<'_>>(patch)? {
        let before = members.remove(&key).unwrap_or_default();
        if value.get() != "null" {
            members.insert(key, merge(&before, value.get())?);
        }
    }
    object(members)
}

fn object(members: BTreeMap<String, String>) -> serde_json::Result<String> {
    let member = |(key, value): (String, String)| serde_json::to_string(&key).map(|key| format!("{key}:{value}"));
    Ok(format!("{{{}}}", members.into_iter().map(member).collect::<Result<Vec<_>, _>>()?.join(",")))
}

#[cfg(test)]
mod tests;
