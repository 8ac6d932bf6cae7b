//! [`Messages`]: the list of messages of a thread, and what events do to it.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use super::events::Part;
use crate::builtin::member_overhead;
use crate::builtin::value::{Size, Value, array_size, write_array};

/// What it costs to look at one message or tool call, in bytes of work.
const LOOK_BYTES: usize = 256;

/// The position of the first message for each id.
type Index = BTreeMap<Box<[u8]>, usize>;

/// The messages of a thread.
#[derive(Default)]
pub(super) struct Messages {
    list: Vec<Value>,
    by_id: Index,
    by_call_id: Index,
    work: usize,
}

impl From<Vec<Value>> for Messages {
    fn from(list: Vec<Value>) -> Messages {
        let mut messages = Messages::default();
        list.into_iter().for_each(|message| messages.push(message));
        messages.work = 0;
        messages
    }
}

impl Messages {
    /// Adds those messages of a run's input that have a new id.
    pub(super) fn add_unknown(&mut self, messages: Option<Value>) {
        for message in received(messages) {
            if self.position(&message, "id").is_none() {
                self.push(message);
            }
        }
    }

    /// Begins a message or a tool call, and returns whether it was known.
    pub(super) fn start(&mut self, part: Part, event: &Value) -> bool {
        let is_known = self.find(part, event).is_some();
        match part {
            Part::ToolCall if !is_known => self.add_call(event),
            Part::ToolCall => {
                let function = self.find(part, event).and_then(|call| call.member_mut("function"));
                function.into_iter().for_each(|function| copy(event, "toolCallName", function, "name"));
            }
            Part::Text | Part::ReasoningMessage if self.position(event, "messageId").is_none() => {
                let role = if part == Part::Text { "assistant" } else { "reasoning" };
                let mut message = message(role, event, "messageId");
                message.set("content", Value::word(""));
                if part == Part::Text {
                    ["role", "name"].into_iter().for_each(|name| copy(event, name, &mut message, name));
                }
                self.push(message);
            }
            Part::Text | Part::ReasoningMessage | Part::Reasoning | Part::Step | Part::Subagent => {}
        }
        self.annotate(part, event);
        is_known
    }

    /// Adds a tool call to its parent, or to a new message if no message of the assistant has that id.
    fn add_call(&mut self, event: &Value) {
        let parent = self.position(event, "parentMessageId");
        let position = parent.filter(|at| self.list[*at].has("role", "assistant")).unwrap_or_else(|| {
            let is_free = parent.is_none() && event.text_of("parentMessageId").is_some_and(|id| !id.is_empty());
            self.push(message("assistant", event, if is_free { "parentMessageId" } else { "toolCallId" }));
            self.list.len() - 1
        });
        let mut function = Value::object([("arguments", Value::word(""))]);
        copy(event, "toolCallName", &mut function, "name");
        let mut call = Value::object([("type", Value::word("function")), ("function", function)]);
        copy(event, "toolCallId", &mut call, "id");
        self.by_call_id.extend(call.text_of("id").map(|id| (id.into(), position)));
        match self.list[position].member_mut("toolCalls") {
            Some(Value::Array(calls)) => calls.push(call),
            _ => self.list[position].set("toolCalls", Value::Array(vec![call])),
        }
    }

    /// Appends the delta of an event to a text or to the arguments of a tool call.
    pub(super) fn extend(&mut self, part: Part, event: &Value, replaces: bool) {
        let Some(target) = self.find(part, event) else { return };
        merge_metadata(event, target);
        let Some(delta) = event.get("delta") else { return };
        match target.member_mut("function").filter(|_| part == Part::ToolCall) {
            Some(function) if replaces => function.set("arguments", delta.clone()),
            Some(function) => function.append_to("arguments", delta),
            None => target.append_to("content", delta),
        }
    }

    /// Adds the metadata of an event to its message or tool call.
    pub(super) fn annotate(&mut self, part: Part, event: &Value) {
        if event.get("metadata").is_some() {
            self.find(part, event).into_iter().for_each(|target| merge_metadata(event, target));
        }
    }

    pub(super) fn add_encrypted(&mut self, event: &Value) {
        let part = if event.has("subtype", "tool-call") { Part::ToolCall } else { Part::Text };
        if let Some(target) = self.find_by(part, event, "entityId") {
            copy(event, "encryptedValue", target, "encryptedValue");
        }
    }

    /// Puts a result behind its call and the earlier results there, which is where models expect it. A repeated result is replaced.
    pub(super) fn add_result(&mut self, event: &Value) {
        let mut result = message("tool", event, "messageId");
        copy(event, "toolCallId", &mut result, "toolCallId");
        result.set("content", event.member("content").map_or_else(Value::null, Value::clone));
        let is_same = |old: &Value| ["id", "role", "toolCallId"].iter().all(|name| old.get(name) == result.get(name));
        let first = self.position(event, "messageId").unwrap_or(self.list.len());
        self.work += (self.list.len() - first) * LOOK_BYTES;
        if let Some(old) = self.list[first..].iter_mut().find(|old| is_same(old)) {
            old.take("subagentRunId");
            overlay(&result, old);
            return merge_metadata(event, old);
        }
        merge_metadata(event, &mut result);
        let call_id = event.text_of("toolCallId").unwrap_or_default();
        let Some(first) = self.by_call_id.get(&*call_id).copied() else { return self.push(result) };
        self.work += (self.list.len() - first) * LOOK_BYTES;
        let caller = self.list.iter().rposition(|old| calls(old).any(|id| *id == *call_id)).unwrap_or(first);
        let stays = |old: &&Value| old.has("role", "tool") || old.has("role", "activity");
        self.insert(caller + 1 + self.list[caller + 1..].iter().take_while(stays).count(), result);
    }

