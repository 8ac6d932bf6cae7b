// What one event means by itself: its type, what it adds to a run, and whether it reports an error.

import { firstMembers, isJson, stringOf } from "../lib/json.js"
import { ABANDONED, runOf, typeKeyOf } from "../run/formats.js"

/**
 * @typedef {import("../api/stream.js").Entry} Entry
 * @typedef {import("../run/model.js").Item} Item
 * @typedef {object} Meaning
 * @property {Map<string, string>} fields
 * @property {string | undefined} typeKey
 * @property {string} type
 * @property {number} hue
 * @property {boolean} isError
 * @property {Item[]} items
 * @property {string} format
 */

/** Outside of the runs of agents, every error has one of these texts in a value or one of these members, so the server can find it. */
export const ERROR_WORDS = ["error", ABANDONED]
export const ERROR_MEMBERS = ["/error", "/is_error", "/isError"]
const HUES = 6
const FIELDS_MAX = 64
/** Longer texts are not parsed as JSON. */
const TEXT_LENGTH_MAX = 1 << 16

/** @type {WeakMap<Entry, Meaning>} */
const known = new WeakMap()

/** @param {Entry} entry @returns {Meaning} */
export function meaningOf(entry) {
  let meaning = known.get(entry)
  if (!meaning) known.set(entry, (meaning = guess(entry)))
  return meaning
}

/** @param {Entry} entry @returns {Meaning} */
function guess(entry) {
  const { kind, text } = entry
  const isObject = text[0] === "{" && (kind === "json" || (text.length < TEXT_LENGTH_MAX && isJson(text)))
  const fields = new Map(isObject ? firstMembers(text, FIELDS_MAX) : [])
  const typeKey = typeKeyOf((key) => fields.get(key)?.[0] === '"' && (fields.get(key)?.length ?? 0) < 200)
  const type = stringOf(fields.get(typeKey ?? "")) ?? ""
  // Types that begin with the same word have the same colour.
  const family = /^[A-Z]?[a-z\d]+|^[A-Z\d]+/.exec(type)?.[0] ?? type
  const hue = [...family].reduce((sum, letter) => (sum * 31 + letter.charCodeAt(0)) % 9973, 11) % HUES
  const { items, format } = runOf([entry])
  // Whole messages can hide behind ids. A delta is clear as it is.
  const hidden = ["message", "tool_calls", "payload", "items", "messages", "source", "attributes", "resourceSpans"].some((key) =>
    fields.has(key),
  )
  const shown = hidden ? items.filter(({ kind, same }) => kind !== "note" && kind !== "error" && !same) : []
  return { fields, typeKey, type, hue, isError: items.some(({ isFailed }) => isFailed), items: shown, format }
}
