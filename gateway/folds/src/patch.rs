//! [`diff`]: the JSON Patch (RFC 6902) between two states.
//!
//! Both texts are read once, side by side. Where their bytes are equal, only the old one is parsed, and nothing is allocated.

mod cursor;

use std::borrow::Cow;
use std::collections::BTreeMap;

use ursula_common::json::{write_wtf8, wtf8};

use cursor::Cursor;

/// Values that are nested more deeply are replaced as a whole.
const DEPTH_MAX: usize = 32;
/// A value that is not known to be unchanged after this many bytes is compared part by part.
const PROBE_BYTES: usize = 4096;
/// The most elements that are recognised as inserted into an array, or removed from it, at one place.
const SHIFT_MAX: usize = 16;
/// How often the size of both texts may be written, including operations that a shorter one replaces later.
const WORK_FACTOR: usize = 4;

/// A JSON Patch that turns `old` into `new`; `None` if either is not JSON, or if the patch is not shorter than `new`.
///
/// The patch has the operations `add`, `remove` and `replace`. Its values are copied from `new`, so numbers keep all their digits.
pub fn diff(old: &[u8], new: &[u8]) -> Option<Vec<u8>> {
    let (old, new) = (Cursor::new(str::from_utf8(old).ok()?), Cursor::new(str::from_utf8(new).ok()?));
    let work = WORK_FACTOR * (old.len() + new.len()) + PROBE_BYTES;
    let mut walk = Walk { old, new, equal: (0, 0, 0), path: Vec::new(), out: Vec::new(), work };
    walk.value()?;
    if walk.old.peek().is_some() || walk.new.peek().is_some() {
        return None;
    }
    // Each operation begins with a comma.
    let patch = [b"[", walk.out.get(1..).unwrap_or_default(), b"]"].concat();
    (patch.len() < new.len()).then_some(patch)
}

/// A comparison in progress. Its methods return `None` if there is no patch.
struct Walk<'a> {
    old: Cursor<'a>,
    new: Cursor<'a>,
    /// From which positions on the old and the new text are equal, and for how many bytes.
    equal: (usize, usize, usize),
    path: Vec<Step<'a>>,
    out: Vec<u8>,
    /// How many bytes may still be written.
    work: usize,
}

enum Step<'a> {
    /// A name as in JSON.
    Member(&'a str),
    Element(usize),
}

/// Members of one text that have no partner in the other one yet: the name as in JSON, and the value.
type Unpaired<'a> = BTreeMap<Cow<'a, [u8]>, (&'a str, Cursor<'a>)>;

impl<'a> Walk<'a> {
    /// Compares the next values, and passes them.
    fn value(&mut self) -> Option<()> {
        let firsts = (self.old.peek()?, self.new.peek()?);
        let equal = self.equal_bytes();
        if let Some(value) = self.old.probe(equal.min(PROBE_BYTES)) {
            self.new.advance(value.len());
            return Some(());
        }
        let (start, written) = (self.new, self.out.len());
        let is_patched = match firsts {
            (b'{', b'{') if self.path.len() < DEPTH_MAX => self.object()?,
            (b'[', b'[') if self.path.len() < DEPTH_MAX => self.array().map(|()| true)?,
            _ => self.old.value()? == self.new.value()?,
        };
        let value = self.new.since(start);
        let parts = self.out.len();
        if is_patched && parts - written <= value.len() {
            return Some(());
        }
        if is_patched {
            // Measures an operation that replaces the whole value, without copying the value.
            self.operation("replace", Some(""))?;
            if self.out.len() - parts + value.len() >= parts - written {
                self.out.truncate(parts);
                return Some(());
            }
        }
        self.out.truncate(written);
        self.operation("replace", Some(value))
    }

