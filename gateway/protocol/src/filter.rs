//! Filters select messages and records: the parameters `where`, `contains`, `ignore-case` and `join`. They count their work, and can pause
//! within a message: see [`ursula_common::work`].
//!
//! A URL has no types, so a value without quotes matches a text and a number. A streamed text belongs to the message in which it
//! ends, so an append never changes an earlier match.

mod join;
pub(crate) mod joined;
mod texts;

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use memchr::memmem::{self, Finder};
use ursula_common::Condition;
use ursula_common::limits::{FILTER_TERM_BYTES_MAX, FILTER_TERMS_MAX};
use ursula_common::work::Meter;

use crate::ProtocolError;
use crate::content::DataKind;
use crate::query::{self, invalid};
use join::Join;
use texts::{PIECE_BYTES, Pieces, lower_case, values};

/// The work to take a message or record from its page, apart from its bytes.
const ITEM_WORK: usize = 32;
/// The work to begin a search for a text.
const SEARCH_WORK: usize = 16;
/// The longest spelling that [`Terms::may_hide`] looks for, and how many searches it needs at most.
const HIDING_BYTES_MAX: usize = 6;
const HIDING_SEARCHES: usize = 5;
/// What a message has that needs a second and a third decoding of its escapes: tools return JSON as a text.
const NESTED_ESCAPES: [&[u8]; 2] = [br"\\", br"\\\\"];

/// What a message or record must meet. By default everything matches. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Filter(Option<Arc<Terms>>);

#[derive(Debug, PartialEq, Eq)]
struct Terms {
    conditions: Vec<Condition>,
    texts: Vec<Text>,
    ignores_case: bool,
    /// Only with texts.
    join: Option<Join>,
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
        Filter::new(text, conditions(text, "where")?, None)
    }

    /// The same for a search, which joins deltas unless the query says otherwise.
    pub(crate) fn of_search(text: Option<&str>) -> Result<Filter, ProtocolError> {
        if !query::has(text, "contains") {
            query::refuse(text, &["join"], "needs contains")?;
        }
        Filter::new(text, conditions(text, "where")?, Some(Join::Deltas))
    }

    /// Only the texts in a query.
    pub(crate) fn of_texts(text: Option<&str>) -> Result<Filter, ProtocolError> {
        Filter::new(text, Vec::new(), None)
    }

    fn new(text: Option<&str>, conditions: Vec<Condition>, join: Option<Join>) -> Result<Filter, ProtocolError> {
        let texts = query::all(text, "contains")?;
        // Without a text, `join` can be a parameter that a client of the protocol has added for itself.
        let join = match texts.is_empty() {
            true => None,
            false => query::single(text, "join")?.map_or(Ok(join), |named| Join::parse(&named))?,
        };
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
        let terms = Terms { conditions, texts: texts.iter().map(finder).map(Text).collect(), ignores_case, join };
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

    /// Whether it finds texts across messages. That needs a [`Joined`](crate::Joined).
    pub fn joins(&self) -> bool {
        self.0.as_ref().is_some_and(|terms| terms.join.is_some())
    }

    /// Whether a message or record matches, given as it is stored. Also counts the work of taking it from its page.
    pub async fn matches(&self, kind: DataKind, stored: &[u8], meter: &mut Meter) -> bool {
        self.matches_with(kind, stored, 0, meter).await
    }

    /// The same if the texts with these bits were found already.
    async fn matches_with(&self, kind: DataKind, stored: &[u8], found: u32, meter: &mut Meter) -> bool {
        meter.spend(ITEM_WORK + stored.len()).await;
        let Some(terms) = &self.0 else { return true };
        if !self.applies_to(kind) {
            return false;
        }
        for condition in &terms.conditions {
            if !condition.matches(stored, meter).await {
                return false;
            }
        }
        // Most messages lack a text altogether, and need no copy of their values.
        if !terms.has_texts(kind, stored, found, meter).await {
            return false;
        }
        let needs_values = kind == DataKind::Json && Missing::new(terms).bits & !found != 0;
        !needs_values || terms.has_texts(kind, &values(stored, meter).await, found, meter).await
    }

    /// `false` if none of these stored messages or records can match. Much faster than a look at each of them.
    pub async fn may_match(&self, kind: DataKind, stored: &[u8], meter: &mut Meter) -> bool {
        let Some(terms) = self.0.as_ref().filter(|terms| !terms.texts.is_empty()) else { return true };
        let (mut missing, overlap) = (Missing::new(terms), terms.overlap().max(HIDING_BYTES_MAX));
        for start in (0..stored.len()).step_by(PIECE_BYTES) {
            let piece = &stored[start..stored.len().min(start + PIECE_BYTES + overlap)];
            let lower = terms.ignores_case.then(|| piece.to_ascii_lowercase());
            let piece = lower.as_deref().unwrap_or(piece);
            let searches =
                missing.remove(|text| text.find(piece).is_some() || terms.may_hide(kind, piece, text.needle()));
            let each = if terms.ignores_case { 1 + HIDING_SEARCHES } else { 2 };
            meter.spend(searches * each * search_work(piece)).await;
            if missing.is_empty() {
                return true;
            }
        }
        false
    }
}

