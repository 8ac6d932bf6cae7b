//! Finds texts across messages. A model's answer is stored as a message for each token, so the strings at a pointer are joined over
//! consecutive messages. A text belongs to the message in which it ends: an append then never changes what matched before it.

use ursula_common::work::Meter;
use ursula_common::{Offset, json};

use super::join::DELTA_BYTES_MAX;
use super::texts::{GAP, lower_case};
use super::{Filter, ITEM_WORK, Missing, Terms, search_work};
use crate::content::DataKind;
use crate::records::{Item, Items};

/// How far before a message a text can begin, in stored bytes.
pub const JOINED_BYTES_MAX: u64 = 256 << 10;
/// The text on each side of a match in its excerpt.
const CONTEXT_BYTES: usize = 120;

/// The joined strings of messages that follow each other.
#[derive(Debug)]
pub struct Joined {
    filter: Filter,
    text: Vec<u8>,
    /// The same in lower case, if the filter ignores the case.
    lower: Vec<u8>,
    /// The strings that are not empty.
    parts: Vec<Part>,
    /// The offset of the first message.
    origin: Option<Offset>,
    /// Whether the filter's texts can be among them.
    has_text: bool,
}

/// Positions have 32 bits, because a page has less than 4 GiB and can have millions of strings.
#[derive(Debug, Clone, Copy)]
struct Part {
    /// Of its message, after the origin.
    offset: u32,
    /// In the text, and in the one that is searched.
    start: u32,
    searched_start: u32,
}

impl Joined {
    /// Without any message.
    pub fn new(filter: &Filter) -> Joined {
        let (text, lower, parts) = Default::default();
        Joined { filter: filter.clone(), text, lower, parts, origin: None, has_text: false }
    }

    /// Whether these stored messages can have a string to join.
    pub fn applies(filter: &Filter, kind: DataKind, stored: &[u8]) -> bool {
        let join = filter.0.as_ref().and_then(|terms| terms.join.as_ref());
        kind == DataKind::Json && join.is_some_and(|join| join.may_apply(stored))
    }

    /// Adds the next messages.
    pub async fn extend(&mut self, items: Items, meter: &mut Meter) {
        let Some(terms) = self.filter.0.clone() else { return };
        let Some(join) = &terms.join else { return };
        // A text can begin in the earlier messages.
        let sought_from = self.searched().len().saturating_sub(terms.overlap());
        for Item { offset, data, .. } in items {
            let origin = *self.origin.get_or_insert(offset.at);
            meter.spend(ITEM_WORK + 3 * data.len()).await;
            match join.string(&data) {
                Some([]) => {}
                Some(string) => {
                    let (start, searched_start) = (self.text.len() as u32, self.searched().len() as u32);
                    self.parts.push(Part { offset: (offset.at.0 - origin.0) as u32, start, searched_start });
                    self.push(&terms, &json::unescaped_until(string, string.len()).0);
                }
                None if self.text.last() == Some(&GAP) => {}
                None => self.push(&terms, &[GAP]),
            }
        }
        for finder in terms.texts.iter().map(|text| &text.0) {
            let searched = &self.searched()[sought_from..];
            let (is_found, work) = (finder.find(searched).is_some(), search_work(searched));
            self.has_text |= is_found;
            meter.spend(work).await;
        }
    }

    /// Whether a text that ends in these messages can begin before them.
    pub fn may_begin_before(filter: &Filter, items: &Items) -> bool {
        let Some(Terms { join: Some(join), .. }) = filter.0.as_deref() else { return false };
        let first = &items.stored()[..items.stored().len().min(DELTA_BYTES_MAX + 1)];
        json::message_ends(first).next().is_some_and(|end| join.string(&first[..end - 1]).is_some())
    }

    /// Whether no text that ends after these messages can begin before them.
    pub fn is_enough(&self) -> bool {
        let overlap = self.filter.0.as_ref().map_or(0, |terms| terms.overlap());
        self.searched().len() >= overlap + CONTEXT_BYTES || self.text.contains(&GAP)
    }

    /// `false` if no message matches but for its own content.
    pub fn has_text(&self) -> bool {
        self.has_text
    }

    /// Whether one of the messages matches. If a text ends in its string, the item gets the joined text around that.
    pub async fn matches(&self, item: &mut Item, meter: &mut Meter) -> bool {
        let (found, first_part, work) = self.texts_ending_in(item.offset.at);
        meter.spend(work).await;
        let is_match = self.filter.matches_with(DataKind::Json, &item.data, found, meter).await;
        if is_match && found != 0 {
            item.joined = self.excerpt(first_part, self.first_part_from(item.offset.at));
        }
        is_match
    }

    /// A bit for each text that ends in a message, the part in which the earliest of them begins, and the work.
    fn texts_ending_in(&self, offset: Offset) -> (u32, usize, usize) {
        let index = self.first_part_from(offset);
        let part = self.parts.get(index).filter(|part| Some(offset) == self.offset_of(part));
        let (Some(terms), Some(part), true) = (&self.filter.0, part, self.has_text) else { return (0, 0, 0) };
        let searched = self.searched();
        let end = self.parts.get(index + 1).map_or(searched.len(), |next| next.searched_start as usize);
        let floor = self.parts[self.first_part_from(Offset(offset.0.saturating_sub(JOINED_BYTES_MAX)))].searched_start;
        let (mut missing, earliest) = (Missing::new(terms), std::cell::Cell::new(end));
        let all = missing.bits;
        let searches = missing.remove(|finder| {
            let from = (part.searched_start as usize).saturating_sub(finder.needle().len() - 1).max(floor as usize);
            finder.find(&searched[from..end]).inspect(|at| earliest.set(earliest.get().min(from + at))).is_some()
        });
        let first_part = self.parts.partition_point(|part| part.searched_start as usize <= earliest.get()) - 1;
        let work = searches * (search_work(&searched[part.searched_start as usize..end]) + terms.overlap() / 4);
        (all & !missing.bits, first_part.min(index), work)
    }

    /// The strings of these parts with what surrounds them, unless they are joined to nothing.
    fn excerpt(&self, first: usize, last: usize) -> Option<Box<str>> {
        let start = self.parts[first].start as usize;
        let last_start = self.parts[last].start as usize;
        let end = self.parts.get(last + 1).map_or(self.text.len(), |next| next.start as usize);
        let before = self.text[start.saturating_sub(CONTEXT_BYTES)..start].rsplit(|byte| *byte == GAP).next()?;
        let rest = self.text[start..self.text.len().min(end + CONTEXT_BYTES)].split(|byte| *byte == GAP).next()?;
        let text = &self.text[start - before.len()..start + rest.len()];
        let is_alone = before.is_empty() && start == last_start && start + rest.len() <= end;
        // The ends can be within a character.
        (!is_alone).then(|| text.utf8_chunks().map(|chunk| chunk.valid()).collect::<String>().into())
    }

    fn first_part_from(&self, offset: Offset) -> usize {
        self.parts.partition_point(|part| self.offset_of(part) < Some(offset))
    }

    fn offset_of(&self, part: &Part) -> Option<Offset> {
        self.origin.map(|origin| Offset(origin.0 + u64::from(part.offset)))
    }

    fn searched(&self) -> &[u8] {
        if self.filter.0.as_ref().is_some_and(|terms| terms.ignores_case) { &self.lower } else { &self.text }
    }

    fn push(&mut self, terms: &Terms, string: &[u8]) {
        self.text.extend_from_slice(string);
        if terms.ignores_case {
            self.lower.extend(lower_case(string));
        }
    }
}
