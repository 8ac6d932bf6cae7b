// Shows the parts of an item: Markdown, the output of programs, values as fields, and images. Whatever is cut can be expanded.

import { cut, number, oneLine, size, visible } from "../lib/format.js"
import { firstMembers, indent, isContainer, isJson, members, plain } from "../lib/json.js"
import { markdown } from "../lib/markdown.js"
import { div, h, span } from "../ui/dom.js"
import { button, note } from "../ui/parts.js"

/**
 * @typedef {import("../ui/dom.js").Child} Child
 * @typedef {object} Look
 * @property {boolean} isRaw
 * @property {boolean} isWhole Nothing is cut.
 * @property {boolean} showsEnd A text that is cut keeps its end.
 * @property {number} [length] Texts are cut here, if not earlier.
 * @property {RegExp | undefined} pattern What must not be cut off.
 * @property {() => void} showWhole
 */

const LENGTHS = { prose: 20_000, output: 3000, field: 500, image: 2 << 20, markdown: 200_000, fields: 100 }
const IMAGE = /^data:image\/(png|jpeg|gif|webp|avif);base64,/
const INLINE_IMAGE = /!\[[^[\]\n]{0,300}\]\((data:image\/\w+;base64,[\w+/=]+)\)/
// oxlint-disable-next-line no-control-regex -- Terminals use it.
const ESCAPE = /\x1b\[([\d;?]{0,40}[A-Za-z])/
const TONES = ["", "bad", "good", "warn", "live", "hue-3", "hue-2"]

/** @param {import("../lib/markdown.js").Node} node @returns {Node | string} */
const build = (node) => (typeof node === "string" ? visible(node) : h(node.tag, node.attributes, node.children.map(build)))

/** @param {string} text In Markdown. */
export const prose = (text) => h("div", { class: "prose", dir: "auto" }, markdown(text).map(build))

/** @param {string} text As it was typed. */
const literal = (text) => h("div", { class: "prose literal", dir: "auto" }, visible(text.replaceAll("\r\n", "\n")))

/**
 * @param {string} text
 * @param {number} length
 * @param {Look} look
 * @param {(text: string) => Child} show
 * @returns {import("../ui/dom.js").Item[]}
 */
function within(text, length, look, show) {
  const wanted = Math.min(length, look.length ?? length)
  const limit = wanted + Math.max(0, look.pattern ? text.search(look.pattern) : 0)
  const endLength = look.showsEnd ? Math.ceil(wanted / 2) : 0
  if (look.isWhole || text.length <= (limit + endLength) * 1.2) return [show(text)].flat()
  const more = button(`Show all ${number(text.length)} characters`, look.showWhole, { class: "button small" })
  const end = look.showsEnd && show(`…${text.slice(-endLength).replace(/^\p{Cs}/u, "")}`)
  return [show(cut(text, limit)), more, end].flat()
}

/** Text with the colours and line ends of a terminal. @param {string} text @param {Look} look */
function output(text, look, length = LENGTHS.output) {
  return within(text, length, look, (shown) => {
    if (look.isRaw) return h("pre", {}, visible(shown))
    let tone = ""
    const pieces = shown.replace(/\r+\n?/g, "\n").split(ESCAPE)
    const tinted = pieces.map((piece, index) => {
      if (index % 2 === 0) return tone ? span(`tinted ${tone}`, visible(piece)) : visible(piece)
      if (piece.endsWith("m")) tone = TONES[Number(/\b[39]([1-6])[;m]/.exec(piece)?.[1])] ?? ""
      return undefined
    })
    return h("pre", {}, tinted)
  })
}

/** Short JSON on one line, a list of short values with a line for each, and other JSON indented. @param {string} json */
function lines(json) {
  const elements = json[0] === "[" && json.length < LENGTHS.prose ? [...members(json)].map(([, element]) => element) : [json]
  return elements.every(({ length }) => length < 100) ? (json.length < 100 ? json : `[${elements.join(",\n ")}]`) : indent(json)
}

/** A JSON object as fields, other JSON indented, and any other text as output. @param {string} given @param {Look} look */
export function value(given, look) {
  const text = given.trim()
  if (look.isRaw || !isContainer(text) || !isJson(text)) return output(given, look)
  const readable = (/** @type {string} */ json) =>
    lines(json).replace(/\\(\\|u(?!00[01])[\da-f]{4})/gi, (escape) => (escape[1] === "u" ? JSON.parse(`"${escape}"`) : escape))
  const all = firstMembers(text, LENGTHS.fields)
  if (text[0] === "[" || all.length === 0 || all.length === LENGTHS.fields) return output(readable(text), look)
  const field = (/** @type {[string, string]} */ [key, json]) => [
    h("dt", {}, oneLine(key, 200)),
    h("dd", {}, output(isContainer(json) ? readable(json) : plain(json), look, Math.max(LENGTHS.field, LENGTHS.output / all.length / 2))),
  ]
  return [h("dl", { class: "fields" }, all.flatMap(field))]
}

/** Only `data:` is shown as an image, so that no other host is contacted. @param {string} url @param {Look} look */
function image(url, look) {
  if (!IMAGE.test(url)) return [note("An image that is not loaded:"), ...output(url, look)]
  if (url.length > LENGTHS.image && !look.isWhole)
    return [button(`Show the image of ${size(url.length * 0.75)}`, look.showWhole, { class: "button small" })]
  return [h("img", { src: url, alt: "An image of the run" })]
}

/**
 * @param {import("../run/model.js").Part[]} parts
 * @param {"markdown" | "literal" | "output"} style
 * @param {Look} look
 */
export function content(parts, style, look) {
  /** @param {string} text */
  const show = (text) => {
    if (look.isRaw || text.length > LENGTHS.markdown) return h("pre", {}, visible(text))
    return style === "literal" ? literal(text) : prose(text)
  }
  const shown = parts.flatMap(({ kind, text }) => {
    if (kind === "image") return image(text, look)
    if (kind === "json" || style === "output") return value(text, look)
    const pieces = look.isRaw ? [text] : text.split(INLINE_IMAGE)
    return pieces.flatMap((piece, index) => (index % 2 ? image(piece, look) : within(piece, LENGTHS.prose, look, show)))
  })
  return div("content", shown)
}
