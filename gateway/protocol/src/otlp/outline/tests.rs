//! The attributes of runs, in the dialects of the frameworks and in any order of their spans.

use proptest::prelude::*;
use serde_json::json;

use super::*;
use crate::otlp::facts::PYDANTIC_MESSAGES;

/// The times are in seconds.
fn span(id: u64, parent: u64, operation: &str, [start, end]: [u64; 2]) -> Value {
    json!({
        "type": "span", "name": operation, "span_id": format!("{id:016x}"), "parent_span_id": format!("{parent:016x}"),
        "start_time_unix_nano": start * 1_000_000_000, "end_time_unix_nano": end * 1_000_000_000,
        "attributes": { "gen_ai.operation.name": operation },
    })
}

fn with(mut span: Value, key: &str, value: impl Into<Value>) -> Value {
    span["attributes"][key] = value.into();
    span
}

fn using(span: Value, tokens: u64) -> Value {
    with(span, "gen_ai.usage.input_tokens", tokens)
}

fn asking(span: Value, question: &str) -> Value {
    with(span, "gen_ai.input.messages", json!([{ "role": "user", "content": question }]).to_string())
}

fn failing(mut span: Value, fails: bool) -> Value {
    if fails {
        span["status"] = json!({ "code": "error", "message": span["name"] });
    }
    span
}

/// A stream, as the requests of one gateway change it.
#[derive(Default)]
struct Stream {
    whole: Outline,
    attributes: Map<String, Value>,
}

impl Stream {
    fn send(&mut self, events: &[Value]) -> Value {
        let mut sent = Outline::default();
        for event in events {
            sent.add_stored(format!("{event},").as_bytes());
        }
        self.whole.merge(&sent);
        self.attributes.extend(self.whole.changes(&sent, &self.attributes));
        self.attributes.retain(|_, value| !value.is_null());
        self.attributes.clone().into()
    }
}

fn attributes(events: &[Value]) -> Value {
    Stream::default().send(events)
}

