// The difference of two documents, for Compare. Two documents with the same text have different events.

import { isJson, objectOf } from "../lib/json.js"
import { sleep } from "../lib/tasks.js"
import { changeList } from "../ui/changes.js"
import { div, h } from "../ui/dom.js"
import { DocumentReader } from "./reader.js"
import { textAt } from "./state.js"
import { rootsAt } from "./version.js"
import { isDocument } from "./view.js"

/**
 * @typedef {import("../stream/divergence.js").Side} Side
 * @typedef {import("../api/stream.js").Entry} Entry
 */

/** Nothing unless both streams are documents. @param {Side} a @param {Side} b @param {Entry[][]} samples @param {AbortSignal} signal */
export async function differenceOf(a, b, [leftSample = [], rightSample = []], signal) {
  const left = await documentOf(a, leftSample, signal)
  const right = left && (await documentOf(b, rightSample, signal))
  if (!left || !right) return undefined

  // The text lacks attributes and long values, so equal texts need a second look.
  const asJson = (/** @type {string} */ text) => JSON.stringify({ text })
  const [before, after] = left.text === right.text ? [left.structure(), right.structure()] : [asJson(left.text), asJson(right.text)]

  const changes = changeList(before, after, "The documents have the same text.")
  return div("card", div("card-head", h("h2", {}, "Difference of the texts")), div("card-body", changes))
}

/** The text of a side up to its end, and its structure as JSON. @param {Side} side @param {Entry[]} sample @param {AbortSignal} signal */
async function documentOf({ stream, info, end }, sample, signal) {
  if (!(await isDocument(stream, sample, signal))) return undefined

  const reader = new DocumentReader(stream, () => undefined, signal)
  reader.update(info)
  while (reader.isBusy) await sleep(20, signal)

  if (reader.error) throw reader.error
  if (reader.lacksBeginning || end < reader.start) throw new Error(`${stream.name} was trimmed, and no snapshot has its text at this position`)
  if (reader.end < end) throw new Error(`${stream.name} is too large to be compared here: use \`ursula stream diff\``)

  const { history } = reader
  const version = reader.versionAt(end)
  const structure = () => objectOf(rootsAt(history, version, false).map((root) => [root.name, jsonOf({ ...root, name: "" })]))

  return { text: textAt(history, version), structure }
}

/** Everything but the marks. @param {import("./version.js").Node} node @returns {string} */
function jsonOf({ name, keys, parts }) {
  const members = objectOf([...keys].map(([key, values]) => [key, contentOf(values)]))
  if (!name && parts.length === 0) return members
  if (!name && keys.size === 0) return contentOf(parts)

  return objectOf([
    ["name", JSON.stringify(name)],
    ["attributes", members],
    ["content", contentOf(parts)],
  ])
}

/** @param {import("./version.js").Part[]} parts */
function contentOf(parts) {
  /** @type {import("./version.js").Part[]} */
  const joined = []
  for (const part of parts) {
    const last = joined.at(-1)
    if (last?.text && part.text) last.text += part.text
    else joined.push({ ...part })
  }

  const items = joined.map(({ node, text, value }) => {
    if (node) return jsonOf(node)
    return value !== undefined && isJson(value) ? value : JSON.stringify(text ?? value)
  })
  return items.length === 1 ? String(items) : `[${items}]`
}
