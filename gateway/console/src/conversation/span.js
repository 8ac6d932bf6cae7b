// One span in the inspector: what it got and gave, as messages, tools and documents, and its other attributes.

import { clock, count, dateTime, lasted, number, oneLine } from "../lib/format.js"
import { plain, stringify } from "../lib/json.js"
import { textOf } from "../run/model.js"
import { div, h, span } from "../ui/dom.js"
import { badge, button, icon, note } from "../ui/parts.js"
import { failureBadge } from "./cards.js"
import { content, value } from "./content.js"
import { decodedWith, mentions } from "./filter.js"
import { isAnswer } from "./rows.js"

/**
 * @typedef {import("../run/model.js").Item} Item
 * @typedef {import("../run/model.js").Exchange} Exchange
 * @typedef {import("./content.js").Look} Look
 */

/** How much of a long text is shown at first. */
const PREVIEW_CHARACTERS = 500
/** A longer attribute is folded. */
const ATTRIBUTE_CHARACTERS = 100
/** How many entries of a long list are shown at first, and how many a click adds. */
const ENTRIES = { history: 8, other: 50, step: 200 }

export const unrecorded = () =>
  div("callout warn", "The messages were not recorded. Turn on the capture of content in your instrumentation.")

export class SpanView {
  /** @type {{ item: Item, exchange: Exchange | undefined } | undefined} */
  #shown
  /** The sections that the user has closed. They stay closed for the next span. @type {Set<string>} */
  #closed = new Set()
  /** The entries that are not cut. @type {Set<string>} */
  #whole = new Set()
  /** How many entries each section shows. @type {Map<string, number>} */
  #limits = new Map()
  #isRaw = false

  /** @param {RegExp | undefined} pattern What must not be hidden. @param {() => void} redraw */
  constructor(pattern, redraw) {
    this.pattern = pattern
    this.redraw = redraw
  }

  /** The key of the span that was built last. */
  get key() {
    return this.#shown?.item.key
  }

  rawButton() {
    const toggle = () => {
      this.#isRaw = !this.#isRaw
      this.redraw()
    }
    return button("Raw", toggle, { class: "button small", "aria-pressed": this.#isRaw })
  }

  /** @param {Item | undefined} item @returns {import("../ui/dom.js").Child} */
  build(item) {
    const exchange = item && this.#exchangeOf(item)
    if (!item || !exchange) return note("There is no span at the playhead.")
    const { input, output, documents, tools, rest } = exchange
    const cause = item.isFailed || item.kind === "span" ? item.parts.filter(({ text }) => text) : []
    const attributes = Object.entries(rest ?? {}).map(([key, given]) => ({ key, text: plain(stringify(given)) }))
    attributes.sort((a, b) => Number(isLong(a.text)) - Number(isLong(b.text)))
    const sections = [
      this.#section(item.isFailed ? "Error" : "Message", cause, (part, look) => content([part], "output", look)),
      this.#history(input),
      this.#section("Output", output, message),
      this.#section("Documents", documents, retrieved),
      this.#section("Tools", tools, definition),
      this.#section("Attributes", attributes, attribute),
    ]
    const links = sections.flatMap((section) => section?.ariaLabel ?? []).map(sectionLink)
    return [heading(item, links.slice(1)), item.lacksContent && unrecorded(), ...sections]
  }

  /** @param {Item} item */
  #exchangeOf(item) {
    if (this.key !== item.key) {
      this.#whole.clear()
      this.#limits.clear()
    }
    if (this.#shown?.item !== item) this.#shown = { item, exchange: item.exchange?.() }
    return this.#shown.exchange
  }

  /** Shows the first message, which has the instructions, and the last turn. @param {Item[]} items */
  #history(items) {
    const { pattern } = this
    const question = items.findLastIndex(({ title }) => title === "user")
    const limit = this.#limits.get("Input") ?? Math.min(ENTRIES.history, items.length - question)
    const lastMatch = pattern ? items.findLastIndex((item) => mentions(item, pattern)) : -1
    const start = Math.min(items.length - limit, lastMatch > 0 ? lastMatch : Infinity)
    const hidden = start > 2 ? start - 1 : 0
    return this.#frame("Input", items.length, () =>
      items.flatMap((item, index) => {
        if (index === 0 || index > hidden) return message(item, this.#look(`Input ${index}`))
        if (index > 1) return []
        return this.#more("Input", items.length - start, `Show earlier messages (${number(hidden)})`)
      }),
    )
  }

  /**
   * @template T
   * @param {string} name @param {T[]} entries @param {(entry: T, look: Look) => HTMLElement} show
   */
  #section(name, entries, show) {
    const limit = this.#limits.get(name) ?? ENTRIES.other
    return this.#frame(name, entries.length, () => {
      const shown = entries.slice(0, limit).map((entry, index) => show(entry, this.#look(`${name} ${index}`)))
      if (entries.length > limit) shown.push(this.#more(name, limit, `Show more (${number(entries.length - limit)})`))
      return shown
    })
  }

  /** @param {string} name @param {number} length @param {() => HTMLElement[]} entries */
  #frame(name, length, entries) {
    if (length === 0) return undefined
    const isOpen = !this.#closed.has(name)
    const toggle = () => {
      if (isOpen) this.#closed.add(name)
      else this.#closed.delete(name)
      this.redraw()
    }
    const label = [icon(isOpen ? "down" : "forward"), name, length > 1 && span("label", number(length))]
    const head = button(label, toggle, { class: "span-section-head", "aria-expanded": isOpen })
    return h("section", { class: "span-section", "aria-label": name }, head, isOpen && entries())
  }

