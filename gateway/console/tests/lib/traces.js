// Traces for tests: spans as requests of OTLP, and random runs with the truth about them.

import { runOf } from "../../src/run/formats.js"
import { genAi } from "./dialects.js"

const hex = (number, length) => number.toString(16).padStart(length, "0")
const nanos = (ms) => String(1_900_000_000_000_000_000n + BigInt(Math.round(ms * 1e6)))
export const traceId = (number) => hex(number, 32)

function valueOf(value) {
  if (Array.isArray(value)) return { arrayValue: { values: value.map(valueOf) } }
  if (typeof value === "object") return { kvlistValue: { values: pairsOf(value) } }
  if (typeof value === "string") return { stringValue: value }
  return Number.isInteger(value) ? { intValue: String(value) } : { doubleValue: value }
}

const pairsOf = (object = {}) =>
  Object.entries(object).flatMap(([key, value]) => (value === undefined ? [] : { key, value: valueOf(value) }))

/** One request with spans, and one with their log records. Ids are numbers, and times are milliseconds. */
export function requestsOf(spans) {
  const resource = { attributes: pairsOf({ "service.name": "shop" }) }
  const scopeSpans = []
  const logRecords = []
  for (const { trace = 1, id, parent, start, end, attributes, events = [], logs = [], error, scope } of spans) {
    const ids = { traceId: traceId(trace), spanId: hex(id, 16) }
    const span = {
      ...ids,
      parentSpanId: parent ? hex(parent, 16) : "",
      name: `span ${id}`,
      startTimeUnixNano: nanos(start),
      endTimeUnixNano: nanos(end),
      attributes: pairsOf(attributes),
      events: events.map(({ name, attributes }) => ({ name, attributes: pairsOf(attributes) })),
      status: error ? { code: 2, message: error } : {},
    }
    scopeSpans.push({ scope: { name: scope ?? "framework" }, spans: [span] })
    for (const [index, { name, attributes, body }] of logs.entries()) {
      const content = { eventName: name, attributes: pairsOf(attributes), body: body && valueOf(body) }
      logRecords.push({ ...ids, ...content, timeUnixNano: nanos(start + index / 100) })
    }
  }
  const traces = { resourceSpans: [{ resource, scopeSpans }] }
  return logRecords.length > 0 ? [traces, { resourceLogs: [{ resource, scopeLogs: [{ logRecords }] }] }] : [traces]
}

export const entriesOf = (events) =>
  events.map((event, at) => ({ kind: "json", text: JSON.stringify(event), offset: hex(at, 6), next: hex(at + 1, 6) }))

/** The run of some spans, which follow one another unless they have times. */
export function runOfSpans(...spans) {
  const complete = spans.map((span, at) => ({ id: at + 1, start: 10 * at, end: 10 * at + 5, ...span }))
  return runOf(entriesOf(requestsOf(complete)))
}

/** Requests with all spans, shuffled, and some of them twice. */
export function batchesOf(chance, spans) {
  const shuffled = (values) => {
    const ranked = values.map((value) => ({ value, rank: chance.below(1 << 20) }))
    return ranked.toSorted((a, b) => a.rank - b.rank).map(({ value }) => value)
  }
  const pending = shuffled([...spans, ...spans.filter(() => chance.below(4) === 0)])
  const requests = []
  while (pending.length > 0) requests.push(...requestsOf(pending.splice(0, 1 + chance.below(spans.length))))
  return shuffled(requests)
}

/**
 * A run in a web request, with parallel calls, sub-agents, retries and failures. Questions, arguments and ids recur;
 * results and answers are unique. `conversation` and `attributes` are what a user must see.
 */
export class RandomRun {
  spans = []
  #serial = 1
  #tokens
  #chance
  #dialect
  #trace
  #reusesIds

  constructor(chance, dialect, trace = 1) {
    this.#chance = chance
    this.#dialect = dialect
    this.#trace = trace
    this.#reusesIds = !dialect.lacksHistory && chance.below(2) === 0
    const { conversation, question, error, end } = this.#agent(1, 10, 2)
    const hasRoot = chance.below(3) > 0
    if (hasRoot) this.#add({ id: 1, start: 0, end: end + 10 }, { attributes: { "user.id": "ada" } })
    this.conversation = conversation
    this.attributes = {
      title: question,
      status: error ? "failed" : "done",
      duration_ms: end - 10,
      model: "small",
      service: "shop",
      ...(error && { error }),
      ...(this.#tokens && { tokens: this.#tokens }),
      ...(hasRoot && { user: "ada" }),
    }
  }

  #next() {
    this.#serial += 1
    return this.#serial
  }

