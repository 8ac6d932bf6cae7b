// Short keys that are equal if turns say the same. Histories repeat long texts, which are slow keys of a map. Pure.

import { decoded, text } from "../messages.js"

/** @typedef {import("../dialects/values.js").Turn} Turn */

const SHORT_LENGTH_MAX = 64

/** A short text itself; of a longer one, its length and a hash of 64 bits. @param {string} content */
function digest(content) {
  if (content.length <= SHORT_LENGTH_MAX) return content
  let low = 1
  let high = 2
  for (let at = 0; at < content.length; at++) {
    const code = content.charCodeAt(at)
    low = Math.imul(low ^ (low >>> 15) ^ code, 0x9e3779b1)
    high = Math.imul(high ^ (high >>> 13) ^ code, 0x85ebca6b)
  }
  return `${content.length}:${low}:${high}`
}

/** @template T @param {(turn: Turn) => T} compute @returns {(turn: Turn) => T} */
function memoized(compute) {
  /** @type {WeakMap<Turn, T>} */
  const known = new WeakMap()
  return (turn) => {
    let value = known.get(turn)
    if (value === undefined) {
      value = compute(turn)
      known.set(turn, value)
    }
    return value
  }
}

/** @param {string} _key @param {unknown} value */
function sortMembers(_key, value) {
  if (!value || typeof value !== "object" || Array.isArray(value)) return value
  return Object.fromEntries(Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1)))
}

/** JSON without its spacing, escapes and order of members. @param {string} content */
function canonical(content) {
  const value = decoded(content)
  try {
    return typeof value === "string" ? value.trim() : JSON.stringify(value, sortMembers)
  } catch {
    // It is nested too deeply.
    return content
  }
}

/** The name and the arguments of a call. */
export const callKey = memoized(({ title, input }) => digest(`${title} ${canonical(input || "{}")}`))

/** The keys that the span of a call can have. LangChain records a single argument without its name. */
export const callKeys = memoized((turn) => {
  const values = turn.input?.startsWith("{") ? decoded(turn.input) : undefined
  const [only, ...others] = typeof values === "object" ? Object.values(values) : []
  if (!text(only) || others.length > 0) return [callKey(turn)]
  return [callKey(turn), callKey({ ...turn, input: text(only) })]
})

/** The content of a message, or the result of a call. */
export const contentKey = memoized(({ parts }) => digest(canonical(parts.map((part) => part.text).join(""))))

export const turnKey = memoized((turn) => {
  if (turn.kind !== "tool") return `${turn.kind} ${turn.title} ${contentKey(turn)}`
  if (turn.input === undefined) return contentKey(turn)
  return turn.hasResult ? `${callKey(turn)} ${contentKey(turn)}` : callKey(turn)
})
