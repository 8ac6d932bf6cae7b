// Shows how two values differ. Of a long text it shows every changed line, and marks the changed words. It says what it leaves out.

import { difference } from "../lib/diff.js"
import { editsOf } from "../lib/edits.js"
import { count, number, oneLine, visible } from "../lib/format.js"
import { pointer, stringOf } from "../lib/json.js"
import { div, h, span } from "./dom.js"
import { note } from "./parts.js"

/**
 * @typedef {import("../lib/edits.js").Range} Range
 * @typedef {{ steps: number, characters: number }} Budget What one list may still compare and show.
 */

/** Values up to this length are shown whole, as JSON. */
const SHORT_LENGTH_MAX = 120
const BUDGET = { steps: 8_000_000, characters: 400_000 }
/** What the elements of one changed passage count in that budget, beside its text. */
const PASSAGE_CHARACTERS = 200
/** Of a longer stretch of text, so many characters are shown at each end. */
const KEPT = { equal: 60, changed: 2000 }
/** A longer passage is not divided into words. */
const WORDS_LENGTH_MAX = 1 << 20
const WORD = /[\p{L}\p{N}]{1,32}|[^]/gu

/** @param {string | undefined} before JSON. @param {string | undefined} after @param {string} whenEqual */
export function changeList(before, after, whenEqual) {
  const { changes, hasMore } = difference(before, after)
  if (changes.length === 0) return note(whenEqual)

  const budget = { ...BUDGET }
  const items = changes.map((change) => {
    const path = span("path", oneLine(pointer(change.path), 200) || "the whole value")
    return h("li", {}, path, valueChange(change.before, change.after, budget))
  })
  return div("", h("ul", { class: "changes" }, items), hasMore && note(`Only the first ${changes.length} differences are shown.`))
}

/** @param {string | undefined} before @param {string | undefined} after @param {Budget} budget */
function valueChange(before, after, budget) {
  if (before === undefined || after === undefined || Math.max(before.length, after.length) <= SHORT_LENGTH_MAX) {
    const kept = budget.characters > 0 ? KEPT.changed : SHORT_LENGTH_MAX
    const removed = before !== undefined && h("del", {}, shortened(before, kept, budget))
    const added = after !== undefined && h("ins", {}, shortened(after, kept, budget))
    return [removed, added]
  }

  const beforeText = stringOf(before)
  const afterText = stringOf(after)
  // Two strings can differ only in their escapes.
  if (beforeText === undefined || afterText === undefined || beforeText === afterText) return textChange(before, after, budget)
  return textChange(beforeText, afterText, budget)
}

/** @param {string} before @param {string} after @param {Budget} budget */
function textChange(before, after, budget) {
  const beforeLines = before.split("\n")
  const afterLines = after.split("\n")
  const hasLines = beforeLines.length > 1 || afterLines.length > 1
  const edits = editsOf(beforeLines, afterLines, budget)

  const shown = []
  for (const [index, edit] of edits.entries()) {
    if (budget.characters <= 0 && index > 0) {
      shown.push(span("place", `Not shown: ${count(edits.length - index, "further change")} of this text.`))
      break
    }

    const removed = beforeLines.slice(edit.before.start, edit.before.end)
    const added = afterLines.slice(edit.after.start, edit.after.end)
    const [removedWords, addedWords] = markWords(removed.join("\n"), added.join("\n"), budget)
    budget.characters -= PASSAGE_CHARACTERS

    if (hasLines) shown.push(span("place", `line ${number(edit.before.start + 1)}`))
    if (removed.length > 0) shown.push(h("del", {}, removedWords))
    if (added.length > 0) shown.push(h("ins", {}, addedWords))
  }
  return shown
}

/** Both passages, with marks on the words in which they differ. @param {string} before @param {string} after @param {Budget} budget */
function markWords(before, after, budget) {
  const isDivided = before.length + after.length <= WORDS_LENGTH_MAX
  const beforeWords = isDivided ? (before.match(WORD) ?? []) : pieces(before)
  const afterWords = isDivided ? (after.match(WORD) ?? []) : pieces(after)
  const edits = editsOf(beforeWords, afterWords, budget)

  const removed = edits.map((edit) => edit.before)
  const added = edits.map((edit) => edit.after)
  return [marked(beforeWords, removed, budget), marked(afterWords, added, budget)]
}

/** Coarser than words, for a huge passage. A piece ends with a space or a comma, or after 256 characters. @param {string} text */
const pieces = (text) => text.match(/[^]{64}[^ ,]{0,192}|[^]+/gu) ?? []

/** @param {string[]} words @param {Range[]} ranges The changed ones. @param {Budget} budget */
function marked(words, ranges, budget) {
  /** @param {number} start @param {number} end @param {number} kept */
  const stretch = (start, end, kept) => shortened(words.slice(start, end).join(""), kept, budget)

  const nodes = []
  let position = 0
  for (const [index, { start, end }] of ranges.entries()) {
    if (budget.characters <= 0 && index > 0) {
      return [...nodes, span("place", `Not shown: ${count(ranges.length - index, "further change")} of this passage.`)]
    }

    nodes.push(...stretch(position, start, KEPT.equal))
    if (start < end) nodes.push(h("mark", {}, stretch(start, end, budget.characters > 0 ? KEPT.changed : SHORT_LENGTH_MAX)))
    position = end
  }
  return [...nodes, ...stretch(position, words.length, KEPT.equal)]
}

/** The ends of a text, and how much lies between them. @param {string} text @param {number} kept @param {Budget} budget */
function shortened(text, kept, budget) {
  const omitted = text.length - 2 * kept
  budget.characters -= Math.min(text.length, 2 * kept)
  if (omitted < KEPT.equal) return [visible(text)]

  const head = visible(text.slice(0, kept).toWellFormed())
  const tail = visible(text.slice(-kept).toWellFormed())
  return [head, span("muted", ` … ${count(omitted, "character")} … `), tail]
}
