//! Tests of the fold `ag-ui`. Those of the TypeScript client compare it with the client of AG-UI.

use serde_json::{Value as Json, json};

use super::*;
use crate::Cause;
use crate::builtin::tests::{saved, start};
use crate::tests::Random;

/// The state after events. Each event goes to a new instance that loads the state before it.
fn state_after(events: &[Json]) -> Json {
    let mut state = saved(&mut start("ag-ui"));
    for event in events {
        let mut instance = start("ag-ui");
        instance.load(state.as_bytes()).expect("a state");
        instance.fold(json!([event]).to_string().as_bytes()).unwrap_or_else(|error| panic!("{event}: {error}"));
        state = saved(&mut instance);
    }
    serde_json::from_str(&state).expect("JSON")
}

#[test]
fn has_the_messages_the_state_and_the_open_parts_at_each_point_of_a_run() {
    assert_eq!(state_after(&[]), json!({"messages": [], "state": {}, "open": [], "end": null}));
    let question = json!({"id": "q", "role": "user", "content": "Weather?"});
    let events = [
        json!({"type": "RUN_STARTED", "runId": "r", "input": {"messages": [question], "state": {"cities": []}}}),
        json!({"type": "TEXT_MESSAGE_START", "messageId": "a", "role": "assistant"}),
        json!({"type": "TEXT_MESSAGE_CONTENT", "messageId": "a", "delta": "One \"mo"}),
        json!({"type": "TOOL_CALL_START", "toolCallId": "c", "toolCallName": "weather", "parentMessageId": "a"}),
        json!({"type": "TOOL_CALL_ARGS", "toolCallId": "c", "delta": "{}"}),
        json!({"type": "TOOL_CALL_END", "toolCallId": "c"}),
        json!({"type": "STATE_DELTA", "delta": [{"op": "add", "path": "/cities/-", "value": "Oslo"}]}),
        json!({"type": "unknown"}),
        json!({"type": "TEXT_MESSAGE_CONTENT", "messageId": "a", "delta": "ment\""}),
        json!({"type": "TEXT_MESSAGE_END", "messageId": "a"}),
        json!({"type": "TEXT_MESSAGE_CHUNK", "messageId": "b", "delta": "It "}),
        json!({"type": "TEXT_MESSAGE_CHUNK", "delta": "rains"}),
        json!({"type": "TOOL_CALL_RESULT", "messageId": "t", "toolCallId": "c", "content": "rain"}),
        json!({"type": "RUN_FINISHED", "runId": "r"}),
    ];
    let run = json!({"type": "RUN_STARTED", "runId": "r"});
    let call = json!({"id": "c", "type": "function", "function": {"name": "weather", "arguments": "{}"}});
    let answer = |text| json!({"id": "a", "role": "assistant", "content": text, "toolCalls": [call]});
    let state = json!({"cities": ["Oslo"]});
    assert_eq!(
        state_after(&events[..8]),
        json!({"messages": [question, answer("One \"mo")], "state": state, "open": [run, events[1]], "end": null})
    );
    assert_eq!(state_after(&events[..12])["open"], json!([run, {"type": "TEXT_MESSAGE_CHUNK", "messageId": "b"}]));
    assert_eq!(state_after(&events[..13])["open"], json!([run]));
    let result = json!({"id": "t", "role": "tool", "toolCallId": "c", "content": "rain"});
    let messages =
        json!([question, answer("One \"moment\""), result, {"id": "b", "role": "assistant", "content": "It rains"}]);
    assert_eq!(state_after(&events), json!({"messages": messages, "state": state, "open": [], "end": events[13]}));
}

#[test]
fn joins_the_halves_of_a_character() {
    let mut instance = start("ag-ui");
    let page = r#"[{"type":"TEXT_MESSAGE_CHUNK","messageId":"a","delta":"\ud83d"},{"type":"TEXT_MESSAGE_CHUNK","delta":"\udc4b"}]"#;
    instance.fold(page.as_bytes()).expect("events");
    assert_eq!(serde_json::from_str::<Json>(&saved(&mut instance)).expect("JSON")["messages"][0]["content"], "👋");
}

#[test]
fn a_snapshot_keeps_reasoning_and_puts_results_behind_their_calls() {
    let caller = json!({"id": "a", "role": "assistant", "toolCalls": [{"id": "c"}]});
    let [old, kept] = ["old", "kept"].map(|id| json!({"id": id, "role": "user"}));
    let result = json!({"id": "t", "role": "tool", "toolCallId": "c"});
    let state = state_after(&[
        json!({"type": "MESSAGES_SNAPSHOT", "messages": [old, caller, kept]}),
        json!({"type": "REASONING_MESSAGE_CHUNK", "messageId": "r", "delta": "hm"}),
        json!({"type": "MESSAGES_SNAPSHOT", "messages": [caller, result, kept]}),
    ]);
    assert_eq!(state["messages"], json!([caller, result, kept, {"id": "r", "role": "reasoning", "content": "hm"}]));
}

