// One version of a document as a tree, with what its update has changed. It takes one pass over the items. Pure.

import { sharedIn } from "./store.js"

/**
 * @typedef {import("./update.js").Item} Item
 * @typedef {import("./update.js").Shared} Shared
 * @typedef {"" | "inserted" | "deleted" | "formatted"} Change
 * @typedef {Map<string, string>} Marks Their values are JSON.
 *
 * @typedef {object} Part Has a text, a value or a node.
 * @property {string} [text]
 * @property {string} [value] Written like JSON.
 * @property {Node} [node]
 * @property {Marks} marks
 * @property {Change} change
 *
 * @typedef {object} Node
 * @property {Shared["kind"]} kind
 * @property {string} name
 * @property {Part[]} parts
 * @property {Map<string, Part[]>} keys A key has two parts if the update has replaced its value.
 *
 * @typedef {{ version: number, showsChanges: boolean, isDeleted: boolean, depth: number }} Scope
 */

/** Shared types that are nested more deeply are left out. */
export const DEPTH_MAX = 100
/** Further marks on one text are ignored. */
const MARKS_MAX = 32

/**
 * The roots that have content in a version.
 * @param {import("./history.js").History} history @param {number} version
 * @param {boolean} showsChanges Otherwise no part has a change, and deleted ones are missing.
 */
export function rootsAt(history, version, showsChanges) {
  const scope = { version, showsChanges, isDeleted: false, depth: 0 }
  const roots = [...history.roots.values()].map((root) => nodeOf(root, scope))
  return roots.filter(({ parts, keys }) => parts.length + keys.size > 0)
}

/** @param {Shared} shared @param {Scope} scope @returns {Node} */
function nodeOf({ kind, name, lists }, scope) {
  /** @type {Node} */
  const node = { kind, name, parts: [], keys: new Map() }
  for (const [key, first] of lists) {
    const parts = partsOf(first, scope)
    if (key === undefined) node.parts = parts
    else if (parts.length > 0) node.keys.set(key, parts)
  }
  return node
}

/** @param {Item} first @param {Scope} scope */
function partsOf(first, scope) {
  /** @type {Part[]} */
  const parts = []
  /** @type {Marks} */
  let marks = new Map()
  let earlierMarks = marks
  let isFormatted = false

  for (let item = /** @type {Item | undefined} */ (first); item; item = item.next) {
    const { content } = item
    const change = changeOf(item, scope)
    if (change === undefined || content === undefined) continue

    if (typeof content === "string") {
      addText(parts, textOf(item, content, scope.version), marks, change || (isFormatted ? "formatted" : ""))
    } else if (Array.isArray(content)) {
      for (const value of content) parts.push({ value, marks, change })
    } else if ("mark" in content) {
      if (change !== "deleted") marks = withFormat(marks, content)
      if (change !== "inserted") earlierMarks = withFormat(earlierMarks, content)
      isFormatted = !areEqual(marks, earlierMarks)
    }

    const shared = sharedIn(content)
    if (shared && scope.depth < DEPTH_MAX) {
      const node = nodeOf(shared, { ...scope, isDeleted: change === "deleted", depth: scope.depth + 1 })
      parts.push({ node, marks, change })
    }
  }
  return parts
}

/** Nothing if the item is not shown. The deletion of a shared type deletes all that it has. @param {Item} item @param {Scope} scope */
function changeOf({ insertedAt, deletedAt }, { version, showsChanges, isDeleted }) {
  if (insertedAt > version || deletedAt < version) return undefined

  const isNew = insertedAt === version
  if (isDeleted || deletedAt === version) return showsChanges && !isNew ? "deleted" : undefined
  return showsChanges && isNew ? "inserted" : ""
}

/** Yjs replaces both halves of a surrogate pair that an edit has cut. @param {Item} item @param {string} text @param {number} version */
function textOf({ startCutAt, endCutAt }, text, version) {
  if (startCutAt <= version) text = `\ufffd${text.slice(1)}`
  if (endCutAt <= version) text = `${text.slice(0, -1)}\ufffd`
  return text
}

/** @param {Part[]} parts @param {string} text @param {Marks} marks @param {Change} change */
function addText(parts, text, marks, change) {
  const last = parts.at(-1)
  if (last?.text && last.marks === marks && last.change === change) last.text += text
  else parts.push({ text, marks, change })
}

/** @param {Marks} marks @param {import("./update.js").Format} format */
function withFormat(marks, { mark, value }) {
  const changed = new Map(marks)
  changed.delete(mark)
  if (value !== "null" && changed.size < MARKS_MAX) changed.set(mark, value)
  return changed
}

/** @param {Marks} a @param {Marks} b */
const areEqual = (a, b) => a.size === b.size && [...a].every(([mark, value]) => b.get(mark) === value)
