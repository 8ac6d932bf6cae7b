// Lays a version out as lines. Only this file knows how Tiptap and Lexical name their headings, lists and marks. Pure.

import { cut } from "../lib/format.js"
import { isJson, plain } from "../lib/json.js"

/**
 * @typedef {import("./version.js").Node} Node
 * @typedef {import("./version.js").Part} Part
 * @typedef {import("./version.js").Change} Change
 * @typedef {{ text: string, style: string, change: Change }} Span Styles are classes of `document.css`, and never come from the document.
 * @typedef {{ style: string, depth: number }} Block
 * @typedef {Block & { marker: string, spans: Span[], length: number }} Line
 */

export const LINES_MAX = 100_000
/** A longer line continues in another, so that a page of lines has a bounded size. */
const LINE_MAX = { length: 10_000, spans: 500 }
const VALUE_LENGTH_MAX = 2000

/** In the order of their bits in the format of Lexical. */
const MARKS = ["bold", "italic", "strike", "underline", "code", "link"]
/** The names that ProseMirror has for the first two. */
const SYNONYMS = ["strong", "em"]
const BLOCK_STYLES = new Map([
  ["blockquote", "quote"],
  ["quote", "quote"],
  ["codeblock", "source"],
  ["code", "source"],
])

/** @param {Node[]} roots */
export function linesOf(roots) {
  const layout = new Layout()
  for (const root of roots) {
    if (roots.length > 1) layout.addLabel(root.name, { style: "root", depth: 0 })
    layout.addNode(root, 0)
  }
  return layout.lines
}

/** @param {Line[]} lines */
export function textOf(lines) {
  const texts = lines.map(({ depth, marker, spans }) => {
    const indent = "  ".repeat(marker ? depth - 1 : depth)
    return indent + (marker && `${marker} `) + spans.map(({ text }) => text).join("")
  })
  return texts.join("\n")
}

class Layout {
  /** @type {Line[]} */
  lines = []
  /** The line that takes the next span. @type {Line | undefined} */
  #open
  /** The bullet or number of the next line. */
  #marker = ""

  /** @param {string} text @param {Block} block @param {Change} change */
  addLabel(text, block, change = "") {
    this.#open = undefined
    this.#addSpan(cut(text, VALUE_LENGTH_MAX), "key", change, block)
  }

  /** @param {Node} node @param {number} depth */
  addNode(node, depth) {
    this.#open = undefined
    if (isProse(node)) {
      this.#addProse(node, { style: "", depth }, "")
      return
    }

    for (const [key, parts] of node.keys) this.#addEntry(`${key}:`, parts, depth)
    for (const part of node.parts) this.#addEntry("-", [part], depth)
  }

  /** A key of a map, or an element of an array. @param {string} label @param {Part[]} parts @param {number} depth */
  #addEntry(label, parts, depth) {
    const block = { style: "member", depth }
    const [only] = parts.length === 1 ? parts : []
    this.addLabel(label, block, only?.node && only.change)

