// Finds each place where a document ever had a text, with the versions that completed and ended it. Pure.
//
// All letters that were ever typed form one string. A word need not be a substring of it, because a corrected typo stays between its
// letters. So the search replays the history: it turns letters on and off, and looks for the word only around each change.

import { visitPieces } from "./pieces.js"
import { NEVER } from "./update.js"

/**
 * @typedef {{ start: number, end: number, insertedAt: number, deletedAt: number }} Piece A part of the string of all letters.
 *
 * @typedef {object} Occurrence
 * @property {number} writtenAt The first version that has the whole text.
 * @property {number} endedAt The first later version that does not, or `NEVER`.
 * @property {number[]} positions Of its letters, in the last version that has it.
 *
 * @typedef {object} Match
 * @property {number} writtenAt
 * @property {number} endedAt
 * @property {boolean} isDeleted Whether it ended by a deletion, and not by an insertion between its letters.
 * @property {number} goneAt The version that deleted the last of its letters, or `NEVER`.
 * @property {[string, string, string]} excerpt The text before it, itself, and the text after it.
 */

export const QUERY_LENGTH_MAX = 100
/** The search stops early when it has found so many occurrences, or has taken so many steps from a letter to another. */
const OCCURRENCES_MAX = 20_000
const STEPS_MAX = 100_000_000
const MATCHES_MAX = 50
const CONTEXT_LENGTH = 30
/** Letters are counted in groups of this size, so that a step can pass over many hidden ones at once. */
const GROUP = 128

/**
 * Ignores case. The matches that ended last come first, and then those that the document still has.
 * A search that is not complete has stopped at the version `searched`.
 * @param {import("./history.js").History} history @param {string} query Not empty.
 */
export function search(history, query) {
  const { letters, pieces } = flatten(history)
  const { occurrences, searched, isComplete } = replay(new Letters(lowerCase(letters)), pieces, lowerCase(query), history.latest)

  const rank = (/** @type {Occurrence} */ { endedAt }) => (endedAt === NEVER ? 0 : endedAt)
  occurrences.sort((a, b) => rank(b) - rank(a))

  const matches = occurrences.slice(0, MATCHES_MAX).map((occurrence) => matchOf(occurrence, letters, pieces, searched))
  return { matches, total: occurrences.length, searched, isComplete }
}

/** Keeps the length of the text, and so its positions. @param {string} text */
const lowerCase = (text) => text.replace(/\p{Lu}/gu, (letter) => letter.toLowerCase().slice(0, letter.length))

/** @param {import("./history.js").History} history */
function flatten(history) {
  let letters = ""
  /** @type {Piece[]} */
  const pieces = []

  visitPieces(history, (role, text, insertedAt, deletedAt) => {
    if (role === "format") return
    const start = letters.length
    letters += role === "text" ? text : `\n${text}`
    pieces.push({ start, end: letters.length, insertedAt, deletedAt: deletedAt > history.latest ? NEVER : deletedAt })
  })
  return { letters, pieces }
}

/** @param {Letters} letters @param {Piece[]} pieces @param {string} query @param {number} latest */
function replay(letters, pieces, query, latest) {
  /** The pieces that each version inserts or deletes. @type {Piece[][]} */
  const changes = Array.from({ length: latest + 1 }, () => [])
  for (const piece of pieces) {
    changes[piece.insertedAt]?.push(piece)
    changes[piece.deletedAt]?.push(piece)
  }

  /** @type {Occurrence[]} */
  const occurrences = []
  /** By the position of their first letter. @type {Map<number, Occurrence>} */
  const present = new Map()

  for (const [version, changed] of changes.entries()) {
    for (const piece of changed) letters.show(piece, piece.insertedAt === version)

    const { ended, begun } = compare(letters, changed, query, present)
    if (letters.steps > STEPS_MAX) return { occurrences, searched: version - 1, isComplete: false }
    for (const occurrence of ended) occurrence.endedAt = version

    for (const [start, positions] of begun) {
      // A text that one update deletes and inserts again has only moved.
      const moved = ended.shift()
      const occurrence = moved ?? { writtenAt: version, endedAt: NEVER, positions }
      if (moved) Object.assign(moved, { endedAt: NEVER, positions })
      else occurrences.push(occurrence)
      present.set(start, occurrence)
    }
    if (occurrences.length >= OCCURRENCES_MAX) return { occurrences, searched: version, isComplete: false }
  }
  return { occurrences, searched: latest, isComplete: true }
}

/**
 * Finds the occurrences that some changes have begun, and removes from `present` those that they have ended.
 * @param {Letters} letters @param {Piece[]} changed @param {string} query @param {Map<number, Occurrence>} present
 */