    /// Applies `MESSAGES_SNAPSHOT`. Known messages keep their order. Agents often know neither activities nor reasoning, so those
    /// stay unless the snapshot has some, or its metadata names their type.
    pub(super) fn replace(&mut self, mut event: Value) {
        let new = Messages::from(received(event.take("messages")).collect::<Vec<_>>());
        let has = |role| new.list.iter().any(|message| message.has("role", role));
        let (has_activity, has_reasoning) = (has("activity"), has("reasoning"));
        let scope =
            event.get("metadata").and_then(|all| all.get("@ag-ui/client")?.member("authoritativeActivityTypes"));
        let owned: BTreeSet<_> = match scope {
            Some(Value::Array(types)) => types.iter().filter_map(Value::text).collect(),
            _ => BTreeSet::new(),
        };
        let stays = |old: &Value| match (old.text_of("role").as_deref(), scope) {
            (Some(b"reasoning"), _) => !has_reasoning,
            (Some(b"activity"), None) => !has_activity,
            (Some(b"activity"), Some(scope)) => {
                !scope.is("null") && !old.text_of("activityType").is_some_and(|kind| owned.contains(&kind))
            }
            _ => false,
        };
        let mut used = vec![false; new.list.len()];
        let mut list = Vec::new();
        self.work += self.list.len() * LOOK_BYTES;
        for old in mem::take(&mut self.list) {
            match new.position(&old, "id") {
                // A repeated id gets no second copy, so that the state gains no more than the event has.
                Some(at) if mem::replace(&mut used[at], true) => {}
                Some(at) => list.push(new.list[at].clone()),
                None => list.extend(Some(old).filter(stays)),
            }
        }
        list.extend(new.list.into_iter().zip(used).filter(|(_, is_used)| !is_used).map(|(message, _)| message));
        *self = Messages { work: self.work, ..Messages::from(results_behind_calls(list)) };
    }

    /// Applies `ACTIVITY_SNAPSHOT`.
    pub(super) fn set_activity(&mut self, mut event: Value) {
        let mut activity = message("activity", &event, "messageId");
        copy(&event, "activityType", &mut activity, "activityType");
        activity.set("content", event.take("content").unwrap_or_else(Value::null));
        let Some(position) = self.position(&event, "messageId") else {
            merge_metadata(&event, &mut activity);
            return self.push(activity);
        };
        let replaces = !event.get("replace").is_some_and(|replace| replace.is("false"));
        let old = &mut self.list[position];
        if old.has("role", "activity") {
            if replaces {
                old.take("subagentRunId");
                overlay(&activity, old);
            }
            merge_metadata(&event, old);
        } else if replaces {
            merge_metadata(&event, &mut activity);
            let later = self.split_off(position);
            [activity].into_iter().chain(later.into_iter().skip(1)).for_each(|message| self.push(message));
        }
    }

    /// The content to which the patch of an `ACTIVITY_DELTA` applies.
    pub(super) fn activity_content(&mut self, event: &Value) -> Option<&mut Value> {
        self.activity(event)?.member_mut("content")
    }

    /// Applies what an `ACTIVITY_DELTA` has beside its patch.
    pub(super) fn describe_activity(&mut self, event: &Value) {
        if let Some(activity) = self.activity(event) {
            copy(event, "activityType", activity, "activityType");
            merge_metadata(event, activity);
        }
    }

    fn activity(&mut self, event: &Value) -> Option<&mut Value> {
        let position = self.position(event, "messageId")?;
        Some(&mut self.list[position]).filter(|message| message.has("role", "activity"))
    }

    /// The position of the message whose id is in a member.
    fn position(&self, value: &Value, member: &str) -> Option<usize> {
        self.by_id.get(&*value.text_of(member)?).copied()
    }

    /// The message or the tool call of an event.
    fn find(&mut self, part: Part, event: &Value) -> Option<&mut Value> {
        self.find_by(part, event, part.id())
    }

    fn find_by(&mut self, part: Part, event: &Value, member: &str) -> Option<&mut Value> {
        match part {
            Part::Text | Part::ReasoningMessage => {
                let position = self.position(event, member)?;
                Some(&mut self.list[position]).filter(|message| !message.has("role", "activity"))
            }
            Part::ToolCall => {
                let id = event.text_of(member)?;
                let Value::Array(calls) = self.list[*self.by_call_id.get(&*id)?].member_mut("toolCalls")? else {
                    return None;
                };
                self.work += calls.len() * LOOK_BYTES;
                calls.iter_mut().find(|call| call.has("id", &id))
            }
            Part::Reasoning | Part::Step | Part::Subagent => None,
        }
    }

