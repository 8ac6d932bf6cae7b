//! [`Value`]: JSON as a tree that can be edited in place. Numbers keep all their digits, and strings their escapes.

use std::borrow::Cow;
use std::iter::Sum;
use std::ops::{Add, Sub};

use ursula_common::json::{Scanner, wtf8};

use super::{Members, member_overhead, object_overhead, write_object};

/// The deepest nesting of a document or an event.
pub(super) const DEPTH_MAX: usize = 128;

/// The size of a value, roughly as written, and the memory that it needs beside that.
#[derive(Clone, Copy, Default)]
pub(super) struct Size {
    pub(super) bytes: usize,
    pub(super) overhead: usize,
}

impl Size {
    pub(super) fn memory(self) -> usize {
        self.bytes + self.overhead
    }
}

impl Add for Size {
    type Output = Size;

    fn add(self, other: Size) -> Size {
        Size { bytes: self.bytes + other.bytes, overhead: self.overhead + other.overhead }
    }
}

impl Sub for Size {
    type Output = Size;

    fn sub(self, other: Size) -> Size {
        Size { bytes: self.bytes - other.bytes, overhead: self.overhead - other.overhead }
    }
}

impl Sum for Size {
    fn sum<I: Iterator<Item = Size>>(sizes: I) -> Size {
        sizes.fold(Size::default(), Size::add)
    }
}

/// A JSON value. Members are in the order of their names.
pub(super) enum Value {
    Object(Members<Value>),
    Array(Vec<Value>),
    /// Any other value, as it was written.
    Scalar(String),
}

impl Value {
    /// Parses valid JSON that is nested at most `depth_max` times. Of equal names the last one counts.
    pub(super) fn parse(json: &str, depth_max: usize) -> Result<Value, String> {
        Value::scan(&mut Scanner::new(json), depth_max)
            .ok_or_else(|| format!("values are nested more than {depth_max} times"))
    }

    fn scan(scanner: &mut Scanner<'_>, depth_left: usize) -> Option<Value> {
        match scanner.peek() {
            Some(b'{') => {
                let (mut members, depth_left) = (Members::default(), depth_left.checked_sub(1)?);
                while let Some(name) = scanner.name() {
                    members.insert(wtf8(name)?.into(), Value::scan(scanner, depth_left)?);
                }
                Some(Value::Object(members))
            }
            Some(b'[') => {
                let (mut elements, depth_left) = (Vec::new(), depth_left.checked_sub(1)?);
                while scanner.has_element() {
                    elements.push(Value::scan(scanner, depth_left)?);
                }
                scanner.leave_array();
                Some(Value::Array(elements))
            }
            _ => Some(Value::Scalar(scanner.value().to_owned())),
        }
    }

    pub(super) fn object<const N: usize>(members: [(&str, Value); N]) -> Value {
        Value::Object(members.into_iter().map(|(name, value)| (name.as_bytes().into(), value)).collect())
    }

    /// A string that needs no escapes.
    pub(super) fn word(text: &str) -> Value {
        Value::Scalar(format!("\"{text}\""))
    }

    pub(super) fn null() -> Value {
        Value::Scalar("null".to_owned())
    }

