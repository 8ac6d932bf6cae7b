//! Built-in folds. This module enforces the limits; each fold is a [`Reduce`].

mod ag_ui;
mod count;
mod entities;
mod grouped;
mod json_patch;
mod latest;
mod merge;
mod sum;
mod text;
mod value;

use bytes::Bytes;
use serde_json::value::RawValue;
use ursula_common::json::{type_of, write_wtf8};

use crate::cached::CachedMap;
use crate::error::{Cause, FoldError, Skips};
use crate::frames::{Content, Event};
use crate::limits::Limits;
use crate::spec::{Kind, Spec};
use crate::{Input, State, yjs};
use ag_ui::Thread;
use count::Count;
use entities::Entities;
use grouped::{Alone, Grouped};
use json_patch::Patched;
use latest::Latest;
use merge::Document;
use sum::Sum;
use text::Text;

/// What a built-in fold does with an event. Events and states are valid JSON; errors are messages for the user.
pub(crate) trait Reduce: Send {
    /// Folds an event. An error changes nothing.
    fn add(&mut self, event: &str) -> Result<(), String>;
    /// Folds an event of a binary stream. An error changes nothing.
    fn add_binary(&mut self, _event: &[u8]) -> Result<(), String> {
        Err("the event is not JSON".to_owned())
    }
    fn save(&mut self) -> Vec<u8>;
    /// Replaces the state. An error changes nothing.
    fn load(&mut self, state: &[u8]) -> Result<(), String>;
    /// The size of the state, roughly as saved, or an upper bound of it.
    fn bytes(&self) -> usize;
    /// The memory that the state needs beside its text.
    fn overhead(&self) -> usize;

    /// Lowers `bytes`, if it is an upper bound and that is likely to help.
    fn compact(&mut self) {}

    /// The bytes of memory that events have copied or searched since the last call, where that does not follow their size.
    fn take_work(&mut self) -> usize {
        0
    }
}

/// One value that grows with events: the whole state, or one of several.
pub(crate) trait Accumulate: Default + Send {
    /// Whether the event value `null` removes the state of its key, and replaces the only state. Otherwise it is ignored.
    const NULL_REMOVES: bool = false;

    /// Folds the value of an event. An error changes nothing.
    fn add(&mut self, value: &str) -> Result<(), String>;
    /// Appends the state as clients read it. The state of a key is JSON.
    fn write(&mut self, out: &mut Vec<u8>);
    /// Reads what `write` wrote for a key.
    fn read(json: &str) -> Result<Self, String>;
    /// The size of the state, roughly as written.
    fn bytes(&self) -> usize;

    /// The memory that the state needs beside its text.
    fn overhead(&self) -> usize {
        0
    }

    /// Reads what `write` wrote as the only state.
    fn load(state: &[u8]) -> Result<Self, String> {
        Self::read(valid(state)?)
    }
}

/// The initial state of a built-in fold.
pub(crate) fn start(spec: &Spec, input: Input, limits: &Limits) -> Result<Builtin, FoldError> {
    let is_yjs = spec.kind == Kind::Yjs;
    if input == Input::Bytes || input == Input::Binary && !is_yjs {
        let binary = if is_yjs { "application/octet-stream, " } else { "" };
        let types = format!("{binary}application/json, application/x-ndjson or a type that ends with +json");
        return Err(FoldError::new(Cause::Input, format!("the fold {spec} needs a stream with {types}")));
    }
    let reduce: Box<dyn Reduce> = match spec.kind {
        Kind::Latest => reducer::<Latest>(spec),
        Kind::Merge => reducer::<Document>(spec),
        Kind::Text if spec.key.is_some() => reducer::<Text<true>>(spec),
        Kind::Text => reducer::<Text<false>>(spec),
        Kind::Count => reducer::<Count>(spec),
        Kind::Sum => reducer::<Sum>(spec),
        Kind::State | Kind::PartialState => Box::new(Entities::new(spec.kind == Kind::PartialState)),
        Kind::JsonPatch => Box::new(Patched::new(spec.value.clone(), limits.state_bytes)),
        Kind::AgUi => Box::new(Thread::new(spec.value.clone(), limits.state_bytes)),
        Kind::Yjs => Box::new(yjs::Document::new(spec.value.clone())),
    };
    Ok(Builtin { reduce, bytes_max: limits.state_bytes, fuel: limits.fuel })
}

