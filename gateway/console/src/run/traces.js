// Traces: those of our module for OpenAI Agents, and spans and logs of OpenTelemetry. Pure.
//
// OpenTelemetry sends a span when it has ended, so children precede their parents. These events are only collected; `arrange` then
// builds the items in the order of time.

import { numberOf } from "../lib/json.js"
import { Dialects, isModel, toolNameOf } from "./dialects.js"
import { addList, list, text } from "./messages.js"

/**
 * @typedef {import("./model.js").Run} Run
 * @typedef {import("./model.js").Item} Item
 * @typedef {import("./model.js").Json} Json
 * @typedef {import("./model.js").Format} Format
 * @typedef {object} Span Also a log record.
 * @property {import("./model.js").Place} place
 * @property {string} id
 * @property {string} parentId Of a log record: its span.
 * @property {string} name
 * @property {number} start
 * @property {number} end
 * @property {Json} attributes
 * @property {{ name: string, attributes: Json }[]} events
 * @property {string | undefined} error
 * @property {Json} [body] Only a log record has this member.
 */

/** @type {Format} */
export function openAiTrace(run, event) {
  const { type, id, span_data: data, error, items } = event
  if (type === "trace_start" || type === "trace_end") {
    run.format = "trace"
    run.endAll()
    return true
  }
  if (!data || (type !== "span_start" && type !== "span_end")) return false
  run.format = "trace"
  const times = { startedAt: Date.parse(event.started_at) || run.place.time, endedAt: Date.parse(event.ended_at) || run.place.time }
  run.parent = run.find("span", text(event.parent_id))
  const span = run.find("span", text(id)) ?? run.begin("span", text(id), "")
  const role = /generation|response/.test(data.type) ? "model" : /agent|handoff/.test(data.type) ? "agent" : "other"
  const title = data.type === "handoff" ? `${data.from_agent} hands off to ${data.to_agent ?? "…"}` : (data.name ?? data.model ?? data.type)
  if (type === "span_end") run.end(span)
  Object.assign(span, times, { role, title: text(title), details: data })
  if (role === "model") run.use(id, data.usage, data.model, span)
  // The error of an agent follows as an event of its own.
  if (error) Object.assign(span, { isFailed: !/agent|task|turn/.test(data.type), parts: [{ kind: "json", text: text(error) }] })
  const count = run.items.length
  const call = data.type === "function" ? run.waiting(text(list(items).at(-1)?.call_id) || "-") : undefined
  run.parent = span
  addList(run, items, undefined, false)
  for (const item of run.items.slice(count)) item.startedAt = item.endedAt = item.title === "user" ? times.startedAt : times.endedAt
  if (data.type === "function" && items) merge(span, call ?? run.items[count])
  return true
}

/** A call takes the place of the span that has run it. @param {Item} span @param {Item | undefined} call */
function merge(span, call) {
  if (!call) return
  const { parent, startedAt, endedAt, isFailed, parts } = span
  Object.assign(call, { parent, startedAt, endedAt }, isFailed && { isFailed, parts: [...call.parts, ...parts] })
  span.same = call
}

const collected = () => ({ spans: /** @type {Map<string, Span>} */ (new Map()), arranged: 0 })

/** A value of OTLP's JSON. @param {Json} value @returns {Json} */
function valueOf(value) {
  const [kind, inner] = Object.entries(value ?? {})[0] ?? []
  return kind === "arrayValue" ? list(inner.values).map(valueOf) : kind === "kvlistValue" ? objectOf(list(inner.values)) : inner
}

/** @param {Json} attributes @returns {Json} */
const objectOf = (attributes) =>
  Array.isArray(attributes) ? Object.fromEntries(attributes.map(({ key, value }) => [key, valueOf(value)])) : (attributes ?? {})

