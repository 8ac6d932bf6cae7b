// Which items of a run match a filter. The server decides which events match; this file finds their items. Pure.

import { patternOf, unescaped } from "../lib/format.js"
import { textOf } from "../run/model.js"

/**
 * @typedef {import("../run/model.js").Item} Item
 * @typedef {import("../run/model.js").Run} Run
 */

/**
 * The items that match, and how many matching events have no item.
 * @param {Run} run
 * @param {import("../api/stream.js").Filter} filter
 * @param {string[]} events The offsets after the events that the server has matched, in order.
 */
export function matching(run, filter, events) {
  const patterns = filter.contains.flatMap((text) => patternOf([text]) ?? [])
  const isTrace = run.format === "otel"
  /** @param {Item} item */
  const eventsOf = (item) => (isTrace ? [item.last] : [item.first, item.last])
  const matched = new Set(events)
  /** @type {Set<Item>} */
  const items = new Set()

  // A phrase can be spread over deltas, so no single event needs to have it.
  for (const item of run.items) {
    const meetsConditions = filter.where.length === 0 || eventsOf(item).some((event) => matched.has(event))
    if (meetsConditions && patterns.every((pattern) => mentions(item, pattern))) items.add(item.same ?? item)
  }

  // The other events match outside of the conversation: in an attribute or an id, for example.
  const unexplained = new Set(isTrace ? events : outside(events, [...items]))
  for (const event of [...items].flatMap(eventsOf)) unexplained.delete(event)
  const candidates = run.items.filter(({ kind }) => !isTrace || kind === "span")
  for (const item of candidates.filter((one) => eventsOf(one).some((event) => unexplained.has(event)))) {
    items.add(item.same ?? item)
    for (const event of eventsOf(item)) unexplained.delete(event)
  }
  return { items, others: isTrace ? unexplained.size : outside([...unexplained], [...items]).length }
}

/** Whether an item has a text, also within JSON that it has. @param {Item} item @param {RegExp} pattern */
export function mentions(item, pattern) {
  return decodedWith(`${item.title}\n${item.input ?? ""}\n${textOf(item)}`, pattern) !== undefined
}

/** A text with as many levels of JSON decoded as it needs to match. @param {string} text @param {RegExp} pattern */
export function decodedWith(text, pattern) {
  if (text.search(pattern) >= 0) return text
  if (!text.includes("\\")) return undefined
  const once = unescaped(text)
  return [once, unescaped(once)].find((decoded) => decoded.search(pattern) >= 0)
}

/** The events that lie within none of the items. @param {string[]} events @param {Item[]} items */
function outside(events, items) {
  const pending = items.toSorted((a, b) => Number(a.first < b.first) - Number(a.first > b.first))
  let coveredUntil = ""
  return events.filter((event) => {
    for (let item = pending.at(-1); item && item.first <= event; item = pending.at(-1)) {
      if (item.last > coveredUntil) coveredUntil = item.last
      pending.pop()
    }
    return event > coveredUntil
  })
}
