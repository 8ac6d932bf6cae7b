// What an entry of the search box can mean. The server says which meaning has a match, and the others stay on offer.

import { listRequest, searchRequest, searchStreams } from "../api/bucket.js"
import { hasStream } from "../api/listing.js"
import { hasStatus } from "../api/server.js"
import { pick } from "../lib/json.js"
import { conditionIn } from "../ui/links.js"

/**
 * @typedef {import("./selection.js").Selection} Selection
 * @typedef {import("../ui/links.js").Context} Context
 * @typedef {object} Meaning
 * @property {"attribute" | "where" | "contains"} kind A condition on streams, one on events, or a text.
 * @property {string} text
 */

/** Attributes of spans, and the attributes of a trace that the server makes of them. */
const ALIASES = new Map([
  ["user.id", "user"],
  ["enduser.id", "user"],
  ["session.id", "conversation"],
  ["gen_ai.conversation.id", "conversation"],
  ["service.name", "service"],
])

/** The server answers such a condition on attributes without a scan. */
const INDEXED = /^\/[^/!<>=]+=/

/** The meanings in the order in which they are tried. @param {string} typed @returns {Meaning[]} */
export function meaningsOf(typed) {
  const condition = conditionIn(typed)
  if (condition) {
    return [
      { kind: "attribute", text: condition },
      { kind: "where", text: condition },
    ]
  }
  const [, key, operator, value] = /^([\w.-]+)(:|!?=|[<>]=?)(\S.*)/.exec(typed) ?? []
  if (!key) return [{ kind: "contains", text: typed }]
  const comparison = `${operator === ":" ? "=" : operator}${value}`
  /** @type {Meaning[]} */
  const meanings = [{ kind: "attribute", text: `/${key}${comparison}` }]
  if (ALIASES.has(key)) meanings.push({ kind: "attribute", text: `/${ALIASES.get(key)}${comparison}` })
  if (key.includes(".")) meanings.push({ kind: "where", text: `/attributes/${key}${comparison}` })
  return [...meanings, { kind: "contains", text: typed }]
}

/** @param {string} condition */
const pointerOf = (condition) => /^!?("[^"]*"|[^=!<>]*)/.exec(condition)?.[1] ?? ""

/**
 * Whether a condition has a match. Undefined if one request cannot tell.
 * @param {Context} context @param {Selection} selection @param {Meaning} meaning
 */
async function hasMatch({ server, route: { bucket }, signal }, selection, { kind, text }) {
  const pointer = pointerOf(text)
  // A negation matches whatever lacks the member, so the member must exist somewhere.
  const isNegation = text.startsWith("!") || text[pointer.length] === "!"
  const where = [isNegation ? pointer : text]
  const prefix = selection.prefix || undefined
  try {
    if (kind === "attribute") return await hasStream(server, listRequest(bucket, { prefix, where }), signal)
    const request = searchRequest(bucket, { where, contains: [] }, { prefix, limit: 1 })
    const { matches, next } = await searchStreams(server, request, signal)
    if (matches.length > 0) return true
    return next ? undefined : false
  } catch (error) {
    // A text can look like a condition without being a valid one.
    if (hasStatus(error, 400)) return false
    throw error
  }
}

/**
 * The first meaning that has a match, and otherwise the last.
 * @param {Context} context @param {Selection} selection @param {string} typed
 * @param {import("../api/bucket.js").Listed[]} listed The streams of the table.
 */
export async function chooseMeaning(context, selection, typed, listed) {
  const meanings = meaningsOf(typed)
  const last = /** @type {Meaning} */ (meanings.pop())
  if (typed.startsWith("has:/")) return last
  for (const meaning of meanings) {
    const key = pointerOf(meaning.text).slice(1)
    const isListed = key === "status" || listed.some(({ attributes }) => pick(attributes, key.split("/")))
    // `status=failed` means the attribute also while no run has failed.
    if (isListed && typed.startsWith(key)) return meaning
    // A search of events does not wait for a scan of all attributes.
    if (!isListed && last.kind === "where" && !INDEXED.test(meaning.text)) continue
    const isFound = await hasMatch(context, selection, meaning)
    if (isFound ?? isListed) return meaning
  }
  return last
}

/** @param {Selection} selection */
const termsOf = ({ attribute, filter }) => ({ attribute, ...filter })

/**
 * The link that adds an entry in one meaning, in place of any other.
 * @param {Selection} selection @param {string} typed @param {Meaning} meaning
 */
export function linkToMeaning(selection, typed, meaning) {
  const terms = termsOf(selection)
  const meanings = meaningsOf(typed)
  for (const { kind, text } of meanings) terms[kind] = terms[kind].filter((term) => term !== text)
  terms[meaning.kind].push(meaning.text)
  return selection.linkWith({ ...terms, typed: meanings.length > 1 ? typed : undefined })
}

/** One meaning of each kind that is not in use. @param {Selection} selection @param {string} typed */
export function otherMeanings(selection, typed) {
  const terms = termsOf(selection)
  const meanings = meaningsOf(typed)
  const others = new Map(meanings.map((meaning) => [meaning.kind, meaning]))
  for (const { kind, text } of meanings) {
    if (terms[kind].includes(text)) others.delete(kind)
  }
  return [...others.values()]
}