/** A request of OTLP in JSON, or one span or log record of it, also with the names of members that Ursula stores. @type {Format} */
export function openTelemetry(run, event) {
  const scopes = list(event.resourceSpans ?? event.resourceLogs).flatMap((resource) => list(resource.scopeSpans ?? resource.scopeLogs))
  const isOne = (event.span_id ?? event.spanId) && (event.start_time_unix_nano ?? event.startTimeUnixNano)
  const all = isOne || (event.type === "log" && event.resource) ? [event] : scopes.flatMap((scope) => list(scope.spans ?? scope.logRecords))
  for (const given of all) {
    const get = (/** @type {string} */ name) => given[name] ?? given[name.replace(/_(.)/g, (_, letter) => letter.toUpperCase())]
    const time = (/** @type {string} */ name) => numberOf(get(`${name}_unix_nano`)) / 1e6
    const [trace, attributes, isLog] = [text(get("trace_id")), objectOf(given.attributes), get("start_time_unix_nano") === undefined]
    const start = (isLog ? time("time") || time("observed_time") : time("start_time")) || (run.place.time ?? 0)
    const isFailed = isLog ? get("severity_number") >= 17 : /^2$|error/i.test(text(given.status?.code))
    /** @type {Span} */
    const span = {
      place: run.place,
      // Exporters repeat requests, and a log record has no id.
      id: isLog ? text(given) : trace + text(get("span_id")),
      parentId: trace + text(get(isLog ? "span_id" : "parent_span_id")),
      name: text(given.name ?? get("event_name")) || text(attributes["event.name"]) || "log",
      start,
      end: Math.max(start, time("end_time") || 0),
      attributes,
      events: list(given.events).map(({ name, attributes }) => ({ name: text(name), attributes: objectOf(attributes) })),
      error: isFailed ? text(given.status?.message) : undefined,
      ...(isLog && { body: given === event ? given.body : valueOf(given.body) }),
    }
    const { spans } = run.memory(collected)
    if (!spans.has(span.id)) spans.set(span.id, span)
    ;[run.format, run.isAgent] = ["otel", true]
  }
  return all.length > 0
}

/** Builds the items of the collected spans again, if there are new ones. @param {Run} run */
export function arrange(run) {
  const state = run.memory(collected)
  if (state.arranged === state.spans.size) return
  state.arranged = state.spans.size
  run.forget(({ key }) => key.startsWith("span "))
  const spans = [...state.spans.values()]
  // The spans around a call of a model repeat its tokens, and those around a failure repeat that.
  const [aroundModel, aroundFailure] = [isModel, (/** @type {Span} */ span) => span.error !== undefined].map((isInner) => {
    const around = new Set()
    for (const { parentId } of spans.filter(isInner)) {
      for (let above = state.spans.get(parentId); above && !around.has(above); above = state.spans.get(above.parentId)) around.add(above)
    }
    return around
  })
  const dialects = new Dialects(run, spans)
  /** @type {Map<string, Item>} */
  const items = new Map()
  // Node starts spans at whole milliseconds, so the next one can seem to begin before the end of the last.
  const moments = spans.flatMap((span, index) => [
    { span, index, isEnd: false, order: span.start },
    { span, index, isEnd: true, order: Math.max(span.start, span.end - 1) },
  ])
  for (const { span, index, isEnd } of moments.toSorted((a, b) => a.order - b.order)) {
    const time = isEnd ? span.end : span.start
    run.enter({ ...span.place, time }, `span ${index} ${isEnd}`)
    const isCall = isModel(span) && !aroundModel?.has(span)
    const item = (run.parent = items.get(span.id) ?? itemOf(run, span, !aroundFailure?.has(span)))
    items.set(span.id, item)
    if (isEnd) dialects.end(span, item, isCall)
    else merge(item, dialects.start(span, isCall))
  }
  for (const span of spans) {
    const item = items.get(span.id)
    if (item) (item.same ?? item).parent = items.get(span.parentId)
  }
  run.endAll()
}

/** @param {Run} run @param {Span} span @param {boolean} isInnermost */
function itemOf(run, span, isInnermost) {
  const { name, end, attributes, events, error, body } = span
  const exception = events.find((event) => event.name === "exception")?.attributes
  const [type, message, trace = ""] = ["type", "message", "stacktrace"].map((part) => text(exception?.[`exception.${part}`]))
  // Python names the cause at the end of a long traceback.
  const failure = trace.startsWith("Traceback") ? `${type}: ${message}\n\n${trace}` : trace || error || message
  const item = run.add("span", name, text(body ?? failure) || [])
  const isAgent = attributes["gen_ai.operation.name"] === "invoke_agent"
  const isFailed = error !== undefined && (isInnermost || !!toolNameOf(span))
  const details = events.length > 0 ? { ...attributes, events } : attributes
  return Object.assign(item, { endedAt: end, role: isModel(span) ? "model" : isAgent ? "agent" : "other", details, isFailed })
}
