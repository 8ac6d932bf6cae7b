//! [`Patched`]: a JSON document to which events apply JSON Patches (RFC 6902).

mod edit;

use ursula_common::json::Pointer;

use super::value::{DEPTH_MAX, Size, Value};
use super::{Members, Reduce, valid};
pub(super) use edit::{Cost, Refusal, apply};

/// A JSON document to which events apply patches. It is `{}` at first.
pub(super) struct Patched {
    /// Where an event has its patch.
    value: Pointer,
    document: Value,
    /// An upper bound, which is exact after `compact`.
    size: Size,
    bytes_max: usize,
    work: usize,
}

impl Patched {
    pub(super) fn new(value: Pointer, bytes_max: usize) -> Patched {
        let document = Value::Object(Members::default());
        Patched { value, size: document.size(), document, bytes_max, work: 0 }
    }

    fn apply(&mut self, patch: &Value) -> Result<(), Refusal> {
        // A stream of JSON makes a message of each element of an array that is appended.
        let operations = if let Value::Array(operations) = patch { operations } else { std::slice::from_ref(patch) };
        let mut cost = Cost::default();
        let applied = apply(&mut self.document, operations, self.bytes_max.saturating_sub(self.size.bytes), &mut cost);
        self.work += cost.work;
        applied.map(|()| self.size = self.size + cost.growth)
    }
}

impl Reduce for Patched {
    fn add(&mut self, event: &str) -> Result<(), String> {
        let Some(patch) = self.value.find(event).filter(|patch| *patch != "null") else { return Ok(()) };
        let patch = Value::parse(patch, DEPTH_MAX + 2)?;
        let mut applied = self.apply(&patch);
        if let Err(Refusal::Full) = applied {
            self.compact();
            applied = self.apply(&patch);
        }
        applied.map_err(|refusal| refusal.to_string())
    }

    fn save(&mut self) -> Vec<u8> {
        self.size = self.document.size();
        let mut out = Vec::with_capacity(self.size.bytes);
        self.document.write(&mut out);
        out
    }

    fn load(&mut self, state: &[u8]) -> Result<(), String> {
        self.document = Value::parse(valid(state)?, DEPTH_MAX)?;
        self.size = self.document.size();
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.size.bytes
    }

    fn overhead(&self) -> usize {
        self.size.overhead
    }

    fn compact(&mut self) {
        self.size = self.document.size();
        self.work += self.size.memory();
    }

    fn take_work(&mut self) -> usize {
        std::mem::take(&mut self.work)
    }
}

#[cfg(test)]
mod tests;
