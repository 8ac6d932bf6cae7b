// Events of AG-UI, of the AI SDK and of plain chats become the same kind of conversation.

import assert from "node:assert/strict"
import { test } from "node:test"

import { runOf } from "../src/run/formats.js"
import { textOf } from "../src/run/model.js"
import { ERROR_WORDS, meaningOf } from "../src/stream/meaning.js"
import { forSeeds } from "./lib/chance.js"

const entryOf = (event) => ({ kind: "json", text: typeof event === "string" ? event : JSON.stringify(event) })
const isError = (entry) => meaningOf(entry).isError
const turnOf = (item) => ({ ...item, text: item.input ?? textOf(item), result: item.hasResult ? textOf(item) : undefined })
/** Without the notes for events of no format. */
const turnsOf = (events) =>
  runOf(events.map(entryOf))
    .items.filter(({ kind, parts }) => kind !== "note" || parts[0]?.kind !== "json")
    .map(turnOf)
const brief = ({ kind, title, text, result, isFailed }) => ({ kind, title, text, result, isFailed })

/** The events with which each format writes a turn. */
const WRITERS = {
  "AG-UI": ({ kind, title, result }, id, deltas) => {
    if (kind === "tool") {
      return [
        { type: "TOOL_CALL_START", toolCallId: id, toolCallName: title },
        ...deltas.map((delta) => ({ type: "TOOL_CALL_ARGS", toolCallId: id, delta })),
        { type: "TOOL_CALL_END", toolCallId: id },
        { type: "TOOL_CALL_RESULT", toolCallId: id, messageId: `result-${id}`, content: result },
      ]
    }
    const family = kind === "message" ? "TEXT_MESSAGE" : "REASONING_MESSAGE"
    return [
      { type: `${family}_START`, messageId: id, role: title },
      ...deltas.map((delta) => ({ type: `${family}_CONTENT`, messageId: id, delta })),
      { type: `${family}_END`, messageId: id },
    ]
  },
  "the AI SDK": ({ kind, title, text, result, isFailed }, id, deltas) => {
    if (kind === "tool") {
      return [
        { type: "tool-input-start", toolCallId: id, toolName: title },
        ...deltas.map((inputTextDelta) => ({ type: "tool-input-delta", toolCallId: id, inputTextDelta })),
        { type: "tool-input-available", toolCallId: id, toolName: title, input: text },
        isFailed
          ? { type: "tool-output-error", toolCallId: id, errorText: result }
          : { type: "tool-output-available", toolCallId: id, output: result },
      ]
    }
    const family = kind === "message" ? "text" : "reasoning"
    return [
      { type: `${family}-start`, id },
      ...deltas.map((delta) => ({ type: `${family}-delta`, id, delta })),
      { type: `${family}-end`, id },
    ]
  },
}

for (const [format, write] of Object.entries(WRITERS)) {
  test(`interleaved deltas of ${format} join to messages and tool calls`, () =>
    forSeeds(300, (chance) => {
      const pending = chance.list(7, (index) => {
        const kind = chance.pick(["message", "reasoning", "tool"])
        const [text, isFailed] = [chance.json(2).text, kind === "tool" && chance.below(2) === 0]
        const result = kind === "tool" ? (isFailed ? "Error: no answer" : "sunny") : undefined
        const turn = { kind, title: kind === "tool" ? `tool${index}` : "assistant", text, result, isFailed }
        return { turn, events: write(turn, `id${index}`, text.match(/[^]{1,5}/g)) }
      })
      const [events, expected] = [[], new Set()]
      while (pending.length > 0) {
        const next = chance.pick(pending)
        expected.add(next.turn)
        events.push(next.events.shift())
        if (next.events.length === 0) pending.splice(pending.indexOf(next), 1)
        if (chance.below(5) === 0) events.push(chance.pick([{ type: "other" }, "[1]", "null", '"text"']))
      }
      const turns = turnsOf(events)
      assert.deepEqual(turns.map(brief), [...expected])
      assert.ok(turns.every((turn) => !turn.isOpen))
      const errors = events.map(entryOf).filter(isError)
      assert.equal(errors.length, turns.filter((turn) => turn.isFailed).length)
      assert.ok(errors.every(({ text }) => ERROR_WORDS.some((word) => text.toLowerCase().includes(word))))
      // A window can begin anywhere.
      assert.ok(turnsOf(events.slice(chance.below(events.length))).length <= turns.length)
    }))
}

