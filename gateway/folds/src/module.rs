//! The state of a stream with a WASM module, which survives failures of the module.
//!
//! A module that fails leaves an undefined memory. So this keeps the last saved state and the events after it, and starts the
//! module again from them.

use std::sync::Arc;

use bytes::Bytes;
use ursula_common::clock::{Clock, SystemClock};

use crate::State;
use crate::error::{Cause, FoldError, Skips};
use crate::frames::{Content, Event};
use crate::limits::Limits;
use crate::wasm::{Machine, Module};

/// How many bytes of events a module gets at once.
const PAGE_BYTES: usize = 64 << 10;
/// How many bytes of events are kept before the state is saved, beside twice its size. A module saves a byte much more slowly
/// than it folds one.
const KEPT_BYTES: usize = 3 << 20;
/// How many times the time of a call the search for refused events may take in one page. Each of them costs a restart.
const SEARCH_CALLS: u32 = 2;
const SKIPPING_SEARCH_CALLS: u32 = 10;

/// The state of a stream with a module.
pub(crate) struct Running {
    module: Arc<Module>,
    limits: Limits,
    /// `None` after a failure.
    machine: Option<Machine>,
    /// The last saved or loaded state, and what was folded after it.
    saved: Option<Bytes>,
    pages: Vec<Box<[u8]>>,
    pages_bytes: usize,
    /// Whether `saved` was loaded. It may then be a state of another version, which this module would save differently.
    is_loaded: bool,
}

impl Running {
    pub(crate) fn start(module: Arc<Module>, limits: &Limits) -> Result<Running, FoldError> {
        let (machine, pages) = (Some(module.start(limits)?), Vec::new());
        Ok(Running { module, limits: *limits, machine, saved: None, pages, pages_bytes: 0, is_loaded: false })
    }

    /// The instance of the module, started again if it failed.
    fn machine(&mut self) -> Result<&mut Machine, FoldError> {
        let machine = match self.machine.take() {
            Some(machine) => machine,
            None => self.restart().map_err(FoldError::in_no_event)?,
        };
        Ok(self.machine.insert(machine))
    }

    fn restart(&self) -> Result<Machine, FoldError> {
        let mut machine = self.module.start(&self.limits)?;
        if let Some(saved) = &self.saved {
            machine.load(saved)?;
        }
        for page in &self.pages {
            machine.fold(page)?;
        }
        Ok(machine)
    }

    /// Folds a page as a whole or not at all.
    fn fold_page(&mut self, page: Vec<u8>) -> Result<(), FoldError> {
        // After a failure, others are likely. A saved state spares their restarts the same events.
        let kept_max = if self.machine.is_some() { KEPT_BYTES } else { 0 };
        if let Err(error) = self.machine()?.fold(&page) {
            self.machine = None;
            return Err(error);
        }
        self.pages_bytes += page.len();
        self.pages.push(page.into());
        if self.pages_bytes > kept_max.max(PAGE_BYTES) + 2 * self.saved.as_ref().map_or(0, Bytes::len)
            && let Err(error) = self.save()
        {
            self.pages_bytes -= self.pages.pop().map_or(0, |page| page.len());
            return Err(error);
        }
        Ok(())
    }

    fn fold_event(&mut self, event: &Content<'_>) -> Result<(), FoldError> {
        match event {
            Content::Json(event) => self.fold_page(array(&[event])),
            Content::Bytes(page) => self.fold_page(page.to_vec()),
            Content::Invalid(error) => Err(error.clone()),
        }
    }

    fn remember(&mut self, state: Bytes, is_loaded: bool) {
        (self.saved, self.is_loaded) = (Some(state), is_loaded);
        (self.pages, self.pages_bytes) = (Vec::new(), 0);
    }
}

impl State for Running {
    fn fold(&mut self, events: &[Event<'_>], skips: &mut Skips) -> Result<(), (usize, FoldError)> {
        let calls = if skips.is_enabled { SKIPPING_SEARCH_CALLS } else { SEARCH_CALLS };
        let mut deadline = None;
        let mut next = 0;
        while next < events.len() {
            let batch = batch(&events[next..]);
            let indexes = next..next + batch.len().max(1);
            next = indexes.end;
            if batch.len() > 1 && self.fold_page(array(&batch)).is_ok() {
                continue;
            }
            // The events are folded one by one, to find those that fail.
            for index in indexes {
                if deadline.is_some_and(|deadline| SystemClock.now() > deadline) {
                    let message = "the module fails, and the search for the events that cause it takes too long";
                    return Err((index, FoldError::new(Cause::Time, message)));
                }
                let folded = self.fold_event(&events[index].content);
                if batch.len() > 1 || self.machine.is_none() {
                    deadline.get_or_insert_with(|| SystemClock.now().after(self.limits.time.saturating_mul(calls)));
                }
                folded.or_else(|error| skips.skip(error)).map_err(|error| (index, error))?;
            }
        }
        Ok(())
    }

    fn save(&mut self) -> Result<Bytes, FoldError> {
        if let Some(saved) = self.saved.as_ref().filter(|_| self.pages.is_empty() && !self.is_loaded) {
            return Ok(saved.clone());
        }
        let state = self.machine()?.save().map(Bytes::from).inspect_err(|_| self.machine = None)?;
        self.remember(state.clone(), false);
        Ok(state)
    }

    fn load(&mut self, state: &[u8]) -> Result<(), FoldError> {
        if state.len() > self.limits.state_bytes {
            let message = format!("the state has {} bytes, more than {}", state.len(), self.limits.state_bytes);
            return Err(FoldError::new(Cause::StateSize, message));
        }
        let unused = self.machine.take_if(|_| self.saved.is_none() && self.pages.is_empty());
        let mut machine = unused.map_or_else(|| self.module.start(&self.limits), Ok)?;
        machine.load(state)?;
        self.machine = Some(machine);
        self.remember(Bytes::copy_from_slice(state), true);
        Ok(())
    }

    fn memory(&self) -> usize {
        let machine = self.machine.as_ref().map_or(0, Machine::memory);
        let pages = self.pages_bytes + self.pages.capacity() * size_of::<Box<[u8]>>();
        machine + self.saved.as_ref().map_or(0, Bytes::len) + pages
    }
}

/// The leading JSON events that a module gets at once.
fn batch<'a>(events: &[Event<'a>]) -> Vec<&'a str> {
    let mut bytes = 0;
    let fitting = events.iter().map_while(|event| {
        let Content::Json(event) = event.content else { return None };
        bytes += event.len() + 1;
        (bytes <= PAGE_BYTES).then_some(event)
    });
    fitting.collect()
}

/// The JSON array of these events.
fn array(events: &[&str]) -> Vec<u8> {
    let mut page = Vec::with_capacity(events.iter().map(|event| event.len() + 1).sum::<usize>() + 1);
    for (index, event) in events.iter().enumerate() {
        page.push(if index == 0 { b'[' } else { b',' });
        page.extend_from_slice(event.as_bytes());
    }
    page.push(b']');
    page
}

#[cfg(test)]
mod tests;
