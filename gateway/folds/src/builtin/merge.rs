//! [`Document`]: a JSON document to which events are merged (RFC 7386).

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::Accumulate;
use crate::json::{Scanner, string, write_string};

/// The deepest nesting of objects.
const DEPTH_MAX: usize = 128;

/// A JSON document to which events are merged: objects member by member, where `null` removes a member, and other values
/// as a whole.
pub(super) struct Document {
    root: Node,
    bytes: usize,
}

enum Node {
    Object(BTreeMap<Box<str>, Node>),
    /// Any other value, as it was written.
    Value(String),
}

/// A parsed event. It borrows its texts, because most of them replace a value of the same size.
enum Patch<'a> {
    /// Members in the order of their names. Each name occurs once.
    Object(Vec<(Cow<'a, str>, Patch<'a>)>),
    Value(&'a str),
}

impl Default for Document {
    fn default() -> Document {
        Document { root: Node::Object(BTreeMap::new()), bytes: 2 }
    }
}

impl Accumulate for Document {
    const NULL_REMOVES: bool = true;

    fn add(&mut self, value: &str) -> Result<(), String> {
        let patch = Patch::parse(&mut Scanner::new(value), 0)?;
        self.root.merge(patch, &mut self.bytes);
        Ok(())
    }

    fn write(&self, out: &mut String) {
        self.root.write(out);
    }

    fn read(json: &str) -> Result<Self, String> {
        let root = Node::from(Patch::parse(&mut Scanner::new(json), 0)?);
        Ok(Document { bytes: root.bytes(), root })
    }

    fn bytes(&self) -> usize {
        self.bytes
    }
}

impl<'a> Patch<'a> {
    fn parse(scanner: &mut Scanner<'a>, depth: usize) -> Result<Patch<'a>, String> {
        if scanner.peek() != Some(b'{') {
            return Ok(Patch::Value(scanner.value()));
        }
        if depth == DEPTH_MAX {
            return Err(format!("objects are nested more than {DEPTH_MAX} times"));
        }
        let mut members = Vec::new();
        while let Some(name) = scanner.name() {
            let name = string(name).ok_or("a name is not valid")?;
            members.push((name, Patch::parse(scanner, depth + 1)?));
        }
        // Of equal names the last one counts.
        members.reverse();
        members.sort_by(|(one, _), (other, _)| one.cmp(other));
        members.dedup_by(|(later, _), (first, _)| later == first);
        Ok(Patch::Object(members))
    }
}

impl From<Patch<'_>> for Node {
    fn from(patch: Patch<'_>) -> Node {
        match patch {
            Patch::Object(members) => {
                Node::Object(members.into_iter().map(|(name, member)| (name.into(), member.into())).collect())
            }
            Patch::Value(value) => Node::Value(value.to_owned()),
        }
    }
}

impl Node {
    /// Merges a patch, and keeps the size of the document up to date.
    fn merge(&mut self, patch: Patch<'_>, bytes: &mut usize) {
        let changes = match patch {
            Patch::Object(changes) => changes,
            Patch::Value(value) => {
                *bytes = *bytes - self.bytes() + value.len();
                match self {
                    Node::Value(old) if old.len() == value.len() => value.clone_into(old),
                    _ => *self = Node::Value(value.to_owned()),
                }
                return;
            }
        };
        if let Node::Value(value) = self {
            *bytes = *bytes - value.len() + 2;
            *self = Node::Object(BTreeMap::new());
        }
        let Node::Object(members) = self else { return };
        for (name, change) in changes {
            if matches!(change, Patch::Value("null")) {
                if let Some(removed) = members.remove(&*name) {
                    *bytes -= member_bytes(&name, &removed);
                }
            } else if let Some(member) = members.get_mut(&*name) {
                member.merge(change, bytes);
            } else {
                let mut member = Node::Object(BTreeMap::new());
                *bytes += member_bytes(&name, &member);
                member.merge(change, bytes);
                members.insert(name.into(), member);
            }
        }
    }

    fn write(&self, out: &mut String) {
        let members = match self {
            Node::Value(value) => return out.push_str(value),
            Node::Object(members) => members,
        };
        out.push('{');
        for (index, (name, member)) in members.iter().enumerate() {
            if index > 0 {
                out.push(',');
            }
            write_string(name, out);
            out.push(':');
            member.write(out);
        }
        out.push('}');
    }

    /// The size, roughly as written.
    fn bytes(&self) -> usize {
        match self {
            Node::Value(value) => value.len(),
            Node::Object(members) => 2 + members.iter().map(|(name, member)| member_bytes(name, member)).sum::<usize>(),
        }
    }
}

/// The size of a member with its quotes, colon and comma.
fn member_bytes(name: &str, member: &Node) -> usize {
    name.len() + 4 + member.bytes()
}
