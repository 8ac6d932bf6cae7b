//! The lines of a Yjs document. Two documents with the same text have different events, so only their texts can be compared.

use serde_json::{Map, Value, json};
use ursula_client::{EventData, Position};
use ursula_folds::{Fold, FoldError, Input, Instance, Limits};
use yrs::branch::BranchPtr;
use yrs::types::ToJson as _;
use yrs::updates::decoder::Decode as _;
use yrs::{
    Array as _, ArrayRef, Doc, GetString as _, Map as _, MapRef, Out, ReadTxn, TextRef, Transact as _, Update,
    Xml as _, XmlFragment as _, XmlOut,
};

use super::{Range, named};
use crate::failure::Failure;

/// The lines of both streams, if they have only the events of editors, and an edit among them.
pub(super) async fn lines_of_both(left: &Range, right: &Range) -> Result<Option<(Vec<String>, Vec<String>)>, Failure> {
    let state_of = async |range: &Range| state(range).await.map_err(|failure| named(&range.stream, failure));
    let Some(left_state) = state_of(left).await? else { return Ok(None) };
    let Some(right_state) = state_of(right).await? else { return Ok(None) };

    let empty = empty_document()?.save()?;
    if left_state == empty && right_state == empty {
        return Ok(None);
    }

    Ok(Some((lines(left, &left_state)?, lines(right, &right_state)?)))
}

/// The lines of a document, each as JSON.
fn lines(range: &Range, state: &[u8]) -> Result<Vec<String>, Failure> {
    let unreadable = |error: &dyn std::fmt::Display| {
        named(&range.stream, Failure::refused(format!("the document cannot be read: {error}; try --events")))
    };

    let document = Doc::new();
    let update = Update::decode_v1(state).map_err(|error| unreadable(&error))?;
    document.transact_mut().apply_update(update).map_err(|error| unreadable(&error))?;

    let transaction = document.transact();
    if transaction.has_missing_updates() {
        return Err(unreadable(&"some of its edits build on missing ones"));
    }

    let mut roots: Vec<_> = transaction.root_refs().collect();
    roots.sort_by_key(|(name, _)| *name);

    let mut lines = Vec::new();
    for (name, root) in roots {
        let Some(branch) = root.try_branch() else { continue };
        let own = lines_of_root(BranchPtr::from(branch), &transaction);
        lines.extend(own.into_iter().map(|line| json!({ name: line }).to_string()));
    }
    Ok(lines)
}

/// All edits as one update. The fold leaves out those that are invalid, as editors do. `None` if the stream has other events.
async fn state(range: &Range) -> Result<Option<bytes::Bytes>, Failure> {
    let mut fold = empty_document()?;
    fold.skip_refused();

    let is_trimmed = range.properties.earliest_offset().is_some();
    let mut events = range.stream.read(Position::Start).to(range.end.clone()).snapshots(is_trimmed);
    while let Some(event) = events.next().await.transpose()? {
        match &event.data {
            EventData::Snapshot(snapshot) if fold.load(&snapshot.data).is_ok() => {}
            EventData::Json(message) if is_of_editor(message) => {
                if event.after_trim {
                    let reason = "the beginning of the document was trimmed, and no snapshot has it; try --events";
                    return Err(Failure::refused(reason));
                }

                fold.fold(&[b"[", &message[..], b"]"].concat())?;
            }
            _ => return Ok(None),
        }
    }

    Ok(Some(fold.save()?))
}

/// Whether a message has only an edit, or only a cursor.
fn is_of_editor(message: &[u8]) -> bool {
    let members: Map<String, Value> = serde_json::from_slice(message).unwrap_or_default();

    members.len() == 1 && (members.contains_key("update") || members.contains_key("presence"))
}

fn empty_document() -> Result<Instance, FoldError> {
    Fold::parse("yjs")?.start(Input::Json, &Limits::default())
}

/// An update does not tell the type of a root, so it is read as each of them: a text, a list or a tree, and a map.
fn lines_of_root(root: BranchPtr, transaction: &impl ReadTxn) -> Vec<Value> {
    let text = TextRef::from(root).get_string(transaction);
    if !text.is_empty() {
        return text.split('\n').map(Value::from).collect();
    }

    let mut lines = Vec::new();
    for element in ArrayRef::from(root).iter(transaction) {
        match element {
            Out::YXmlElement(block) => {
                let nodes = std::iter::once(XmlOut::Element(block.clone())).chain(block.successors(transaction));
                lines.extend(nodes.filter_map(|node| line_of_node(&node, transaction)));
            }
            other => lines.push(json!(other.to_json(transaction))),
        }
    }

    let map = MapRef::from(root);
    let mut entries: Vec<_> = map.iter(transaction).collect();
    entries.sort_by_key(|(key, _)| *key);

    lines.extend(entries.into_iter().map(|(key, value)| json!({ key: value.to_json(transaction) })));
    lines
}

/// A text, or an element that has attributes, such as an image or a mention.
fn line_of_node(node: &XmlOut, transaction: &impl ReadTxn) -> Option<Value> {
    match node {
        XmlOut::Text(text) => Some(Value::from(AsRef::<TextRef>::as_ref(text).get_string(transaction))),
        XmlOut::Element(element) => {
            let member = |(name, value): (&str, Out)| (name.to_owned(), json!(value.to_json(transaction)));
            let attributes: Map<String, Value> = element.attributes(transaction).map(member).collect();

            (!attributes.is_empty()).then(|| json!({ element.tag().to_string(): attributes }))
        }
        XmlOut::Fragment(_) => None,
    }
}
