//! [`Thread`]: the messages and the state that the events of AG-UI 1.0 describe, as the protocol's client computes them.
//!
//! The fold does not check the order of events. An event about a message that it does not know changes nothing, because the
//! beginning of a stream can be trimmed.

mod events;
mod messages;
mod open;

use ursula_common::json::Pointer;

use super::json_patch::{Cost, Refusal, apply};
use super::value::{DEPTH_MAX, Size, Value};
use super::{Members, Reduce, valid};
use events::{Action, Event, Part};
use messages::Messages;
use open::Open;

/// What the state can gain by an event beside the event's own values, which it can hold three times.
const EVENT_BYTES: usize = 160;

/// One conversation.
pub(super) struct Thread {
    /// Where a record has its event.
    value: Pointer,
    messages: Messages,
    state: Value,
    open: Open,
    /// The event that ended the last run; `null` during a run.
    end: Value,
    /// An upper bound, which is exact after `compact`.
    size: Size,
    bytes_max: usize,
    work: usize,
}

impl Thread {
    pub(super) fn new(value: Pointer, bytes_max: usize) -> Thread {
        let (state, end) = (Value::Object(Members::default()), Value::null());
        let (messages, open, size) = (Messages::default(), Open::default(), Size::default());
        let mut thread = Thread { value, messages, state, open, end, size, bytes_max, work: 0 };
        thread.measure();
        thread
    }

    fn measure(&mut self) {
        let names = Size { bytes: r#"{"messages":,"state":,"open":,"end":}"#.len(), overhead: 0 };
        self.size = names + self.messages.size() + self.state.size() + self.open.size() + self.end.size();
    }

    /// Applies the patch of an event to the state or to an activity.
    fn patch(&mut self, event: &Event) -> Result<(), Refusal> {
        let (document, operations) = if event.action == Action::StateDelta {
            (&mut self.state, event.value.elements_of("delta"))
        } else {
            let Some(content) = self.messages.activity_content(&event.value) else { return Ok(()) };
            (content, event.value.elements_of("patch"))
        };
        let mut cost = Cost::default();
        let applied = apply(document, operations, self.bytes_max.saturating_sub(self.size.bytes), &mut cost);
        self.work += cost.work;
        applied.map(|()| self.size = self.size + cost.growth)
    }

    /// Changes everything but what a patch changes. It cannot fail.
    fn change(&mut self, mut event: Event) {
        match event.action {
            Action::RunStart => {
                let mut input = event.value.take("input").unwrap_or_else(Value::null);
                self.messages.add_unknown(input.take("messages"));
                if let Some(state) = input.take("state").filter(|state| !state.is("null")) {
                    self.state = state;
                }
                self.end = Value::null();
                self.open.begin_run(event.value);
            }
            Action::RunEnd => {
                self.open = Open::default();
                self.end = event.value;
            }
            Action::Start(part) => {
                let is_repeated = self.messages.start(part, &event.value);
                self.open.start(part, event.value, is_repeated);
            }
            Action::Delta(part) => {
                self.messages.extend(part, &event.value, self.open.take_replaces(part, &event.value))
            }
            Action::End(part) => {
                self.messages.annotate(part, &event.value);
                self.open.end(part, &event.value);
            }
            Action::Chunk(part) => self.add_chunk(part, event.value),
            Action::ToolResult => self.messages.add_result(&event.value),
            Action::Encrypted => self.messages.add_encrypted(&event.value),
            Action::MessagesSnapshot => self.messages.replace(event.value),
            Action::ActivitySnapshot => self.messages.set_activity(event.value),
            Action::ActivityDelta => self.messages.describe_activity(&event.value),
            Action::StateSnapshot => self.state = event.value.take("snapshot").unwrap_or_else(Value::null),
            Action::StateDelta | Action::Custom => {}
        }
    }

    fn add_chunk(&mut self, part: Part, mut chunk: Value) {
        if !self.open.continue_chunks(part, &mut chunk) {
            if chunk.text_of(part.id()).is_none() {
                return;
            }
            let is_repeated = self.messages.start(part, &chunk);
            self.open.start(part, chunk.clone(), is_repeated);
        } else if chunk.get("delta").is_none() && chunk.get("metadata").is_some() {
            // The client carries this metadata in an empty delta.
            chunk.set("delta", Value::word(""));
        }
        let replaces = chunk.get("delta").is_some() && self.open.take_replaces(part, &chunk);
        self.messages.extend(part, &chunk, replaces);
    }
}

impl Reduce for Thread {
    fn add(&mut self, record: &str) -> Result<(), String> {
        let Some(event) = self.value.find(record).map(Event::parse).transpose()?.flatten() else { return Ok(()) };
        if matches!(event.action, Action::StateDelta | Action::ActivityDelta) {
            let mut applied = self.patch(&event);
            if let Err(Refusal::Full) = applied {
                self.compact();
                applied = self.patch(&event);
            }
            applied.map_err(|refusal| refusal.to_string())?;
        }
        let size = event.value.size();
        self.size = self.size + size + size + size + Size { bytes: EVENT_BYTES, overhead: 0 };
        self.open.end_chunks_before(&event);
        self.change(event);
        self.work += self.open.work();
        Ok(())
    }

    fn save(&mut self) -> Vec<u8> {
        self.measure();
        let mut out = Vec::with_capacity(self.size.bytes);
        out.extend_from_slice(br#"{"messages":"#);
        self.messages.write(&mut out);
        out.extend_from_slice(br#","state":"#);
        self.state.write(&mut out);
        out.extend_from_slice(br#","open":"#);
        self.open.write(&mut out);
        out.extend_from_slice(br#","end":"#);
        self.end.write(&mut out);
        out.push(b'}');
        out
    }

    fn load(&mut self, state: &[u8]) -> Result<(), String> {
        // The metadata of an event can end up five levels deeper: in a tool call.
        let mut saved = Value::parse(valid(state)?, DEPTH_MAX + 5)?;
        let members = ["messages", "state", "open", "end"].map(|name| saved.take(name));
        let [Some(Value::Array(messages)), Some(state), Some(Value::Array(open)), Some(end)] = members else {
            return Err("it is not an object with messages, state, open and end".to_owned());
        };
        (self.messages, self.state, self.open, self.end) = (Messages::from(messages), state, Open::from(open), end);
        self.measure();
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.size.bytes
    }

    fn overhead(&self) -> usize {
        self.size.overhead
    }

    fn compact(&mut self) {
        self.measure();
        self.work += self.size.memory();
    }

    fn take_work(&mut self) -> usize {
        std::mem::take(&mut self.work) + self.messages.take_work()
    }
}

#[cfg(test)]
mod tests;
