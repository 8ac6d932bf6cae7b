// Nests spans, and walks through them so that parallel branches follow one another. Pure.

import { read } from "../dialects/index.js"

/**
 * @typedef {import("./decode.js").Span} Span
 * @typedef {object} Node
 * @property {Span} span
 * @property {number} arrival Its position among the spans, which later spans do not change.
 * @property {import("../dialects/index.js").Role | undefined} role
 * @property {Span[]} logs
 * @property {Node | undefined} parent
 * @property {Node} [agent] The closest agent or chain above it.
 * @property {string} thread The id of the closest tool above it, or of the trace.
 * @property {string} actor The id of the closest agent or tool above it, or of the trace.
 * @typedef {{ node: Node, isEnd: boolean }} Visit
 */

/** A span is compared with so many earlier ones, to find its twin. */
const TWINS_MAX = 64
/** Node starts spans at whole milliseconds, so a span can seem to end later than it did. */
export const SLACK_MS = 1

/** Returns the nodes by their start, and a depth-first walk through them. @param {Span[]} spans */
export function nest(spans) {
  const nodes = spans.map(nodeOf).toSorted((a, b) => a.span.start - b.span.start)
  const ids = new Set(spans.map(({ id }) => id))
  const children = Map.groupBy(nodes, ({ span }) => span.parentId)
  // The children of a missing span stay together.
  const roots = [...children].flatMap(([parentId, group]) => (ids.has(parentId) ? [] : group))
  /** @type {Visit[]} */
  const walk = []
  const reached = new Set()
  // No root leads to a cycle, so every node gets a turn after the roots.
  const pending = [...roots, ...nodes].map((node) => ({ node, isEnd: false })).toReversed()
  for (let visit = pending.pop(); visit; visit = pending.pop()) {
    const { node, isEnd } = visit
    if (isEnd) walk.push(visit)
    if (reached.has(node)) continue
    reached.add(node)
    walk.push(visit)
    pending.push({ node, isEnd: true })
    for (const child of children.get(node.span.id)?.toReversed() ?? []) {
      if (!reached.has(child)) adopt(node, child)
      pending.push({ node: child, isEnd: false })
    }
  }
  attachLogs(nodes)
  return { nodes, walk }
}

/** @param {Span} span @param {number} arrival @returns {Node} */
function nodeOf(span, arrival) {
  const role = span.isLog ? undefined : read({ span, logs: [] }, "role")
  return { span, arrival, role, logs: [], parent: undefined, thread: span.trace, actor: span.trace }
}

/** @param {Node} parent @param {Node} child */
function adopt(parent, child) {
  child.parent = parent
  child.agent = isAgent(parent) ? parent : parent.agent
  child.thread = parent.role === "tool" ? parent.span.id : parent.thread
  child.actor = parent.role === "tool" || parent.role === "agent" ? parent.span.id : parent.actor
}

/** A log record belongs to the only tool call with the id that it names, or else to its span. @param {Node[]} nodes */
function attachLogs(nodes) {
  const tools = nodes.filter(({ role }) => role === "tool")
  const byCall = Map.groupBy(tools, (tool) => `${tool.span.trace} ${read(tool, "callId")}`)
  for (const log of nodes.filter(({ span }) => span.isLog)) {
    const id = read(log, "describedCall")
    const owners = id ? byCall.get(`${log.span.trace} ${id}`) : [log.parent]
    if (owners?.length === 1) owners[0]?.logs.push(log.span)
  }
}

/**
 * The nodes above any of these, up to a boundary, which is included.
 * @param {Iterable<Node>} nodes @param {(node: Node) => boolean} [isBoundary]
 */
export function ancestorsOf(nodes, isBoundary) {
  /** @type {Set<Node>} */
  const found = new Set()
  for (const node of nodes) {
    for (let above = node.parent; above && !found.has(above); above = above.parent) {
      found.add(above)
      if (isBoundary?.(above)) break
    }
  }
  return found
}

/** @param {Node} node */
export const isAgent = ({ role }) => role === "agent" || role === "chain"

/** @param {Node} node */
export const isWithinTool = ({ thread, span }) => thread !== span.trace

/** @param {Span} inner @param {{ start: number, end: number }} outer */
export const isWithin = (inner, outer) => outer.start <= inner.start && inner.end <= outer.end + SLACK_MS

/**
 * The calls that some spans of models stand for. Two libraries can report one call: in nested spans, or in twins,
 * which have the same key while one is within the time of the other. The inner span counts.
 * @param {Node[]} models By their start. @param {(node: Node) => string} keyOf
 */
export function distinctCalls(models, keyOf) {
  const wrappers = ancestorsOf(models, (node) => node.role === "tool" || isAgent(node))
  const calls = new Set(models.filter((node) => !wrappers.has(node)))
  // A call within the span of a model has its second report already.
  const unwrapped = [...calls].filter(({ parent }) => parent?.role !== "model")
  for (const group of Map.groupBy(unwrapped, (node) => `${node.span.trace} ${keyOf(node)}`).values()) {
    /** @type {Node[]} */
    let single = []
    for (const inner of group.toSorted((a, b) => a.span.start - b.span.start || b.span.end - a.span.end)) {
      single = single.filter(({ span }) => span.end > inner.span.start)
      const around = single.filter(({ span }) => span.scope !== inner.span.scope && isWithin(inner.span, span))
      const [twin] = around.toSorted((a, b) => a.span.end - b.span.end)
      if (twin) {
        calls.delete(twin)
        single.splice(single.indexOf(twin), 1)
      } else if (single.length < TWINS_MAX) {
        single.push(inner)
      }
    }
  }
  return [...calls]
}