    /// Passes parts of the old text that end where both texts are still equal, and as much of the new text.
    fn pass_equal(&mut self, mut pass: impl FnMut(&mut Cursor<'a>, usize) -> Option<()>) {
        let (start, equal) = (self.old.position(), self.equal_bytes());
        let mut left = equal;
        while pass(&mut self.old, left).is_some() {
            left = start + equal - self.old.position();
        }
        self.new.advance(self.old.position() - start);
    }

    /// For how many bytes the texts are equal from the cursors on. May be less than the truth.
    fn equal_bytes(&mut self) -> usize {
        let (old, new, len) = self.equal;
        let passed = self.old.position().wrapping_sub(old);
        if passed == self.new.position().wrapping_sub(new) && passed <= len {
            let left = len - passed;
            if left >= PROBE_BYTES || len < 2 * PROBE_BYTES && passed < len {
                return left;
            }
        }
        let (old, new) = (self.old.next_bytes(2 * PROBE_BYTES), self.new.next_bytes(2 * PROBE_BYTES));
        let pairs = old.as_chunks::<64>().0.iter().zip(new.as_chunks::<64>().0);
        let blocks = pairs.take_while(|(old, new)| old == new).count() * 64;
        let len = blocks + old[blocks..].iter().zip(&new[blocks..]).take_while(|(old, new)| old == new).count();
        self.equal = (self.old.position(), self.new.position(), len);
        len
    }

    /// Compares two objects. False if a patch cannot address a changed member, because its name is repeated.
    fn object(&mut self) -> Option<bool> {
        let (mut removed, mut added) = (Unpaired::new(), Unpaired::new());
        // Each member of either object is in one of them. A pair is there once.
        let (mut unchanged, mut changed) = (Vec::new(), Vec::new());
        let (mut old, mut new) = (self.old.member(true)?, self.new.member(true)?);
        while old.is_some() || new.is_some() {
            if let Some(name) = old.filter(|_| old == new) {
                let written = self.out.len();
                self.within(Step::Member(name), Self::value)?;
                if self.out.len() == written { &mut unchanged } else { &mut changed }.push(name);
                self.pass_equal(|old, len_max| old.plain_member(len_max).map(|name| unchanged.push(name)));
            } else if let Some((name, partner)) = old.and_then(|name| added.remove(&wtf8(name)?)) {
                let resume = std::mem::replace(&mut self.new, partner);
                self.within(Step::Member(name), Self::value)?;
                (self.new, old) = (resume, self.old.member(false)?);
                continue;
            } else if let Some((name, partner)) = new.and_then(|name| removed.remove(&wtf8(name)?)) {
                let resume = std::mem::replace(&mut self.old, partner);
                self.within(Step::Member(name), Self::value)?;
                (self.old, new) = (resume, self.new.member(false)?);
                continue;
            } else {
                for (name, cursor, unpaired) in [(old, &mut self.old, &mut removed), (new, &mut self.new, &mut added)] {
                    let Some(name) = name else { continue };
                    unpaired.insert(wtf8(name)?, (name, *cursor));
                    changed.push(name);
                    cursor.value()?;
                }
            }
            old = if old.is_some() { self.old.member(false)? } else { None };
            new = if new.is_some() { self.new.member(false)? } else { None };
        }
        for (name, _) in removed.into_values() {
            self.within(Step::Member(name), |walk| walk.operation("remove", None))?;
        }
        for (name, mut value) in added.into_values() {
            self.within(Step::Member(name), |walk| walk.operation("add", Some(value.value()?)))?;
        }
        Some(are_unique(&changed, &unchanged))
    }

    /// Compares two arrays.
    fn array(&mut self) -> Option<()> {
        let (mut has_old, mut has_new) = (self.old.element(true)?, self.new.element(true)?);
        let mut index = 0;
        while has_old || has_new {
            let (removed, added) = if has_old && has_new { self.shift() } else { (has_old.into(), has_new.into()) };
            if (removed, added) == (0, 0) {
                self.within(Step::Element(index), Self::value)?;
                self.pass_equal(|old, len_max| old.plain_element(len_max).map(|()| index += 1));
                (has_old, has_new, index) = (self.old.element(false)?, self.new.element(false)?, index + 1);
            }
            for _ in 0..removed {
                self.old.value()?;
                self.within(Step::Element(index), |walk| walk.operation("remove", None))?;
                has_old = self.old.element(false)?;
            }
            for _ in 0..added {
                let value = self.new.value()?;
                self.within(Step::Element(index), |walk| walk.operation("add", Some(value)))?;
                (has_new, index) = (self.new.element(false)?, index + 1);
            }
        }
        Some(())
    }

    /// How many elements seem to be removed at the cursors, and how many added.
    fn shift(&mut self) -> (usize, usize) {
        if self.equal_bytes() >= PROBE_BYTES {
            return (0, 0);
        }
        let (mut old, mut new) = (self.old.small_elements(PROBE_BYTES), self.new.small_elements(PROBE_BYTES));
        let (Some(old_first), Some(new_first)) = (old.next(), new.next()) else { return (0, 0) };
        if old_first == new_first {
            return (0, 0);
        }
        for count in 1..=SHIFT_MAX {
            match (old.next(), new.next()) {
                // The element has changed in its place.
                (old, new) if old == new => break,
                (Some(old), _) if old == new_first => return (count, 0),
                (_, Some(new)) if new == old_first => return (0, count),
                _ => {}
            }
        }
        (0, 0)
    }

    fn within(&mut self, step: Step<'a>, work: impl FnOnce(&mut Self) -> Option<()>) -> Option<()> {
        self.path.push(step);
        work(self)?;
        self.path.pop().map(drop)
    }

    /// Writes an operation on the current path.
    fn operation(&mut self, name: &str, value: Option<&str>) -> Option<()> {
        let mut path = Vec::new();
        for step in &self.path {
            path.push(b'/');
            match step {
                Step::Element(index) => path.extend_from_slice(index.to_string().as_bytes()),
                Step::Member(name) => wtf8(name)?.iter().for_each(|byte| match byte {
                    b'~' => path.extend_from_slice(b"~0"),
                    b'/' => path.extend_from_slice(b"~1"),
                    _ => path.push(*byte),
                }),
            }
        }
        let written = self.out.len();
        self.out.extend_from_slice(format!(r#",{{"op":"{name}","path":"#).as_bytes());
        write_wtf8(&path, &mut self.out);
        if let Some(value) = value {
            self.out.extend_from_slice(br#","value":"#);
            self.out.extend_from_slice(value.as_bytes());
        }
        self.out.push(b'}');
        self.work = self.work.checked_sub(self.out.len() - written)?;
        Some(())
    }
}

/// Whether each changed name occurs only once.
fn are_unique(changed: &[&str], unchanged: &[&str]) -> bool {
    let mut names: Vec<_> = changed.iter().map(|name| wtf8(name)).collect();
    names.sort_unstable();
    names.is_empty()
        || names.windows(2).all(|pair| pair[0] != pair[1])
            && unchanged.iter().all(|name| names.binary_search(&wtf8(name)).is_err())
}

#[cfg(test)]
mod tests;
