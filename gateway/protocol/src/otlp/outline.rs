//! The outline of a trace: its spans without their content, from which the attributes of its stream follow. It depends
//! only on the set of its events, not on their order or on repetitions.

use std::collections::btree_map::Entry;

use serde_json::{Map, Value};
use ursula_common::json;
use xxhash_rust::xxh3::xxh3_64;

use super::facts::{CONVERSATION, Facts, MODEL, Role, USER};
use super::tree::{self, Node, Nodes};
use super::{abandon, question, texts};

/// The memory of an outline, which is enough for about 100,000 spans.
const BYTES_MAX: usize = 24 << 20;
/// More memory for the spans that end a run, which come last.
const RESERVE_BYTES: usize = 1 << 20;

/// What some events say about their trace.
#[derive(Debug, Clone, Default)]
pub struct Outline {
    nodes: Nodes,
    node_bytes: usize,
    question: Choice,
    service: Choice,
    conversation: Choice,
    user: Choice,
    model: Choice,
    is_partial: bool,
}

impl Outline {
    /// Adds messages in their stored form.
    pub fn add_stored(&mut self, stored: &[u8]) {
        for event in json::messages(stored) {
            self.add(event);
        }
    }

    /// Adds the events of another outline.
    pub fn merge(&mut self, other: &Outline) {
        for node in other.nodes.values() {
            self.insert(node.clone());
        }
        self.question.merge(&other.question);
        self.service.merge(&other.service);
        self.conversation.merge(&other.conversation);
        self.user.merge(&other.user);
        self.model.merge(&other.model);
    }

    /// Notes that the trace has events that cannot be added.
    pub fn set_partial(&mut self) {
        self.is_partial = true;
    }

    /// Its memory, roughly.
    pub fn bytes(&self) -> usize {
        // A B-tree allocates room for eleven values at a time.
        size_of::<Outline>() + 11 * size_of::<Node>() + self.node_bytes
    }

    pub(super) fn add(&mut self, event: &[u8]) {
        let Some(facts) = str::from_utf8(event).ok().and_then(Facts::of) else { return };
        let role = if facts.is_span { facts.role() } else { Role::Other };
        let outermost = [u64::from(!facts.is_span), facts.start, !facts.end, facts.id];
        let last_call = [u64::from(role != Role::Model), !facts.start, facts.end, facts.id];
        self.service.offer(outermost, || facts.resource.label(&["service.name"]));
        self.conversation.offer(outermost, || facts.label(&CONVERSATION));
        self.user.offer(outermost, || facts.label(&USER));
        self.model.offer(last_call, || facts.label(&MODEL));
        if !facts.is_span {
            // A history has a log record for each message.
            self.question.offer(last_call, || question::of_log(&facts));
            return;
        }

        let of_agent = if role == Role::Agent { question::of_span(&facts, role) } else { None };
        let question = of_agent.as_ref().map(|text| xxh3_64(text.as_bytes()));
        self.question.offer(outermost, || if role == Role::Agent { of_agent } else { question::of_span(&facts, role) });

        self.insert(Node {
            end: facts.end,
            start: facts.start,
            id: facts.id,
            parent: facts.parent,
            has_remote_parent: facts.has_remote_parent,
            role,
            usage: facts.usage(),
            scope: xxh3_64(facts.scope.as_bytes()),
            name: texts::label(facts.name).unwrap_or_default(),
            question,
            error: facts.error(),
        });
    }

    fn insert(&mut self, node: Node) {
        let bytes_of =
            |node: &Node| 2 * size_of::<Node>() + node.name.len() + node.error.as_ref().map_or(0, String::len);
        let may_end_run = node.role == Role::Agent || node.parent == 0 || node.has_remote_parent;
        let bytes_max = if may_end_run { BYTES_MAX + RESERVE_BYTES } else { BYTES_MAX };
        match self.nodes.entry(node.id) {
            Entry::Occupied(known) if *known.get() >= node => {}
            _ if self.node_bytes >= bytes_max => self.is_partial = true,
            Entry::Occupied(mut known) => {
                self.node_bytes += bytes_of(&node);
                self.node_bytes -= bytes_of(&known.insert(node));
            }
            Entry::Vacant(new) => self.node_bytes += bytes_of(new.insert(node)),
        }
    }