fn reducer<A: Accumulate + 'static>(spec: &Spec) -> Box<dyn Reduce> {
    match &spec.key {
        Some(key) => Box::new(Grouped::<A>::new(spec.value.clone(), key.clone())),
        None => Box::new(Alone::<A>::new(spec.value.clone())),
    }
}

/// The members of a JSON object, by their names in WTF-8.
type Members<V> = CachedMap<Box<[u8]>, V>;

/// What a member needs in memory beside its text: its place in a half-full tree, and two allocations.
const fn member_overhead<V>() -> usize {
    2 * size_of::<(Box<[u8]>, V)>() + 24
}

/// What an object needs in memory beside its members: most of the first node of its tree.
const fn object_overhead<V>() -> usize {
    8 * size_of::<(Box<[u8]>, V)>()
}

/// Appends a JSON object.
fn write_object<V>(members: &mut Members<V>, out: &mut Vec<u8>, mut write: impl FnMut(&mut V, &mut Vec<u8>)) {
    out.push(b'{');
    members.write(out, |name, value, out| {
        write_wtf8(name, out);
        out.push(b':');
        write(value, out);
        out.push(b',');
    });
    out.pop_if(|last| *last == b',');
    out.push(b'}');
}

/// The state of a stream with a built-in fold.
pub(crate) struct Builtin {
    reduce: Box<dyn Reduce>,
    bytes_max: usize,
    /// Limit of the bytes of memory that the events of a page copy or search.
    fuel: u64,
}

impl Builtin {
    /// Checks that a saved state is not too large.
    fn fits(&self, bytes: usize) -> Result<(), FoldError> {
        if bytes <= self.bytes_max {
            return Ok(());
        }
        Err(FoldError::new(Cause::StateSize, format!("the state has {bytes} bytes, more than {}", self.bytes_max)))
    }

    fn add(&mut self, event: &Content<'_>) -> Result<(), FoldError> {
        let added = match event {
            Content::Json(event) => self.with_room(event.len())?.add(event),
            Content::Bytes(event) => self.with_room(event.len())?.add_binary(event),
            Content::Invalid(error) => return Err(error.clone()),
        };
        added.map_err(|reason| FoldError::new(Cause::Event, reason))
    }

    /// The state, if it has room for an event of this size.
    fn with_room(&mut self, bytes: usize) -> Result<&mut dyn Reduce, FoldError> {
        if self.reduce.bytes() + bytes > self.bytes_max {
            self.reduce.compact();
        }
        if self.reduce.bytes() + bytes > self.bytes_max {
            let message = format!("the state and the next event exceed {} bytes", self.bytes_max);
            return Err(FoldError::new(Cause::StateSize, message));
        }
        Ok(&mut *self.reduce)
    }
}

impl State for Builtin {
    fn fold(&mut self, events: &[Event<'_>], skips: &mut Skips) -> Result<(), (usize, FoldError)> {
        let mut work = 0;
        for (index, event) in events.iter().enumerate() {
            if work > self.fuel {
                let message = format!("the events of one page copy or search more than {} bytes", self.fuel);
                return Err((index, FoldError::new(Cause::Fuel, message)));
            }
            let added = self.add(&event.content);
            work += self.reduce.take_work() as u64;
            added.or_else(|error| skips.skip(error)).map_err(|error| (index, error))?;
        }
        Ok(())
    }

    fn save(&mut self) -> Result<Bytes, FoldError> {
        let state = self.reduce.save();
        // Escaped characters are longer than `bytes` assumes.
        self.fits(state.len())?;
        Ok(state.into())
    }

    fn load(&mut self, state: &[u8]) -> Result<(), FoldError> {
        self.fits(state.len())?;
        let invalid = |reason| FoldError::new(Cause::State, format!("cannot load the state: {reason}"));
        self.reduce.load(state).map_err(invalid)
    }

    fn memory(&self) -> usize {
        // The text is there twice: in its values, and as it was saved.
        2 * self.reduce.bytes() + self.reduce.overhead() + size_of::<Self>()
    }
}

/// Checks that a saved state is JSON, and returns it as text.
fn valid(state: &[u8]) -> Result<&str, String> {
    let value: &RawValue = serde_json::from_slice(state).map_err(|error| error.to_string())?;
    Ok(value.get())
}

/// Checks that a valid JSON text is an object.
fn object(json: &str) -> Result<&str, String> {
    if json.starts_with('{') { Ok(json) } else { Err(format!("it is {}, not an object", type_of(json))) }
}

#[cfg(test)]
mod tests;
