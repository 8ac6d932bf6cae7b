// Shows events and values of any size. Large values are cut, and open on demand.

import { gistOf } from "../conversation/cards.js"
import { count, cut, fromBase64, hexDump, number, oneLine, visible } from "../lib/format.js"
import { firstMembers, isContainer, pointer } from "../lib/json.js"
import { bytesAt } from "../lib/offsets.js"
import { meaningOf } from "../stream/meaning.js"
import { div, h, onSingleClick, span } from "./dom.js"
import { button, icon, shortValue } from "./parts.js"

/**
 * @typedef {import("../api/stream.js").Entry} Entry
 * @typedef {import("../api/stream.js").Filter} Filter
 */

const ROW_FIELDS_MAX = 8
const TEXT_STEP = 32_768
const HEX_STEP = 4096
const MEMBERS_STEP = 100
const STRING_STEP = 400
/** Values open by themselves up to this depth, while the tree has fewer rows. */
const AUTO_OPEN = { depth: 5, rows: 150 }
const INDENT_MAX = 16

/** An event on one line. Values have their key in `data-key`. @param {Entry} entry */
export function entrySummary(entry) {
  const { fields, typeKey, type, hue, isError, items } = meaningOf(entry)
  if (entry.kind === "binary") {
    const digits = [...fromBase64(entry.text, 32)].map((byte) => byte.toString(16).padStart(2, "0")).join(" ")
    return span("summary", span("type hue-0", count(bytesAt(entry.next) - bytesAt(entry.offset), "byte")), span("json", digits))
  }
  if (fields.size === 0)
    return span("summary", entry.kind === "json" ? shortValue(entry.text, 240) : span("json", oneLine(entry.text, 240)))
  const shown = [...fields].filter(([key]) => key !== typeKey).slice(0, ROW_FIELDS_MAX)
  const label = typeKey && h("span", { class: `type ${isError ? "bad" : `hue-${hue}`}`, "data-key": typeKey }, oneLine(type, 40))
  const said = items.slice(0, 3).map((item) => span("pair", item.title !== type && span("key", oneLine(item.title, 40)), gistOf(item)))
  if (said.length > 0) return span("summary", label, said)
  const pairs = shown.map(([key, value]) => span("pair", span("key", oneLine(key, 40)), h("span", { "data-key": key }, shortValue(value))))
  return span("summary", label, pairs)
}

/**
 * The parts of a filter, each a link to the view without it.
 * @param {Filter} filter
 * @param {(filter: Filter) => string} linkOf
 * @param {string} subject What the conditions test.
 */
export function filterChips(filter, linkOf, subject = "event") {
  return /** @type {const} */ (["where", "contains"]).flatMap((kind) =>
    filter[kind].map((text) => {
      const href = linkOf({ ...filter, [kind]: filter[kind].filter((other) => other !== text) })
      return h(
        "a",
        { class: "chip active", href, title: "Remove this filter" },
        span("key", kind === "where" ? subject : "text"),
        h("bdi", {}, oneLine(text, 60)),
        icon("close"),
      )
    }),
  )
}

/** Remembers what the user has opened, so that it stays open from one event to the next. */
export class ValueView {
  /** By path. @type {Map<string, boolean>} */
  #isOpen = new Map()
  /** How much is shown, by path. @type {Map<string, number>} */
  #limits = new Map()

  /** @param {() => void} redraw */
  constructor(redraw) {
    this.redraw = redraw
  }

  /** @param {string} text */
  text(text) {
    const limit = this.#limits.get("text") ?? TEXT_STEP
    return div("", h("pre", { class: "raw" }, visible(cut(text, limit))), this.#more("text", limit, text.length, "characters"))
  }

  /** @param {Uint8Array} bytes */
  hex(bytes) {
    const limit = this.#limits.get("hex") ?? HEX_STEP
    return div("", h("pre", { class: "raw hex" }, hexDump(bytes.subarray(0, limit))), this.#more("hex", limit, bytes.length, "bytes"))
  }

  /**
   * @param {string} json
   * @param {{ title: string, run: (path: string[], value: string) => void }} [action] For a click on a value.
   * @param {string[][]} marked Paths to highlight.
   */
  tree(json, action, marked = []) {
    const marks = new Set(marked.map(pointer))
    /** @type {HTMLElement[]} */
    const rows = []
    /** @type {({ path: string[], text: string } | HTMLElement)[]} */
    const pending = [{ path: [], text: json }]
    for (let next = pending.pop(); next; next = pending.pop()) {
      if (next instanceof HTMLElement) {
        rows.push(next)
        continue
      }
      const { path, text } = next
      const id = pointer(path)
      const hasMembers = isContainer(text) && text.length > 2
      const isOpen = hasMembers && (this.#isOpen.get(id) ?? (path.length <= AUTO_OPEN.depth && rows.length < AUTO_OPEN.rows))
      const limit = this.#limits.get(id) ?? (isContainer(text) ? MEMBERS_STEP : STRING_STEP)
      const row = (/** @type {number} */ depth) => ({
        class: marks.has(id) ? "node marked" : "node",
        style: `--depth: ${Math.min(depth - 1, INDENT_MAX)};`,
      })
      if (isOpen) {
        const found = firstMembers(text, limit + 1)
        if (found.length > limit) pending.push(h("div", row(path.length + 1), this.#moreButton(id, limit, "Show more")))
        for (const [key, value] of found.slice(0, limit).toReversed()) pending.push({ path: [...path, key], text: value })
        if (path.length === 0) continue
      }
      const key = span("key", path.length > 0 && (oneLine(path.at(-1) ?? "", 200) || '""'))
      const toggle = () => {
        this.#isOpen.set(id, !isOpen)
        this.redraw()
      }
      const value = hasMembers ? span("json", isOpen ? (text[0] === "{" ? "{…}" : "[…]") : oneLine(text, 60)) : shortValue(text, limit)
      rows.push(
        h(
          "div",
          row(Math.max(1, path.length)),
          hasMembers ? button([icon(isOpen ? "down" : "forward"), key], toggle, { class: "toggle", "aria-expanded": isOpen }) : key,
          action
            ? h(
                "button",
                { type: "button", class: "value", title: action.title, onclick: onSingleClick(() => action.run(path, text)) },
                value,
              )
            : value,
          !isContainer(text) && this.#more(id, limit, text.length, "characters"),
        ),
      )
    }
    return div("tree", rows)
  }

  /** @param {string} id @param {number} limit @param {number} length @param {string} unit */
  #more(id, limit, length, unit) {
    return length > limit && this.#moreButton(id, limit, `Show more of ${number(length)} ${unit}`)
  }

  /** @param {string} id @param {number} limit @param {string} label */
  #moreButton(id, limit, label) {
    const more = () => {
      this.#limits.set(id, limit * 4)
      this.redraw()
    }
    return button(label, more, { class: "button small" })
  }
}

/**
 * Saves bytes as a file. The type keeps a browser from showing them as a page.
 * @param {BlobPart[]} bytes
 * @param {string} name
 */
export function download(bytes, name) {
  const href = URL.createObjectURL(new Blob(bytes, { type: "application/octet-stream" }))
  h("a", { href, download: name }).click()
  setTimeout(() => URL.revokeObjectURL(href), 60_000)
}
