// A small transcript of each format, by the name of its file. All tell the same story: a search that works, and a booking that fails.

const [QUESTION, ANSWER, FOUND, FULL] = [
  "Book a seat to Köln.",
  "The flight is **full**.",
  '{"flight":"K\\u00f6ln 7"}',
  "Error: not enough seats",
]
const at = (second) => new Date(Date.UTC(2030, 0, 31, 12, 0, second)).toISOString()
const lines = (events) => events.map((event) => `${JSON.stringify(event)}\n`).join("")
const text = (text) => ({ type: "text", text })

export const PIXEL = "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNkYPhfDwAChwGA60e6kgAAAABJRU5ErkJggg=="

/** Messages of OpenAI's chat completions. `link` gives a result the id of its call. */
export function chat(link = (id) => ({ tool_call_id: id })) {
  const call = (id, name) => ({ role: "assistant", content: null, tool_calls: [{ id, function: { name, arguments: '{"to":"Köln"}' } }] })
  return [
    { role: "system", content: "You book flights." },
    { role: "user", content: QUESTION },
    call("a", "search"),
    { role: "tool", content: FOUND, ...link("a") },
    call("b", "book"),
    { role: "tool", content: FULL, ...link("b") },
    { role: "assistant", content: ANSWER },
  ]
}

export function claude() {
  const entry = (second, role, content, more = {}, id = `m${second}`) => {
    const usage = { input_tokens: 3, cache_read_input_tokens: 100, output_tokens: second }
    const message = { role, content, ...(role === "assistant" && { id, model: "small", usage }) }
    return { type: role, uuid: `u${second}`, timestamp: at(second), message, ...more }
  }
  const use = (id, name, input) => ({ type: "tool_use", id, name, input })
  const result = (id, content, more) => [{ type: "tool_result", tool_use_id: id, content, ...more }]
  const side = (parent) => ({ isSidechain: true, parentUuid: parent && `u${parent}` })
  return [
    { type: "summary", summary: "A booking", leafUuid: "u20" },
    entry(1, "user", QUESTION),
    entry(2, "assistant", [{ type: "thinking", thinking: "A helper can search." }]),
    entry(3, "assistant", [use("a", "Task", { description: "Find a flight", prompt: "Search flights." })], {}, "m2"),
    entry(4, "user", "Search flights.", side()),
    entry(5, "assistant", [use("s", "Read", { file_path: "/data/flights.txt" })], side(4)),
    entry(7, "user", result("s", [{ type: "image", source: { media_type: "image/png", data: PIXEL } }, text("After the image")]), side(5)),
    entry(9, "user", result("a", [text(FOUND)])),
    entry(10, "assistant", [use("b", "book", { seats: 1 })]),
    entry(13, "user", result("b", "No seat is left", { is_error: true })),
    entry(20, "assistant", [text(ANSWER)]),
  ]
}

function pi() {
  const usage = { input: 5, output: 7, cacheRead: 20, cacheWrite: 1, cost: { total: 0.25 } }
  const call = (id, name) => ({ type: "toolCall", id, name, arguments: { to: "Köln" } })
  const messages = [
    { role: "user", content: [text(QUESTION)] },
    { role: "assistant", content: [text("One moment."), call("a", "search"), call("b", "book")], usage },
    { role: "toolResult", toolCallId: "b", content: [text("No seat is left")], isError: true },
    { role: "toolResult", toolCallId: "a", content: [text("Error is a town")], isError: false },
    { role: "assistant", content: [text(ANSWER)], usage },
  ]
  return [{ type: "session", id: "s" }, ...messages.map((message, second) => ({ type: "message", timestamp: at(second), message }))]
}

