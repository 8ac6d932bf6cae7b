// Spans become the conversation that took place, in any dialect and order, and the server agrees about the run.

import assert from "node:assert/strict"
import { test } from "node:test"

import { addEvents, runOf } from "../src/run/formats.js"
import { Run, textOf, totalsOf } from "../src/run/model.js"
import { traceAttributesOf } from "../src/run/traces.js"
import { treeOf } from "../src/run/tree.js"
import { forSeeds } from "./lib/chance.js"
import { DIALECTS, genAi } from "./lib/dialects.js"
import { Dev, Owner, eventually } from "./lib/server.js"
import { RandomRun, batchesOf, entriesOf, requestsOf, runOfSpans, traceId } from "./lib/traces.js"

function conversationOf(nodes) {
  return nodes.flatMap(({ item, owned }) => {
    if (item.kind === "span") return []
    if (item.kind !== "tool") return [[item.title, textOf(item)]]
    return [[item.title, JSON.parse(item.input), textOf(item), item.isFailed, conversationOf(owned)]]
  })
}

function assertTrue(run, truth) {
  assert.deepEqual(conversationOf(treeOf(run).unowned), truth.conversation)
  assert.deepEqual(traceAttributesOf(run), truth.attributes)
  assert.equal(totalsOf(run).tokens, truth.attributes.tokens ?? 0)
}

for (const [name, dialect] of Object.entries(DIALECTS)) {
  test(`shuffled and repeated spans of ${name} give the true pairs and texts`, () =>
    forSeeds(15, (chance) => {
      const truth = new RandomRun(chance, dialect)
      const run = new Run()
      for (const entry of entriesOf(batchesOf(chance, truth.spans))) addEvents(run, [entry])
      assertTrue(run, truth)
    }))
}

test("the last attempt of a retried agent gives the status, as on the server", () => {
  const agent = (start, end, error) => ({ start, end, error, attributes: { "gen_ai.operation.name": "invoke_agent" } })
  const statusOf = (...spans) => {
    const requests = requestsOf(spans.map((span, at) => ({ id: at + 1, parent: 9, ...span })))
    for (const { spans } of requests[0].resourceSpans[0].scopeSpans) spans[0].name = "agent"
    return traceAttributesOf(runOf(entriesOf(requests))).status
  }

  assert.equal(statusOf(agent(0, 10, "away"), agent(10, 20)), "done")
  assert.equal(statusOf(agent(0, 10, "away"), agent(5, 20)), "failed")
  assert.equal(statusOf(agent(0, 10), agent(10, 20, "away")), "failed")
})

test("while spans are missing, no call has the result of another", () =>
  forSeeds(150, (chance) => {
    const truth = new RandomRun(chance, chance.pick(Object.values(DIALECTS)))
    const callsIn = (turns) => turns.flatMap((turn) => (turn.length > 2 ? [turn, ...callsIn(turn[4])] : []))
    const byResult = new Map(callsIn(truth.conversation).map(([name, { city }, result]) => [result, { name, city }]))
    const { items } = runOfSpans(...truth.spans.filter(() => chance.below(3) > 0))
    for (const { title, input, parts } of items.filter(({ hasResult }) => hasResult)) {
      for (const { text } of parts) {
        const { name, city } = byResult.get(text)
        assert.ok(title === name && input.includes(city), `${title}(${input}) has the ${text} of ${name}(${city})`)
      }
    }
  }))

