//! One state for all events ([`Alone`]), or one for each key ([`Grouped`]).

use ursula_common::json::{Pointer, Scanner, type_of, wtf8};

use super::{Accumulate, Members, Reduce, member_overhead, object, valid, write_object};

/// One state for all events.
pub(super) struct Alone<A> {
    value: Pointer,
    state: A,
}

impl<A: Accumulate> Alone<A> {
    pub(super) fn new(value: Pointer) -> Self {
        Alone { value, state: A::default() }
    }
}

impl<A: Accumulate> Reduce for Alone<A> {
    fn add(&mut self, event: &str) -> Result<(), String> {
        match self.value.find(event) {
            None => Ok(()),
            Some("null") if !A::NULL_REMOVES => Ok(()),
            Some(value) => self.state.add(value),
        }
    }

    fn save(&mut self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.state.bytes());
        self.state.write(&mut out);
        out
    }

    fn load(&mut self, state: &[u8]) -> Result<(), String> {
        self.state = A::load(state)?;
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.state.bytes()
    }

    fn overhead(&self) -> usize {
        self.state.overhead()
    }
}

/// A state for each key, saved as a JSON object in the order of the keys.
pub(super) struct Grouped<A> {
    value: Pointer,
    key: Pointer,
    states: Members<A>,
    bytes: usize,
    overhead: usize,
}

/// What an entry needs beside its key and its state: quotes, a colon and a comma.
const ENTRY_BYTES: usize = 4;

impl<A: Accumulate> Grouped<A> {
    pub(super) fn new(value: Pointer, key: Pointer) -> Self {
        Grouped { value, key, states: Members::default(), bytes: 2, overhead: 0 }
    }

    /// Adds the state of a new key.
    fn insert(&mut self, key: &[u8], state: A) {
        self.bytes += key.len() + state.bytes() + ENTRY_BYTES;
        self.overhead += state.overhead() + member_overhead::<A>();
        self.states.insert(key.into(), state);
    }

    fn remove(&mut self, key: &[u8]) {
        if let Some(state) = self.states.remove(key) {
            self.bytes -= key.len() + state.bytes() + ENTRY_BYTES;
            self.overhead -= state.overhead() + member_overhead::<A>();
        }
    }
}

impl<A: Accumulate> Reduce for Grouped<A> {
    fn add(&mut self, event: &str) -> Result<(), String> {
        let Some(key) = self.key.find(event).filter(|key| *key != "null") else { return Ok(()) };
        let text = wtf8(key);
        let key = match &text {
            Some(text) => &**text,
            None if key.starts_with(['{', '[']) => {
                return Err(format!("the key at {} is {}, not a string or a number", self.key, type_of(key)));
            }
            None => key.as_bytes(),
        };
        let value = match self.value.find(event) {
            None => return Ok(()),
            Some("null") if A::NULL_REMOVES => {
                self.remove(key);
                return Ok(());
            }
            Some("null") => return Ok(()),
            Some(value) => value,
        };
        if let Some(state) = self.states.get_mut(key) {
            let (bytes, overhead) = (state.bytes(), state.overhead());
            state.add(value)?;
            self.bytes = self.bytes - bytes + state.bytes();
            self.overhead = self.overhead - overhead + state.overhead();
        } else {
            let mut state = A::default();
            state.add(value)?;
            self.insert(key, state);
        }
        Ok(())
    }

    fn save(&mut self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.bytes);
        write_object(&mut self.states, &mut out, A::write);
        out
    }

    fn load(&mut self, state: &[u8]) -> Result<(), String> {
        let mut scanner = Scanner::new(object(valid(state)?)?);
        let mut loaded = Self::new(self.value.clone(), self.key.clone());
        while let Some(name) = scanner.name() {
            let key = wtf8(name).ok_or("a name is not valid")?;
            let state = A::read(scanner.value()).map_err(|reason| format!("the state of {name}: {reason}"))?;
            loaded.remove(&key);
            loaded.insert(&key, state);
        }
        *self = loaded;
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.bytes
    }

    fn overhead(&self) -> usize {
        self.overhead
    }
}
