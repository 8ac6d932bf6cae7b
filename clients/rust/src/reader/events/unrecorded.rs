//! Makes events of the content that a server without `format=records` returns.

use serde_json::Value;
use serde_json::value::RawValue;

use super::{Connection, Plan, Reader};
use crate::{Content, ContentKind, Contents, Error, Event, EventData, Offset, Position, filter};

impl Reader {
    /// Reads the content of a server without records.
    pub(super) fn contents(&self, by_record: bool) -> Result<Connection, Error> {
        if self.is_filtered() {
            return Err(filter::unconfirmed());
        }
        if matches!((&self.position, &self.plan.to), (Position::Time(_), _) | (_, Some(Position::Time(_)))) {
            return Err(Error::malformed("the server does not know the times of records: use an offset"));
        }
        let transport = if self.plan.follows { self.transport.patient() } else { self.transport.clone() };
        let path = self.plan.path.clone();
        let contents = Contents::new(transport, path, self.position.clone(), self.plan.follows);
        Ok(Connection::Contents(if by_record { contents.by_record() } else { contents }))
    }

    /// The events in a part of the stream. Only the last one ends at an offset that the server knows.
    pub(super) fn events_of(&mut self, content: &Content) -> Result<Vec<Event>, Error> {
        let begin = Offset::from(content.offset.known());
        self.position = (&content.next).into();
        let messages: Vec<EventData> = match content.kind {
            _ if content.bytes.is_empty() => Vec::new(),
            ContentKind::Json => {
                let messages: Vec<&RawValue> = serde_json::from_slice(&content.bytes)
                    .map_err(|error| Error::malformed(format!("the server did not send a JSON array: {error}")))?;
                let data = |message: &&RawValue| EventData::Json(content.bytes.slice_ref(message.get().as_bytes()));
                messages.iter().map(data).collect()
            }
            ContentKind::Text => match str::from_utf8(&content.bytes) {
                Ok(text) => vec![EventData::Json(Value::from(text).to_string().into())],
                Err(_) => vec![EventData::Binary(content.bytes.clone())],
            },
            ContentKind::Binary => vec![EventData::Binary(content.bytes.clone())],
        };
        let count = messages.len();
        let event = |(index, data): (usize, EventData)| Event {
            stream: self.plan.stream.clone(),
            offset: begin.plus(index as u32),
            next: if index + 1 == count { content.next.clone() } else { begin.plus(index as u32 + 1) },
            time: None,
            data,
            after_trim: false,
            joined: None,
            delivery: None,
        };
        Ok(messages.into_iter().enumerate().map(event).collect())
    }
}

/// Whether the end is between two messages of a part whose messages have no offsets.
pub(super) fn ends_within(plan: &Plan, content: &Content) -> bool {
    let Some(Position::Offset(end)) = &plan.to else { return false };
    content.offset.known() < end.known() && end.known() < content.next.known()
}
