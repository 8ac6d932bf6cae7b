//! Filters select messages and records: the parameters `where`, `contains` and `ignore-case`.

use std::borrow::Cow;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use memchr::memmem::{self, Finder};
use ursula_common::limits::{FILTER_TERM_BYTES_MAX, FILTER_TERMS_MAX};
use ursula_common::{Condition, json};

use crate::ProtocolError;
use crate::query::{self, invalid};
use crate::sse::DataKind;

/// What a message or record must meet. By default everything matches. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Filter(Option<Arc<Terms>>);

#[derive(Debug, PartialEq, Eq, Hash)]
struct Terms {
    conditions: Vec<Condition>,
    texts: Vec<Text>,
    ignores_case: bool,
}

/// A text to search for; in lower case if the case is ignored.
#[derive(Debug)]
struct Text(Finder<'static>);

impl Filter {
    /// Parses the filter in a query.
    ///
    /// # Errors
    /// [`ProtocolError::InvalidQuery`].
    pub fn parse(text: Option<&str>) -> Result<Filter, ProtocolError> {
        let (conditions, texts) = (conditions(text)?, query::all(text, "contains")?);
        let ignores_case = query::flag(text, "ignore-case")?;
        if conditions.len() + texts.len() > FILTER_TERMS_MAX {
            return Err(invalid("contains", "and where must be given at most 16 times together"));
        }
        if texts.iter().any(|text| text.is_empty() || text.len() > FILTER_TERM_BYTES_MAX) {
            return Err(invalid("contains", "must be a text of 1 to 1024 bytes"));
        }
        if ignores_case && texts.is_empty() {
            return Err(invalid("ignore-case", "needs contains: conditions always tell upper from lower case"));
        }
        let finder = |text: &String| match ignores_case {
            true => Finder::new(&lower_case(text.as_bytes())).into_owned(),
            false => Finder::new(text).into_owned(),
        };
        let terms = Terms { conditions, texts: texts.iter().map(finder).map(Text).collect(), ignores_case };
        Ok(Filter((!terms.conditions.is_empty() || !texts.is_empty()).then(|| Arc::new(terms))))
    }

    /// Whether everything matches.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Whether anything in a stream of this kind can match.
    pub fn applies_to(&self, kind: DataKind) -> bool {
        kind == DataKind::Json || self.0.as_ref().is_none_or(|terms| terms.conditions.is_empty())
    }

    /// Whether a message or record matches, given as it is stored.
    pub fn matches(&self, kind: DataKind, stored: &[u8]) -> bool {
        let Some(terms) = &self.0 else { return true };
        self.applies_to(kind)
            && terms.conditions.iter().all(|condition| condition.matches(stored))
            && (terms.texts.is_empty() || terms.has_texts(kind, stored))
    }

    /// `false` if none of these stored messages or records can match. Much faster than a look at each of them.
    pub fn may_match(&self, kind: DataKind, stored: &[u8]) -> bool {
        let Some(terms) = self.0.as_ref().filter(|terms| !terms.texts.is_empty()) else { return true };
        let lower = terms.ignores_case.then(|| stored.to_ascii_lowercase());
        let stored = lower.as_deref().unwrap_or(stored);
        terms
            .texts
            .iter()
            .all(|Text(finder)| finder.find(stored).is_some() || terms.may_hide(kind, stored, finder.needle()))
    }
}

impl Terms {
    /// Whether stored bytes may have a text in another spelling than its own, apart from the case of ASCII letters.
    fn may_hide(&self, kind: DataKind, stored: &[u8], text: &[u8]) -> bool {
        let has = |part: &&str| memmem::find(stored, part.as_bytes()).is_some();
        // These two become ASCII letters in lower case.
        if self.ignores_case && (!text.is_ascii() || ["\u{130}", "\u{212a}", "\\u0130", "\\u212a"].iter().any(has)) {
            return true;
        }
        let is_ascii_escape = |at: usize| matches!(stored[at + 2..], [b'0', b'0', b'0'..=b'7', ..]);
        match kind {
            DataKind::Converted(_) => true,
            DataKind::Text | DataKind::Base64 => false,
            DataKind::Json => {
                text.iter().any(|byte| matches!(byte, b'"' | b'\\' | b'/' | ..b' '))
                    || memmem::find_iter(stored, b"\\u").any(|at| !text.is_ascii() || is_ascii_escape(at))
            }
        }
    }

    fn has_texts(&self, kind: DataKind, stored: &[u8]) -> bool {
        let mut decoded = match kind {
            DataKind::Json if memchr::memchr(b'\\', stored).is_some() => json::unescaped(stored),
            DataKind::Converted(encoding) => {
                encoding.decode_without_bom_handling(stored).0.into_owned().into_bytes().into()
            }
            DataKind::Json | DataKind::Text | DataKind::Base64 => Cow::Borrowed(stored),
        };
        if self.ignores_case {
            decoded = lower_case(&decoded).into();
        }
        self.texts.iter().all(|Text(finder)| finder.find(&decoded).is_some())
    }
}

impl PartialEq for Text {
    fn eq(&self, other: &Text) -> bool {
        self.0.needle() == other.0.needle()
    }
}

impl Eq for Text {}

impl Hash for Text {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.needle().hash(state);
    }
}

/// The conditions in a query.
pub(crate) fn conditions(text: Option<&str>) -> Result<Vec<Condition>, ProtocolError> {
    let conditions = query::all(text, "where")?;
    if conditions.len() > FILTER_TERMS_MAX {
        return Err(invalid("where", "must be given at most 16 times"));
    }
    conditions
        .iter()
        .map(|condition| Condition::parse(condition).map_err(|problem| invalid("where", problem)))
        .collect()
}

/// Converts each character alone, so that a part of a text stays a part of it. Bytes that are not UTF-8 stay.
fn lower_case(text: &[u8]) -> Vec<u8> {
    let ascii = text.to_ascii_lowercase();
    if ascii.is_ascii() {
        return ascii;
    }
    let mut lower = Vec::with_capacity(text.len());
    for chunk in ascii.utf8_chunks() {
        let mut rest = chunk.valid();
        while let Some(at) = rest.bytes().position(|byte| !byte.is_ascii()) {
            lower.extend_from_slice(&rest.as_bytes()[..at]);
            let mut characters = rest[at..].chars();
            for character in characters.next().into_iter().flat_map(char::to_lowercase) {
                // Greek has a second small sigma for the end of a word.
                let character = if character == 'ς' { 'σ' } else { character };
                lower.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            }
            rest = characters.as_str();
        }
        lower.extend_from_slice(rest.as_bytes());
        lower.extend_from_slice(chunk.invalid());
    }
    lower
}

#[cfg(test)]
mod tests;
