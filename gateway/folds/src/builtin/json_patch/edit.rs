//! Applies the operations of a JSON Patch (RFC 6902) to a document: all of them, or none.

use std::mem;

use ursula_common::json;

use crate::builtin::member_overhead;
use crate::builtin::value::{DEPTH_MAX, Size, Value};

/// Limit of the bytes of memory that a patch copies or shifts.
const WORK_BYTES_MAX: usize = 1 << 30;
/// Errors show so much of a path.
const SHOWN_BYTES_MAX: usize = 100;

/// What a patch has used.
#[derive(Default)]
pub(in crate::builtin) struct Cost {
    /// An upper bound of what the document has gained.
    pub(in crate::builtin) growth: Size,
    /// The bytes of memory that were copied or shifted.
    pub(in crate::builtin) work: usize,
}

/// Why a patch changed nothing.
#[derive(Debug, thiserror::Error)]
pub(in crate::builtin) enum Refusal {
    #[error("the patch makes the state too large")]
    Full,
    #[error("{0}")]
    Invalid(String),
}

impl From<&str> for Refusal {
    fn from(reason: &str) -> Refusal {
        Refusal::Invalid(reason.to_owned())
    }
}

/// The tokens of a JSON pointer, in WTF-8.
type Path = Vec<Vec<u8>>;

/// What takes a change back.
enum Undo {
    Add(Path, Value),
    Remove(Path),
    Replace(Path, Value),
}

/// Applies operations, which may add `room_bytes` to the document.
pub(in crate::builtin) fn apply(
    document: &mut Value,
    operations: &[Value],
    room_bytes: usize,
    cost: &mut Cost,
) -> Result<(), Refusal> {
    let mut editor = Editor { document, room_bytes, cost, undos: Vec::new() };
    for (index, operation) in operations.iter().enumerate() {
        let Err(refusal) = editor.run(operation) else { continue };
        editor.roll_back();
        let Refusal::Invalid(reason) = refusal else { return Err(refusal) };
        let path = operation.text_of("path").unwrap_or_default();
        let path = String::from_utf8_lossy(&path[..path.len().min(SHOWN_BYTES_MAX)]);
        return Err(Refusal::Invalid(format!("operation {} of the patch, at {path:?}: {reason}", index + 1)));
    }
    Ok(())
}

struct Editor<'a> {
    document: &'a mut Value,
    room_bytes: usize,
    cost: &'a mut Cost,
    undos: Vec<Undo>,
}

