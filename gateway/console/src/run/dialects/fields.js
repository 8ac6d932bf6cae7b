// What an adapter sees of a span. It notes what was taken, so that the rest can be shown as it is. Pure.

import { numberOf } from "../../lib/json.js"
import { text } from "../messages.js"

/**
 * @typedef {import("../model.js").Json} Json
 * @typedef {import("../spans/decode.js").Span} Span
 * @typedef {import("../spans/decode.js").SpanEvent} SpanEvent
 * @typedef {{ span: Span, logs: Span[], parent?: { span: Span } | undefined }} Source
 */

export class Fields {
  /** Keys of attributes, and events. @type {(string | SpanEvent)[]} */
  taken = []

  /** @param {Source} source */
  constructor({ span, logs, parent }) {
    this.span = span
    this.logs = logs
    this.parent = parent?.span
  }

  /** The first of these attributes that is set, as a text. @param {string[]} keys */
  text(...keys) {
    return keys.map((key) => text(this.span.attributes[key])).find(Boolean)
  }

  /** @param {string[]} keys */
  number(...keys) {
    return keys.map((key) => numberOf(this.text(key))).find((value) => Number.isFinite(value))
  }

  /** An attribute of the span, or else of its events and log records. @param {string} key @returns {Json} */
  take(key) {
    this.taken.push(key)
    const holders = [this.span, ...this.span.events, ...this.logs]
    return holders.find(({ attributes }) => attributes[key] !== undefined)?.attributes[key]
  }

  /** @param {string} prefix */
  takeNumbered(prefix) {
    for (const key of Object.keys(this.span.attributes)) {
      if (key.startsWith(prefix) && NUMBERED.test(key.slice(prefix.length))) this.taken.push(key)
    }
    return numbered(this.span.attributes, prefix)
  }

  /** The events with such a name, or else the log records. @param {RegExp} pattern @returns {SpanEvent[]} */
  takeEvents(pattern) {
    const events = this.span.events.filter(({ name }) => pattern.test(name))
    this.taken = this.taken.concat(events)
    if (events.length > 0) return events
    const logs = this.logs.filter(({ name }) => pattern.test(name))
    return logs.map(({ name, body }) => ({ name, attributes: body ?? {} }))
  }
}

const NUMBERED = /^\.(\d+)\.(.+)/

/**
 * The objects in attributes such as `PREFIX.0.role`.
 * @param {Record<string, Json>} attributes @param {string} prefix
 */
export function numbered(attributes, prefix) {
  /** @type {Map<number, Record<string, Json>>} */
  const found = new Map()
  for (const key of Object.keys(attributes)) {
    if (!key.startsWith(prefix)) continue
    const [, index, member] = NUMBERED.exec(key.slice(prefix.length)) ?? []
    if (!member) continue
    const object = found.get(Number(index)) ?? Object.create(null)
    object[member] = attributes[key]
    found.set(Number(index), object)
  }
  return [...found].toSorted(([a], [b]) => a - b).map(([, object]) => object)
}
