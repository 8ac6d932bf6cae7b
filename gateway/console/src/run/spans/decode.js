// Reads spans and log records from OTLP's JSON, and from the events that Ursula stores. Pure.

import { numberOf } from "../../lib/json.js"
import { list, text } from "../messages.js"

/**
 * @typedef {import("../model.js").Json} Json
 * @typedef {import("../model.js").Place} Place
 * @typedef {{ name: string, attributes: Record<string, Json> }} SpanEvent
 *
 * @typedef {object} Span Also a log record.
 * @property {Place} place
 * @property {boolean} isLog
 * @property {string} trace
 * @property {string} id It begins with the trace.
 * @property {string} parentId Of a log record: its span. Of a root: the trace.
 * @property {boolean} hasRemoteParent
 * @property {string} name
 * @property {string} scope The library that has made it.
 * @property {number} start In milliseconds.
 * @property {number} end
 * @property {Record<string, Json>} attributes
 * @property {Record<string, Json>} resource
 * @property {SpanEvent[]} events
 * @property {string | undefined} error
 * @property {Json} body Of a log record.
 */

const REMOTE_PARENT_FLAG = 0x200
const ERROR_SEVERITY = 17

/** @param {Json} event A request, or one span or log record. @param {Place} place @returns {Span[]} */
export function spansIn(event, place) {
  const isSpan = (event.span_id ?? event.spanId) && member(event, "start_time_unix_nano")
  if (isSpan || (event.type === "log" && event.resource)) return [spanOf(event, place)]
  return list(event.resourceSpans ?? event.resourceLogs).flatMap((group) => {
    const resource = objectOf(group.resource?.attributes)
    return list(group.scopeSpans ?? group.scopeLogs).flatMap(({ scope, spans, logRecords }) =>
      list(spans ?? logRecords).map((given) => spanOf({ ...given, resource, scope, body: valueOf(given.body) }, place)),
    )
  })
}

/** @param {Json} given @param {Place} place @returns {Span} */
function spanOf(given, place) {
  const time = (/** @type {string} */ name) => numberOf(member(given, `${name}_unix_nano`)) / 1e6
  const trace = text(member(given, "trace_id"))
  const attributes = objectOf(given.attributes)
  const isLog = member(given, "start_time_unix_nano") === undefined
  const start = time("start_time") || time("time") || time("observed_time") || (place.time ?? 0)
  const hasErrorStatus = /^2$|error/i.test(text(given.status?.code))
  const isFailed = hasErrorStatus || member(given, "severity_number") >= ERROR_SEVERITY
  return {
    place,
    isLog,
    trace,
    // Exporters repeat requests, and a log record has no id.
    id: trace + text(isLog ? given : member(given, "span_id")),
    parentId: trace + text(member(given, isLog ? "span_id" : "parent_span_id")),
    hasRemoteParent: (given.flags & REMOTE_PARENT_FLAG) !== 0,
    name: text(given.name ?? member(given, "event_name")) || text(attributes["event.name"]) || "log",
    scope: text(given.scope?.name),
    start,
    end: Math.max(start, time("end_time") || 0),
    attributes,
    resource: objectOf(given.resource),
    events: list(given.events).map(({ name, attributes }) => ({ name: text(name), attributes: objectOf(attributes) })),
    error: isFailed ? text(given.status?.message) : undefined,
    body: given.body,
  }
}

/** A member under its name in protobuf, or in JSON. @param {Json} object @param {string} name */
const member = (object, name) => object[name] ?? object[name.replace(/_(.)/g, (_, letter) => letter.toUpperCase())]

/** @param {Json} value @returns {Json} */
function valueOf(value) {
  const [kind, inner] = Object.entries(value ?? {})[0] ?? []
  if (kind === "arrayValue") return list(inner.values).map(valueOf)
  return kind === "kvlistValue" ? objectOf(list(inner.values)) : inner
}

/** @param {Json} attributes @returns {Record<string, Json>} */
function objectOf(attributes) {
  if (!Array.isArray(attributes)) return attributes ?? {}
  return Object.fromEntries(attributes.map(({ key, value }) => [key, valueOf(value)]))
}
