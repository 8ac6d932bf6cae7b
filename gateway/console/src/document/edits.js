// Says in words what the update of a version has done. Pure.

import { oneLine } from "../lib/format.js"
import { visitPieces } from "./pieces.js"

/**
 * @typedef {{ verb: string, object: string }} Phrase
 * @typedef {{ text: string, values: Map<string | undefined, string>, hasBlock: boolean, hasFormat: boolean }} Side
 * @typedef {{ inserted: Side, deleted: Side }} Edit
 */

/** One pass over the document describes so many versions on each side of the wanted one, for the other rows of a list. */
const NEIGHBOURS = 200
const LENGTH_MAX = 120
const VALUES_MAX = 4

export class Edits {
  /** A version never changes, so these stay valid. @type {Map<number, Edit>} */
  #known = new Map()
  #history

  /** @param {import("./history.js").History} history */
  constructor(history) {
    this.#history = history
  }

  /** @param {number} version @returns {Phrase[]} */
  describe(version) {
    if (this.#history.damaged.has(version)) return [{ verb: "damaged", object: "not an update of Yjs" }]

    if (!this.#known.has(version)) this.#collectAround(version)
    const edit = this.#known.get(version)
    const phrases = edit ? phrasesOf(edit) : []
    if (phrases.length > 0) return phrases

    if (this.#history.delayed.has(version)) return [{ verb: "waits", object: "for an edit that it builds on" }]
    return [{ verb: "no change", object: "" }]
  }

  /** @param {number} version */
  #collectAround(version) {
    const first = Math.max(1, version - NEIGHBOURS)
    const last = Math.min(this.#history.latest, version + NEIGHBOURS)
    this.#known.clear()
    for (let near = first; near <= last; near++) this.#known.set(near, { inserted: emptySide(), deleted: emptySide() })

    visitPieces(this.#history, (role, text, insertedAt, deletedAt, key) => {
      addTo(this.#known.get(insertedAt)?.inserted, role, text, key)
      addTo(this.#known.get(deletedAt)?.deleted, role, text, key)
    })
  }
}

/** @returns {Side} */
const emptySide = () => ({ text: "", values: new Map(), hasBlock: false, hasFormat: false })

/** @param {Side | undefined} side @param {import("./pieces.js").Role} role @param {string} text @param {string | undefined} key */
function addTo(side, role, text, key) {
  if (!side) return

  if (role === "text") {
    side.text += text
  } else if (role === "format") {
    side.hasFormat = true
  } else if (role === "block" && key === undefined) {
    side.hasBlock = true
    if (side.text && !side.text.endsWith("\n")) side.text += "\n"
  } else if (side.values.size < VALUES_MAX) {
    const earlier = side.values.get(key)
    side.values.set(key, earlier ? `${earlier}, ${text}` : text)
  }
}

/** @param {Edit} edit */
function phrasesOf({ inserted, deleted }) {
  /** @type {Phrase[]} */
  const phrases = []
  /** @param {string} verb @param {string} object */
  const say = (verb, object) => phrases.push({ verb, object: oneLine(object, LENGTH_MAX) })

  // Editors of rich text delete a text and insert it again when they split a paragraph, or make it a heading.
  if (inserted.text && inserted.text === deleted.text) {
    say("moved", `"${inserted.text}"`)
  } else {
    if (deleted.text) say("deleted", `"${deleted.text}"`)
    if (inserted.text) say("inserted", `"${inserted.text}"`)
  }

  for (const [key, value] of deleted.values) {
    if (key === undefined || !inserted.values.has(key)) say("deleted", key ?? value)
  }
  for (const [key, value] of inserted.values) {
    if (key === undefined) say("inserted", value)
    else say("set", value ? `${key} to ${value}` : key)
  }
  if (phrases.length > 0) return phrases

  if (deleted.hasBlock) say("deleted", "a block")
  if (inserted.hasBlock) say("inserted", "a block")
  if (phrases.length === 0 && (inserted.hasFormat || deleted.hasFormat)) say("formatted", "")
  return phrases
}