function openHands() {
  const tool = (id, name) => ({
    source: "agent",
    tool_call_metadata: {
      function_name: name,
      model_response: { id, usage: { prompt_tokens: 30, completion_tokens: 4, total_tokens: 34 } },
    },
  })
  const events = [
    { source: "environment", observation: "agent_state_changed", extras: { agent_state: "running" } },
    { source: "user", action: "message", args: { content: QUESTION } },
    { ...tool("a", "search"), action: "run", args: { command: "search", thought: "One moment." } },
    { ...tool("a", "search"), observation: "run", cause: 2, content: FOUND, success: true },
    { ...tool("b", "book"), action: "run", args: { command: "book" } },
    { ...tool("b", "book"), observation: "run", cause: 4, content: "No seat is left", success: false },
    { source: "agent", action: "message", args: { content: ANSWER } },
  ]
  return events.map((event, id) => ({ id, timestamp: at(id), ...event }))
}

function codex() {
  const said = (role, message) => [
    ["response_item", { type: "message", role, content: [{ type: "input_text", text: message }] }],
    ["event_msg", { type: role === "user" ? "user_message" : "agent_message", message }],
  ]
  const used = (total) => ["event_msg", { type: "token_count", info: { total_token_usage: { input_tokens: total, total_tokens: total } } }]
  const events = [
    ...said("user", QUESTION),
    ["response_item", { type: "function_call", call_id: "b", name: "book", arguments: "{}" }],
    used(40),
    ["response_item", { type: "function_call_output", call_id: "b", output: '{"output":"No seat is left","metadata":{"exit_code":1}}' }],
    ...said("assistant", ANSWER).toReversed(),
    used(90),
  ]
  return events.map(([type, payload], second) => ({ timestamp: at(second), type, payload }))
}

/** A span in OTLP's JSON. */
export function span(id, parent, [start, end], name, attributes, more) {
  const nanos = (second) => `${Date.parse(at(second))}000000`
  const pairs = Object.entries(attributes).map(([key, value]) => ({ key, value: { stringValue: String(value) } }))
  return {
    traceId: "t",
    spanId: id,
    parentSpanId: parent,
    name,
    startTimeUnixNano: nanos(start),
    endTimeUnixNano: nanos(end),
    attributes: pairs,
    ...more,
  }
}

function openInference() {
  const message = (side, index, members) =>
    Object.fromEntries(Object.entries(members).map(([key, value]) => [`llm.${side}_messages.${index}.message.${key}`, value]))
  const tokens = { "llm.token_count.prompt": 10, "llm.token_count.completion": 2, "llm.token_count.total": 12 }
  const model = { "openinference.span.kind": "LLM", ...tokens, ...message("input", 0, { role: "user", content: QUESTION }) }
  const call = { role: "assistant", "tool_calls.0.tool_call.function.name": "book" }
  const status = { status: { code: "STATUS_CODE_ERROR", message: "No seat is left" } }
  const spans = [
    span("3", "1", [2, 5], "book", { "openinference.span.kind": "TOOL" }, status),
    span("4", "1", [5, 9], "model", {
      ...model,
      ...message("input", 1, call),
      ...message("output", 0, { role: "assistant", content: ANSWER }),
    }),
    span("2", "1", [0, 2], "model", { ...model, ...message("output", 0, call) }),
    span("1", undefined, [0, 9], "agent", {}, status),
  ]
  return [spans.slice(0, 2), spans.slice(2)].map((spans) => ({ resourceSpans: [{ scopeSpans: [{ spans }] }] }))
}

export const TRANSCRIPTS = {
  "chats.json": JSON.stringify([0, 1].map((trial) => ({ trial, info: { user: "ada" }, traj: chat() }))),
  "claude.jsonl": lines(claude()),
  "swe-agent.traj": JSON.stringify({ history: chat(() => ({ tool_call_ids: undefined })), info: {} }, undefined, 2),
  "pi.jsonl": lines(pi()),
  "openhands.json": JSON.stringify(openHands()),
  "codex.jsonl": lines(codex()),
  "openinference.json": JSON.stringify(openInference()),
}