#[test]
fn refuses_an_event_without_its_members_or_with_a_patch_that_does_not_apply() {
    let cases = [
        (
            json!({"type": "TEXT_MESSAGE_CONTENT", "messageId": "a", "delta": 1}),
            "TEXT_MESSAGE_CONTENT needs a string \"delta\"",
        ),
        (json!({"type": "MESSAGES_SNAPSHOT"}), "MESSAGES_SNAPSHOT needs an array \"messages\""),
        (
            json!({"type": "STATE_DELTA", "delta": [{"op": "remove", "path": "/a"}]}),
            "operation 1 of the patch, at \"/a\"",
        ),
    ];
    for (event, reason) in cases {
        let error = start("ag-ui").fold(json!([event]).to_string().as_bytes()).expect_err(reason);
        assert!(error.cause == Cause::Event && error.to_string().starts_with(reason), "{error}");
    }
}

/// An event of any type, whose members are sometimes missing or of the wrong kind.
fn random_event(random: &mut Random) -> Json {
    let types = "RUN_STARTED RUN_ERROR STEP_STARTED STEP_FINISHED SUBAGENT_STARTED SUBAGENT_FINISHED TEXT_MESSAGE_START \
        TEXT_MESSAGE_CONTENT TEXT_MESSAGE_END TEXT_MESSAGE_CHUNK TOOL_CALL_START TOOL_CALL_ARGS TOOL_CALL_END TOOL_CALL_CHUNK \
        TOOL_CALL_RESULT REASONING_START REASONING_MESSAGE_CHUNK REASONING_ENCRYPTED_VALUE MESSAGES_SNAPSHOT STATE_SNAPSHOT \
        STATE_DELTA ACTIVITY_SNAPSHOT ACTIVITY_DELTA CUSTOM";
    let kind = random.pick(&types.split(' ').collect::<Vec<_>>());
    let long = "x".repeat(500);
    let id = |random: &mut Random| json!(random.pick(&["a", "b", "c", "d", &long]));
    let message = |random: &mut Random| {
        let role = random.pick(&["user", "assistant", "tool", "activity", "reasoning"]);
        json!({"id": id(random), "role": role, "toolCallId": id(random), "toolCalls": [{"id": id(random), "function": {}}]})
    };
    let messages: Vec<Json> = (0..random.below(4)).map(|_| message(random)).collect();
    let patch = json!([{"op": "add", "path": "/a", "value": [1]}, {"op": "copy", "from": random.pick(&["", "/b"]), "path": "/b"}]);
    let mut event = json!({"type": kind, "input": {"messages": messages}, "messages": messages, "patch": patch, "snapshot": {},
        "content": {}, "metadata": {"n": random.below(9)}, "delta": if kind == "STATE_DELTA" { patch.clone() } else { json!("é\n") }});
    let names =
        "messageId toolCallId toolCallName parentMessageId stepName entityId encryptedValue activityType subagentRunId";
    names.split(' ').for_each(|name| event[name] = id(random));
    event.as_object_mut().expect("an object").retain(|name, value| {
        if random.below(30) == 0 {
            *value = [json!(null), json!(7), json!([[]])][random.below(3)].clone();
        }
        name == "type" || random.below(if name == "subagentRunId" { 2 } else { 8 }) > 0
    });
    event
}

#[test]
#[ignore = "slow"]
fn a_loaded_state_continues_like_the_original_and_a_refused_event_changes_nothing() {
    let thread = || Thread::new(Pointer::parse("").expect("a pointer"), 1 << 20);
    let mut refused = 0;
    for seed in 0..100 {
        let random = &mut Random(seed);
        let mut whole = thread();
        let mut state = whole.save();
        for _ in 0..60 {
            let event = random_event(random).to_string();
            let mut part = thread();
            part.load(&state).expect("a state");
            let result = whole.add(&event);
            assert_eq!(part.add(&event), result, "seed {seed}: {event}");
            let (bound, next) = (whole.bytes(), whole.save());
            assert!(whole.bytes() <= bound && next.len() <= whole.bytes(), "seed {seed}: {event}");
            assert_eq!(str::from_utf8(&part.save()), str::from_utf8(&next), "seed {seed}: {event}");
            assert!(result.is_ok() || next == state, "seed {seed}: {event}");
            refused += usize::from(result.is_err());
            state = next;
        }
    }
    assert!((100..3000).contains(&refused), "{refused}");
}