    /// The merge patch for a stream with the attributes `present`. `sent` is the part that a request has just added.
    pub(super) fn changes(&self, sent: &Outline, present: &Map<String, Value>) -> Map<String, Value> {
        let mut changes = self.attributes();
        if self.is_partial {
            keep_certain(&mut changes, present);
        }
        if present.get("title").is_some_and(|title| !self.may_replace_title(sent, title.as_str())) {
            changes.remove("title");
        }
        changes.retain(|key, value| value != present.get(key).unwrap_or(&Value::Null));
        changes
    }

    /// A person may have renamed the run. So only the request with the question replaces a title of unknown origin.
    fn may_replace_title(&self, sent: &Outline, title: Option<&str>) -> bool {
        let brings_question = sent.question.text().is_some() && sent.question == self.question;
        let is_question = title == sent.question.text() || title == self.question.text();
        brings_question || is_question || self.nodes.values().any(|node| title == Some(&node.name))
    }

    /// `null` removes an attribute.
    fn attributes(&self) -> Map<String, Value> {
        let mut attributes = Map::new();
        let mut set = |key: &str, value: Value| attributes.insert(key.to_owned(), value);
        let ended = tree::ended(&self.nodes);
        let first_span = self.nodes.values().min_by_key(|node| (node.start, !node.end, !node.id));
        let name = ended.as_ref().map(|run| run.name).or(first_span.map(|node| node.name.as_str()));
        let question = self.question.text().filter(|_| !tree::is_within_tool(&self.nodes, self.question.span()));
        let texts = [
            ("title", question.or(name)),
            ("service", self.service.text()),
            ("conversation", self.conversation.text()),
            ("user", self.user.text()),
            ("model", self.model.text()),
        ];
        for (key, text) in texts {
            if let Some(text) = text {
                set(key, text.into());
            }
        }
        if let Some(tokens) = tree::tokens(&self.nodes) {
            set("tokens", tokens.into());
        }
        if first_span.is_some() {
            let error = ended.as_ref().and_then(|run| run.error);
            let status = match (&ended, error) {
                (None, _) => "running",
                (Some(_), None) => "done",
                (Some(_), Some(_)) => "failed",
            };
            set("status", status.into());
            set("error", error.filter(|error| !error.is_empty()).into());
            set("duration_ms", ended.map(|run| run.duration_ms).into());
        }
        let has_role = self.nodes.values().any(|node| node.role != Role::Other);
        let is_gen_ai = has_role || self.model.text().is_some() || self.question.text().is_some();
        set("gen_ai", if is_gen_ai { Value::Null } else { false.into() });
        attributes
    }
}

/// A part of a trace can add what is missing, end the run or fail it. It cannot count the tokens.
fn keep_certain(changes: &mut Map<String, Value>, present: &Map<String, Value>) {
    let is_running = present.get("status").is_none_or(|status| status == "running") || abandon::is_marked(present);
    let has_failed = changes.get("status").is_some_and(|status| status == "failed");
    changes.retain(|key, value| match key.as_str() {
        "status" | "error" | "duration_ms" => is_running || has_failed,
        "gen_ai" => value.is_null(),
        "tokens" => true,
        _ => !present.contains_key(key),
    });
    if let Some(tokens) = changes.get_mut("tokens") {
        *tokens = Value::Null;
    }
}

/// Compared from left to right. `!number` puts the larger number first. The last number is the id of the span.
type Rank = [u64; 4];

/// Of the texts that events offer for an attribute, the one with the lowest rank.
#[derive(Debug, Clone, Default, PartialEq)]
struct Choice(Option<(Rank, String)>);

impl Choice {
    /// Looks for the text only if it can win, because a question is at the end of a long history.
    fn offer(&mut self, rank: Rank, find: impl FnOnce() -> Option<String>) {
        if self.0.as_ref().is_some_and(|(best, _)| *best < rank) {
            return;
        }
        let Some(offered) = find().map(|text| (rank, text)) else { return };
        if self.0.as_ref().is_none_or(|best| offered < *best) {
            self.0 = Some(offered);
        }
    }

    fn merge(&mut self, other: &Choice) {
        if let Some((rank, text)) = &other.0 {
            self.offer(*rank, || Some(text.clone()));
        }
    }

    fn span(&self) -> u64 {
        self.0.as_ref().map_or(0, |([.., id], _)| *id)
    }

    fn text(&self) -> Option<&str> {
        self.0.as_ref().map(|(_, text)| text.as_str())
    }
}

#[cfg(test)]
mod tests;
