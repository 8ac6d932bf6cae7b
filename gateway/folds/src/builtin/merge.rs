//! [`Document`]: a JSON document to which events are merged (RFC 7396).

use std::borrow::Cow;

use ursula_common::json::{Scanner, wtf8};

use super::value::{DEPTH_MAX, Size};
use super::{Accumulate, Members, member_overhead, object_overhead, write_object};

/// A JSON document to which events are merged: objects member by member, where `null` removes a member, and other values
/// as a whole.
pub(super) struct Document {
    root: Node,
    size: Size,
}

const EMPTY_OBJECT: Size = Size { bytes: 2, overhead: object_overhead::<Node>() };

enum Node {
    Object(Members<Node>),
    /// Any other value, as it was written.
    Value(String),
}

/// A parsed event. It borrows its texts, because most of them replace a value of the same size.
enum Patch<'a> {
    /// Members in the order of their names. Each name occurs once.
    Object(Vec<(Cow<'a, [u8]>, Patch<'a>)>),
    Value(&'a str),
}

impl Default for Document {
    fn default() -> Document {
        Document { root: Node::Object(Members::default()), size: EMPTY_OBJECT }
    }
}

impl Accumulate for Document {
    const NULL_REMOVES: bool = true;

    fn add(&mut self, value: &str) -> Result<(), String> {
        let patch = Patch::parse(&mut Scanner::new(value), 0)?;
        self.root.merge(patch, &mut self.size);
        Ok(())
    }

    fn write(&mut self, out: &mut Vec<u8>) {
        self.root.write(out);
    }

    fn read(json: &str) -> Result<Self, String> {
        let root = Node::from(Patch::parse(&mut Scanner::new(json), 0)?);
        Ok(Document { size: root.size(), root })
    }

    fn bytes(&self) -> usize {
        self.size.bytes
    }

    fn overhead(&self) -> usize {
        self.size.overhead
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
            let name = wtf8(name).ok_or("a name is not valid")?;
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
    fn merge(&mut self, patch: Patch<'_>, size: &mut Size) {
        let changes = match patch {
            Patch::Object(changes) => changes,
            Patch::Value(value) => {
                *size = *size - self.size();
                size.bytes += value.len();
                match self {
                    Node::Value(old) if old.len() == value.len() => value.clone_into(old),
                    _ => *self = Node::Value(value.to_owned()),
                }
                return;
            }
        };
        if let Node::Value(_) = self {
            *size = *size - self.size() + EMPTY_OBJECT;
            *self = Node::Object(Members::default());
        }
        let Node::Object(members) = self else { return };
        for (name, change) in changes {
            if matches!(change, Patch::Value("null")) {
                if let Some(removed) = members.remove(&*name) {
                    *size = *size - member_size(&name, &removed);
                }
            } else if let Some(member) = members.get_mut(&*name) {
                member.merge(change, size);
            } else {
                let mut member = Node::Object(Members::default());
                *size = *size + member_size(&name, &member);
                member.merge(change, size);
                members.insert(name.into(), member);
            }
        }
    }

    fn write(&mut self, out: &mut Vec<u8>) {
        match self {
            Node::Value(value) => out.extend_from_slice(value.as_bytes()),
            Node::Object(members) => write_object(members, out, Node::write),
        }
    }

    fn size(&self) -> Size {
        match self {
            Node::Value(value) => Size { bytes: value.len(), overhead: 0 },
            Node::Object(members) => {
                EMPTY_OBJECT + members.iter().map(|(name, member)| member_size(name, member)).sum()
            }
        }
    }
}

/// The size of a member with its quotes, colon and comma.
fn member_size(name: &[u8], member: &Node) -> Size {
    member.size() + Size { bytes: name.len() + 4, overhead: member_overhead::<Node>() }
}