  #add(place, { step, ...content }) {
    const span = { id: this.#next(), trace: this.#trace, ...place, ...content }
    if (step) span.parent = this.#add({ ...place, id: this.#next() }, { attributes: step })
    this.spans.push(span)
    return span.id
  }

  #agent(parent, start, depth) {
    const chance = this.#chance
    const question = chance.pick(["Is it warm?", "Wo ist Köln? 🌍", 'Read "C:\\a"\nplease'])
    const history = [{ role: "user", text: question }]
    if (!this.#dialect.lacksHistory && chance.below(2) === 0) history.unshift({ role: "system", text: "Be brief." })
    // An agent with the instructions of the one before it need not repeat them.
    if (history.length > 1) history[0].text += this.#next()
    const conversation = history.map(({ role, text }) => [role, text])
    const agent = { id: this.#next(), time: start, history, conversation }
    for (let round = chance.below(depth + 2); round > 0; round--) this.#round(agent, depth)
    const error = chance.below(5) === 0 ? `crash ${this.#next()}` : undefined
    const answer = error ? undefined : `answer ${this.#next()}`
    this.#model(agent, answer && { role: "assistant", text: answer }, error)
    const end = agent.time + 2
    this.#add({ id: agent.id, parent, start, end, error }, this.#dialect.agent({ question, answer }))
    return { conversation, question, error, end }
  }

  #model(agent, answer, error) {
    const chance = this.#chance
    if (answer && chance.below(6) === 0) this.#model(agent, undefined, "overloaded")
    const usage = answer && [100 + chance.below(2), 7]
    const call = { input: agent.history, output: answer ? [answer] : [], model: "small", usage }
    const place = { parent: agent.id, start: agent.time + 2, end: agent.time + 8 + chance.below(30), error }
    const id = this.#add(place, this.#dialect.model(call))
    agent.time = place.end
    if (!answer) return
    if (!this.#dialect.lacksResultsInHistory && chance.below(5) === 0) {
      const inner = { parent: id, start: place.start + 1, end: place.end - 1, scope: "client" }
      this.#add(inner, genAi.model(call))
    }
    this.#tokens = (this.#tokens ?? 0) + usage[0] + usage[1]
    agent.history.push(answer)
    if (answer.text) agent.conversation.push(["assistant", answer.text])
  }

  #round(agent, depth) {
    const chance = this.#chance
    const cities = ["Oslo", "Köln", "Rome", "Lima"]
    const calls = Array.from({ length: 1 + chance.below(4) }, (_, index) => ({
      id: `call_${this.#reusesIds ? index : this.#next()}`,
      name: chance.pick(["weather", "weather", "book"]),
      args: { city: cities.splice(chance.below(cities.length), 1)[0], ...chance.pick([{}, { days: 2 }]) },
    }))
    this.#model(agent, { role: "assistant", text: chance.pick([undefined, "One moment."]), calls })
    const executions = calls.map((call) => this.#tool(agent, call, depth))
    if (this.#dialect.lacksHistory) executions.sort((a, b) => a.start - b.start)
    agent.conversation.push(...executions.map(({ shown }) => shown))
    agent.time = Math.max(...executions.map(({ end }) => end))
  }

  #tool(agent, call, depth) {
    const chance = this.#chance
    const id = this.#next()
    const start = agent.time + 2 + chance.below(20)
    const hasSpan = this.#dialect.lacksResultsInHistory || chance.below(6) > 0
    const isDelegated = hasSpan && depth > 0 && chance.below(4) === 0
    const helpers = isDelegated ? chance.list(4, (index) => this.#agent(id, start + 2 + index, depth - 1)) : []
    const end = Math.max(start, ...helpers.map((helper) => helper.end)) + 2 + chance.below(20)
    const error = chance.below(5) === 0 ? `Error: refused ${id}` : undefined
    const result = error ? undefined : `result ${id}`
    // The fraction keeps starts distinct.
    const place = { id, parent: agent.id, start: start + agent.history.length / 100, end, error }
    if (hasSpan) this.#add(place, this.#dialect.tool({ ...call, result }))
    agent.history.push({ role: "tool", id: call.id, text: result ?? error })
    const inner = helpers.flatMap(({ conversation }) => conversation)
    return { ...place, shown: [call.name, call.args, result ?? error, !!error, inner] }
  }
}
