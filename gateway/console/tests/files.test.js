// Dropped files: their syntax, their formats, and how OTLP is divided.

import assert from "node:assert/strict"
import { test } from "node:test"

import { isJson } from "../src/lib/json.js"
import { valuesIn } from "../src/lib/syntax.js"
import { decode, transcriptsIn } from "../src/run/files.js"
import { runOf } from "../src/run/formats.js"
import { textOf, totalsOf } from "../src/run/model.js"
import { batchesOf } from "../src/run/otlp.js"
import { forSeeds } from "./lib/chance.js"
import { ANSWER, CALLS, SESSIONS, codexEvent, codexItem, lines, trajectory } from "./lib/sessions.js"

function open(file) {
  const [{ events, attributes }] = transcriptsIn(file)
  const run = runOf(events.map((text, at) => ({ kind: "json", text, offset: `${at}`, next: `${at}+` })))
  const items = run.items.filter(({ title }) => title !== "about this run")
  return { run, items, events, attributes: JSON.parse(attributes) }
}

for (const [name, { text, title, tokens }] of Object.entries(SESSIONS)) {
  test(`${name}: each call has its result and its failure, and there are no other rows`, () => {
    const { items, attributes } = open(text)
    assert.deepEqual(items.filter(({ kind }) => kind !== "tool").map(textOf), title ? [title, ANSWER] : [ANSWER])
    const calls = items.filter(({ kind }) => kind === "tool")
    assert.equal(calls.length, CALLS.length)
    for (const [index, { command, output, code }] of CALLS.entries()) {
      assert.ok(calls[index].input.includes(command))
      assert.ok(textOf(calls[index]).endsWith(output))
      assert.equal(calls[index].isFailed, code !== 0)
    }
    assert.deepEqual([attributes.title, attributes.tokens, attributes.status], [title, tokens, "done"])
  })
}

test("encodings, line endings and byte order marks do not change the result", () => {
  for (const { text } of Object.values(SESSIONS)) {
    for (const ending of ["\n", "\r\n", "\r"]) {
      const plain = text.replaceAll("\n", ending)
      const encode = (text) => [Buffer.from(text), Buffer.from(text, "utf16le"), Buffer.from(text, "utf16le").swap16()]
      for (const bytes of [Buffer.from(plain), ...encode(`\ufeff${plain}`)]) {
        assert.deepEqual(transcriptsIn(decode(bytes)), transcriptsIn(text))
      }
    }
  }
  assert.equal(decode(Buffer.from("Köln ö").subarray(0, -1)), "Köln ")
})

test("a file that is neither UTF-8 nor marked is refused with its line", () => {
  assert.throws(() => decode(Buffer.from("{}\n\"Köln\"\n", "latin1")), /line 2 is not UTF-8 text: save it as UTF-8/)
  assert.throws(() => decode(Buffer.from("{}\n", "utf16le")), /line 1 is not UTF-8/)
})

test("any value in any member leaves a file that can be shown", () =>
  forSeeds(500, (chance) => {
    const damage = (key, value) => (key && chance.below(25) === 0 ? JSON.parse(chance.json(2).text) : value)
    const values = valuesIn(chance.pick(Object.values(SESSIONS)).text).map((value) => JSON.parse(value, damage))
    for (const { title, parts, input = "" } of open(lines(values)).items) {
      assert.ok([title, input, ...parts.map(({ text }) => text)].every((text) => typeof text === "string"))
    }
  }))

test("Codex: refused calls and failed turns are failures, and unknown records stay visible", () => {
  const call = (id) => codexItem("function_call", { call_id: id, name: id, arguments: "{}" })
  const result = (id, output) => codexItem("function_call_output", { call_id: id, output })
  const failed = (id) => codexEvent("item_completed", { item: { type: "FileChange", id, status: "failed" } })
  const error = { message: "no credit" }
  const events = [call("a"), result("a", "unsupported call: a"), call("b"), failed("b"), result("b", ""), failed("c")]
  const { items, attributes } = open(lines([...events, codexEvent("novel"), codexEvent("task_complete", { error })]))
  assert.deepEqual(
    items.map(({ title, isFailed }) => `${title} ${isFailed}`),
    ["a true", "b true", "FileChange true", "event_msg novel false", "error true"],
  )
  assert.deepEqual([attributes.status, attributes.error], ["failed", "no credit"])
  const exec = open(SESSIONS.exec.text + lines([{ type: "error", ...error }, { type: "turn.failed", error }]))
  assert.deepEqual([totalsOf(exec.run).errors, exec.attributes.error], [1, "no credit"])
})

