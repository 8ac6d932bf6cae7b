// One run in the format of each agent: two commands run at once, and one fails. Where it can, the second ends first.

export const lines = (events) => events.map((event) => `${JSON.stringify(event)}\n`).join("")

export const QUESTION = "Is Vec<T> green in Köln?"
export const ANSWER = "One check fails."
export const CALLS = [
  { id: "a", command: "make test", output: "7 ran", code: 1 },
  { id: "b", command: "cat log", output: "then\nProcess exited with code 3", code: 0 },
]
const ENDS = CALLS.toReversed()
const timestamp = "2026-03-01T10:00:00Z"
const usage = { input_tokens: 100, output_tokens: 20 }
const said = (text) => [{ type: "text", text }]

export const codexEvent = (type, more) => ({ type: "event_msg", payload: { type, ...more } })
export const codexItem = (type, more) => ({ type: "response_item", payload: { type, ...more } })

const rollout = [
  { type: "session_meta", payload: { cli_version: "0.177.4" } },
  codexEvent("task_started"),
  { type: "world_state", payload: { full: true } },
  codexEvent("thread_settings_applied"),
  codexItem("message", { role: "user", content: said(QUESTION) }),
  codexEvent("item_completed", { item: { type: "UserMessage", content: said(QUESTION) } }),
  ...CALLS.map(({ id, command }) => codexItem("function_call", { call_id: id, name: "sh", arguments: command })),
  { type: "token_usage_record", payload: { usage } },
  codexEvent("item_completed", { item: { type: "CommandExecution", id: "b", exit_code: 0 } }),
  ...ENDS.map(({ id, output, code }) =>
    codexItem("function_call_output", {
      call_id: id,
      output: `Chunk ID: 1\nWall time: 0.1 seconds\nProcess exited with code ${code}\nOutput:\n${output}`,
    }),
  ),
  codexItem("message", { role: "assistant", content: said(ANSWER) }),
  codexEvent("token_count", { info: { total_token_usage: usage } }),
  codexEvent("task_complete"),
]

const exec = [
  { type: "thread.started", thread_id: "t" },
  { type: "turn.started" },
  ...CALLS.map(({ id, command }) => ({ type: "item.started", item: { id, type: "command_execution", command } })),
  ...ENDS.map(({ id, command, output, code }) => ({
    type: "item.completed",
    item: { id, type: "command_execution", command, aggregated_output: output, exit_code: code },
  })),
  { type: "item.completed", item: { id: "m", type: "agent_message", text: ANSWER } },
  { type: "turn.completed", usage },
]

export const trajectory = (steps, more) => ({
  schema_version: "ATIF-v1.8",
  agent: { name: "checker", version: "1", model_name: "large" },
  steps: steps.map((step, index) => ({ step_id: index + 1, source: "agent", message: "", ...step })),
  ...more,
})

const atif = trajectory([
  { source: "user", message: QUESTION },
  {
    tool_calls: CALLS.map(({ id, command }) => ({ tool_call_id: id, function_name: "sh", arguments: { command } })),
    observation: {
      results: ENDS.map(({ id, output, code }) => ({
        source_call_id: id,
        content: output,
        extra: { is_error: code !== 0 },
      })),
    },
    metrics: { prompt_tokens: 100, cached_tokens: 50, completion_tokens: 20 },
  },
  { message: said(ANSWER) },
])

const geminiHead = { sessionId: "s", projectHash: "p" }
const gemini = [
  { type: "user", content: [{ text: QUESTION }] },
  {
    type: "gemini",
    content: "",
    tokens: { input: 100, cached: 50, output: 15, thoughts: 5 },
    toolCalls: CALLS.map(({ id, command, output, code }) => ({
      id,
      name: "sh",
      args: { command },
      status: code ? "error" : "success",
      result: [{ functionResponse: { id, response: code ? { error: output } : { output } } }],
    })),
  },
  { type: "gemini", content: ANSWER },
].map((message, index) => ({ id: `${index}`, timestamp, ...message }))
const geminiUpdates = gemini.flatMap((whole) => [{ ...whole, toolCalls: undefined }, whole, { $set: {} }, whole])

const metrics = { accumulated_token_usage: { prompt_tokens: 100, completion_tokens: 20 } }
export const OPENHANDS = [
  { kind: "MessageEvent", source: "user", llm_message: { role: "user", content: said(QUESTION) } },
  ...CALLS.map(({ id, command }) => ({ kind: "ActionEvent", tool_call_id: id, tool_name: "sh", action: { command } })),
  ...ENDS.map(({ id, output, code }) => ({
    kind: "ObservationEvent",
    tool_call_id: id,
    observation: { content: said(output), is_error: false, exit_code: code },
  })),
  { kind: "MessageEvent", llm_message: { role: "assistant", content: said(ANSWER) } },
  { kind: "ConversationStateUpdateEvent", key: "stats", value: { usage_to_metrics: { agent: metrics } } },
].map((event, index) => ({ id: `${index}`, timestamp, source: "agent", ...event }))

const functionCalls = CALLS.map(({ command }) => ({ name: "sh", arguments: { command } }))
const conversations = [
  { from: "human", value: QUESTION },
  { from: "function_call", value: JSON.stringify(functionCalls) },
  { from: "observation", value: JSON.stringify(CALLS.map(({ output, code }) => (code ? `Error: ${output}` : output))) },
  { from: "gpt", value: ANSWER },
]

const indented = (value) => JSON.stringify(value, undefined, 2)

/** Each has only what its format records. */
export const SESSIONS = {
  rollout: { text: lines(rollout), title: QUESTION, tokens: 120 },
  exec: { text: lines(exec), tokens: 120 },
  atif: { text: indented(atif), title: QUESTION, tokens: 120 },
  gemini: { text: indented({ ...geminiHead, messages: gemini }), title: QUESTION, tokens: 120 },
  "gemini-lines": { text: lines([geminiHead, ...geminiUpdates]), title: QUESTION, tokens: 120 },
  openhands: { text: OPENHANDS.map(indented).join(""), title: QUESTION, tokens: 120 },
  sharegpt: { text: indented({ conversations }), title: QUESTION },
}
