//! The state of a stream with a WASM module, which survives failures of the module.
//!
//! A module that fails leaves an undefined memory. So this keeps the last saved state and the events after it, and starts the
//! module again from them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::error::{Cause, FoldError, Skips};
use crate::frames::{Content, Event};
use crate::limits::Limits;
use crate::pauses::timed;
use crate::wasm::{Machine, Module};

/// How many bytes of events a module gets at once.
const PAGE_BYTES: usize = 64 << 10;
/// How many bytes of events are kept before the state is saved, beside twice its size. A module saves a byte much more slowly
/// than it folds one.
const KEPT_BYTES: usize = 3 << 20;
/// How many times the time of a call the events of a page may take that are folded one by one, because they failed together.
const SEARCH_CALLS: u32 = 10;
/// Only a lack of fuel skips an event, because time differs between gateways. Slow ones need this many times the time to find it.
const SKIPPING_OVERTIME_FACTOR: u32 = 10;

/// The state of a stream with a module.
pub(crate) struct Running {
    module: Arc<Module>,
    limits: Limits,
    /// `None` after a failure.
    machine: Option<Box<Machine>>,
    /// The last saved or loaded state, and what was folded after it.
    saved: Option<Bytes>,
    pages: Vec<Box<[u8]>>,
    pages_bytes: usize,
    /// Whether `saved` was loaded. It may then be a state of another version, which this module would save differently.
    is_loaded: bool,
}

impl Running {
    pub(crate) async fn start(module: Arc<Module>, limits: &Limits) -> Result<Running, FoldError> {
        let (machine, pages) = (Some(module.start(limits).await?), Vec::new());
        Ok(Running { module, limits: *limits, machine, saved: None, pages, pages_bytes: 0, is_loaded: false })
    }

    /// The instance of the module, started again if it failed.
    async fn machine(&mut self) -> Result<&mut Machine, FoldError> {
        let machine = match self.machine.take() {
            Some(machine) => machine,
            None => Box::pin(self.restart()).await.map_err(FoldError::in_no_event)?,
        };
        Ok(&mut **self.machine.insert(machine))
    }

    async fn restart(&self) -> Result<Box<Machine>, FoldError> {
        let mut machine = self.module.start(&self.limits).await?;
        if let Some(saved) = &self.saved {
            machine.load(saved).await?;
        }
        for page in &self.pages {
            machine.fold(page, 1).await?;
        }
        Ok(machine)
    }

    /// Folds a page as a whole or not at all.
    async fn fold_page(&mut self, page: Vec<u8>, overtime_factor: u32) -> Result<(), FoldError> {
        // After a failure, others are likely. A saved state spares their restarts the same events.
        let kept_max = if self.machine.is_some() { KEPT_BYTES } else { 0 };
        if let Err(error) = self.machine().await?.fold(&page, overtime_factor).await {
            self.machine = None;
            return Err(error);
        }
        self.pages_bytes += page.len();
        self.pages.push(page.into());
        if self.pages_bytes > kept_max.max(PAGE_BYTES) + 2 * self.saved.as_ref().map_or(0, Bytes::len)
            && let Err(error) = self.save().await
        {
            self.pages_bytes -= self.pages.pop().map_or(0, |page| page.len());
            return Err(error);
        }
        Ok(())
    }

    async fn fold_event(&mut self, event: &Content<'_>, overtime_factor: u32) -> Result<(), FoldError> {
        match event {
            Content::Json(event) => self.fold_page(array(&[event]), overtime_factor).await,
            Content::Bytes(page) => self.fold_page(page.to_vec(), overtime_factor).await,
            Content::Invalid(error) => Err(error.clone()),
        }
    }

    fn remember(&mut self, state: Bytes, is_loaded: bool) {
        (self.saved, self.is_loaded) = (Some(state), is_loaded);
        (self.pages, self.pages_bytes) = (Vec::new(), 0);
    }

    /// An error comes with the index of the first event that was neither folded nor skipped.
    pub(crate) async fn fold(
        &mut self,
        events: &[Event<'_>],
        skips: &mut Skips,
        must_end: &(dyn Fn() -> bool + Sync),
    ) -> Result<(), (usize, FoldError)> {
        let go_on =
            |index: usize| if index > 0 && must_end() { Err((index, FoldError::interruption())) } else { Ok(()) };
        let overtime_factor = if skips.is_enabled { SKIPPING_OVERTIME_FACTOR } else { 1 };
        let mut search = Duration::ZERO;
        let mut next = 0;
        while next < events.len() {
            go_on(next)?;
            let batch = batch(&events[next..]);
            let indexes = next..next + batch.len().max(1);
            next = indexes.end;
            if batch.len() > 1 && self.fold_page(array(&batch), 1).await.is_ok() {
                continue;
            }
            // The events are folded one by one, to find those that fail.
            for index in indexes {
                // What follows an interruption begins with a failed call again, which must be worth its time.
                if search >= self.limits.time {
                    go_on(index)?;
                }
                if search > self.limits.time.saturating_mul(SEARCH_CALLS) {
                    let message = "the module fails at several events together, and takes too long for them one by one";
                    return Err((index, FoldError::new(Cause::Time, message)));
                }
                let mut busy = Duration::ZERO;
                let folded = timed(&mut busy, self.fold_event(&events[index].content, overtime_factor)).await;
                if batch.len() > 1 || self.machine.is_none() || !search.is_zero() {
                    search += busy;
                }
                folded.or_else(|error| skips.skip(error)).map_err(|error| (index, error))?;
            }
        }
        Ok(())
    }

    pub(crate) async fn save(&mut self) -> Result<Bytes, FoldError> {
        if let Some(saved) = self.saved.as_ref().filter(|_| self.pages.is_empty() && !self.is_loaded) {
            return Ok(saved.clone());
        }
        let state = self.machine().await?.save().await.map(Bytes::from).inspect_err(|_| self.machine = None)?;
        self.remember(state.clone(), false);
        Ok(state)
    }

    pub(crate) async fn load(&mut self, state: &[u8]) -> Result<(), FoldError> {
        if state.len() > self.limits.state_bytes {
            let message = format!("the state has {} bytes, more than {}", state.len(), self.limits.state_bytes);
            return Err(FoldError::new(Cause::StateSize, message));
        }
        let unused = self.machine.take_if(|_| self.saved.is_none() && self.pages.is_empty());
        let mut machine = match unused {
            Some(machine) => machine,
            None => self.module.start(&self.limits).await?,
        };
        machine.load(state).await?;
        self.machine = Some(machine);
        self.remember(Bytes::copy_from_slice(state), true);
        Ok(())
    }

    pub(crate) fn memory(&self) -> usize {
        let machine = self.machine.as_deref().map_or(0, Machine::memory);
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