    /// A member that is not `null`.
    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        self.member(name).filter(|value| !value.is("null"))
    }

    pub(super) fn member(&self, name: &str) -> Option<&Value> {
        if let Value::Object(members) = self { members.get(name.as_bytes()) } else { None }
    }

    pub(super) fn member_mut(&mut self, name: &str) -> Option<&mut Value> {
        if let Value::Object(members) = self { members.get_mut(name.as_bytes()) } else { None }
    }

    /// Sets a member, if this is an object.
    pub(super) fn set(&mut self, name: &str, value: Value) {
        if let Value::Object(members) = self {
            members.insert(name.as_bytes().into(), value);
        }
    }

    /// Removes a member.
    pub(super) fn take(&mut self, name: &str) -> Option<Value> {
        if let Value::Object(members) = self { members.remove(name.as_bytes()) } else { None }
    }

    /// Whether this is a scalar with exactly this JSON.
    pub(super) fn is(&self, json: &str) -> bool {
        matches!(self, Value::Scalar(text) if text == json)
    }

    /// The content of a string, in WTF-8.
    pub(super) fn text(&self) -> Option<Cow<'_, [u8]>> {
        if let Value::Scalar(json) = self { wtf8(json) } else { None }
    }

    /// The content of a member that is a string.
    pub(super) fn text_of(&self, name: &str) -> Option<Cow<'_, [u8]>> {
        self.member(name)?.text()
    }

    /// Whether a member is this string.
    pub(super) fn has(&self, name: &str, text: impl AsRef<[u8]>) -> bool {
        self.text_of(name).is_some_and(|found| *found == *text.as_ref())
    }

    /// The elements of a member that is an array, or none.
    pub(super) fn elements_of(&self, name: &str) -> &[Value] {
        if let Some(Value::Array(elements)) = self.member(name) { elements } else { &[] }
    }

    /// Appends a string to a member. Any other member is replaced. The halves of a surrogate pair are escapes, and so they join.
    pub(super) fn append_to(&mut self, name: &str, more: &Value) {
        match (self.member_mut(name), more) {
            (Some(Value::Scalar(text)), Value::Scalar(more)) if text.starts_with('"') && more.starts_with('"') => {
                text.pop();
                text.push_str(&more[1..]);
            }
            _ => self.set(name, more.clone()),
        }
    }

    pub(super) fn write(&mut self, out: &mut Vec<u8>) {
        match self {
            Value::Object(members) => write_object(members, out, Value::write),
            Value::Array(elements) => write_array(elements, out),
            Value::Scalar(json) => out.extend_from_slice(json.as_bytes()),
        }
    }

    pub(super) fn size(&self) -> Size {
        match self {
            Value::Object(members) => {
                let name = |name: &[u8]| Size { bytes: name.len() + 4, overhead: member_overhead::<Value>() };
                Size { bytes: 2, overhead: object_overhead::<Value>() }
                    + members.iter().map(|(key, value)| name(key) + value.size()).sum()
            }
            Value::Array(elements) => array_size(elements),
            Value::Scalar(json) => Size { bytes: json.len(), overhead: 0 },
        }
    }

    /// How often values are nested.
    pub(super) fn depth(&self) -> usize {
        match self {
            Value::Object(members) => 1 + members.values().map(Value::depth).max().unwrap_or(0),
            Value::Array(elements) => 1 + elements.iter().map(Value::depth).max().unwrap_or(0),
            Value::Scalar(_) => 0,
        }
    }
}

pub(super) fn write_array(elements: &mut [Value], out: &mut Vec<u8>) {
    out.push(b'[');
    for element in elements {
        element.write(out);
        out.push(b',');
    }
    out.pop_if(|last| *last == b',');
    out.push(b']');
}

pub(super) fn array_size(elements: &[Value]) -> Size {
    let own = Size { bytes: 2 + elements.len(), overhead: elements.len() * (size_of::<Value>() + 16) };
    own + elements.iter().map(Value::size).sum()
}

impl Clone for Value {
    fn clone(&self) -> Value {
        match self {
            Value::Object(members) => {
                Value::Object(members.iter().map(|(name, value)| (name.clone(), value.clone())).collect())
            }
            Value::Array(elements) => Value::Array(elements.clone()),
            Value::Scalar(json) => Value::Scalar(json.clone()),
        }
    }
}

/// Equality as in RFC 6902, section 4.6: `1.0` equals `1`, and `"\u0061"` equals `"a"`.
impl PartialEq for Value {
    fn eq(&self, other: &Value) -> bool {
        match (self, other) {
            (Value::Object(one), Value::Object(other)) => **one == **other,
            (Value::Array(one), Value::Array(other)) => one == other,
            (Value::Scalar(one), Value::Scalar(other)) => match (wtf8(one), wtf8(other)) {
                (None, None) => one == other || number(one).is_some_and(|one| Some(one) == number(other)),
                (one, other) => one == other,
            },
            _ => false,
        }
    }
}

/// A number as its sign, its digits without zeros at either end, and the power of ten of the last digit.
fn number(json: &str) -> Option<(bool, String, i128)> {
    let unsigned = json.strip_prefix('-').unwrap_or(json);
    if !unsigned.starts_with(|first: char| first.is_ascii_digit()) {
        return None;
    }
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = [whole, fraction].concat();
    let digits = all.trim_end_matches('0');
    if digits.is_empty() {
        return Some((false, String::new(), 0));
    }
    let power = i128::from(exponent.parse::<i64>().ok()?) + whole.len() as i128 - digits.len() as i128;
    Some((json.starts_with('-'), digits.trim_start_matches('0').to_owned(), power))
}
