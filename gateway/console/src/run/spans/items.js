// Builds the items of a run from its spans: nests them, pairs calls with results, and removes repeats. Pure.

import { read, usageOf } from "../dialects/index.js"
import { text } from "../messages.js"
import { textOf } from "../model.js"
import { addTurn, exchangeOf } from "./exchange.js"
import { CANCELLED, failureOf, isCancelled } from "./failures.js"
import { ancestorsOf, nest } from "./nesting.js"
import { pairCalls, turnOf } from "./pairs.js"
import { withoutRepeats } from "./repeats.js"
import { speakersOf, unrecordedOf } from "./speech.js"
import { countedOf, modelOf } from "./summary.js"

/**
 * @typedef {import("../model.js").Run} Run
 * @typedef {import("../model.js").Item} Item
 * @typedef {import("./decode.js").Span} Span
 * @typedef {import("./nesting.js").Node} Node
 * @typedef {import("./pairs.js").Call} Call
 * @typedef {import("../dialects/values.js").Turn} Turn
 */

/** The keys of the items begin with this. */
export const KEY_PREFIX = "span "

/** @param {Run} run @param {Span[]} spans */
export function addSpans(run, spans) {
  const { nodes, walk } = nest(spans)
  const speakers = speakersOf(nodes)
  const pairs = pairCalls(nodes, speakers)
  const added = withoutRepeats(walk, speakers, pairs)
  const resumed = new Set([...added.values()].flatMap(({ input }) => input.map((turn) => pairs.get(turn))))
  // The spans around a failure repeat it.
  const aroundFailure = ancestorsOf(nodes.filter(({ span }) => span.error !== undefined))
  /** @type {Map<Node | undefined, Item>} */
  const items = new Map()
  /** @type {Map<Call, Item>} */
  const calls = new Map()
  for (const { node, isEnd } of walk) {
    const { span } = node
    run.enter({ ...span.place, time: isEnd ? span.end : span.start }, `${KEY_PREFIX}${node.arrival} ${isEnd}`)
    run.parent = items.get(node.parent)
    if (!isEnd) items.set(node, addSpan(run, node, !aroundFailure.has(node)))
    run.parent = items.get(node)
    const executed = pairs.get(node)
    const isUnrequested = executed?.origin === node && !resumed.has(executed)
    if (!isEnd && isUnrequested) calls.set(executed, addTurn(run, turnOf(executed)))
    for (const turn of added.get(node)?.[isEnd ? "output" : "input"] ?? []) {
      const call = pairs.get(turn)
      const item = addTurn(run, call ? callOrAnswer(call) : turn)
      if (call) calls.set(call, item)
      if (isEnd) continue
      if (run.parent) run.parent.lastInput = item
      item.isHistory = turn.kind === "tool" ? !call : speakers.get(node)?.fresh.has(turn) === false
    }
    if (isEnd) addCancellation(run, node)
  }
  for (const [{ execution, delivery }, item] of calls) {
    const span = items.get(execution?.node)
    item.last = (execution ?? delivery)?.node.span.place.next ?? item.last
    item.endedAt = delivery?.node.span.start ?? item.endedAt
    if (!span) continue
    merge(span, item)
    item.exchange = span.exchange
    item.details = span.details
    item.isCancelled = span.isCancelled
    item.isDeferred = span.isDeferred
  }
  for (const node of unrecordedOf(nodes, speakers)) {
    const item = items.get(node)
    if (item) item.lacksContent = true
  }
  for (const node of countedOf(nodes)) run.use(node.span.id, usageOf(node), undefined, items.get(node))
  run.model = modelOf(nodes) ?? run.model
}

/** A call takes the place of the span that has run it. @param {Item} span @param {Item | undefined} call */
export function merge(span, call) {
  if (!call) return
  const { parent, startedAt, endedAt, isFailed, parts } = span
  Object.assign(call, { parent, startedAt, endedAt })
  span.same = call
  if (!isFailed) return
  call.isFailed = true
  if (textOf(call) !== textOf(span)) call.parts = [...call.parts, ...parts]
}

/** @param {Run} run @param {Node} node @param {boolean} isInnermost Whether no span within it has failed. */
function addSpan(run, node, isInnermost) {
  const { span, role } = node
  const item = run.add("span", span.name, text(span.body ?? failureOf(node)) || [])
  item.endedAt = span.end
  item.role = role === "model" || role === "agent" || role === "retriever" ? role : "other"
  item.details = span.events.length > 0 ? { ...span.attributes, events: span.events } : span.attributes
  item.isFailed = span.error !== undefined && (isInnermost || role === "tool")
  item.isCancelled = isCancelled(node)
  item.isDeferred = read(node, "isDeferred")
  item.exchange = () => exchangeOf(node)
  if (role === "model") item.model = read(node, "model")
  return item
}

/** A call with its result, or the structured answer that it stands for. @param {Call} call @returns {Turn} */
function callOrAnswer(call) {
  const turn = turnOf(call)
  const { agent } = call.origin
  const answerTool = agent && read(agent, "answerTool")
  if (!answerTool || call.execution || turn.hasResult || !turn.title.startsWith(answerTool)) return turn
  return { kind: "message", title: "assistant", parts: [{ kind: "json", text: turn.input ?? "" }] }
}

/** Ends the conversation of a cancelled agent, unless its tool says so. @param {Run} run @param {Node} node */
function addCancellation(run, node) {
  const isTold = node.parent?.role === "tool" && isCancelled(node.parent)
  if (isTold || !read(node, "isAbandoned")) return
  run.add("error", "cancelled", CANCELLED).isCancelled = true
}
