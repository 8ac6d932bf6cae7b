// Draws the lines of a version, one page at a time. The document only ever becomes text nodes, and its links lead nowhere.

import { reveal } from "../conversation/highlight.js"
import { visible } from "../lib/format.js"
import { h, render } from "../ui/dom.js"

/** @typedef {import("./lines.js").Line} Line */

/** The size of a page in characters. An element counts as `ELEMENT_SIZE` of them. */
const PAGE_SIZE = 60_000
const ELEMENT_SIZE = 20
const TAGS = /** @type {const} */ ({ "": "span", inserted: "ins", deleted: "del", formatted: "mark" })

export class Pages {
  element = h("div", { class: "document-text", tabindex: 0, role: "region", "aria-label": "Text of the document" })
  index = 0
  /** @type {Line[][]} */
  #pages = []

  get count() {
    return this.#pages.length
  }

  /** @param {Line[]} lines @param {boolean} mustReveal Whether to turn and scroll to the first change. */
  show(lines, mustReveal) {
    this.#pages = paginate(lines)
    const changed = this.#pages.findIndex((page) => page.some(({ spans }) => spans.some(({ change }) => change)))
    this.index = mustReveal && changed >= 0 ? changed : Math.min(this.index, this.count - 1)

    this.#draw()
    if (mustReveal) reveal(this.element, this.element.querySelector("ins, del, mark"))
  }

  /** @param {number} distance */
  turn(distance) {
    this.index = Math.max(0, Math.min(this.count - 1, this.index + distance))
    this.#draw()
    this.element.scrollTop = 0
  }

  #draw() {
    render(this.element, this.#pages[this.index]?.map(lineElement))
  }
}

/** @param {Line[]} lines */
function paginate(lines) {
  /** @type {Line[][]} */
  const pages = [[]]
  let size = 0
  for (const line of lines) {
    if (size >= PAGE_SIZE) {
      pages.push([])
      size = 0
    }
    pages.at(-1)?.push(line)
    size += line.length + (line.spans.length + 1) * ELEMENT_SIZE
  }
  return pages
}

/** @param {Line} line */
function lineElement({ style, depth, marker, spans }) {
  const indent = depth > 0 && `--depth: ${depth};`
  const attributes = { class: style || undefined, style: indent, "data-marker": marker || undefined, dir: "auto" }
  const children = spans.map(({ text, style, change }) => h(TAGS[change], { class: style.trim() || undefined }, visible(text)))
  return h("div", attributes, children)
}
