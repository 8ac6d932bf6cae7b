// The tokens and the attributes of a trace, by the rules of the server in `gateway/protocol/src/otlp`. Pure.
//
// Screens show the attributes that the server has stored. This file covers two cases that those cannot:
// - The attributes describe a whole trace, but a conversation has tokens for each span, and totals at the playhead.
// - A dropped file of single spans, such as a download, is stored unchanged under its own name. It does not pass the OTLP endpoint,
//   so the server gives it no attributes.

import { read, usageOf } from "../dialects/index.js"
import { messagesOfState, said } from "../dialects/values.js"
import { decoded, text } from "../messages.js"
import { errorOf } from "./failures.js"
import { SLACK_MS, ancestorsOf, distinctCalls, isAgent, isWithin, isWithinTool } from "./nesting.js"
import { isQuestion } from "./speech.js"

/**
 * @typedef {import("./nesting.js").Node} Node
 * @typedef {import("./nesting.js").Visit} Visit
 */

const CONVERSATION = ["gen_ai.conversation.id", "session.id", "langsmith.metadata.thread_id"]
const USER = ["user.id", "enduser.id", "langsmith.metadata.user_id", "traceloop.association.properties.user_id"]
const NOT_RECORDED = new Set(["", "<REDACTED>", "__REDACTED__", "<elided>"])
const LABEL_LENGTH_MAX = 100
/** A longer part of a message is more likely a document than the question. */
const CONTEXT_BYTES_MIN = 2000

/** The spans whose tokens count: distinct calls of models, and agents without any. @param {Node[]} nodes */
export function countedOf(nodes) {
  const models = nodes.filter((node) => node.role === "model" && usageOf(node))
  const agents = nodes.filter((node) => isAgent(node) && usageOf(node))
  const calls = distinctCalls(models, (node) => `${usageOf(node)?.input} ${usageOf(node)?.output}`)
  const repeating = ancestorsOf([...models, ...agents])
  const counted = new Set(calls)
  let next = 0
  for (const agent of agents.filter((node) => !repeating.has(node))) {
    // The span between an agent and its call can be missing.
    while ((calls[next]?.span.start ?? Infinity) < agent.span.start) next += 1
    if ((calls[next]?.span.start ?? Infinity) >= agent.span.end) counted.add(agent)
  }
  return counted
}

/** The model of the last call. @param {Node[]} nodes */
export function modelOf(nodes) {
  const named = nodes.filter((node) => read(node, "model"))
  const last = named.findLast(({ role }) => role === "model") ?? named.at(-1)
  return last && read(last, "model")
}

/** @param {{ nodes: Node[], walk: Visit[] }} nesting @returns {Record<string, string | number | boolean>} */
export function attributesOf({ nodes, walk }) {
  const spans = nodes.filter(({ span }) => !span.isLog)
  spans.sort((a, b) => a.span.start - b.span.start || b.span.end - a.span.end)
  const all = [...spans, ...nodes.filter(({ span }) => span.isLog).toReversed()]
  const ended = endedRun(spans, walk)
  const usages = [...countedOf(nodes)].flatMap((node) => usageOf(node) ?? [])
  const asking = all.find(questionOf)
  const model = modelOf(nodes)
  const attributes = {
    title: cut(asking && !isWithinTool(asking) ? questionOf(asking) : (ended?.name ?? spans[0]?.span.name)),
    status: spans.length > 0 ? (ended?.status ?? "running") : undefined,
    error: cut(ended?.error),
    duration_ms: ended?.durationMs,
    tokens: usages.length > 0 ? usages.reduce((sum, { input, output }) => sum + input + output, 0) : undefined,
    model: cut(model),
    service: labelOf(all, ["service.name"]),
    conversation: labelOf(all, CONVERSATION),
    user: labelOf(all, USER),
    gen_ai: spans.some(isPartOfRun) || model || asking ? undefined : false,
  }
  const entries = Object.entries(attributes).flatMap(([key, value]) => (value === undefined ? [] : [[key, value]]))
  return Object.fromEntries(entries)
}

/** @param {Node} node */
const isPartOfRun = ({ role }) => role !== undefined && role !== "retriever"

/** @param {Node} node */
const isRoot = ({ span }) => span.parentId === span.trace

/**
 * The outermost agents, or else the root. Missing while the run goes on.
 * @param {Node[]} spans @param {Visit[]} walk
 */
