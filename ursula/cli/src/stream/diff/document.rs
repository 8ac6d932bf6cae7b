//! The lines of a Yjs document. Two documents with the same text have different events, so only their texts can be compared.

use serde_json::{Value, json};
use ursula_client::{Event, EventData, Position};
use ursula_common::json::member;
use ursula_folds::{Fold, FoldError, Input, Instance, Limits};
use yrs::branch::BranchPtr;
use yrs::types::ToJson as _;
use yrs::updates::decoder::Decode as _;
use yrs::{
    Array as _, ArrayRef, Doc, GetString as _, Map as _, MapRef, Out, ReadTxn, TextRef, Transact as _, Update,
    XmlFragment as _, XmlOut,
};

use super::{Range, named};
use crate::failure::Failure;

/// The number of events at the beginning of a stream among which a document has an edit.
const SAMPLE_EVENTS: u64 = 100;

pub(super) async fn are_documents(left: &Range, right: &Range) -> Result<bool, Failure> {
    Ok(is_document(left).await? && is_document(right).await?)
}

async fn is_document(range: &Range) -> Result<bool, Failure> {
    let sample = range.stream.read(Position::Start).limit(SAMPLE_EVENTS).into_vec().await?;
    let mut fold = empty_document()?;

    let is_edit = |event: &Event| {
        let EventData::Json(message) = &event.data else { return false };
        let message = String::from_utf8_lossy(message);

        member(&message, "update").is_some() && fold.fold(format!("[{message}]").as_bytes()).is_ok()
    };

    // After a trim at the tail, the snapshot is all that is left.
    let is_only_snapshot = sample.is_empty() && has_document_as_snapshot(range).await?;
    Ok(is_only_snapshot || sample.iter().any(is_edit))
}

async fn has_document_as_snapshot(range: &Range) -> Result<bool, Failure> {
    let Some(snapshot) = range.stream.snapshot().await? else { return Ok(false) };
    let mut fold = empty_document()?;

    Ok(fold.load(&snapshot.data).is_ok())
}

/// The lines of the document at the end of the range, each as JSON.
pub(super) async fn lines(range: &Range) -> Result<Vec<String>, Failure> {
    let state = state(range).await.map_err(|failure| named(&range.stream, failure))?;
    let unreadable = |error: &dyn std::fmt::Display| {
        named(&range.stream, Failure::refused(format!("the document cannot be read: {error}; try --events")))
    };

    let document = Doc::new();
    let update = Update::decode_v1(&state).map_err(|error| unreadable(&error))?;
    document.transact_mut().apply_update(update).map_err(|error| unreadable(&error))?;

    let transaction = document.transact();
    let mut roots: Vec<_> = transaction.root_refs().collect();
    roots.sort_by_key(|(name, _)| *name);

    let branches = roots.iter().filter_map(|(_, root)| root.try_branch());
    let lines = branches.flat_map(|branch| lines_of_root(BranchPtr::from(branch), &transaction));
    Ok(lines.map(|line| line.to_string()).collect())
}

/// All edits as one update. The fold leaves out those that are invalid, as editors do.
async fn state(range: &Range) -> Result<bytes::Bytes, Failure> {
    let mut fold = empty_document()?;
    fold.skip_refused();

    let is_trimmed = range.properties.earliest_offset().is_some();
    let mut events = range.stream.read(Position::Start).to(range.end.clone()).snapshots(is_trimmed);
    while let Some(event) = events.next().await.transpose()? {
        match &event.data {
            EventData::Snapshot(snapshot) => fold.load(&snapshot.data)?,
            EventData::Json(message) if !event.after_trim => {
                fold.fold(&[b"[", &message[..], b"]"].concat())?;
            }
            _ => return Err(Failure::refused("the beginning of the document was trimmed, and no snapshot has it")),
        }
    }

    Ok(fold.save()?)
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
            Out::YXmlElement(block) => lines.extend(block.successors(transaction).filter_map(|node| match node {
                XmlOut::Text(text) => Some(Value::from(AsRef::<TextRef>::as_ref(&text).get_string(transaction))),
                XmlOut::Element(_) | XmlOut::Fragment(_) => None,
            })),
            other => lines.push(json!(other.to_json(transaction))),
        }
    }

    let map = MapRef::from(root);
    let mut entries: Vec<_> = map.iter(transaction).collect();
    entries.sort_by_key(|(key, _)| *key);

    lines.extend(entries.into_iter().map(|(key, value)| json!({ key: value.to_json(transaction) })));
    lines
}