impl Editor<'_> {
    fn run(&mut self, operation: &Value) -> Result<(), Refusal> {
        let name = operation.text_of("op").ok_or("it is not an object with a string \"op\"")?;
        let path = pointer(operation, "path")?;
        let value = || operation.member("value").ok_or("it has no \"value\"");
        match &*name {
            b"add" => self.admit(value()?, &path).and_then(|value| self.add(path, value))?,
            b"replace" => self.admit(value()?, &path).and_then(|value| self.replace(path, value))?,
            b"remove" => self.remove(path)?,
            b"test" if find(self.document, &path)? == value()? => {}
            b"test" => return Err("the test fails".into()),
            b"copy" | b"move" => self.transfer(pointer(operation, "from")?, path, &*name == b"move")?,
            _ => return Err("\"op\" is not add, remove, replace, move, copy or test".into()),
        }
        if self.cost.work > WORK_BYTES_MAX {
            return Err("the patch copies or shifts more than 1 GiB".into());
        }
        Ok(())
    }

    /// Checks that the document has room for a value at a path, and returns a copy.
    fn admit(&mut self, value: &Value, path: &Path) -> Result<Value, Refusal> {
        self.reserve(value.size(), value.depth(), path)?;
        Ok(value.clone())
    }

    fn reserve(&mut self, size: Size, depth: usize, path: &Path) -> Result<(), Refusal> {
        if path.len() + depth > DEPTH_MAX {
            return Err(Refusal::Invalid(format!("values would be nested more than {DEPTH_MAX} times")));
        }
        let name = Size { bytes: path.last().map_or(0, Vec::len) + 4, overhead: member_overhead::<Value>() };
        self.cost.growth = self.cost.growth + size + name;
        if self.cost.growth.bytes > self.room_bytes { Err(Refusal::Full) } else { Ok(()) }
    }

    /// Copies or moves a value.
    fn transfer(&mut self, from: Path, path: Path, is_move: bool) -> Result<(), Refusal> {
        let value = find(self.document, &from).map_err(|_| "there is no value at \"from\"")?;
        if is_move && from == path {
            return Ok(());
        }
        if is_move && path.starts_with(&from) {
            return Err("a value cannot move into itself".into());
        }
        let (size, value) = (value.size(), value.clone());
        self.cost.work += size.memory();
        self.reserve(if is_move { Size::default() } else { size }, value.depth(), &path)?;
        if is_move {
            self.remove(from)?;
        }
        self.add(path, value)
    }

    fn add(&mut self, mut path: Path, value: Value) -> Result<(), Refusal> {
        let Some((last, parent)) = path.split_last_mut() else { return self.replace(path, value) };
        match find(self.document, parent)? {
            Value::Object(members) if members.contains_key(&last[..]) => return self.replace(path, value),
            Value::Object(members) => members.insert(last[..].into(), value),
            Value::Array(elements) => {
                let index = if last == b"-" { elements.len() } else { index(last, elements.len() + 1)? };
                self.cost.work += size_of_val(&elements[index..]);
                elements.insert(index, value);
                *last = index.to_string().into_bytes();
            }
            Value::Scalar(_) => return Err("its parent is neither an object nor an array".into()),
        }
        self.undos.push(Undo::Remove(path));
        Ok(())
    }

    fn replace(&mut self, path: Path, value: Value) -> Result<(), Refusal> {
        let old = mem::replace(find(self.document, &path)?, value);
        self.undos.push(Undo::Replace(path, old));
        Ok(())
    }

    fn remove(&mut self, path: Path) -> Result<(), Refusal> {
        let Some((last, parent)) = path.split_last() else { return self.replace(path, Value::null()) };
        let old = match find(self.document, parent)? {
            Value::Object(members) => members.remove(&last[..]).ok_or(MISSING)?,
            Value::Array(elements) => {
                let index = index(last, elements.len())?;
                self.cost.work += size_of_val(&elements[index..]);
                elements.remove(index)
            }
            Value::Scalar(_) => return Err(MISSING.into()),
        };
        self.undos.push(Undo::Add(path, old));
        Ok(())
    }

    fn roll_back(&mut self) {
        for undo in mem::take(&mut self.undos).into_iter().rev() {
            let undone = match undo {
                Undo::Add(path, value) => self.add(path, value),
                Undo::Remove(path) => self.remove(path),
                Undo::Replace(path, value) => self.replace(path, value),
            };
            assert!(undone.is_ok(), "a change is undone in the document that it left");
        }
    }
}

const MISSING: &str = "there is no such value";

fn find<'a>(document: &'a mut Value, path: &[Vec<u8>]) -> Result<&'a mut Value, &'static str> {
    path.iter().try_fold(document, |value, token| match value {
        Value::Object(members) => members.get_mut(&token[..]).ok_or(MISSING),
        Value::Array(elements) => index(token, elements.len()).map(|index| &mut elements[index]),
        Value::Scalar(_) => Err(MISSING),
    })
}

/// The index of an element, which is below `end`.
fn index(token: &[u8], end: usize) -> Result<usize, &'static str> {
    json::index(token).filter(|index| *index < end).ok_or("the array has no such index")
}

/// The JSON pointer (RFC 6901) in a member of an operation.
fn pointer(operation: &Value, name: &str) -> Result<Path, Refusal> {
    let invalid = || Refusal::Invalid(format!("{name:?} is not a JSON pointer, such as \"/user/id\""));
    let text = operation.text_of(name).ok_or_else(invalid)?;
    let mut steps = json::steps(&text);
    let path = steps.by_ref().take(DEPTH_MAX + 1).collect::<Result<_, _>>().map_err(|_| invalid())?;
    if steps.next().is_some() { Err(MISSING.into()) } else { Ok(path) }
}
