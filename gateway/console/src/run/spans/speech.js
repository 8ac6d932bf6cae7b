// The messages of spans, and the choice of the spans that tell the conversation. Pure.

import { inputOf, read } from "../dialects/index.js"
import { said } from "../dialects/values.js"
import { decoded } from "../messages.js"
import { turnKey } from "./keys.js"
import { ancestorsOf, distinctCalls, isAgent } from "./nesting.js"
import { joinResults } from "./pairs.js"

/**
 * @typedef {import("../dialects/values.js").Turn} Turn
 * @typedef {import("./nesting.js").Node} Node
 * @typedef {object} Speech
 * @property {Turn[]} input
 * @property {Turn[]} output
 * @property {Set<Turn>} fresh The turns of the input that came after the last answer in it.
 * @property {boolean} isRaw Whether the span has only plain values, and no messages.
 */

/** A live run is arranged often. @type {WeakMap<object, { context: string, speech: Speech }>} */
const known = new WeakMap()

/** @param {Node} node @returns {Speech} */
export function speechOf(node) {
  const context = `${node.logs.length} ${!!node.parent}`
  const cached = known.get(node.span)
  if (cached?.context === context) return cached.speech
  const tidy = read(node, "tidyHistory")
  const given = tidy ? inputOf(node).flatMap(tidy) : inputOf(node)
  const input = joinResults(given.length > 0 ? given : rawTurns(node, "user", read(node, "rawInput")))
  const answers = read(node, "output")
  const output = answers ?? rawTurns(node, "assistant", read(node, "rawOutput")?.parts[0]?.text)
  const isRaw = given.length === 0 && !answers
  const speech = { input: input.turns, fresh: input.fresh, output: joinResults(output).turns, isRaw }
  known.set(node.span, { context, speech })
  return speech
}

/**
 * Without messages, a plain text is the question or the answer.
 * @param {Node} node @param {string} role @returns {Turn[]}
 */
function rawTurns(node, role, content = "") {
  if (node.role === "chain") return []
  if (typeof decoded(content) === "string") return said(role, content)
  if (node.role !== "model") return []
  return [{ kind: "note", title: role === "user" ? "input" : "output", parts: [{ kind: "json", text: content }] }]
}

/** @param {Node} node */
function hasContent(node) {
  const { input, output } = speechOf(node)
  return output.length > 0 || input.some(({ title }) => title !== "system")
}

/** @param {Node} node */
const isTool = ({ role }) => role === "tool"

/** @param {Turn} turn */
export const isQuestion = ({ kind, title }) => kind === "message" && title === "user"

/**
 * The calls of models, and the agents that have none with content, such as hosted ones.
 * @param {Node[]} nodes @returns {Map<Node, Speech>}
 */
export function speakersOf(nodes) {
  const models = nodes.filter((node) => node.role === "model" && hasContent(node))
  const calls = distinctCalls(models, (node) => {
    const { input, output } = speechOf(node)
    const turns = [...input.filter(isQuestion).slice(-1), ...output]
    return `${read(node, "inputTokens")} ${turns.map(turnKey)}`
  })
  const logs = nodes.filter((node) => node.span.isLog && read(node, "isSpeech"))
  const told = ancestorsOf([...models, ...logs], isTool)
  // Inner chains only pass messages on, as templates and parsers do.
  const actors = nodes.filter((node) => node.role === "agent" || (isAgent(node) && !node.parent?.role))
  const agents = actors.filter((node) => !told.has(node) && hasContent(node))
  const outer = ancestorsOf(agents, isTool)
  const speakers = [...calls, ...logs, ...agents.filter((node) => !outer.has(node))]
  return new Map(speakers.map((node) => [node, speechOf(node)]))
}

/**
 * The calls of models without content, unless log records or a second span of the call have it.
 * @param {Node[]} nodes @param {Map<Node, Speech>} speakers
 */
export function unrecordedOf(nodes, speakers) {
  const loggedAnswers = [...speakers].filter(([node, { output }]) => node.span.isLog && output.length > 0)
  const loggedTraces = new Set(loggedAnswers.map(([node]) => node.span.trace))
  const wrappers = ancestorsOf(speakers.keys(), isTool)
  return nodes.filter((node) => {
    if (node.role !== "model" || hasContent(node)) return false
    // Some frameworks record messages only when a call succeeds, whatever their settings.
    if (node.span.error !== undefined || (node.parent && read(node.parent, "isAbandoned"))) return false
    const isWrapped = node.parent?.role === "model" && hasContent(node.parent)
    return !isWrapped && !wrappers.has(node) && !loggedTraces.has(node.span.trace)
  })
}