#[test]
fn the_title_is_the_last_text_of_the_user_in_each_dialect() {
    let text = |content: &str| json!({ "type": "text", "content": content });
    let gen_ai = json!([
        { "role": "user", "parts": [text("old")] },
        { "role": "user", "parts": [text("context"), text("new"), text(&"x".repeat(3000)), { "type": "blob", "content": "AAAA" }] },
        { "role": "assistant", "parts": [text("answer")] },
        { "role": "user", "parts": [{ "type": "tool_call_response", "result": "rain" }] },
    ]);
    let call = || span(1, 0, "chat", [1, 2]);
    let chain = |input: Value| with(span(1, 0, "chain", [1, 2]), "input.value", input.to_string());
    let mut spread = call();
    for (index, role, content) in [(10, "user", "new"), (9, "user", "old"), (11, "tool", "rain")] {
        spread = with(spread, &format!("llm.input_messages.{index}.message.role"), role);
        spread = with(spread, &format!("llm.input_messages.{index}.message.content"), content);
    }
    let mut with_events = call();
    with_events["events"] =
        json!([{ "name": "gen_ai.user.message", "attributes": { "content": r#"[{"text": "new"}]"# } }]);
    for event in [
        with(call(), "gen_ai.input.messages", gen_ai.to_string()),
        with(call(), "gen_ai.input.messages", gen_ai.clone()),
        chain(json!({ "messages": "new" })),
        chain(json!({ "messages": [["user", "old"], ["user", "new"], ["ai", "answer"]] })),
        chain(json!({ "messages": [{ "type": "human", "data": { "type": "human", "content": "new" } }] })),
        chain(json!({ "messages": [[{ "type": "constructor", "kwargs": { "type": "human", "content": "new" } }]] })),
        with(span(1, 0, "invoke_agent", [1, 2]), "user_prompt", "new"),
        json!({ "type": "log", "event_name": "gen_ai.user.message", "body": { "content": "new" } }),
        spread,
        with_events,
    ] {
        assert_eq!(attributes(std::slice::from_ref(&event))["title"], "new", "{event}");
    }
    for unknown in [&gen_ai.to_string()[..80], "__REDACTED__", &"[".repeat(10_000)] {
        assert_eq!(attributes(&[with(call(), "gen_ai.input.messages", unknown)])["title"], "chat");
    }
}

#[test]
fn the_prompt_of_a_sub_agent_is_no_question() {
    let mut stream = Stream::default();
    stream.send(&[asking(span(3, 2, "chat", [3, 4]), "task")]);
    assert_eq!(stream.send(&[span(2, 1, "execute_tool", [2, 5]), span(1, 0, "chain", [1, 6])])["title"], "chain");
}

#[test]
fn an_agent_of_pydantic_ai_without_a_result_was_cancelled() {
    let agent = |part: Value| {
        let messages = json!([{ "role": "user", "parts": [part] }, { "role": "assistant" }, { "role": "user", "parts": ["retry"] }]);
        with(span(1, 0, "invoke_agent", [1, 2]), PYDANTIC_MESSAGES, messages.to_string())
    };
    let recorded = || agent(json!({ "type": "text", "content": "question" }));
    assert_eq!(attributes(&[with(recorded(), PYDANTIC_MESSAGES, "[]")])["status"], "failed");
    assert_eq!(attributes(&[with(recorded(), "pydantic_ai.new_message_index", 3)])["title"], "invoke_agent");
    let cancelled = attributes(&[recorded()]);
    assert_eq!([&cancelled["status"], &cancelled["title"]], ["failed", "question"]);
    assert_eq!(attributes(&[with(recorded(), "final_result", "")])["status"], "done");
    assert_eq!(attributes(&[agent(json!({ "type": "text" }))])["status"], "done");
}

#[test]
fn each_call_counts_once() {
    let outer = using(span(1, 0, "chat", [1, 9]), 10);
    let tokens = |others: &[Value]| attributes(&[std::slice::from_ref(&outer), others].concat())["tokens"].clone();
    assert_eq!(tokens(&[using(span(2, 1, "chat", [2, 8]), 10)]), 10, "a wrapper");
    assert_eq!(tokens(&[span(2, 1, "chat", [2, 8])]), 10, "only the wrapper has the usage");
    assert_eq!(tokens(&[span(2, 1, "execute_tool", [2, 8]), using(span(3, 2, "chat", [3, 4]), 5)]), 15);
    assert_eq!(tokens(&[using(span(2, 0, "invoke_agent", [10, 11]), 5)]), 15, "a hosted agent");
    let mut beside = using(span(2, 0, "chat", [2, 8]), 10);
    assert_eq!(tokens(&[beside.clone()]), 20, "a parallel call");
    beside["scope"] = json!({ "name": "client" });
    assert_eq!(tokens(&[beside]), 10, "a second library");
}

#[test]
fn a_job_after_its_request_runs_until_its_agent_ends() {
    let mut stream = Stream::default();
    assert_eq!(stream.send(&[span(1, 0, "POST", [1, 2])])["gen_ai"], false);
    assert_eq!(stream.send(&[span(3, 2, "chat", [4, 5])]), json!({ "title": "POST", "status": "running" }));
    assert_eq!(stream.send(&[failing(span(2, 1, "invoke_agent", [3, 6]), true)])["status"], "failed");
}

#[test]
fn without_an_agent_the_last_call_can_fail_the_run() {
    let mut stream = Stream::default();
    assert_eq!(stream.send(&[span(1, 0, "POST", [1, 9]), failing(span(2, 1, "chat", [2, 3]), true)])["error"], "chat");
    assert_eq!(stream.send(&[span(3, 1, "chat", [4, 5])])["status"], "done");
}

#[test]
fn the_last_attempt_of_an_agent_gives_the_status() {
    let agent = |id, times, question, fails| failing(asking(span(id, 1, "invoke_agent", times), question), fails);
    let first = agent(2, [2, 4], "question", true);
    let status = |second: Value| {
        let mut stream = Stream::default();
        assert_eq!(stream.send(std::slice::from_ref(&first))["status"], "failed");

        let in_order = stream.send(std::slice::from_ref(&second));
        assert_eq!(in_order, attributes(&[second, first.clone()]));
        assert_eq!(in_order["error"].is_null(), in_order["status"] == "done");
        in_order["status"].clone()
    };

    assert_eq!(status(agent(3, [4, 6], "question", false)), "done");
    assert_eq!(status(agent(3, [4, 6], "question", true)), "failed", "the retry fails, too");
    assert_eq!(status(agent(3, [3, 6], "question", false)), "failed", "they ran at the same time");
    assert_eq!(status(agent(3, [4, 6], "another question", false)), "failed");

    let mut other = agent(3, [4, 6], "question", false);
    other["name"] = "another agent".into();
    assert_eq!(status(other), "failed");
}

#[test]
fn a_late_span_keeps_the_title_that_a_person_gave() {
    let mut stream = Stream::default();
    stream.send(&[asking(span(1, 0, "invoke_agent", [1, 9]), "question")]);
    stream.attributes["title"] = "renamed".into();
    assert_eq!(stream.send(&[asking(span(2, 1, "chat", [2, 3]), "question")])["title"], "renamed");
}

#[test]
fn a_part_of_a_trace_hides_no_failure_and_reports_no_wrong_sum() {
    let mut stream = Stream::default();
    let before = stream.send(&[using(failing(span(2, 1, "invoke_agent", [2, 3]), true), 10)]);
    stream.whole = Outline::default();
    stream.whole.set_partial();
    assert_eq!(stream.send(&[span(1, 0, "POST", [1, 9])]), before);
    assert_eq!(stream.send(&[using(span(3, 1, "chat", [4, 5]), 1)])["tokens"], Value::Null);
}

#[test]
fn a_late_span_replaces_the_mark_of_an_abandoned_run() {
    for is_partial in [false, true] {
        let mut stream = Stream::default();
        stream.send(&[span(2, 1, "chat", [2, 3])]);
        stream.attributes["status"] = "failed".into();
        stream.attributes.insert("error".to_owned(), "abandoned".into());
        if is_partial {
            stream.whole.set_partial();
        }

        let ended = stream.send(&[span(1, 0, "invoke_agent", [1, 9])]);

        assert_eq!((&ended["status"], &ended["error"]), (&json!("done"), &Value::Null));
    }
}

#[test]
fn a_cycle_of_parents_and_other_events_do_no_harm() {
    let events =
        [using(span(1, 2, "chat", [2, 1]), 1), span(2, 1, "chain", [2, 1]), json!([1]), json!({ "attributes": 1 })];
    assert_eq!(attributes(&events)["status"], "running");
}

/// A turn of an agent: a call of the model, and a tool that may run a sub-agent.
#[derive(Debug, Clone)]
struct Turn {
    tokens: u64,
    tool_fails: bool,
    has_sub_agent: bool,
}

/// The spans of the turns of agent 2 in the order of their ends, and their tokens.
fn spans_of(turns: &[Turn]) -> (Vec<Value>, u64) {
    let mut spans = Vec::new();
    let mut total = 0;
    for (at, turn) in (10..).step_by(10).zip(turns) {
        spans.push(asking(using(span(at + 1, at, "chat", [at, at + 1]), turn.tokens), "question"));
        total += turn.tokens;
        if turn.has_sub_agent {
            spans.push(asking(using(span(at + 4, at + 3, "chat", [at + 4, at + 5]), 7), "task"));
            spans.push(failing(using(span(at + 3, at + 2, "invoke_agent", [at + 3, at + 6]), 7), turn.tool_fails));
            total += 7;
        }
        spans.push(failing(span(at + 2, at, "execute_tool", [at + 2, at + 7]), turn.tool_fails));
        spans.push(with(span(at, 2, "chain", [at, at + 8]), "langsmith.metadata.langgraph_node", "turn"));
    }
    (spans, total)
}

fn turn() -> impl Strategy<Value = Turn> {
    (1..4_u64, any::<[bool; 2]>()).prop_map(|(tokens, [tool_fails, has_sub_agent])| Turn {
        tokens,
        tool_fails,
        has_sub_agent,
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), cases: 64, ..Default::default() })]

    #[test]
    fn a_run_ends_with_its_agent_and_has_the_same_attributes_in_any_order(
        turns in prop::collection::vec(turn(), 1..4),
        fails: bool,
        has_root: bool,
        order in Just((0..40).collect::<Vec<usize>>()).prop_shuffle(),
        batch in 1..6_usize,
    ) {
        let (mut spans, tokens) = spans_of(&turns);
        let mut in_order = Stream::default();
        for span in spans.chunks(1) {
            prop_assert_eq!(&in_order.send(span)["status"], "running");
        }
        spans.push(failing(using(span(2, 1, "invoke_agent", [2, 92]), tokens), fails));
        let mut expected = json!({ "title": "question", "status": "done", "tokens": tokens, "duration_ms": 90_000 });
        if fails {
            expected["status"] = "failed".into();
            expected["error"] = "invoke_agent".into();
        }
        if has_root {
            spans.push(with(span(1, 0, "POST", [1, 99]), "user.id", "ada"));
            expected["user"] = "ada".into();
        }
        prop_assert_eq!(&in_order.send(&spans), &expected);

        let shuffled: Vec<Value> = order.iter().map(|index| spans[index % spans.len()].clone()).collect();
        let mut stream = Stream::default();
        for request in shuffled.chunks(batch) {
            stream.send(request);
        }
        prop_assert_eq!(Value::from(stream.attributes), expected);
    }
}
