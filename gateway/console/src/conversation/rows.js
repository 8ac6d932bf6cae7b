// Which nodes of a run are rows of the conversation, and which are lanes of the timeline. Pure.

/**
 * @typedef {import("../run/model.js").Item} Item
 * @typedef {import("../run/tree.js").Node} Node
 */

/** Spans that only structure a run are in the timeline. @param {Node} node */
export const isSpoken = ({ item }) => item.kind !== "span" || !!item.isFailed || !!item.attempt || /agent|tool/.test(item.role ?? "")

/** The messages of a span take no time of their own, and the inspector shows them. @param {Node} node */
export const isLane = ({ item, parent }) => item.kind === "span" || item.kind === "tool" || !parent?.item.exchange

/** @param {import("../run/model.js").Run} run */
export const hasMessages = (run) => run.items.some(({ kind }) => kind === "message")

/** @param {Item} item */
export const isAnswer = ({ kind, title }) => kind === "reasoning" || (kind === "message" && title === "assistant")

/** A span around a call of a model is no second call. @param {Node} node */
function isCall({ item, children }) {
  if (!item.exchange || item.kind !== "span") return false
  return /model|retriever/.test(item.role ?? "") && !children.some((child) => child.item.role === item.role)
}

/** The rows of a conversation. A call of a model stands between its question and its answer. @param {Node[]} nodes */
export function conversationRows(nodes) {
  /** Each call, by the row that it follows. @type {Map<Node, Node>} */
  const calls = new Map()
  const byItem = new Map(nodes.map((node) => [node.item, node]))
  for (const call of nodes.filter(isCall)) {
    const { lastInput } = call.item
    const ownQuestion = call.children.findLast((child) => !isLane(child) && !isAnswer(child.item))
    const question = lastInput?.kind === "tool" ? byItem.get(lastInput) : ownQuestion
    calls.set(question ?? call, call)
  }
  const moved = new Set(calls.values())
  return nodes.flatMap((node) => {
    const own = isSpoken(node) && !moved.has(node) ? [node] : []
    return own.concat(calls.get(node) ?? [])
  })
}
