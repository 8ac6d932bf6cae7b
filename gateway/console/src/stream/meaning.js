// Guesses what an event means from names that many formats share: its type, and whether it reports an error.

import { firstMembers, isJson, pick, stringOf } from "../lib/json.js"

/**
 * @typedef {import("../api/stream.js").Entry} Entry
 * @typedef {{ fields: Map<string, string>, typeKey: string | undefined, type: string, hue: number, isError: boolean }} Meaning
 */

/** Every event that counts as an error has this text in some case, so the server can search for them. */
export const ERROR_WORD = "error"
const HUES = 6
const TYPE_KEYS = ["type", "event", "event_type", "eventType", "kind", "op", "action", "role", "level"]
const ERROR_IN_TEXT = /\bERROR\b|"(level|status|severity)": ?"error"/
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

/** @param {Entry} entry */
export const isError = (entry) => meaningOf(entry).isError

/** Whether a value says that something went wrong. @param {string | undefined} value */
export const isSet = (value) => value !== undefined && !["null", "false", '""', "0", "[]", "{}"].includes(value)

/**
 * AG-UI has no field for the failure of a tool: its result is a text that begins with "Error", or has a member `error`.
 * @param {string} result
 */
export function isFailedResult(result) {
  if (/^error\b/i.test(result)) return true
  return result.length < TEXT_LENGTH_MAX && result.includes('"error"') && isJson(result) && isSet(pick(result.trim(), ["error"]))
}

/** @param {Entry} entry @returns {Meaning} */
function guess({ kind, text }) {
  const isObject = text[0] === "{" && (kind === "json" || (text.length < TEXT_LENGTH_MAX && isJson(text)))
  const fields = new Map(isObject ? firstMembers(text, FIELDS_MAX) : [])
  const typeKey = TYPE_KEYS.find((key) => fields.get(key)?.[0] === '"' && (fields.get(key)?.length ?? 0) < 200)
  const type = stringOf(fields.get(typeKey ?? "")) ?? ""
  // Types that begin with the same word have the same colour.
  const family = /^[A-Z]?[a-z\d]+|^[A-Z\d]+/.exec(type)?.[0] ?? type
  const hue = [...family].reduce((sum, letter) => (sum * 31 + letter.charCodeAt(0)) % 9973, 11) % HUES
  const isError =
    /error/i.test(type) ||
    ["level", "status", "severity"].some((key) => /^"error"$/i.test(fields.get(key) ?? "")) ||
    ["error", "is_error", "isError"].some((key) => isSet(fields.get(key))) ||
    (type === "TOOL_CALL_RESULT" && isFailedResult(stringOf(fields.get("content")) ?? "")) ||
    ["content", "message"].some((key) => fields.get(key)?.includes('"is_error":true')) ||
    (kind !== "json" && !isObject && ERROR_IN_TEXT.test(kind === "text" ? text : atob(text)))
  return { fields, typeKey, type, hue, isError }
}
