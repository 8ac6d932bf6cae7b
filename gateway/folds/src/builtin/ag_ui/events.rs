//! The types of AG-UI events: what each does, and which members it needs.

use ursula_common::json::{member, wtf8};

use crate::builtin::value::{DEPTH_MAX, Value};

/// An event that has the members of its type.
pub(super) struct Event {
    pub(super) action: Action,
    pub(super) value: Value,
}

/// What an event does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    RunStart,
    RunEnd,
    Start(Part),
    Delta(Part),
    End(Part),
    /// A start or a delta. The part ends with the next event of the same agent.
    Chunk(Part),
    ToolResult,
    Encrypted,
    MessagesSnapshot,
    StateSnapshot,
    StateDelta,
    ActivitySnapshot,
    ActivityDelta,
    Custom,
}

/// Something within a run that has a start and an end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Text,
    ToolCall,
    Reasoning,
    ReasoningMessage,
    Step,
    Subagent,
}

impl Part {
    /// The member that identifies the part.
    pub(super) fn id(self) -> &'static str {
        match self {
            Part::Text | Part::Reasoning | Part::ReasoningMessage => "messageId",
            Part::ToolCall => "toolCallId",
            Part::Step => "stepName",
            Part::Subagent => "subagentRunId",
        }
    }
}

impl Action {
    /// The action of a type of event, and its members that are strings.
    fn of(name: &[u8]) -> Option<(Action, &'static [&'static str])> {
        Some(match name {
            b"RUN_STARTED" => (Action::RunStart, &[]),
            b"RUN_FINISHED" | b"RUN_ERROR" => (Action::RunEnd, &[]),
            b"STEP_STARTED" => (Action::Start(Part::Step), &["stepName"]),
            b"STEP_FINISHED" => (Action::End(Part::Step), &["stepName"]),
            b"SUBAGENT_STARTED" => (Action::Start(Part::Subagent), &["subagentRunId"]),
            b"SUBAGENT_FINISHED" | b"SUBAGENT_ERROR" => (Action::End(Part::Subagent), &["subagentRunId"]),
            b"TEXT_MESSAGE_START" => (Action::Start(Part::Text), &["messageId"]),
            b"TEXT_MESSAGE_CONTENT" => (Action::Delta(Part::Text), &["messageId", "delta"]),
            b"TEXT_MESSAGE_END" => (Action::End(Part::Text), &["messageId"]),
            b"TEXT_MESSAGE_CHUNK" => (Action::Chunk(Part::Text), &[]),
            b"TOOL_CALL_START" => (Action::Start(Part::ToolCall), &["toolCallId", "toolCallName"]),
            b"TOOL_CALL_ARGS" => (Action::Delta(Part::ToolCall), &["toolCallId", "delta"]),
            b"TOOL_CALL_END" => (Action::End(Part::ToolCall), &["toolCallId"]),
            b"TOOL_CALL_CHUNK" => (Action::Chunk(Part::ToolCall), &[]),
            b"TOOL_CALL_RESULT" => (Action::ToolResult, &["messageId", "toolCallId"]),
            b"REASONING_START" => (Action::Start(Part::Reasoning), &["messageId"]),
            b"REASONING_END" => (Action::End(Part::Reasoning), &["messageId"]),
            b"REASONING_MESSAGE_START" => (Action::Start(Part::ReasoningMessage), &["messageId"]),
            b"REASONING_MESSAGE_CONTENT" => (Action::Delta(Part::ReasoningMessage), &["messageId", "delta"]),
            b"REASONING_MESSAGE_END" => (Action::End(Part::ReasoningMessage), &["messageId"]),
            b"REASONING_MESSAGE_CHUNK" => (Action::Chunk(Part::ReasoningMessage), &[]),
            b"REASONING_ENCRYPTED_VALUE" => (Action::Encrypted, &["entityId", "encryptedValue"]),
            b"MESSAGES_SNAPSHOT" => (Action::MessagesSnapshot, &[]),
            b"STATE_SNAPSHOT" => (Action::StateSnapshot, &[]),
            b"STATE_DELTA" => (Action::StateDelta, &[]),
            b"ACTIVITY_SNAPSHOT" => (Action::ActivitySnapshot, &["messageId", "activityType"]),
            b"ACTIVITY_DELTA" => (Action::ActivityDelta, &["messageId", "activityType"]),
            b"CUSTOM" => (Action::Custom, &[]),
            _ => return None,
        })
    }

    /// The action of an event.
    pub(super) fn of_event(event: &Value) -> Option<Action> {
        Action::of(&event.text_of("type")?).map(|(action, _)| action)
    }
}

impl Event {
    /// Parses valid JSON. Values of other types are no events.
    pub(super) fn parse(json: &str) -> Result<Option<Event>, String> {
        let name = member(json, "type").and_then(wtf8).unwrap_or_default();
        let Some((action, strings)) = Action::of(&name) else { return Ok(None) };
        let mut value = Value::parse(json, DEPTH_MAX)?;
        // The event that an adapter has translated can be large, and no client keeps it.
        let had_raw = value.take("rawEvent").is_some();
        if had_raw && matches!(action, Action::Chunk(_)) && value.get("delta").is_none() {
            value.set("delta", Value::word(""));
        }
        let lacks =
            |member: &str, kind: &str| Err(format!("{} needs {kind} {member:?}", String::from_utf8_lossy(&name)));
        let is_chunk_with_delta = matches!(action, Action::Chunk(_)) && value.get("delta").is_some();
        let mut strings = strings.iter().chain(is_chunk_with_delta.then_some(&"delta"));
        if let Some(member) = strings.find(|member| value.text_of(member).is_none()) {
            return lacks(member, "a string");
        }
        let is_array = |member| matches!(value.member(member), Some(Value::Array(_)));
        match action {
            Action::MessagesSnapshot if !is_array("messages") => lacks("messages", "an array"),
            Action::StateDelta if !is_array("delta") => lacks("delta", "an array"),
            Action::ActivityDelta if !is_array("patch") => lacks("patch", "an array"),
            Action::StateSnapshot if value.member("snapshot").is_none() => lacks("snapshot", "a member"),
            Action::ToolResult | Action::ActivitySnapshot if value.member("content").is_none() => {
                lacks("content", "a member")
            }
            _ => Ok(Some(Event { action, value })),
        }
    }
}
