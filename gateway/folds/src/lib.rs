//! Folds: programs that compute the state of a stream from its events. Built-in folds are described by a text, others are
//! WASM modules.
//!
//! [`Fold`] is the program, and [`Instance`] the state of one stream. Folding a stream in parts, with the state saved and
//! loaded between them, gives the same state as folding it at once. Has no sockets, files or threads: the caller reads the
//! stream and stores the state.
//!
//! The methods that end with `_with_pauses` are pending before each call of a module, and every few milliseconds within it. They
//! wait for nothing, so the caller polls them again when it is their turn. Pauses do not count as the time of a module.

mod builtin;
mod cached;
mod check;
mod error;
pub mod examples;
mod frames;
pub mod javascript;
mod limits;
mod module;
pub mod patch;
mod pauses;
mod spec;
mod wasm;
mod yjs;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use sha2::{Digest, Sha256};
use ursula_common::work;

pub use check::{Checked, Flaw, check, log};
use error::Skips;
pub use error::{Cause, FoldError};
use frames::{Content, Event, Framing, Splitter};
pub use limits::Limits;
use module::Running;
use spec::Spec;
use wasm::Module;

/// A program that computes the state of a stream. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Fold(Arc<Program>);

#[derive(Debug)]
struct Program {
    id: String,
    content_type: String,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    Builtin(Spec),
    Module(Arc<Module>),
}

impl Fold {
    /// Parses the description of a built-in fold, such as `latest by /id`.
    ///
    /// # Errors
    /// If there is no such fold.
    pub fn parse(spec: &str) -> Result<Fold, FoldError> {
        let spec = Spec::parse(spec).map_err(|reason| FoldError::new(Cause::Spec, reason))?;
        let content_type = spec.content_type().to_owned();
        Ok(Fold(Arc::new(Program { id: spec.to_string(), content_type, kind: Kind::Builtin(spec) })))
    }

    /// Compiles a WASM module in binary form.
    ///
    /// # Errors
    /// If it is not a module with the interface of folds, or fails when it starts.
    pub fn compile(module: &[u8], limits: &Limits) -> Result<Fold, FoldError> {
        work::finish(Fold::compile_with_pauses(module, limits))
    }

    /// [`Self::compile`] with pauses.
    pub async fn compile_with_pauses(module: &[u8], limits: &Limits) -> Result<Fold, FoldError> {
        if module.len() > limits.module_bytes {
            let message = format!("the module has {} bytes, more than {}", module.len(), limits.module_bytes);
            return Err(FoldError::new(Cause::ModuleSize, message));
        }
        let compiled = Module::compile(module)?;
        let content_type = compiled.start(limits).await?.content_type().await?;
        let digest: String = Sha256::digest(module).iter().map(|byte| format!("{byte:02x}")).collect();
        Ok(Fold(Arc::new(Program {
            id: format!("sha256:{digest}"),
            content_type,
            kind: Kind::Module(Arc::new(compiled)),
        })))
    }

    /// Identifies the fold and its version: the normalised description of a built-in fold, or the digest of a module. It fits
    /// a header.
    pub fn id(&self) -> &str {
        &self.0.id
    }

    /// The content type of a saved state.
    pub fn content_type(&self) -> &str {
        &self.0.content_type
    }

    /// An estimate of the memory that the program occupies. Its instances share it, and keep it alive.
    pub fn memory(&self) -> usize {
        match &self.0.kind {
            Kind::Builtin(_) => size_of::<Program>() + self.0.id.len(),
            Kind::Module(module) => module.memory(),
        }
    }

    /// The initial state of a stream whose pages look like `input`.
    ///
    /// # Errors
    /// If the fold does not support such streams.
    pub fn start(&self, input: Input, limits: &Limits) -> Result<Instance, FoldError> {
        work::finish(self.start_with_pauses(input, limits))
    }

    /// [`Self::start`] with pauses.
    pub async fn start_with_pauses(&self, input: Input, limits: &Limits) -> Result<Instance, FoldError> {
        let (state, reads_json, reads_frames) = match &self.0.kind {
            Kind::Builtin(spec) => (AnyState::Builtin(Box::new(builtin::start(spec, input, limits)?)), true, true),
            Kind::Module(module) => {
                (AnyState::Module(Box::new(Running::start(module.clone(), limits).await?)), module.reads_json(), false)
            }
        };
        let split = |framing| Pages::Split(Splitter::new(framing, limits.state_bytes));
        let pages = match input {
            Input::Json => Pages::Messages,
            Input::Lines if reads_json => split(Framing::Lines),
            Input::Values if reads_json => split(Framing::Values),
            Input::Binary if reads_frames => split(Framing::Lengths),
            Input::Lines | Input::Values | Input::Binary | Input::Bytes => Pages::Bytes,
        };
        Ok(Instance { state, pages, skips: Skips::default() })
    }
}

/// What the pages of a stream look like.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Input {
    /// JSON arrays of messages.
    Json,
    /// Bytes with a JSON value on each line (NDJSON).
    Lines,
    /// Bytes with one JSON value after the other, of a type that ends with `+json`.
    Values,
    /// Bytes of the type `application/octet-stream`.
    Binary,
    /// Bytes of any other type.
    Bytes,
}

impl Input {
    /// The input of a stream with this content type.
    pub fn of(content_type: &str) -> Input {
        match &*content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase() {
            "application/json" => Input::Json,
            "application/x-ndjson"
            | "application/ndjson"
            | "application/jsonl"
            | "application/x-jsonl"
            | "application/jsonlines"
            | "application/x-jsonlines" => Input::Lines,
            "application/octet-stream" => Input::Binary,
            other if other.ends_with("+json") => Input::Values,
            _ => Input::Bytes,
        }
    }
}

