// Visits everything that a document ever had, in the order of reading. Searches and descriptions of edits build on it. Pure.

import { sharedIn } from "./store.js"
import { NEVER } from "./update.js"
import { DEPTH_MAX } from "./version.js"

/**
 * @typedef {import("./update.js").Item} Item
 * @typedef {import("./update.js").Shared} Shared
 * @typedef {"text" | "value" | "block" | "format"} Role A block is where a paragraph or another shared type begins.
 * @typedef {(role: Role, text: string, insertedAt: number, deletedAt: number, key?: string) => void} Visitor
 */

/** @param {import("./history.js").History} history @param {Visitor} visit */
export function visitPieces(history, visit) {
  /** @param {Shared} shared @param {boolean} hasAttributes Whether its keys are formats. @param {number} endsAt @param {number} depth */
  function visitShared(shared, hasAttributes, endsAt, depth) {
    for (const [key, first] of shared.lists) {
      const isAttribute = key !== undefined && (hasAttributes || (depth === 0 && key.startsWith("__")))

      for (let item = /** @type {Item | undefined} */ (first); item; item = item.next) {
        const { content, insertedAt } = item
        const deletedAt = Math.min(item.deletedAt, endsAt)
        if (insertedAt >= deletedAt || insertedAt > history.latest) continue

        const child = sharedIn(content)
        if (typeof content === "string") {
          visit("text", content, insertedAt, deletedAt)
        } else if (isAttribute || !(child || Array.isArray(content))) {
          visit("format", "", insertedAt, deletedAt)
        } else if (Array.isArray(content)) {
          visit("value", content.join(", "), insertedAt, deletedAt, key)
        } else if (child && depth < DEPTH_MAX) {
          // Tiptap has a text within each paragraph, and Lexical a map before each text. Neither begins a line.
          const isInline = child.kind === "map" ? child.lists.has("__type") : child.kind === "xmlText" && shared.kind === "element"
          visit(isInline ? "format" : "block", "", insertedAt, deletedAt, key)
          visitShared(child, isInline || child.kind !== "map", deletedAt, depth + 1)
        }
      }
    }
  }

  for (const root of history.roots.values()) {
    visit("block", "", 0, NEVER)
    visitShared(root, false, NEVER, 0)
  }
}