/// The texts of a filter that were not found yet.
struct Missing<'a> {
    texts: &'a [Text],
    /// A bit for each.
    bits: u32,
}

impl Missing<'_> {
    fn new(terms: &Terms) -> Missing<'_> {
        const { assert!(FILTER_TERMS_MAX < u32::BITS as usize) };
        Missing { texts: &terms.texts, bits: (1 << terms.texts.len()) - 1 }
    }

    fn is_empty(&self) -> bool {
        self.bits == 0
    }

    fn needles(&self) -> impl Iterator<Item = &[u8]> {
        let texts = self.texts.iter().enumerate().filter(|(number, _)| self.bits & (1 << number) != 0);
        texts.map(|(_, Text(finder))| finder.needle())
    }

    /// Removes those that are found. Returns how many were sought.
    fn remove(&mut self, is_found: impl Fn(&Finder<'_>) -> bool) -> usize {
        let sought = self.bits.count_ones() as usize;
        for (number, Text(finder)) in self.texts.iter().enumerate() {
            if self.bits & (1 << number) != 0 && is_found(finder) {
                self.bits &= !(1 << number);
            }
        }
        sought
    }
}

/// The work of a search for one text, which looks at several bytes at a time.
fn search_work(text: &[u8]) -> usize {
    SEARCH_WORK + text.len() / 4
}

impl Terms {
    /// Whether stored bytes have all texts but those with these bits.
    async fn has_texts(&self, kind: DataKind, stored: &[u8], found: u32, meter: &mut Meter) -> bool {
        let mut missing = Missing::new(self);
        missing.bits &= !found;

        for depth in 1..=1 + NESTED_ESCAPES.len() {
            if missing.is_empty() || (depth > 1 && !self.may_nest(kind, stored, depth, &missing, meter).await) {
                break;
            }
            self.find_texts(Pieces::new(kind, stored, depth, self.ignores_case), &mut missing, meter).await;
        }
        missing.is_empty()
    }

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

    /// Whether a message has a JSON text at this depth, in which a missing text may have escapes.
    async fn may_nest(
        &self,
        kind: DataKind,
        stored: &[u8],
        depth: usize,
        missing: &Missing<'_>,
        meter: &mut Meter,
    ) -> bool {
        if kind != DataKind::Json {
            return false;
        }
        // Each of these searches takes at most a few milliseconds.
        let has = |part: &[u8]| memmem::find(stored, part).is_some();
        let is_nested = has(NESTED_ESCAPES[depth - 2]) && has(br#"\""#);
        meter.spend(search_work(stored)).await;
        for text in missing.needles().filter(|_| is_nested) {
            meter.spend(HIDING_SEARCHES * search_work(stored)).await;
            // With any case, the digits of an escape can be in upper case, which `may_hide` does not expect.
            if self.may_hide(kind, stored, text) || (self.ignores_case && has(br"\u212A")) {
                return true;
            }
        }
        false
    }

    async fn find_texts(&self, mut pieces: Pieces<'_>, missing: &mut Missing<'_>, meter: &mut Meter) {
        // The end of the pieces so far, where a text can begin.
        let mut before: Vec<u8> = Vec::new();
        while let Some((mut piece, work)) = pieces.next() {
            if !before.is_empty() {
                piece = [&before, &*piece].concat().into();
            }
            let searches = missing.remove(|text| text.find(&piece).is_some());
            meter.spend(work + searches * search_work(&piece)).await;
            if missing.is_empty() || pieces.is_done() {
                break;
            }
            before = piece[piece.len().saturating_sub(self.overlap())..].to_vec();
        }
    }

    /// How much of a text can be in the piece before its end.
    fn overlap(&self) -> usize {
        self.texts.iter().map(|Text(finder)| finder.needle().len() - 1).max().unwrap_or_default()
    }
}

/// The cursors of searches have this hash, so it must stay the same in all versions for a query without `join`.
impl Hash for Terms {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.conditions, &self.texts, self.ignores_case).hash(state);
        if !self.texts.is_empty() && self.join != Some(Join::Deltas) {
            self.join.hash(state);
        }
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

/// The conditions in a parameter.
pub(crate) fn conditions(text: Option<&str>, name: &'static str) -> Result<Vec<Condition>, ProtocolError> {
    let conditions = query::all(text, name)?;
    if conditions.len() > FILTER_TERMS_MAX {
        return Err(invalid(name, "must be given at most 16 times"));
    }
    conditions.iter().map(|condition| Condition::parse(condition).map_err(|problem| invalid(name, problem))).collect()
}

#[cfg(test)]
mod tests;
