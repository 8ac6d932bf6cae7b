// Small elements that several screens share.

import { oneLine, visible, withShortIds } from "../lib/format.js"
import { firstMembers, kindOf, plain } from "../lib/json.js"
import { div, h, span, svg } from "./dom.js"

/**
 * @typedef {import("./dom.js").Child} Child
 * @typedef {import("./dom.js").Attributes} Attributes
 */

const ICONS = {
  back: "M10 3 5 8l5 5",
  forward: "m6 3 5 5-5 5",
  down: "m3 6 5 5 5-5",
  first: "M12 3 7 8l5 5M4 3v10",
  last: "m4 3 5 5-5 5M12 3v10",
  play: "M5 3v10l8-5z",
  pause: "M5.5 3v10M10.5 3v10",
  fork: "M4 2v12M4 10c0-3 8-1 8-5V2",
  compare: "M2 3h5v10H2zM9 3h5v10H9z",
  search: "M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9M10.5 10.5 14 14",
  folder: "M2 4h4l1.5 1.5H14V13H2z",
  terminal: "m3 4 4 4-4 4M9 12h4",
  theme: "M13.5 9.5A5.8 5.8 0 0 1 6.5 2.5a5.8 5.8 0 1 0 7 7",
  key: "M5 7.5a3 3 0 1 0 0 6 3 3 0 0 0 0-6M7.2 8.3 13 2.5M11 4.5l2 2",
  keyboard: "M1.5 4h13v8h-13zM5 9.5h6M4.5 6.7h.1M8 6.7h.1M11.4 6.7h.1",
  close: "m4 4 8 8M12 4l-8 8",
  trash: "M3 4.5h10M6.5 4.5v-2h3v2M4.5 4.5l.5 9h6l.5-9",
  alert: "M8 2 1.5 13.5h13zM8 6.5v3M8 11.5v.1",
  upload: "M8 10.5v-8M5 5.5l3-3 3 3M2.5 10.5v3h11v-3",
  download: "M8 2.5v8M5 7.5l3 3 3-3M2.5 10.5v3h11v-3",
  panel: "M2 3h12v10H2zM10 3v10",
  clock: "M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2M8 5v3l2 1.5",
  check: "m3 8.5 3.5 3.5L13 4.5",
}

/** @typedef {keyof typeof ICONS} Icon */

/** @param {Icon} name */
export const icon = (name) => svg("svg", { class: "icon", viewBox: "0 0 16 16", "aria-hidden": true }, svg("path", { d: ICONS[name] }))

/** @param {Child} label @param {() => unknown} onclick @param {Attributes} more */
export const button = (label, onclick, more = {}) =>
  h("button", { type: "button", class: "button", onclick: () => onclick(), ...more }, label)

/** @param {Icon} name @param {string} label @param {() => unknown} onclick @param {Attributes} more */
export const iconButton = (name, label, onclick, more = {}) =>
  button(icon(name), onclick, { class: "button quiet square", "aria-label": label, title: label, ...more })

/** @param {Child} label @param {Attributes} more */
export const submitButton = (label, more = {}) => h("button", { type: "submit", class: "button primary", ...more }, label)

/** @param {Attributes} attributes */
export const input = (attributes) => h("input", { type: "text", autocomplete: "off", spellcheck: "false", ...attributes })

/** @param {string} label @param {Child[]} controls */
export const field = (label, ...controls) => h("label", { class: "field" }, span("label", label), ...controls)

/** @param {string} label @param {Attributes} attributes */
export const searchBox = (label, attributes) =>
  div("search", icon("search"), input({ "aria-label": label, placeholder: label, ...attributes }))

/** @param {"good" | "bad" | "warn" | "live" | "plain"} tone @param {Child[]} children */
export const badge = (tone, ...children) => span(`badge ${tone}`, ...children)

/** A figure in a card of the class `traffic`. @param {string} label @param {string} [value] */
export const largeFigure = (label, value = "…") => div("", span("label", label), h("strong", { class: "figure" }, value))

/** A name or another short text of a user. @param {string} text */
export const userText = (text) => h("bdi", {}, visible(text))

/**
 * One of several views.
 * @template {string} T
 * @param {string} label
 * @param {Record<T, string>} choices
 * @param {T} chosen
 * @param {(choice: T) => void} choose
 */
export function switcher(label, choices, chosen, choose, style = "segments") {
  const names = /** @type {T[]} */ (Object.keys(choices))
  const buttons = names.map((name) => button(choices[name], () => choose(name), { class: undefined, "aria-pressed": name === chosen }))
  return h("div", { class: style, role: "group", "aria-label": label }, buttons)
}

/** @param {string} title @param {Child[]} children */
export const emptyState = (title, ...children) => div("empty", h("h2", {}, title), ...children)

/** @param {Child[]} children */
export const note = (...children) => h("p", { class: "note" }, ...children)

export const loading = (text = "Loading…") => h("div", { class: "loading", role: "status" }, span("spinner"), text)

