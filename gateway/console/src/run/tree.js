// The items of a run as trees, without cycles, and a time axis without the idle time between them. Pure.

import { byQuestion } from "./workflow/steps.js"

/**
 * @typedef {import("./model.js").Item} Item
 * @typedef {object} Node
 * @property {Item} item
 * @property {Node | undefined} parent
 * @property {Node[]} children
 * @property {Node | undefined} owner The call or sub-agent that it is part of.
 * @property {Node[]} owned In the order of the conversation.
 * @property {number} start With its descendants.
 * @property {number} end
 * @property {number} failures Of its descendants.
 * @typedef {{ version: number, nodes: Map<Item, Node>, roots: Node[], unowned: Node[] }} Tree
 */

/** @type {WeakMap<import("./model.js").Run, Tree>} */
const known = new WeakMap()

/** @param {import("./model.js").Run} run @returns {Tree} */
export function treeOf(run) {
  let tree = known.get(run)
  if (tree?.version !== run.version) known.set(run, (tree = { version: run.version, ...build(run) }))
  return tree
}

/** @param {import("./model.js").Run} run */
function build({ items, outlook, format, isWorkflow }) {
  /** @type {Map<Item, Node>} */
  const nodes = new Map()
  for (const item of [...(isWorkflow ? byQuestion(items) : items), ...outlook].filter(({ same }) => !same)) {
    const [start = Infinity, end = -Infinity] = [item.startedAt, item.endedAt]
    nodes.set(item, { item, parent: undefined, children: [], owner: undefined, owned: [], start, end, failures: 0 })
  }
  /** Without spans, a turn is a question with all that follows it. @type {Node | undefined} */
  let turn
  for (const node of nodes.values()) {
    const { parent, kind, title } = node.item
    node.parent = parent && nodes.get(parent.same ?? parent)
    if (node.parent || format === "otel" || format === "trace" || isWorkflow) continue
    if (kind === "message" && title === "user") turn = node
    else node.parent = turn
  }
  /** The walk on which each node was reached. One that meets itself has found a cycle. @type {Map<Node, Node>} */
  const walks = new Map()
  for (const first of nodes.values()) {
    for (let node = /** @type {Node | undefined} */ (first); node && !walks.has(node); node = node.parent) {
      walks.set(node, first)
      if (node.parent && walks.get(node.parent) === first) node.parent = undefined
    }
  }
  /** @type {Node[]} */
  const roots = []
  for (const node of nodes.values()) (node.parent?.children ?? roots).push(node)
  const ordered = [...roots]
  for (const node of ordered) {
    for (const child of node.children) {
      child.owner = node.item.kind === "tool" || node.item.role === "subagent" ? node : node.owner
      ordered.push(child)
    }
  }
  for (const { parent, start, end, failures, item } of ordered.toReversed()) {
    if (!parent) continue
    ;[parent.start, parent.end] = [Math.min(parent.start, start), Math.max(parent.end, end)]
    parent.failures += failures + Number(!!item.isFailed)
  }
  /** @type {Node[]} */
  const unowned = []
  for (const node of nodes.values()) (node.owner?.owned ?? unowned).push(node)
  return { nodes, roots, unowned }
}

/**
 * The nodes that are visible, each with its depth.
 * @param {Node[]} roots
 * @param {(node: Node) => Node[]} shownBelow
 */
export function flatten(roots, shownBelow) {
  const rows = []
  const pending = roots.map((node) => ({ node, depth: 0 })).toReversed()
  for (let row = pending.pop(); row; row = pending.pop()) {
    rows.push(row)
    for (const node of shownBelow(row.node).toReversed()) pending.push({ node, depth: row.depth + 1 })
  }
  return rows
}

/** The time in which any root is active, and how much of it lies before a moment. @param {Node[]} roots */
export function axisOf(roots) {
  /** @type {{ start: number, end: number, before: number }[]} */
  const periods = []
  let total = 0
  for (const { start, end } of roots.filter((node) => node.start <= node.end).toSorted((a, b) => a.start - b.start)) {
    const last = periods.at(-1)
    if (last && start <= last.end) last.end = Math.max(last.end, end)
    else periods.push({ start, end, before: total })
    total = periods.slice(-1).reduce((_, period) => period.before + period.end - period.start, 0)
  }
  /** @param {number} time */
  const at = (time) => {
    const period = periods.findLast(({ start }) => start <= time)
    return period ? period.before + Math.min(time, period.end) - period.start : 0
  }
  return { total, at, hasGaps: periods.length > 1 }
}
