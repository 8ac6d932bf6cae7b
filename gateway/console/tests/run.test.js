// The model of a run does not depend on how its events arrive, and no content breaks it or its parsers.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { test } from "node:test"

import { markdown } from "../src/lib/markdown.js"
import { unpack, withMessage } from "../src/lib/msgpack.js"
import { transcriptsIn } from "../src/run/files.js"
import { editedEvents } from "../src/run/forks.js"
import { addEvents, runOf, stateAt } from "../src/run/formats.js"
import { Run, textOf, totalsOf } from "../src/run/model.js"
import { flatten, treeOf } from "../src/run/tree.js"
import { forSeeds } from "./lib/chance.js"
import { TRANSCRIPTS, span } from "./lib/transcripts.js"

const SAMPLES = Object.values(TRANSCRIPTS).map((file) => transcriptsIn(file)[0].events)
const offset = (index) => String(index).padStart(6, "0")
const entriesOf = (events) =>
  events.map((event, at) => ({
    kind: "json",
    text: typeof event === "string" ? event : JSON.stringify(event),
    offset: offset(at),
    next: offset(at + 1),
  }))
const brief = (run) => run.items.map((item) => [item.kind, item.title, item.input, textOf(item), item.isFailed, item.parent?.title])

test("a run is the same, however its events are divided into pages", () =>
  forSeeds(100, (chance) => {
    const entries = entriesOf(chance.pick(SAMPLES))
    const [whole, run] = [runOf(entries), new Run()]
    while (entries.length > 0) addEvents(run, entries.splice(0, chance.below(4)))
    assert.deepEqual([brief(run), totalsOf(run)], [brief(whole), totalsOf(whole)])
  }))

test("any value in any member of an event leaves a run that can be shown", () =>
  forSeeds(1000, (chance) => {
    const damage = (value) => {
      if (chance.below(25) === 0) return JSON.parse(chance.json(2).text)
      if (Array.isArray(value)) return value.map(damage)
      return value && typeof value === "object" ? Object.fromEntries(Object.entries(value).map(([key, one]) => [key, damage(one)])) : value
    }
    const run = runOf(entriesOf(chance.pick(SAMPLES).map((event) => JSON.stringify(damage(JSON.parse(event))))))
    for (const { title, parts, input = "" } of run.items) {
      assert.ok([title, input, ...parts.map(({ text }) => text)].every((text) => typeof text === "string"))
    }
    assert.equal(new Set(run.items.map(({ key }) => key)).size, run.items.length)
    JSON.parse(stateAt(run, offset(99)))
  }))

test("the tree has each span once, whatever their parents, also if they are sent twice", () =>
  forSeeds(200, (chance) => {
    const spans = chance.list(12, (index) => span(`${index}`, `${chance.below(14)}`, [index, 20], `span ${index}`, {}))
    const rows = flatten(treeOf(runOf(entriesOf([...spans, ...spans]))).roots, ({ children }) => children)
    assert.deepEqual(rows.map(({ node }) => node.item.title).toSorted(), spans.map(({ name }) => name).toSorted())
  }))

test("chunks of OpenAI and Anthropic join to messages with their tokens", () => {
  const chunk = (delta, more) => ({ id: "c", choices: [{ index: 0, delta }], ...more })
  const block = (type, more) => ({ type: `content_block_${type}`, index: 0, ...more })
  const run = runOf(
    entriesOf([
      ...["Hel", "lo"].map((content) => chunk({ content })),
      chunk({ tool_calls: [{ id: "a", function: { name: "add", arguments: '{"n":' } }] }),
      chunk({ tool_calls: [{ function: { arguments: "1}" } }] }, { usage: { prompt_tokens: 5, completion_tokens: 2 } }),
      { type: "message_start", message: { id: "m", usage: { input_tokens: 10, output_tokens: 1 } } },
      block("start", { content_block: { type: "text", text: "" } }),
      ...["Go", "od"].map((text) => block("delta", { delta: { text } })),
      { type: "message_delta", usage: { output_tokens: 3 } },
    ]),
  )
  assert.deepEqual([run.items.map((item) => item.input ?? textOf(item)), totalsOf(run).tokens], [["Hello", '{"n":1}', "Good"], 20])
})

