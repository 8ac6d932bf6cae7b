// Each adapter finds what a span got and gave, and leaves the other attributes.

import assert from "node:assert/strict"
import { test } from "node:test"

import { textOf } from "../src/run/model.js"
import { runOfSpans } from "./lib/traces.js"

const json = JSON.stringify
const CHAT = { "gen_ai.operation.name": "chat" }
const FIND = { name: "find", description: "Finds it", parameters: '{"type":"object"}' }
const SCHEMA = { ...FIND, parameters: { type: "object" } }
const line = (item) => `${item.title}${item.input ?? ""}: ${textOf(item)}`
const linesOf = (...spans) => runOfSpans(...spans).items.flatMap((item) => (item.kind === "span" ? [] : line(item)))

function exchangeOf(attributes, events) {
  const exchange = runOfSpans({ attributes, events }).items[0].exchange()
  return { ...exchange, input: exchange.input.map(line), output: exchange.output.map(line) }
}

test("GenAI: instructions, history, reasoning and tools", () => {
  const exchange = exchangeOf({
    ...CHAT,
    "gen_ai.system_instructions": json([{ type: "text", content: "Be brief." }]),
    "gen_ai.input.messages": json([
      { role: "assistant", parts: [{ type: "tool_call", id: "a", name: "find", arguments: {} }] },
      { role: "user", parts: [{ type: "tool_call_response", id: "a", result: "here" }] },
    ]),
    "gen_ai.output.messages": [{ role: "assistant", parts: [{ type: "reasoning", content: "So near" }] }],
    "gen_ai.tool.definitions": json([SCHEMA]),
  })
  const input = ["system: Be brief.", "find{}: here"]
  assert.deepEqual(exchange, { input, output: ["assistant: So near"], tools: [FIND], documents: [], rest: CHAT })
})

test("GenAI: content that was cut off is shown, and missing content is marked", () => {
  const cut = { attributes: { ...CHAT, "gen_ai.input.messages": '[{"role":"us' } }
  assert.deepEqual(linesOf(cut), ['unreadable message: [{"role":"us'])
  assert.ok(!runOfSpans(cut).items[0].lacksContent)
  assert.ok(runOfSpans({ attributes: CHAT }).items[0].lacksContent)
})

test("events: JSON that a user or a model has written stays text", () => {
  const other = { name: "retry", attributes: {} }
  const { input, output, rest } = exchangeOf(CHAT, [
    { name: "gen_ai.user.message", attributes: { content: "[1,  2]" } },
    { name: "gen_ai.choice", attributes: { message: '{"sum": 3}' } },
    other,
  ])
  assert.deepEqual([input, output, rest.events], [["user: [1,  2]"], ['assistant: {"sum": 3}'], [other]])
})

test("OpenInference: messages by their numbers, tools and documents", () => {
  const { input, tools, rest } = exchangeOf({
    "openinference.span.kind": "LLM",
    "llm.input_messages.10.message.role": "user",
    "llm.input_messages.10.message.contents.0.message_content.text": "ten",
    "llm.input_messages.9.message.content": "nine",
    "llm.tools.0.tool.json_schema": json({ function: SCHEMA }),
  })
  assert.deepEqual([input, tools], [["unknown role: nine", "user: ten"], [FIND]])
  assert.deepEqual(rest, { "openinference.span.kind": "LLM" })
  const search = exchangeOf({
    "openinference.span.kind": "RETRIEVER",
    "input.value": "returns",
    "retrieval.documents.0.document.content": "14 days",
    "retrieval.documents.0.document.score": 0.5,
    "retrieval.documents.0.document.metadata": json({ source: "policy.pdf" }),
  })
  assert.deepEqual(search.input, ["input: returns"])
  assert.deepEqual(search.documents, [{ text: "14 days", source: "policy.pdf", score: 0.5 }])
})

test("OpenLLMetry: prompts, calls and functions", () => {
  const { input, output, tools } = exchangeOf({
    "llm.request.type": "chat",
    "gen_ai.prompt.0.content": json([{ type: "text", text: "Where?" }]),
    "gen_ai.completion.0.tool_calls.0.name": "find",
    "gen_ai.completion.0.tool_calls.0.arguments": "{}",
    ...Object.fromEntries(Object.entries(FIND).map(([key, value]) => [`llm.request.functions.0.${key}`, value])),
  })
  assert.deepEqual([input, output, tools], [["user: Where?"], ["find{}: "], [FIND]])
})

test("LangSmith: the whole state of a chain, and documents", () => {
  const state = json({ messages: [["user", "Hi"]], cart: 2 })
  assert.deepEqual(exchangeOf({ "gen_ai.operation.name": "chain", "gen_ai.prompt": state }).input, [`input: ${state}`])
  const found = json({ documents: [{ page_content: "14 days", metadata: { source: "policy.pdf" } }] })
  const { documents } = exchangeOf({ "langsmith.span.kind": "retriever", "gen_ai.completion": found })
  assert.deepEqual(documents, [{ text: "14 days", source: "policy.pdf" }])
})

test("Mastra: the answer of a step belongs to its call that has not failed", () => {
  const step = { attributes: { "mastra.model_step.output": json({ text: "Here" }) } }
  const { items } = runOfSpans(step, { parent: 1, attributes: CHAT, error: "busy" }, { parent: 1, attributes: CHAT })
  const answers = items.filter(({ kind }) => kind === "message").map((item) => [line(item), item.parent.title])
  assert.deepEqual(answers, [["assistant: Here", "span 3"]])
})

test("Claude: log records of the interaction have the title and the arguments", () => {
  const logs = [
    { name: "user_prompt", attributes: { prompt: "List" } },
    { name: "assistant_response", attributes: { response: "Files", query_source: "generate_session_title" } },
    { name: "tool_result", attributes: { tool_use_id: "a", tool_input: '{"command":"ls"}' } },
  ]
  const agent = { attributes: { "gen_ai.operation.name": "invoke_agent", user_prompt: "List" }, logs }
  const attributes = { "gen_ai.operation.name": "execute_tool", "gen_ai.tool.name": "Bash", "gen_ai.tool.call.id": "a" }
  assert.deepEqual(linesOf(agent, { parent: 1, attributes }), ["user: List", "title: Files", 'Bash{"command":"ls"}: '])
})
