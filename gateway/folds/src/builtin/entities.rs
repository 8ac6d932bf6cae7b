//! [`Entities`]: the entities of the State protocol of Durable Streams.

use std::borrow::Cow;
use std::collections::BTreeMap;

use ursula_common::json::{Scanner, type_of, wtf8};

use super::{Members, Reduce, member_overhead, object, object_overhead, valid, write_object};

/// The entities of the State protocol, by type and key.
pub(super) struct Entities {
    /// Whether a new value keeps the members of the old one that it lacks, as in `StreamDB`. `MaterializedState` drops them.
    is_partial: bool,
    types: Members<Members<Box<str>>>,
    bytes: usize,
    count: usize,
}

/// What an entry needs beside its name and its value: quotes, a colon and a comma.
const ENTRY_BYTES: usize = 4;

/// A message of the State protocol. A text that it lacks is empty.
struct Message<'a> {
    kind: Cow<'a, [u8]>,
    key: Cow<'a, [u8]>,
    /// Also `null`, if it is present.
    value: Option<&'a str>,
    operation: Cow<'a, [u8]>,
    control: Cow<'a, [u8]>,
}

impl<'a> Message<'a> {
    fn parse(event: &'a str) -> Result<Message<'a>, String> {
        let [kind, key, value, headers] = members(object(event)?, ["type", "key", "value", "headers"]);
        let headers = headers.filter(|headers| headers.starts_with('{')).ok_or("it lacks the object \"headers\"")?;
        let [operation, control] = members(headers, ["operation", "control"]);
        let text = |name: &str, value: Option<&'a str>| match value {
            Some(value) => wtf8(value).ok_or_else(|| format!("its {name} is {}, not a string", type_of(value))),
            None => Ok(Cow::default()),
        };
        let (kind, key) = (text("type", kind)?, text("key", key)?);
        let (operation, control) = (text("operation", operation)?, text("control", control)?);
        if control.is_empty() && (kind.is_empty() || key.is_empty()) {
            return Err("it lacks a type or a key".to_owned());
        }
        Ok(Message { kind, key, value, operation, control })
    }
}

/// The members of an object with these names. Of equal names the last one counts.
fn members<'a, const N: usize>(object: &'a str, names: [&str; N]) -> [Option<&'a str>; N] {
    let (mut scanner, mut values) = (Scanner::new(object), [None; N]);
    while let Some(name) = scanner.name() {
        let (name, value) = (wtf8(name).unwrap_or_default(), scanner.value());
        if let Some(index) = names.iter().position(|wanted| *wanted.as_bytes() == *name) {
            values[index] = Some(value);
        }
    }
    values
}

/// The members of both objects, as `{...old, ...new}` in JavaScript.
fn spread(old: &str, new: &str) -> Box<str> {
    let (mut members, mut places) = (Vec::new(), BTreeMap::new());
    for mut scanner in [old, new].map(Scanner::new) {
        while let Some(name) = scanner.name() {
            let member = [name, scanner.value()].join(":");
            let place = *places.entry(wtf8(name)).or_insert(members.len());
            match members.get_mut(place) {
                Some(known) => *known = member,
                None => members.push(member),
            }
        }
    }
    format!("{{{}}}", members.join(",")).into()
}

impl Entities {
    pub(super) fn new(is_partial: bool) -> Entities {
        Entities { is_partial, types: Members::default(), bytes: 2, count: 0 }
    }

    fn put(&mut self, kind: &[u8], key: &[u8], value: &str) {
        if !self.types.contains_key(kind) {
            self.bytes += kind.len() + ENTRY_BYTES + 2;
            self.types.insert(kind.into(), Members::default());
        }
        let Some(entities) = self.types.get_mut(kind) else { return };
        if let Some(known) = entities.get_mut(key) {
            let is_merged = self.is_partial && known.starts_with('{') && value.starts_with('{');
            let value = if is_merged { spread(known, value) } else { value.into() };
            self.bytes = self.bytes - known.len() + value.len();
            *known = value;
        } else {
            self.bytes += key.len() + value.len() + ENTRY_BYTES;
            self.count += 1;
            entities.insert(key.into(), value.into());
        }
    }

    /// Removes an entity, and its type with the last one.
    fn remove(&mut self, kind: &[u8], key: &[u8]) {
        let Some(entities) = self.types.get_mut(kind) else { return };
        if let Some(value) = entities.remove(key) {
            self.bytes -= key.len() + value.len() + ENTRY_BYTES;
            self.count -= 1;
        }
        if entities.is_empty() {
            self.bytes -= kind.len() + ENTRY_BYTES + 2;
            self.types.remove(kind);
        }
    }
}

impl Reduce for Entities {
    fn add(&mut self, event: &str) -> Result<(), String> {
        let Message { kind, key, value, operation, control } = Message::parse(event)
            .map_err(|reason| format!("the event is not a message of the State protocol: {reason}"))?;
        if !control.is_empty() {
            // The other ones mark the begin and the end of changes that are complete without them.
            if *control == *b"reset" {
                *self = Entities::new(self.is_partial);
            }
            return Ok(());
        }
        let operation = String::from_utf8_lossy(&operation);
        match (&*operation, value) {
            ("insert" | "update" | "upsert", Some(value)) => self.put(&kind, &key, value),
            ("insert" | "update" | "upsert", None) => return Err(format!("the {operation} lacks a value")),
            ("delete", _) => self.remove(&kind, &key),
            _ => {
                let known = "insert, update, upsert or delete";
                return Err(format!("the operation of the event is {operation:?} instead of {known}"));
            }
        }
        Ok(())
    }

    fn save(&mut self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.bytes);
        write_object(&mut self.types, &mut out, |entities, out| {
            write_object(entities, out, |value, out| out.extend_from_slice(value.as_bytes()));
        });
        out
    }

    fn load(&mut self, state: &[u8]) -> Result<(), String> {
        let mut loaded = Entities::new(self.is_partial);
        let mut types = Scanner::new(object(valid(state)?)?);
        while let Some(kind) = types.name() {
            let kind = wtf8(kind).ok_or("a name is not valid")?;
            let mut entities = Scanner::new(object(types.value())?);
            while let Some(key) = entities.name() {
                let key = wtf8(key).ok_or("a name is not valid")?;
                loaded.put(&kind, &key, entities.value());
            }
        }
        *self = loaded;
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.bytes
    }

    fn overhead(&self) -> usize {
        (self.types.len() + self.count) * member_overhead::<Box<str>>()
            + self.types.len() * object_overhead::<Box<str>>()
    }
}
