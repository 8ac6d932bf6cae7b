//! The state of a stream with a WASM module, which survives failures of the module.
//!
//! A module that fails leaves an undefined memory. So this keeps the last saved state and the events after it, and starts the
//! module again from them.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::value::RawValue;
use ursula_common::clock::{Clock, SystemClock};

use crate::error::{Cause, FoldError};
use crate::limits::Limits;
use crate::wasm::{Machine, Module};
use crate::{Input, State};

/// How many bytes of events a module gets at once.
const PAGE_BYTES: usize = 64 << 10;
/// How many bytes of events are kept before the state is saved, beside twice its size. A module saves a byte much more slowly
/// than it folds one.
const KEPT_BYTES: usize = 3 << 20;

/// The state of a stream with a module.
pub(crate) struct Running {
    module: Arc<Module>,
    limits: Limits,
    input: Input,
    /// `None` after a failure.
    machine: Option<Machine>,
    /// The last saved state, and what was folded after it.
    saved: Option<Bytes>,
    pages: Vec<Box<[u8]>>,
    pages_bytes: usize,
}

impl Running {
    pub(crate) fn start(module: Arc<Module>, input: Input, limits: &Limits) -> Result<Running, FoldError> {
        let machine = Some(module.start(limits)?);
        Ok(Running { module, limits: *limits, input, machine, saved: None, pages: Vec::new(), pages_bytes: 0 })
    }

    /// The instance of the module, started again if it failed.
    fn machine(&mut self) -> Result<&mut Machine, FoldError> {
        let machine = match self.machine.take() {
            Some(machine) => machine,
            None => {
                let mut machine = self.module.start(&self.limits)?;
                if let Some(saved) = &self.saved {
                    machine.load(saved)?;
                }
                for page in &self.pages {
                    machine.fold(page)?;
                }
                machine
            }
        };
        Ok(self.machine.insert(machine))
    }

    /// Folds a page as a whole or not at all.
    fn fold_page(&mut self, page: Vec<u8>) -> Result<(), FoldError> {
        if let Err(error) = self.machine()?.fold(&page) {
            self.machine = None;
            return Err(error);
        }
        self.pages_bytes += page.len();
        self.pages.push(page.into());
        if self.pages_bytes > KEPT_BYTES + 2 * self.saved.as_ref().map_or(0, Bytes::len)
            && let Err(error) = self.save()
        {
            self.pages_bytes -= self.pages.pop().map_or(0, |page| page.len());
            return Err(error);
        }
        Ok(())
    }

    /// Folds events one by one, because they failed together with this error. If that takes too long, the error remains.
    fn fold_each(&mut self, events: &[&RawValue], error: FoldError) -> Result<(), FoldError> {
        let deadline = SystemClock.now().after(2 * self.limits.time);
        let mut folded = 0;
        for event in events {
            if SystemClock.now() > deadline {
                return Err(error.after(folded));
            }
            self.fold_page(array(&[event])).map_err(|error| error.after(folded))?;
            folded += stored_bytes(event);
        }
        Ok(())
    }
}

impl State for Running {
    fn fold(&mut self, page: &[u8]) -> Result<(), FoldError> {
        if self.input == Input::Bytes {
            return if page.is_empty() { Ok(()) } else { self.fold_page(page.to_vec()) };
        }
        let events = crate::events(page)?;
        let mut rest = &events[..];
        let mut folded = 0;
        while !rest.is_empty() {
            let mut bytes = 0;
            let mut fits = |event: &&RawValue| {
                bytes += event.get().len() + 1;
                bytes <= PAGE_BYTES
            };
            let count = rest.iter().copied().take_while(|event| fits(event)).count().max(1);
            let (events, after) = rest.split_at(count);
            if let Err(error) = self.fold_page(array(events)) {
                let result = if count == 1 { Err(error) } else { self.fold_each(events, error) };
                result.map_err(|error| {
                    let before = folded + error.folded;
                    error.after(before)
                })?;
            }
            folded += events.iter().map(|event| stored_bytes(event)).sum::<u64>();
            rest = after;
        }
        Ok(())
    }

    fn save(&mut self) -> Result<Bytes, FoldError> {
        let state = match self.machine()?.save() {
            Ok(state) => Bytes::from(state),
            Err(error) => {
                self.machine = None;
                return Err(error);
            }
        };
        self.saved = Some(state.clone());
        self.pages.clear();
        self.pages_bytes = 0;
        Ok(state)
    }

    fn load(&mut self, state: &[u8]) -> Result<(), FoldError> {
        if state.len() > self.limits.state_bytes {
            let message = format!("the state has {} bytes, more than {}", state.len(), self.limits.state_bytes);
            return Err(FoldError::new(Cause::StateSize, message));
        }
        let mut machine = self.module.start(&self.limits)?;
        machine.load(state)?;
        let saved = Some(Bytes::copy_from_slice(state));
        let (module, limits) = (self.module.clone(), self.limits);
        *self = Running {
            module,
            limits,
            input: self.input,
            machine: Some(machine),
            saved,
            pages: Vec::new(),
            pages_bytes: 0,
        };
        Ok(())
    }

    fn memory(&self) -> usize {
        let machine = self.machine.as_ref().map_or(0, Machine::memory);
        machine + self.saved.as_ref().map_or(0, Bytes::len) + self.pages_bytes
    }
}

/// The JSON array of these events.
fn array(events: &[&RawValue]) -> Vec<u8> {
    let mut page = Vec::with_capacity(events.iter().map(|event| event.get().len() + 1).sum::<usize>() + 1);
    for (index, event) in events.iter().enumerate() {
        page.push(if index == 0 { b'[' } else { b',' });
        page.extend_from_slice(event.get().as_bytes());
    }
    page.push(b']');
    page
}

/// The bytes of an event in its stream, where a comma follows it.
fn stored_bytes(event: &RawValue) -> u64 {
    event.get().len() as u64 + 1
}

#[cfg(test)]
mod tests;