    for (const { node, value = "", change } of parts) {
      if (node) {
        this.addNode(node, depth + 1)
      } else {
        this.#addSpan(" ", "", "", block)
        this.#addSpan(cut(value, VALUE_LENGTH_MAX), "", change, block)
      }
    }
  }

  /** @param {Node} parent @param {Block} block @param {string} inherited The style of the surrounding link. */
  #addProse(parent, block, inherited) {
    let style = inherited
    let number = Number(attribute(parent, "start") ?? 1)

    for (const { text, value, node, marks, change } of parent.parts) {
      if (!node) {
        const own = MARKS.filter((mark, index) => marks.has(mark) || marks.has(SYNONYMS[index] ?? mark))
        this.#addText(text ?? cut(value ?? "", VALUE_LENGTH_MAX), [style, ...own].join(" "), change, block)
        continue
      }

      const name = nameOf(node)
      if (name === "hardbreak" || name === "linebreak") {
        this.#addText("\n", "", change, block)
      } else if (node.kind === "map" && name) {
        // In Lexical, a map with the format precedes each text.
        const bits = Number(attribute(node, "format")) & 31
        style = [inherited, ...MARKS.filter((_, index) => bits & (1 << index))].join(" ")
      } else if (!isProse(node)) {
        this.addNode(node, block.depth + 1)
        this.#open = undefined
      } else if (!name || name.endsWith("link")) {
        this.#addProse(node, block, name && "link")
      } else {
        if (name.endsWith("item")) this.#marker = markerOf(node, parent, number)
        if (change !== "deleted") number += 1
        this.#addElement(node, name, change, block)
      }
    }
  }

  /** @param {Node} node @param {string} name @param {Change} change @param {Block} outer */
  #addElement(node, name, change, outer) {
    const isAtom = node.parts.length === 0 && !/paragraph|heading|item|quote|code/.test(name)
    if (isAtom) {
      const label = attribute(node, "label") ?? attribute(node, "alt") ?? name
      this.#addSpan(`[${cut(label, VALUE_LENGTH_MAX)}]`, "key", change, outer)
      return
    }

    const block = blockOf(node, name, outer)
    const linesBefore = this.lines.length
    this.#open = undefined
    this.#addProse(node, block, "")

    if (this.lines.length === linesBefore) this.#addSpan(change && "¶", "", change, block)
    this.#open = undefined
  }

  /** @param {string} text @param {string} style @param {Change} change @param {Block} block */
  #addText(text, style, change, block) {
    for (const [index, row] of text.split("\n", LINES_MAX).entries()) {
      if (index > 0) {
        this.#addSpan(change === "inserted" || change === "deleted" ? "↵" : "", "", change, block)
        this.#open = undefined
      }
      for (const [piece] of row.matchAll(/.{1,1000}/gsu)) this.#addSpan(piece, style, change, block)
    }
  }

  /** @param {string} text @param {string} style @param {Change} change @param {Block} block */
  #addSpan(text, style, change, block) {
    let line = this.#open
    if (!line || line.length >= LINE_MAX.length || line.spans.length >= LINE_MAX.spans) {
      if (this.lines.length === LINES_MAX) return
      line = { ...block, marker: block.depth > 0 ? this.#marker : "", spans: [], length: 0 }
      this.lines.push(line)
      this.#open = line
      this.#marker = ""
    }
    if (!text) return

    const last = line.spans.at(-1)
    if (last?.style === style && last.change === change) last.text += text
    else line.spans.push({ text, style, change })
    line.length += text.length
  }
}

/** Whether a node is text or XML. The kind of a root follows from what it has. @param {Node} node */
function isProse({ kind, parts }) {
  if (kind !== "root") return kind !== "array" && kind !== "map" && kind !== "hook"
  return parts.some(({ text, node }) => text || node?.kind === "element" || node?.kind === "xmlText")
}

/** The same for `listItem`, `list_item` and `listitem`. @param {Node} node */
function nameOf(node) {
  const name = node.name || (valueOf(node, "__type") ?? "")
  return name.toLowerCase().replaceAll("_", "")
}

/** Lexical begins its attributes with two underscores. @param {Node} node @param {string} key */
const attribute = (node, key) => valueOf(node, key) ?? valueOf(node, `__${key}`)

/** @param {Node} node @param {string} key */
function valueOf({ keys }, key) {
  const value = keys.get(key)?.at(-1)?.value
  return value && value !== "null" && isJson(value) ? plain(value) : undefined
}

/** @param {Node} node @param {string} name @param {Block} outer @returns {Block} */
function blockOf(node, name, outer) {
  if (name.endsWith("list")) return { ...outer, depth: outer.depth + 1 }
  if (name !== "heading") return { ...outer, style: BLOCK_STYLES.get(name) ?? (outer.style || "paragraph") }

  const level = attribute(node, "level") ?? attribute(node, "tag") ?? ""
  return { ...outer, style: `heading level-${/[1-6]/.exec(level)?.[0] ?? 1}` }
}

/** @param {Node} item @param {Node} list @param {number} number */
function markerOf(item, list, number) {
  const listType = attribute(list, "listType") ?? nameOf(list)
  if (listType === "number" || listType === "orderedlist") return `${Number(attribute(item, "value") ?? number)}.`
  if (listType === "check" || listType === "tasklist") return attribute(item, "checked") === "true" ? "☑" : "☐"
  return "•"
}