function endedRun(spans, walk) {
  const places = placesOf(walk)
  const agents = spans.filter((node) => isAgent(node) && places.get(node)?.outermost === node)
  const roots = spans.filter(spans.some(isRoot) ? isRoot : (node) => node.span.hasRemoteParent && !node.parent)
  const run = agents.length > 0 ? agents : roots
  if (!run[0]) return undefined
  const period = periodOf(run)
  const periods = [period, periodOf(roots)]
  const aboveAgents = new Set(agents.map((agent) => places.get(agent)?.top.span.parentId))
  for (const [node, { top, outermost }] of places) {
    const isOutside = isPartOfRun(node) && !(outermost && isAgent(outermost))
    const lacksAncestor = !isRoot(top) && !top.span.hasRemoteParent && !aboveAgents.has(top.span.parentId)
    if (isOutside && lacksAncestor && !periods.some((one) => isWithin(node.span, one))) return undefined
  }
  const byEnd = (/** @type {Node[]} */ nodes) => nodes.toSorted((a, b) => a.span.end - b.span.end)
  const lastCall = agents.length > 0 ? [] : byEnd(spans.filter(({ role }) => role === "model")).slice(-1)
  const failed = [...lastCall, ...byEnd(roots), ...byEnd(lastAttempts(agents))].findLast((node) => errorOf(node) !== undefined)
  return {
    name: run[0].span.name,
    status: failed ? "failed" : "done",
    error: failed && causeOf(failed),
    durationMs: Math.round(period.end - period.start),
  }
}

/** The agents without those that were retried. A failed span may lack its question. @param {Node[]} agents By their start. */
function lastAttempts(agents) {
  const keyOf = (/** @type {Node} */ node) => JSON.stringify([node.span.name, questionOf(node)])
  const lastStarts = new Map()
  for (const node of agents) {
    lastStarts.set(keyOf(node), node.span.start)
    lastStarts.set(JSON.stringify([node.span.name, null]), node.span.start)
  }

  return agents.filter((node) => {
    const lastStart = lastStarts.get(keyOf(node))
    return lastStart === node.span.start || lastStart + SLACK_MS < node.span.end
  })
}

/** Of each node and its ancestors: the highest one, and the highest agent, step or tool. @param {Visit[]} walk */
function placesOf(walk) {
  /** @type {Map<Node, { top: Node, outermost: Node | undefined }>} */
  const places = new Map()
  for (const { node } of walk.filter(({ isEnd }) => !isEnd)) {
    const above = node.parent && places.get(node.parent)
    const own = isPartOfRun(node) && node.role !== "model" ? node : undefined
    places.set(node, { top: above?.top ?? node, outermost: above?.outermost ?? own })
  }
  return places
}

/** @param {Node[]} nodes By their start. */
const periodOf = (nodes) => ({
  start: nodes[0]?.span.start ?? Infinity,
  end: nodes.reduce((end, { span }) => Math.max(end, span.end), 0),
})

/** LangChain adds the traceback to the message. @param {Node} node */
function causeOf(node) {
  const exceptions = node.span.events.map(({ attributes }) => text(attributes["exception.message"]))
  const message = errorOf(node) || exceptions.find(Boolean) || ""
  return (message.split("Traceback (most recent call last)")[0] || message).trimEnd()
}

/** @param {Node} node */
function questionOf(node) {
  const questions = turnsWithQuestion(node).filter(isQuestion)
  return questions.map(mainTextOf).findLast(Boolean)
}

/** The last short text of a message, or else the last long one. @param {import("../dialects/values.js").Turn} turn */
function mainTextOf({ parts }) {
  const texts = parts.filter(({ kind }) => kind === "text").map((part) => part.text.trim())
  const recorded = texts.filter((content) => !NOT_RECORDED.has(content))
  return recorded.findLast(isShort) ?? recorded.at(-1)
}

/** @param {string} content */
const isShort = (content) => new TextEncoder().encode(content.slice(0, CONTEXT_BYTES_MIN)).length < CONTEXT_BYTES_MIN

/** @param {Node} node */
function turnsWithQuestion(node) {
  // A log record counts by itself, because its span can be missing.
  const messages = () => read({ span: node.span, logs: node.span.isLog ? [node.span] : [] }, "input") ?? []
  if (node.role === "model" || node.span.isLog) return messages()
  if (!isAgent(node)) return []
  const first = read(node, "firstInput")
  if (first) return first
  // OpenInference spreads only the first message of a chain over attributes, which can be an old question.
  const raw = read(node, "rawInput")
  if (raw === undefined || node.span.attributes["gen_ai.input.messages"]) return messages()
  if (!/^[[{]/.test(raw)) return said("user", raw)
  const state = decoded(raw)
  return messagesOfState(state[0]?.role ? { messages: state } : state)
}

/** The first of these attributes, of a span or of its resource. @param {Node[]} nodes @param {string[]} keys */
function labelOf(nodes, keys) {
  const holders = nodes.flatMap(({ span }) => [span.attributes, span.resource])
  return cut(holders.flatMap((holder) => keys.map((key) => text(holder[key]))).find(Boolean))
}

function cut(label = "") {
  const characters = Array.from(label.slice(0, 2 * LABEL_LENGTH_MAX))
  return characters.slice(0, LABEL_LENGTH_MAX).join("") || undefined
}