test("any value in any attribute leaves a trace that can be shown", () =>
  forSeeds(150, (chance) => {
    const damage = (value) => {
      if (chance.below(12) === 0) return JSON.parse(chance.json(2).text)
      if (typeof value === "string" && /^(\{"|\[\{)/.test(value)) return JSON.stringify(damage(JSON.parse(value)))
      if (Array.isArray(value)) return value.map(damage)
      if (!value || typeof value !== "object") return value
      return Object.fromEntries(Object.entries(value).map(([key, inner]) => [key, damage(inner)]))
    }
    const { spans } = new RandomRun(chance, chance.pick(Object.values(DIALECTS)))
    const stored = spans.slice(-20).map(({ id, parent, start, attributes, events }) =>
      damage({ span_id: id, parent_span_id: parent, start_time_unix_nano: start * 1e6, attributes, events }),
    )
    const run = runOf(entriesOf(stored))
    const exchanged = run.items.flatMap((item) => item.exchange?.() ?? []).flatMap((one) => [one.input, one.output])
    for (const { title, parts, input = "" } of [...run.items, ...exchanged.flat()]) {
      assert.ok([title, input, ...parts.map(({ text }) => text)].every((text) => typeof text === "string"))
    }
    traceAttributesOf(run)
  }))

async function storedIn(dev, name, offset = "-1") {
  const { text, headers } = await dev.send("GET", `${name}?offset=${offset}`)
  const rest = headers.has("stream-up-to-date") ? [] : await storedIn(dev, name, headers.get("stream-next-offset"))
  return [...JSON.parse(text), ...rest]
}

test("the server gives a trace the attributes that the console computes, after every batch", async (t) => {
  const dev = await Dev.start(Owner.of(t))
  const send = (request) => {
    const path = `__ds/otlp/v1/${request.resourceLogs ? "logs" : "traces"}`
    return dev.send("POST", path, JSON.stringify(request), { "Content-Type": "application/json" })
  }
  const get = async (path) => JSON.parse((await dev.send("GET", path)).text)
  const dialects = Object.values(DIALECTS)
  await forSeeds(20, async (chance, seed) => {
    const truth = new RandomRun(chance, dialects[seed % dialects.length], seed + 1)
    const name = `traces/${traceId(seed + 1)}`
    const pending = batchesOf(chance, truth.spans)
    const run = new Run()
    while (pending.length > 0) {
      const concurrent = pending.splice(0, 1 + chance.below(3))
      await Promise.all(concurrent.map(send))
      const expected = traceAttributesOf(addEvents(run, entriesOf(concurrent)))
      await eventually(async () => assert.deepEqual(await get(`__ds/attributes/${name}`), expected))
    }
    assert.deepEqual(await get(`__ds/attributes/${name}`), truth.attributes)
    assertTrue(runOf(entriesOf(await storedIn(dev, name))), truth)
  })
})

const user = (text) => ({ role: "user", text })
const assistant = (text) => ({ role: "assistant", text })
const calling = (...calls) => ({ role: "assistant", calls })
const result = (id, text) => ({ role: "tool", id, text })
const find = (id, n) => ({ id, name: "find", args: n && { n } })
const model = (input, answer, place) => ({ ...genAi.model({ input, output: [answer], usage: [3, 4] }), ...place })
const tool = (call, result, place) => ({ ...genAi.tool({ ...call, result }), ...place })

function linesOf(...spans) {
  const items = runOfSpans(...spans).items.filter(({ kind }) => kind !== "span")
  return items.map((item) => `${item.title}${item.input?.replace(/[\s"]/g, "") ?? ""}: ${textOf(item)}`)
}

test("a span without an id and arguments keeps its own output", () => {
  const lines = linesOf(model([], calling(find("a", 1), find("b", 2))), tool(find(), "two"))
  assert.deepEqual(lines, ["find{n:1}: ", "find{n:2}: ", "find: two"])
})

test("ids decide between calls with equal or unrecorded arguments", () => {
  const spans = [tool(find("b", 1), "B"), tool(find("c"), "C"), tool(find("a", 1), "A")]
  const lines = linesOf(model([], calling(find("a", 1), find("b", 1), find("c", 2))), ...spans)
  assert.deepEqual(lines, ["find{n:1}: A", "find{n:1}: B", "find{n:2}: C"])
})

test("results without ids are not dealt out to parallel calls", () => {
  const history = [calling(find("", 1), find("", 2)), result("", "two"), result("", "one")]
  const lines = linesOf(model([], history[0]), model(history, assistant("Done")))
  assert.deepEqual(lines, ["find{n:1}: ", "find{n:2}: ", "tool: two", "tool: one", "assistant: Done"])
})

test("a tool on a machine with an earlier clock is shown once", () => {
  assert.deepEqual(linesOf(tool(find("a", 1), "one"), model([], calling(find("a", 1)))), ["find{n:1}: one"])
})

test("a retry does not give its result to the equal call of a parallel agent", () => {
  const agent = { attributes: { "gen_ai.operation.name": "invoke_agent" }, end: 100 }
  const call = calling(find("a", 1))
  const reply = (parent, text) => model([call, result("a", text)], assistant("Done"), { parent })
  const calls = [1, 2].map((parent) => model([], call, { parent }))
  const lines = linesOf(agent, agent, ...calls, reply(1, "first"), reply(1, "first"), reply(2, "second"))
  const results = lines.filter((line) => line.startsWith("find"))
  assert.deepEqual(results, ["find{n:1}: first", "find{n:1}: second"])
})

test("a call that is a trace of its own shows its history", () => {
  const history = [user("Hi"), assistant("Hello"), user("Where?"), calling(find("a", 1)), result("a", "here")]
  assert.deepEqual(linesOf(model(history, assistant("Here"))), [
    "earlier messages: user: Hi\n\nassistant: Hello",
    "user: Where?",
    "find{n:1}: here",
    "assistant: Here",
  ])
})

test("an agent shows the messages that no span within it has", () => {
  const agent = genAi.agent({ question: "Book", answer: "Booked" })
  assert.deepEqual(linesOf(agent), ["user: Book", "assistant: Booked"])
  const lines = linesOf(agent, model([user("Book")], assistant("Draft"), { parent: 1 }))
  assert.deepEqual(lines, ["user: Book", "assistant: Draft", "assistant: Booked"])
})

test("traces and parallel calls each keep their question, also an equal one", () => {
  const expected = ["user: Spam?", "assistant: Yes", "user: Spam?", "assistant: No"]
  for (const place of [{ trace: 2 }, {}]) {
    const slow = model([user("Spam?")], assistant("Yes"), { end: 100 })
    assert.deepEqual(linesOf(slow, model([user("Spam?")], assistant("No"), place)), expected)
  }
})

test("an answer names its question if another conversation came between them", () => {
  const history = [user("One?"), calling(find("a", 1)), result("a", "one")]
  const other = model([user("Two?")], assistant("2"))
  const lines = linesOf(model([history[0]], history[1]), other, model(history, assistant("1")))
  const expected = ["user: One?", "find{n:1}: one", "user: Two?", "assistant: 2", "in reply to: One?", "assistant: 1"]
  assert.deepEqual(lines, expected)
})

test("a call that two libraries report side by side counts once", () => {
  const spans = [{ end: 100 }, { scope: "client" }].map((place) => model([user("Hi")], assistant("Hello"), place))
  assert.deepEqual(linesOf(...spans), ["user: Hi", "assistant: Hello"])
  assert.equal(totalsOf(runOfSpans(...spans)).tokens, 7)
})

test("an agent of Pydantic AI is named by its own question, and can be cancelled before it has any", () => {
  const outcomeOf = (texts, more) => {
    const messages = texts.map((content, index) => ({ role: index % 2 ? "assistant" : "user", content }))
    const attributes = { "gen_ai.operation.name": "invoke_agent", "pydantic_ai.all_messages": JSON.stringify(messages) }
    const { title, status } = traceAttributesOf(runOfSpans({ attributes: { ...attributes, ...more } }))
    return [title, status]
  }
  const afterHistory = { "pydantic_ai.new_message_index": 2 }
  const retried = ["Old?", "Yes", "New?", "No", "Try again", "Yes"]
  assert.deepEqual(outcomeOf(retried, { ...afterHistory, final_result: "Yes" }), ["New?", "done"])
  assert.deepEqual(outcomeOf(["Old?", "Yes"], afterHistory), ["span 1", "failed"])
  assert.deepEqual(outcomeOf([]), ["span 1", "failed"])
})

test("spans can nest deeper than the stack", () => {
  const spans = Array.from({ length: 15_000 }, (_, at) => ({ id: at + 1, parent: at, start: at, end: 20_000 }))
  assert.equal(runOf(entriesOf(requestsOf(spans))).items.length, spans.length)
})