function compare(letters, changed, query, present) {
  /** @type {Occurrence[]} */
  const ended = []
  /** @type {Map<number, number[]>} */
  const begun = new Map()

  /** @param {number} start */
  const check = (start) => {
    if (letters.text[start] !== query[0] || letters.steps > STEPS_MAX) return
    const positions = letters.match(start, query)
    const known = present.get(start)

    if (known && positions) {
      known.positions = positions
    } else if (known) {
      ended.push(known)
      present.delete(start)
    } else if (positions && begun.size < OCCURRENCES_MAX) {
      begun.set(start, positions)
    }
  }

  for (const { start, end } of changed) {
    let before = start
    for (let left = query.length - 1; left > 0 && before >= 0; left--) {
      if (letters.steps > STEPS_MAX) break
      before = letters.neighbour(before, -1)
      check(before)
    }
    for (let position = start; position < end; position++) check(position)
  }
  return { ended, begun }
}

/** All letters, of which a version shows some. */
class Letters {
  steps = 0
  #isShown
  #shownInGroup
  /** No letter from here on has been shown, as when a person types at the end. */
  #end = 0

  /** @param {string} text */
  constructor(text) {
    this.text = text
    this.#isShown = new Uint8Array(text.length)
    this.#shownInGroup = new Uint8Array(Math.ceil(text.length / GROUP))
  }

  /** @param {Piece} piece @param {boolean} isShown The opposite of what it is. */
  show({ start, end }, isShown) {
    this.#end = Math.max(this.#end, end)
    this.#isShown.fill(Number(isShown), start, end)
    for (let position = start; position < end; position++) {
      const group = Math.floor(position / GROUP)
      this.#shownInGroup[group] = (this.#shownInGroup[group] ?? 0) + (isShown ? 1 : -1)
    }
  }

  /** The next shown position in a direction, or -1. @param {number} position @param {1 | -1} direction */
  neighbour(position, direction) {
    for (let at = position + direction; at >= 0 && at < this.#end; at += direction) {
      this.steps += 1
      if (this.#isShown[at]) return at

      const group = Math.floor(at / GROUP)
      if (this.#shownInGroup[group] === 0) at = group * GROUP + (direction > 0 ? GROUP - 1 : 0)
    }
    return -1
  }

  /** The positions of a query if the shown letters have it at a start. @param {number} start @param {string} query */
  match(start, query) {
    const positions = []
    for (let at = start; this.#isShown[at] && this.text[at] === query[positions.length]; at = this.neighbour(at, 1)) {
      positions.push(at)
      if (positions.length === query.length) return positions
    }
    return undefined
  }
}

/** @param {Occurrence} occurrence @param {string} letters @param {Piece[]} pieces @param {number} latest @returns {Match} */
function matchOf({ writtenAt, endedAt, positions }, letters, pieces, latest) {
  const version = Math.min(latest, endedAt - 1)
  const first = positions[0] ?? 0
  const last = positions.at(-1) ?? 0

  let before = ""
  let after = ""
  const deletions = []
  const firstIndex = pieces.findIndex(({ end }) => end > first)
  const isShown = (/** @type {Piece} */ piece) => piece.insertedAt <= version && version < piece.deletedAt

  for (let index = firstIndex; index >= 0 && before.length <= CONTEXT_LENGTH; index--) {
    const piece = pieces[index]
    if (piece && isShown(piece)) before = letters.slice(piece.start, Math.min(piece.end, first)) + before
  }
  for (let index = firstIndex; index < pieces.length && after.length <= CONTEXT_LENGTH; index++) {
    const piece = pieces[index]
    if (!piece || !isShown(piece)) continue
    if (piece.start <= last) deletions.push(piece.deletedAt)
    after += letters.slice(Math.max(piece.start, last + 1), piece.end)
  }

  const own = positions.map((position) => letters[position]).join("")
  return {
    writtenAt,
    endedAt,
    isDeleted: deletions.includes(endedAt),
    goneAt: Math.max(...deletions),
    excerpt: [lastWords(before), own, firstWords(after)],
  }
}

/** The end of the last line. @param {string} text */
function lastWords(text) {
  const line = text.slice(text.lastIndexOf("\n") + 1)
  if (line.length <= CONTEXT_LENGTH) return line
  return `…${line.slice(-CONTEXT_LENGTH).replace(/^\S* /, "")}`
}

/** The beginning of the first line. @param {string} text */
function firstWords(text) {
  const [line = ""] = text.split("\n", 1)
  if (line.length <= CONTEXT_LENGTH) return line
  return `${line.slice(0, CONTEXT_LENGTH).replace(/ \S*$/, "")}…`
}