    fn push(&mut self, message: Value) {
        let position = self.list.len();
        if let Some(id) = message.text_of("id") {
            self.by_id.entry(id.into()).or_insert(position);
        }
        for id in calls(&message) {
            self.by_call_id.entry(id.into()).or_insert(position);
        }
        self.work += (1 + message.elements_of("toolCalls").len()) * LOOK_BYTES;
        self.list.push(message);
    }

    fn insert(&mut self, position: usize, message: Value) {
        let later = self.split_off(position);
        [message].into_iter().chain(later).for_each(|message| self.push(message));
    }

    /// Removes the messages from a position on.
    fn split_off(&mut self, position: usize) -> Vec<Value> {
        let later = self.list.split_off(position);
        let forget = |index: &mut Index, id: &[u8]| {
            if index.get(id).is_some_and(|at| *at >= position) {
                index.remove(id);
            }
        };
        for message in &later {
            message.text_of("id").into_iter().for_each(|id| forget(&mut self.by_id, &id));
            calls(message).for_each(|id| forget(&mut self.by_call_id, &id));
        }
        later
    }

    pub(super) fn take_work(&mut self) -> usize {
        mem::take(&mut self.work)
    }

    pub(super) fn size(&self) -> Size {
        let overhead = (self.by_id.len() + self.by_call_id.len()) * member_overhead::<usize>();
        array_size(&self.list) + Size { bytes: 0, overhead }
    }

    pub(super) fn write(&mut self, out: &mut Vec<u8>) {
        write_array(&mut self.list, out);
    }
}

/// A new message of the agent of an event.
fn message(role: &str, event: &Value, id: &str) -> Value {
    let mut message = Value::object([("role", Value::word(role))]);
    copy(event, id, &mut message, "id");
    copy(event, "subagentRunId", &mut message, "subagentRunId");
    message
}

/// The messages in an array of an event.
fn received(messages: Option<Value>) -> impl Iterator<Item = Value> {
    let messages = if let Some(Value::Array(messages)) = messages { messages } else { Vec::new() };
    messages.into_iter().map(|mut message| {
        if message.get("subagentRunId").is_none() {
            message.take("subagentRunId");
        }
        message
    })
}

/// The ids of the tool calls of a message.
fn calls(message: &Value) -> impl Iterator<Item = Cow<'_, [u8]>> {
    message.elements_of("toolCalls").iter().filter_map(|call| call.text_of("id"))
}

/// Copies a member, unless it is missing or `null`.
fn copy(from: &Value, name: &str, to: &mut Value, new_name: &str) {
    if let Some(value) = from.get(name) {
        to.set(new_name, value.clone());
    }
}

/// Copies all members.
fn overlay(from: &Value, to: &mut Value) {
    if let (Value::Object(from), Value::Object(to)) = (from, to) {
        from.iter().for_each(|(name, value)| to.insert(name.clone(), value.clone()));
    }
}

fn merge_metadata(event: &Value, target: &mut Value) {
    match (event.get("metadata"), target.member_mut("metadata")) {
        (Some(new), Some(old @ Value::Object(_))) => overlay(new, old),
        _ => copy(event, "metadata", target, "metadata"),
    }
}

/// Moves each result that other messages separate from its call, unless the call has a result already.
fn results_behind_calls(list: Vec<Value>) -> Vec<Value> {
    // A turn is a message with the results, activities and reasoning that follow it.
    let mut turns: Vec<Vec<Value>> = vec![Vec::new()];
    for message in list {
        if !["tool", "activity", "reasoning"].iter().any(|role| message.has("role", role)) {
            turns.push(Vec::new());
        }
        turns.last_mut().expect("there is a first turn").push(message);
    }
    let answer = |message: &Value| message.text_of("toolCallId").filter(|_| message.has("role", "tool")).map(Box::from);
    let mut unanswered = Index::new();
    for (at, turn) in turns.iter().enumerate() {
        let answered: BTreeSet<Box<[u8]>> = turn.iter().filter_map(answer).collect();
        let ids = turn.first().into_iter().flat_map(calls).filter(|id| !answered.contains(&**id));
        unanswered.extend(ids.map(|id| (id.into(), at)));
    }
    let mut moved: Vec<Vec<Value>> = turns.iter().map(|_| Vec::new()).collect();
    for turn in &mut turns {
        for message in mem::take(turn) {
            match answer(&message).and_then(|id| unanswered.remove(&id)) {
                Some(at) => moved[at].push(message),
                None => turn.push(message),
            }
        }
    }
    let joined = turns.into_iter().zip(moved).flat_map(|(mut turn, results)| {
        // Reasoning at the end of a turn leads to the next one.
        let rest = turn.iter().rposition(|message| message.has("role", "tool")).unwrap_or(0);
        let reasoning = turn.iter().skip(rest).position(|message| message.has("role", "reasoning"));
        let at = reasoning.map_or(turn.len(), |at| rest + at);
        turn.splice(at..at, results);
        turn
    });
    joined.collect()
}