test("an edit keeps all digits, and drops the later messages of its event", () => {
  const items = '[{"role":"user","content":[{"text":"Old"}],"n":9007199254740993},{"role":"assistant","content":"Answer"}]'
  const event = `{"type":"add","items":${items}}`
  const run = runOf(entriesOf([event, '{"role":"assistant","content":[{"type":"tool_use","input":{"id":-18446744073709551617}}]}']))
  assert.deepEqual(editedEvents(run, run.items[0], event, 'N"ew'), [
    event.replace("Old", 'N\\"ew').replace(/,\{"role":"assistant.*\]/, "]"),
  ])
  assert.equal(run.items[2].input, '{"id":-18446744073709551617}')
})

test("MessagePack is read, and only the content of the one message is replaced", () => {
  const text = (value) => [0xa0 + value.length, ...Buffer.from(value)]
  const message = (id) => {
    const object = [
      0x93,
      ...text("m"),
      ...text("C"),
      0x83,
      ...text("content"),
      ...text("old"),
      ...text("id"),
      ...text(id),
      ...text("name"),
      ...text("old"),
    ]
    return [0xc7, object.length, 5, ...object]
  }
  const bytes = Uint8Array.from([0x95, ...message("a"), ...message("b"), 0xd1, 0xff, 0x00, 0xcb, 0x3f, 0xf8, 0, 0, 0, 0, 0, 0, 0xc3])
  const expected = (content) => [{ content: "old", id: "a", name: "old" }, { content, id: "b", name: "old" }, -256, 1.5, true]
  assert.deepEqual(unpack(bytes), [expected("old"), bytes.length])
  assert.deepEqual(unpack(withMessage(bytes, "b", "old", "ö".repeat(300)))[0], expected("ö".repeat(300)))
  assert.equal(withMessage(bytes, "c", "old", "new"), undefined)
  assert.throws(() => unpack(Uint8Array.of(0xdd, 0xff, 0xff, 0xff, 0xff)), RangeError)
})

const written = (node) =>
  typeof node === "string" ? node : `<${node.tag}>${node.attributes["data-language"] ?? ""}${node.children.map(written).join("")}</>`

test("Markdown becomes a tree, and what does not parse stays text", () => {
  for (const [text, expected] of [
    ["# A\nb **c `d`** _e_ snake_case_name 2 * 3 * 4", "<p>A</><p>b <strong>c <code>d</></> <em>e</> snake_case_name 2 * 3 * 4</>"],
    ["1. a\n   - b\n\n   ```js\n   c **d**\n   ```\n2. e", "<ol><li><p>a</><ul><li><p>b</></></><pre>jsc **d**</></><li><p>e</></></>"],
    [
      "| a | b |\n|--|:-:|\n| 1 | x \\| y |\n> q\n\n---",
      "<table><tr><th>a</><th>b</></><tr><td>1</><td>x | y</></></><blockquote><p>q</></><hr></>",
    ],
    ["[w](https://w.example/a_(b)).", "<p><a>w</>.</>"],
    ["<b>x</b> [a](javascript:x) [b](https://b.example) **c", "<p><b>x</b> [a](javascript:x) <a>b</> **c</>"],
  ]) {
    assert.equal(markdown(text).map(written).join(""), expected)
  }
})

test("no letter of any Markdown is lost", () =>
  forSeeds(2000, (chance) => {
    const pieces = [
      "x",
      "y",
      " ",
      "\n",
      "\n",
      "*",
      "**",
      "_",
      "`",
      "```",
      "- ",
      "1. ",
      "  ",
      "> ",
      "# ",
      "|",
      "--",
      "[",
      "](",
      ")",
      "\\",
      "~~",
    ]
    const text = chance.list(40, () => chance.pick(pieces)).join("")
    const letters = (all) => all.replace(/[^xy]/g, "")
    assert.equal(letters(markdown(text).map(written).join("")), letters(text), JSON.stringify(text))
  }))

test("the attributes of the sample session are its totals", () => {
  const { streams } = JSON.parse(readFileSync(new URL("../src/demo.json", import.meta.url), "utf8"))
  const { attributes, steps } = streams.find(({ name }) => name === "demo/runs/rounding")
  const { tokens, durationMs, model } = totalsOf(runOf(entriesOf(steps.flatMap(({ event }) => event ?? []))))
  assert.deepEqual([tokens, durationMs, model], [attributes.tokens, attributes.duration_ms, attributes.model])
})

test("half a line at the end of a transcript is kept as text", () => {
  const [{ events }] = transcriptsIn('{"role":"user","content":"Hi"}\n{"role":"assistant","cont\n')
  assert.deepEqual(JSON.parse(events[1]), { type: "cut-off line", text: '{"role":"assistant","cont' })
})

test("a call that runs within the span of its model is shown once, with the cause of its failure first", () => {
  const span = (id, start, end, attributes, rest) =>
    JSON.stringify({
      trace_id: "a",
      span_id: id,
      name: id,
      start_time_unix_nano: start * 1e6,
      end_time_unix_nano: end * 1e6,
      attributes,
      ...rest,
    })
  const output = [{ role: "assistant", parts: [{ type: "tool_call", id: "1", name: "find", arguments: {} }] }]
  const exception = {
    "exception.type": "KeyError",
    "exception.message": "seat",
    "exception.stacktrace": "Traceback (most recent call last)",
  }
  const tool = { "gen_ai.operation.name": "execute_tool", "gen_ai.tool.name": "find", "gen_ai.tool.call.id": "1" }
  const events = [
    span("tool", 20, 30, tool, { status: { code: "error" }, events: [{ name: "exception", attributes: exception }] }),
    span("model", 10, 40, { "gen_ai.operation.name": "chat", "gen_ai.output.messages": JSON.stringify(output) }),
  ]
  const { items } = runOf(events.map((text, at) => ({ kind: "json", text, offset: `${at}`, next: `${at}+` })))
  const calls = items.filter(({ kind }) => kind === "tool").map(({ title, parts }) => [title, parts[0].text.split("\n")[0]])
  assert.deepEqual(calls, [["find", "KeyError: seat"]])
})