/** A sentence for an error, or for a text. @param {unknown} problem */
export function messageOf(problem) {
  const text = visible(problem instanceof Error ? problem.message : String(problem))
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}${/[.…?]$/.test(text) ? "" : "."}`
}

/** @param {unknown} problem @param {Child[]} children */
export const failure = (problem, ...children) =>
  h("div", { class: "callout bad", role: "alert" }, icon("alert"), span("grow", messageOf(problem)), ...children)

/**
 * Code with a button that copies it. Without HTTPS, browsers have no clipboard, so the button selects the code.
 * @param {string} text
 */
export function codeBlock(text) {
  /** @param {{ currentTarget: HTMLElement }} event */
  const onclick = async ({ currentTarget }) => {
    try {
      await navigator.clipboard.writeText(text)
      currentTarget.textContent = "Copied"
    } catch {
      if (currentTarget.previousSibling) getSelection()?.selectAllChildren(currentTarget.previousSibling)
      currentTarget.textContent = "Selected"
    }
  }
  return div("code", h("pre", {}, text), h("button", { type: "button", class: "button small", onclick }, "Copy"))
}

/**
 * @param {string} label
 * @param {string[]} columns
 * @param {Child[][]} rows The first cell of a row is its header.
 */
export function table(label, columns, rows) {
  const head = h(
    "tr",
    {},
    columns.map((column) => h("th", { scope: "col" }, column)),
  )
  const body = rows.map(([first, ...cells]) =>
    h(
      "tr",
      {},
      h("th", { scope: "row" }, first),
      cells.map((cell) => h("td", {}, cell)),
    ),
  )
  return h(
    "div",
    { class: "card scrolls", tabindex: 0, role: "region", "aria-label": label },
    h("table", {}, h("thead", {}, head), h("tbody", {}, body)),
  )
}

/**
 * The beginning of a JSON value, coloured by its kind.
 * @param {string} text
 * @param {number} length
 */
export const shortValue = (text, length = 120) => span(`json ${kindOf(text)}`, oneLine(text, length))

/** What our modules keep for themselves. @param {string} key */
export const isInternal = (key) => /^(summary_(python|typescript)|long_id)$/.test(key)

/** Whether the attribute `status` says that nothing more will come. @param {string | undefined} status */
export const hasEnded = (status) => /^"(done|failed|stopped)"$/.test(status ?? "")

/** @param {string | undefined} status The attribute. */
export function statusBadge(status = "") {
  const tone = /fail|error/i.test(status)
    ? "bad"
    : /done|ok|succe|\bcomplete|finished/i.test(status)
      ? "good"
      : status === '"running"'
        ? "live"
        : "plain"
  return status && badge(tone, oneLine(plain(status), 24))
}

/** @param {string} key @param {string} value As JSON. @param {string} href */
export function attributeChip(key, value, href) {
  const title = `Show streams with ${oneLine(`${key}=${plain(value)}`, 300)}`
  const text = oneLine(withShortIds(plain(value)), 32)
  return h("a", { class: "chip", href, title }, span("key", oneLine(key, 24)), h("bdi", {}, text))
}

/** Chips that a click shows. @param {HTMLElement[]} chips */
export function foldedChips(chips) {
  if (chips.length === 0) return undefined
  const summary = h("summary", { class: "chip", title: "More attributes" }, `+${chips.length}`)
  return h("details", {}, summary, div("chips", chips))
}

/**
 * The attributes of a stream that have no other place. A click shows those beyond the first.
 * @param {string} attributes @param {(key: string, value: string) => string} linkOf @param {number} max
 */
export function attributeChips(attributes, linkOf, max, elsewhere = ["tokens", "duration_ms"]) {
  const all = firstMembers(attributes, 1000).filter(
    ([key]) => !isInternal(key) && !["title", "status", "error", ...elsewhere].includes(key),
  )
  const chips = all.map(([key, value]) => attributeChip(key, value, linkOf(key, value)))
  return div("chips", chips.slice(0, max), foldedChips(chips.slice(max)))
}

/**
 * Opens a modal dialog, which ends with its screen. Its signal is aborted when it closes.
 * @param {string} title
 * @param {AbortSignal} parent
 */
export function openDialog(title, parent) {
  const closed = new AbortController()
  const body = div("dialog-body")
  /** @returns {void} */
  const close = () => dialog.close()
  const dialog = h("dialog", { "aria-label": title }, div("dialog-head", h("h2", {}, title), iconButton("close", "Close", close)), body)
  dialog.addEventListener("close", () => {
    closed.abort()
    dialog.remove()
  })
  parent.addEventListener("abort", close, { signal: closed.signal })
  document.body.append(dialog)
  /** @param {Child[]} children */
  const show = (...children) => {
    body.replaceChildren(div("stack", ...children))
    if (!dialog.open) dialog.showModal()
    const first = body.querySelector("input, .primary")
    if (first instanceof HTMLElement) first.focus()
  }
  return { show, close, signal: closed.signal }
}