test("a snapshot of messages does not repeat what was streamed", () => {
  const call = { id: "c", function: { name: "find", arguments: "{}" } }
  const messages = [
    { id: "u", role: "user", content: "Hello" },
    { id: "a", role: "assistant", toolCalls: [call] },
    { id: "r", role: "tool", toolCallId: "c", content: "found" },
  ]
  const turns = turnsOf([
    { type: "RUN_STARTED", input: { messages: messages.slice(0, 1) } },
    { type: "TOOL_CALL_CHUNK", toolCallId: "c", toolCallName: "find", delta: "{" },
    { type: "TOOL_CALL_CHUNK", delta: "}" },
    { type: "TOOL_CALL_RESULT", toolCallId: "c", messageId: "r", content: "found" },
    { type: "MESSAGES_SNAPSHOT", messages },
  ])
  assert.deepEqual(
    turns.map(({ title, text, result }) => [title, text, result]),
    [
      ["user", "Hello", undefined],
      ["find", "{}", "found"],
    ],
  )
})

test("a message in chunks ends with its step", () => {
  const begun = [
    { type: "STEP_STARTED", stepName: "draft" },
    { type: "TEXT_MESSAGE_CHUNK", messageId: "m", delta: "Dear" },
  ]
  const isOpen = (events) => turnsOf(events).find(({ kind }) => kind === "message").isOpen
  assert.equal(isOpen(begun), true)
  assert.equal(isOpen([...begun, { type: "STEP_FINISHED", stepName: "draft" }]), false)
})

test("a turn is open until it or its run ends", () => {
  const begun = [{ type: "TEXT_MESSAGE_START", messageId: "m" }]
  assert.equal(turnsOf(begun)[0].isOpen, true)
  const turns = turnsOf([...begun, { type: "RUN_ERROR", message: "out of tokens" }])
  assert.deepEqual(
    turns.map(({ kind, text, isOpen }) => [kind, text, isOpen]),
    [
      ["message", "", false],
      ["error", "out of tokens", false],
    ],
  )
})

test("the AI SDK may use an id again", () => {
  const part = (delta) => [
    { type: "text-start", id: "0" },
    { type: "text-delta", id: "0", delta },
    { type: "text-end", id: "0" },
  ]
  assert.deepEqual(
    turnsOf([...part("one"), ...part("two")]).map(({ text }) => text),
    ["one", "two"],
  )
})

test("fields of any type leave every turn with text", () =>
  forSeeds(500, (chance) => {
    const types = [
      "TEXT_MESSAGE_CHUNK",
      "TOOL_CALL_RESULT",
      "RUN_STARTED",
      "MESSAGES_SNAPSHOT",
      "text-delta",
      "tool-input-available",
      "error",
      "x",
    ]
    const keys = ["role", "content", "parts", "messages", "input", "delta", "toolCalls", "toolCallId", "errorText", "id"]
    const member = () => `,"${chance.pick(keys)}":${chance.json(3).text}`
    for (const turn of turnsOf(chance.list(10, () => `{"type":"${chance.pick(types)}"${chance.list(6, member).join("")}}`))) {
      assert.deepEqual([typeof turn.title, typeof turn.text], ["string", "string"])
    }
  }))

test("records of agent frameworks show the messages that they hold", () => {
  const block = (uuid, content) => ({ type: "assistant", uuid, message: { id: "m", role: "assistant", content: [content] } })
  const turns = turnsOf([
    block("1", { type: "text", text: "One moment" }),
    block("2", { type: "tool_use", id: "a", name: "read", input: {} }),
    { type: "user", uuid: "3", message: { role: "user", content: [{ type: "tool_result", tool_use_id: "a", content: "empty" }] } },
    { message: "a line of a log", items: [1, { price: 2 }] },
    { item: { type: "reasoning", summary: [{ type: "summary_text", text: "Look it up" }] } },
    {
      items: [
        { type: "function_call", call_id: "b", name: "search", arguments: "{}" },
        { type: "function_call_output", call_id: "b", output: "found" },
        ...["Here", "Again"].map((text) => ({ type: "message", id: "same", role: "assistant", content: [{ type: "output_text", text }] })),
      ],
    },
    { type: "pop" },
    ...["Why?", "How?"].map((text) => ({ type: "chat-turn", turn: text, message: { id: "q", role: "user", parts: [{ text }] } })),
  ])
  assert.deepEqual(
    turns.map(({ kind, title, text, result }) => [kind, title, text, result]),
    [
      ["message", "assistant", "One moment", undefined],
      ["tool", "read", "{}", "empty"],
      ["reasoning", "assistant", "Look it up", undefined],
      ["tool", "search", "{}", "found"],
      ["message", "assistant", "Here", undefined],
      ["message", "assistant", "Again", undefined],
      ["note", "the newest item was removed", "", undefined],
      ["message", "user", "Why?", undefined],
      ["note", "the question was replaced", "", undefined],
      ["message", "user", "How?", undefined],
    ],
  )
})
