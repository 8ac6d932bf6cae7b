//! Finds the user's question in the input of an agent or a model: the last message of the user that has a text.

use std::collections::BTreeSet;

use serde_json::value::RawValue;
use ursula_common::json::member;

use super::facts::{Facts, PYDANTIC_MESSAGES, Pairs, Role};
use super::texts::{self, elements, unquoted};

/// How far messages and their parts may be wrapped in lists and objects.
const DEPTH_MAX: usize = 6;
/// A longer part of a message is more likely a document than the question.
const CONTEXT_BYTES_MIN: usize = 2000;
const USER_MESSAGE: &str = "gen_ai.user.message";

pub(super) fn of_span(span: &Facts<'_>, role: Role) -> Option<String> {
    let attributes = &span.attributes;
    let in_messages = || {
        attributes
            .get("gen_ai.input.messages")
            .and_then(in_attribute)
            .or_else(|| elements(span.events).filter_map(in_event).last())
    };
    match role {
        // OpenInference spreads only the first message of a chain over attributes, which can be an old question.
        Role::Agent => in_messages()
            .or_else(|| in_pydantic_history(attributes))
            .or_else(|| attributes.get("user_prompt").and_then(title))
            .or_else(|| in_attribute(attributes.first(&["input.value", "gen_ai.prompt", "mastra.agent_run.input"])?)),
        Role::Model => in_messages()
            .or_else(|| in_spread(attributes, "llm.input_messages."))
            .or_else(|| in_spread(attributes, "gen_ai.prompt."))
            .or_else(|| attributes.get("gen_ai.prompt").and_then(in_attribute)),
        Role::Step | Role::Tool | Role::Other => None,
    }
}

pub(super) fn of_log(log: &Facts<'_>) -> Option<String> {
    match unquoted(log.attributes.get("event.name").unwrap_or(log.name)) {
        USER_MESSAGE => in_content(log.body, 0),
        "user_prompt" => title(log.attributes.get("prompt")?),
        _ => in_attribute(log.attributes.get("gen_ai.input.messages")?),
    }
}

/// The history at the end of a run. After its first answer, retries and tools also speak as the user.
fn in_pydantic_history(attributes: &Pairs<'_>) -> Option<String> {
    let history = texts::text(attributes.get(PYDANTIC_MESSAGES)?)?;
    let first_new = attributes.get("pydantic_ai.new_message_index").and_then(|index| index.parse().ok());
    let new = elements(&history).skip(first_new.unwrap_or(0));
    let asked = new.take_while(|message| member(message, "role").map(unquoted) != Some("assistant"));
    asked.filter_map(|message| in_messages(message, 0)).last()
}

fn in_event(event: &str) -> Option<String> {
    let event = Pairs::of(event);
    let attributes = event.get("attributes")?;
    if unquoted(event.get("name")?) != USER_MESSAGE {
        return in_attribute(member(attributes, "gen_ai.input.messages")?);
    }
    let content = member(attributes, "content")?;
    let parts = texts::text(content).filter(|text| text.starts_with("[{"));
    in_content(parts.as_deref().unwrap_or(content), 0)
}

/// An attribute has messages, messages as JSON in a string, or the question itself.
fn in_attribute(value: &str) -> Option<String> {
    let Some(text) = texts::text(value) else { return in_messages(value, 0) };
    if !text.starts_with(['[', '{']) {
        return title(value);
    }
    // The last question of a history that was cut off is an old one.
    serde_json::from_str::<&RawValue>(&text).ok()?;
    in_messages(&text, 0)
}

fn in_messages(value: &str, depth: usize) -> Option<String> {
    if depth == DEPTH_MAX {
        return None;
    }
    if value.starts_with("[\"") {
        // LangChain's pair of a role and a text.
        let mut pair = elements(value);
        return if is_user(pair.next()?) { in_content(pair.next()?, 0) } else { None };
    }
    if value.starts_with('[') {
        return elements(value).filter_map(|message| in_messages(message, depth + 1)).last();
    }
    let message = Pairs::of(value);
    match message.first(&["messages", "kwargs"]) {
        Some(question) if question.starts_with('"') => title(question),
        Some(inner) => in_messages(inner, depth + 1),
        None if is_user(message.first(&["role", "type"])?) => {
            in_content(message.first(&["parts", "content", "data"])?, 0)
        }
        None => None,
    }
}

/// The last short text of a message, or else the last long one. Pictures and the results of tools have none.
fn in_content(value: &str, depth: usize) -> Option<String> {
    if value.starts_with('"') || depth == DEPTH_MAX {
        return title(value);
    }
    if value.starts_with('[') {
        let texts =
            elements(value).filter_map(|part| Some((part.len() < CONTEXT_BYTES_MIN, in_content(part, depth + 1)?)));
        return texts.max_by_key(|(is_short, _)| *is_short).map(|(_, text)| text);
    }
    let part = Pairs::of(value);
    match part.get("type").map(unquoted) {
        None | Some("text" | "input_text" | "human") => {
            in_content(part.first(&["text", "content", "parts"])?, depth + 1)
        }
        Some(_) => None,
    }
}

/// Messages in attributes such as `PREFIX0.message.role`.
fn in_spread(attributes: &Pairs<'_>, prefix: &str) -> Option<String> {
    let fields = attributes.0.iter().filter_map(|(key, value)| {
        let (index, field) = key.strip_prefix(prefix)?.split_once('.')?;
        Some((index.parse::<u32>().ok()?, field.strip_prefix("message.").unwrap_or(field), *value))
    });
    let roles = fields.clone().filter(|(_, field, value)| *field == "role" && is_user(value));
    let of_user: BTreeSet<u32> = roles.map(|(index, ..)| index).collect();
    let texts = fields.filter(|(_, field, _)| *field == "content" || field.ends_with(".message_content.text"));
    let (.., last) = texts.filter(|(index, ..)| of_user.contains(index)).max()?;
    title(last)
}

fn is_user(role: &str) -> bool {
    matches!(unquoted(role), "user" | "human")
}

/// Some frameworks write a placeholder for content that they do not record.
fn title(value: &str) -> Option<String> {
    match texts::text(value)?.trim() {
        "" | "<REDACTED>" | "__REDACTED__" | "<elided>" => None,
        text => Some(texts::cut(text)),
    }
}