test("ATIF: sub-agents are within their calls, tokens count once, and no result is guessed", () => {
  const metrics = { prompt_tokens: 10, completion_tokens: 1 }
  const calls = (name) => [{ tool_call_id: "same", function_name: name, arguments: {} }]
  const helper = trajectory([{ message: "Found", model_name: "small", metrics }], { trajectory_id: "h" })
  const reference = { source_call_id: "same", subagent_trajectory_ref: [{ trajectory_id: "h" }] }
  const steps = [
    { source: "user", message: [{ type: "image", source: { media_type: "image/png", path: "a.png" } }] },
    { message: "Earlier", is_copied_context: true, metrics },
    { reasoning_content: "Think", tool_calls: calls("wait"), observation: { results: [{ content: "Screen" }] } },
    { tool_calls: calls("delegate"), observation: { results: [reference] }, metrics },
  ]
  const more = { subagent_trajectories: [helper], final_metrics: { total_prompt_tokens: 20, total_cost_usd: 0.5 } }
  const file = JSON.stringify(trajectory(steps, more))
  for (const { run, items } of [open(file), open(open(file).events.join("\n"))]) {
    assert.deepEqual(
      items.map(({ title, parts, parent }) => [title, parts[0]?.text, parent?.title].filter(Boolean).join("|")),
      [
        "user|a.png",
        "assistant|Earlier",
        "assistant|Think",
        "wait",
        "observation|Screen",
        "delegate|Sub-agent: h",
        "assistant|Found|delegate",
      ],
    )
    const { tokens, cost, model } = totalsOf(run)
    assert.deepEqual([tokens, cost, model], [22, 0.5, "large"])
  }
  assert.equal(transcriptsIn(`[${file},${file}]`).length, 2)
})

test("Gemini CLI: a rewind takes messages out of the conversation", () => {
  const { items } = open(SESSIONS["gemini-lines"].text + lines([{ $rewindTo: "1" }]))
  assert.deepEqual(items.filter(({ removedAt }) => !removedAt).map(textOf), [SESSIONS.gemini.title])
})

test("any other JSON becomes events", () => {
  const orders = Array.from({ length: 1001 }, (_, n) => `{"items":[${n}]}`)
  for (const [file, events] of [
    ['{"n":9007199254740993}', ['{"n":9007199254740993}']],
    ['[1,[2],null,"a"]', ["1", "[2]", "null", '"a"']],
    ['{"data":[{"a":1},{"a":2}],"n":2}', ['{"a":1}', '{"a":2}', '{"type":"about this run","about":{"n":2}}']],
    [orders.join("\n"), orders],
  ]) {
    assert.deepEqual(transcriptsIn(file), [{ kind: "events", events, attributes: "{}" }])
  }
})

test("a syntax error names its line and its cause", () => {
  const far = (member) => `\n[\n${"  1,\n".repeat(500)}  {\n    ${member}\n  }\n]`
  for (const [file, message] of [
    [far('"a": NaN'), /line 504 has an unexpected “NaN”, at column 10/],
    [far('"a": 1,'), /line 504 has a trailing comma/],
    [far('"a": "C:\\Users"'), /line 504 has an unexpected “\\Users/],
    [far('"a": "open'), /line 504 ends too early/],
    ['{}\n\n{"a":NaN}\n', /line 3 has an unexpected “NaN/],
    ['{\n"a":,}', /line 2 has an unexpected “,}”/],
    ['{}\n{"a":1,}', /line 2 has a trailing comma/],
    ['{"a":\n{}\n{}', /line 1 ends too early/],
    ["[".repeat(100_000), /line 1 ends too early/],
  ]) {
    for (const ending of ["\n", "\r\n", "\r"]) assert.throws(() => valuesIn(file.replaceAll("\n", ending)), message)
  }
})

test("each beginning of a last line is a cut-off line, and only valid values are accepted", () =>
  forSeeds(300, (chance) => {
    const line = `{"a":${chance.json(3).text.replace(/[\r\n]/g, " ")}}`
    const at = 1 + chance.below(line.length - 1)
    assert.equal(JSON.parse(valuesIn(`{}\n${line.slice(0, at)}`)[1]).type, "cut-off line")
    const changed = line.slice(0, at) + chance.pick([...',:"\\{}0e- ', ""]) + line.slice(at + 1)
    const document = `{\n"b": [${changed}]}`
    if (isJson(document)) assert.deepEqual(valuesIn(document + document), [document, document])
    else assert.throws(() => valuesIn(document), /its line 2 /)
  }))

test("OTLP is divided by trace, and its batches have each span once, with its resource and its scope", () =>
  forSeeds(8, (chance) => {
    let serial = 0
    const span = () => ({ traceId: `${chance.below(5)}`, name: serial++ })
    const scope = () => ({ spans: [span(), ...chance.list(200, span)], scope: serial++ })
    const resource = () => ({ resource: serial++, scopeSpans: [scope(), scope()] })
    const requests = [0, 1].map(() => ({ resourceSpans: [resource(), resource()] }))
    const flatten = ({ resourceSpans }) =>
      resourceSpans.flatMap(({ resource, scopeSpans }) =>
        scopeSpans.flatMap(({ scope, spans }) => spans.map((span) => ({ ...span, scope, resource }))),
      )
    const sorted = (requests) => requests.flatMap(flatten).toSorted((a, b) => a.traceId - b.traceId)
    const traces = transcriptsIn(lines(requests))
    assert.equal(traces.length, new Set(sorted(requests).map(({ traceId }) => traceId)).size)
    const batches = [...batchesOf(traces.flatMap(({ events }) => events))]
    assert.deepEqual(sorted(batches.map(({ body }) => JSON.parse(body))), sorted(requests))
    assert.ok(batches.every(({ count }) => count <= 512))
  }))