/// The state of one stream. It can be kept: [`Self::fold`] and [`Self::save`] may be called in any order.
pub struct Instance {
    state: AnyState,
    pages: Pages,
    skips: Skips,
}

/// How pages become events.
enum Pages {
    Messages,
    Split(Splitter),
    /// A module gets the bytes as they come.
    Bytes,
}

impl Instance {
    /// Folds a page as a read returns it: a JSON array of messages, or the bytes of another stream.
    ///
    /// Let `start` be the offset of the page, and `n` its stored length, or [`FoldError::folded`] after an error. This instance continues
    /// at `start + n`. **The offset of its state is `start + n - self.pending()`**, and an instance that loads the state continues there.
    /// If the event that stopped the fold began in an earlier page, `folded` is 0 and [`Self::pending`] is as before the call, so this is
    /// the offset where the event begins.
    ///
    /// # Errors
    /// If an event or a limit stops the fold. The state then contains everything before that event, and the instance can still be used.
    pub fn fold(&mut self, page: &[u8]) -> Result<(), FoldError> {
        work::finish(self.fold_with_pauses(page, &|| false))
    }

    /// [`Self::fold`] with pauses. A module that has got further asks `must_end` between its calls, and then ends with an error
    /// that [is an interruption](FoldError::is_interruption).
    pub async fn fold_with_pauses(
        &mut self,
        page: &[u8],
        must_end: &(dyn Fn() -> bool + Sync),
    ) -> Result<(), FoldError> {
        match &mut self.pages {
            Pages::Messages => {
                let events = frames::messages(page)?;
                let folded = self.state.fold(&events, &mut self.skips, must_end).await;
                folded.map_err(|(index, error)| error.after(events[index].start))
            }
            Pages::Split(splitter) => {
                let mut joined = Vec::new();
                let split = splitter.split(page, &mut joined);
                let folded = self.state.fold(&split.events, &mut self.skips, must_end).await;
                splitter.advance(&split, folded)
            }
            Pages::Bytes if page.is_empty() => Ok(()),
            // A page is not an event, so it is never skipped.
            Pages::Bytes => {
                let events = [Event { start: 0, content: Content::Bytes(page) }];
                self.state.fold(&events, &mut Skips::default(), must_end).await.map_err(|(_, error)| error)
            }
        }
    }

    /// From now on, an event is skipped if the fold refuses it, or if a module crashes or runs out of fuel at it. A lack of time or
    /// memory and a full state still stop the fold.
    pub fn skip_refused(&mut self) {
        self.skips.is_enabled = true;
    }

    /// How many events were skipped since the start or the last [`Self::load`].
    pub fn skipped(&self) -> u64 {
        self.skips.count
    }

    /// Stored bytes at the end of what was folded that are not in the state, because they are an incomplete event. The instance keeps
    /// them for the next page. At most [`Limits::state_bytes`].
    pub fn pending(&self) -> u64 {
        match &self.pages {
            Pages::Split(splitter) => splitter.pending() as u64,
            Pages::Messages | Pages::Bytes => 0,
        }
    }

    /// The state in the form that clients read and that [`Self::load`] accepts.
    ///
    /// # Errors
    /// If the state is too large, or a module fails.
    pub fn save(&mut self) -> Result<Bytes, FoldError> {
        work::finish(self.save_with_pauses())
    }

    /// [`Self::save`] with pauses.
    pub async fn save_with_pauses(&mut self) -> Result<Bytes, FoldError> {
        match &mut self.state {
            AnyState::Builtin(state) => state.save(),
            AnyState::Module(state) => state.save().await,
        }
    }

    /// Replaces the state by a saved one, and resets [`Self::pending`] and [`Self::skipped`].
    ///
    /// # Errors
    /// If the fold cannot read it. The instance is then unchanged.
    pub fn load(&mut self, state: &[u8]) -> Result<(), FoldError> {
        work::finish(self.load_with_pauses(state))
    }

    /// [`Self::load`] with pauses.
    pub async fn load_with_pauses(&mut self, saved: &[u8]) -> Result<(), FoldError> {
        match &mut self.state {
            AnyState::Builtin(state) => state.load(saved)?,
            AnyState::Module(state) => state.load(saved).await?,
        }
        self.skips.count = 0;
        if let Pages::Split(splitter) = &mut self.pages {
            splitter.clear();
        }
        Ok(())
    }

    /// An estimate of the memory that the instance occupies.
    pub fn memory(&self) -> usize {
        let state = match &self.state {
            AnyState::Builtin(state) => state.memory(),
            AnyState::Module(state) => state.memory(),
        };
        state + self.pending() as usize
    }
}

impl fmt::Debug for Instance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Instance").field("memory", &self.memory()).finish()
    }
}

/// The state in an [`Instance`].
enum AnyState {
    Builtin(Box<dyn State>),
    Module(Box<Running>),
}

impl AnyState {
    async fn fold(
        &mut self,
        events: &[Event<'_>],
        skips: &mut Skips,
        must_end: &(dyn Fn() -> bool + Sync),
    ) -> Result<(), (usize, FoldError)> {
        match self {
            AnyState::Builtin(state) => state.fold(events, skips),
            AnyState::Module(state) => Box::pin(state.fold(events, skips, must_end)).await,
        }
    }
}

/// The state of a built-in fold.
trait State: Send {
    /// An error comes with the index of the first event that was neither folded nor skipped.
    fn fold(&mut self, events: &[Event<'_>], skips: &mut Skips) -> Result<(), (usize, FoldError)>;
    fn save(&mut self) -> Result<Bytes, FoldError>;
    fn load(&mut self, state: &[u8]) -> Result<(), FoldError>;
    fn memory(&self) -> usize;
}

#[cfg(test)]
mod tests;
