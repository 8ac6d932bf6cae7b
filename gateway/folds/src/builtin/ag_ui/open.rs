//! [`Open`]: the start events of everything that has not ended. A reader that joins a run in the middle needs them.

use super::events::{Action, Event, Part};
use crate::builtin::value::{Size, Value, array_size, write_array};

/// The member that names the subagent of an event. Events of the parent agent have none.
const AGENT: &str = "subagentRunId";
/// Marks the start of a tool call that was known before: its next arguments replace the old ones.
const REPLACES: &str = "replacesArguments";
/// What it costs to look at one start event, in bytes of work.
const LOOK_BYTES: usize = 512;

/// Start events in their order. A part that a chunk began has that chunk, without its delta.
#[derive(Default)]
pub(super) struct Open(Vec<Value>);

impl From<Vec<Value>> for Open {
    fn from(events: Vec<Value>) -> Open {
        Open(events)
    }
}

impl Open {
    pub(super) fn begin_run(&mut self, event: Value) {
        self.0 = vec![event];
    }

    pub(super) fn start(&mut self, part: Part, mut event: Value, is_repeated: bool) {
        if self.position(part, &event).is_some() {
            return;
        }
        event.take("delta");
        event.take(REPLACES);
        if part == Part::ToolCall && is_repeated {
            event.set(REPLACES, Value::Scalar("true".to_owned()));
        }
        self.0.push(event);
    }

    pub(super) fn end(&mut self, part: Part, event: &Value) {
        if let Some(position) = self.position(part, event) {
            self.0.remove(position);
        }
    }

    /// Whether the delta of this event replaces the arguments of its tool call. That is true at most once for each start.
    pub(super) fn take_replaces(&mut self, part: Part, event: &Value) -> bool {
        part == Part::ToolCall && self.position(part, event).is_some_and(|at| self.0[at].take(REPLACES).is_some())
    }

    /// Whether a chunk continues earlier chunks, whose id it then gets. Otherwise it ends the chunks of its agent.
    pub(super) fn continue_chunks(&mut self, part: Part, chunk: &mut Value) -> bool {
        let chunked = || self.0.iter().filter(|start| Action::of_event(start) == Some(Action::Chunk(part)));
        let start = match chunk.get(part.id()) {
            Some(id) => chunked().find(|start| start.get(part.id()) == Some(id)),
            None => {
                let own = chunked().find(|start| start.get(AGENT) == chunk.get(AGENT));
                own.or_else(|| chunked().next().filter(|_| chunk.get(AGENT).is_none()))
            }
        };
        match start.and_then(|start| start.get(part.id())).cloned() {
            Some(id) => {
                chunk.set(part.id(), id);
                true
            }
            None => {
                self.end_chunks(|start| start.get(AGENT) == chunk.get(AGENT));
                false
            }
        }
    }

    /// Ends the parts that chunks began and that do not go on beside this event.
    pub(super) fn end_chunks_before(&mut self, event: &Event) {
        match event.action {
            Action::RunStart | Action::RunEnd | Action::MessagesSnapshot => self.end_chunks(|_| true),
            Action::Start(Part::Subagent)
            | Action::Chunk(_)
            | Action::Encrypted
            | Action::ActivitySnapshot
            | Action::ActivityDelta => {}
            Action::Start(_)
            | Action::Delta(_)
            | Action::End(_)
            | Action::ToolResult
            | Action::StateSnapshot
            | Action::StateDelta
            | Action::Custom => self.end_chunks(|start| start.get(AGENT) == event.value.get(AGENT)),
        }
    }

    fn end_chunks(&mut self, ends: impl Fn(&Value) -> bool) {
        self.0.retain(|start| !(matches!(Action::of_event(start), Some(Action::Chunk(_))) && ends(start)));
    }

    /// Where the start of the part of an event is. Two agents can have steps of the same name.
    fn position(&self, part: Part, event: &Value) -> Option<usize> {
        self.0.iter().rposition(|start| {
            matches!(Action::of_event(start), Some(Action::Start(own) | Action::Chunk(own)) if own == part)
                && start.get(part.id()) == event.get(part.id())
                && (part != Part::Step || start.get(AGENT) == event.get(AGENT))
        })
    }

    /// What one event costs here, in bytes of work.
    pub(super) fn work(&self) -> usize {
        self.0.len() * LOOK_BYTES
    }

    pub(super) fn size(&self) -> Size {
        array_size(&self.0)
    }

    pub(super) fn write(&mut self, out: &mut Vec<u8>) {
        write_array(&mut self.0, out);
    }
}