  /** @param {string} name @param {number} shown @param {string} label */
  #more(name, shown, label) {
    const more = () => {
      this.#limits.set(name, shown + ENTRIES.step)
      this.redraw()
    }
    return button(label, more, { class: "button small more" })
  }

  /** @param {string} id @returns {Look} */
  #look(id) {
    const showWhole = () => {
      this.#whole.add(id)
      this.redraw()
    }
    const { pattern } = this
    const isWhole = this.#whole.has(id)
    return { isRaw: this.#isRaw, isWhole, showsEnd: true, length: PREVIEW_CHARACTERS, pattern, showWhole }
  }
}

/** @param {Item} item @param {HTMLElement[]} links */
function heading(item, links) {
  const { title, model, usage, startedAt, endedAt } = item
  const facts = [
    model && h("bdi", {}, oneLine(model, 60)),
    usage && span("", `${count(usage.input, "token")} in, ${number(usage.output)} out`),
    span("", lasted((endedAt ?? 0) - (startedAt ?? 0))),
    h("span", { title: dateTime(startedAt) }, clock(startedAt)),
  ]
  const name = h("h2", {}, h("bdi", {}, oneLine(title, 200)))
  return div("", div("line", name, failureBadge(item), span("grow"), links), div("line meta", facts))
}

/** @param {string} name */
function sectionLink(name) {
  const scroll = () => document.querySelector(`.span-section[aria-label="${name}"]`)?.scrollIntoView()
  return button(name, scroll, { class: "inspect", "aria-label": `Go to ${name}` })
}

/** @param {string} text */
const isLong = (text) => text.length > ATTRIBUTE_CHARACTERS

/** @param {{ key: string, text: string }} attribute @param {Look} look */
function attribute({ key, text }, look) {
  const name = span("key", oneLine(key, 200))
  const preview = h("bdi", {}, oneLine(text, ATTRIBUTE_CHARACTERS))
  if (!isLong(text)) return div("attribute", name, preview)
  const open = !!look.pattern && decodedWith(text, look.pattern) !== undefined
  name.prepend(icon("forward"))
  return h("details", { open }, h("summary", { class: "attribute" }, name, preview), div("content", value(text, look)))
}

/** Without HTTPS, browsers have no clipboard. @param {string} text */
function copyButton(text) {
  if (!text || !navigator.clipboard) return undefined
  /** @param {{ currentTarget: HTMLElement }} event */
  const onclick = async ({ currentTarget }) => {
    currentTarget.textContent = await navigator.clipboard.writeText(text).then(
      () => "Copied",
      () => "Not permitted",
    )
  }
  return h("button", { type: "button", class: "button small quiet copy", onclick }, "Copy")
}

/** @param {Item} item @param {Look} look */
function message(item, look) {
  if (item.kind === "tool") return call(item, look)
  const label = item.kind === "reasoning" ? item.kind : oneLine(item.title, 80)
  const head = div("entry-head", h("bdi", {}, label), copyButton(textOf(item)))
  if (isAnswer(item)) return div("entry", head, content(item.parts, "markdown", look))
  const style = item.kind === "message" ? "literal" : "output"
  return div(item.title === "user" ? "entry user" : "entry", head, content(item.parts, style, look))
}

/** @param {Item} item @param {Look} look */
function call({ title, id, input, parts, hasResult, isFailed }, look) {
  const label = input === undefined ? "result of" : "call of"
  const name = h("code", {}, oneLine(title, 80))
  return div(
    "entry",
    div("entry-head", label, name, isFailed && badge("bad", "failed"), span("gist", oneLine(id ?? "", 60))),
    input && div("content", value(input, look)),
    hasResult && div("entry-result", span("label", "Result"), content(parts, "output", look)),
  )
}

/** @param {Exchange["documents"][number]} document @param {Look} look */
function retrieved({ text, source, score }, look) {
  const rating = score !== undefined && badge("plain", `score ${Number(score.toPrecision(4))}`)
  const head = div("entry-head", h("bdi", {}, oneLine(source, 200) || "document"), rating, copyButton(text))
  return div("entry", head, content([{ kind: "text", text }], "literal", look))
}

/** @param {Exchange["tools"][number]} tool @param {Look} look */
function definition({ name, description, parameters }, look) {
  const open = !!look.pattern && parameters.search(look.pattern) >= 0
  const schema = div("content", value(parameters, look))
  return div(
    "entry",
    div("entry-head", h("code", {}, oneLine(name, 80))),
    description && content([{ kind: "text", text: description }], "literal", look),
    parameters && h("details", { open }, h("summary", { class: "label" }, "Parameters"), schema),
  )
}
