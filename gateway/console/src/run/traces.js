// Traces: those of our module for OpenAI Agents, and spans and logs of OpenTelemetry. Pure.
//
// OpenTelemetry sends a span when it has ended, so children precede their parents. These events are only collected; `arrange` then
// builds the items.

import { addList, list, text } from "./messages.js"
import { spansIn } from "./spans/decode.js"
import { KEY_PREFIX, addSpans, merge } from "./spans/items.js"
import { nest } from "./spans/nesting.js"
import { attributesOf } from "./spans/summary.js"

/**
 * @typedef {import("./model.js").Run} Run
 * @typedef {import("./model.js").Format} Format
 * @typedef {import("./spans/decode.js").Span} Span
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
  Object.assign(span, times, { role, title: text(title), details: data, input: undefined })
  // Unless a span of the model has the call, only the end of this span brings it. Until then, the span stands in.
  const standsIn = data.type === "function" && type === "span_start" && !run.waiting("", span.title)
  if (standsIn) Object.assign(span, { role: "tool", input: "" })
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

const collected = () => ({ spans: /** @type {Map<string, Span>} */ (new Map()), arranged: 0 })

/** A request of OTLP in JSON, or one span or log record of it, also as Ursula stores it. @type {Format} */
export function openTelemetry(run, event) {
  const found = spansIn(event, run.place)
  if (found.length === 0) return false
  const { spans } = run.memory(collected)
  for (const span of found) {
    if (!spans.has(span.id)) spans.set(span.id, span)
  }
  run.format = "otel"
  run.isAgent = true
  return true
}

/** Builds the items of the collected spans again, if there are new ones. @param {Run} run */
export function arrange(run) {
  const state = run.memory(collected)
  if (state.arranged === state.spans.size) return
  state.arranged = state.spans.size
  run.forget(({ key }) => key.startsWith(KEY_PREFIX))
  addSpans(run, [...state.spans.values()])
}

/** The attributes that the server gives a stream with the spans of this run. @param {Run} run */
export const traceAttributesOf = (run) => attributesOf(nest([...run.memory(collected).spans.values()]))
