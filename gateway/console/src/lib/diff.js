// Differences between two JSON values, and between two lists.

import { fields, isContainer } from "./json.js"

/** @typedef {{ path: string[], before: string | undefined, after: string | undefined }} Change */

const CHANGES_MAX = 200
/** Characters that one comparison divides into members. Beyond them, whole values are reported. */
const WORK_MAX = 16 << 20

/**
 * The values that differ, in the order of the documents.
 * @param {string | undefined} before
 * @param {string | undefined} after
 * @returns {{ changes: Change[], hasMore: boolean }}
 */
export function difference(before, after) {
  /** @type {Change[]} */
  const changes = []
  /** @type {Change[]} */
  const pending = before === after ? [] : [{ path: [], before, after }]
  let work = 0
  for (let next = pending.pop(); next; next = pending.pop()) {
    if (changes.length === CHANGES_MAX) return { changes, hasMore: true }
    const { path, before = "", after = "" } = next
    work += before.length + after.length
    if (!isContainer(before) || before[0] !== after[0] || work > WORK_MAX) {
      changes.push(next)
      continue
    }
    const [old, now] = [fields(before), fields(after)]
    const keys = [...new Set([...old.keys(), ...now.keys()])].filter((key) => old.get(key) !== now.get(key))
    for (const key of keys.toReversed()) pending.push({ path: [...path, key], before: old.get(key), after: now.get(key) })
  }
  return { changes, hasMore: false }
}

/**
 * Pairs of indexes that put the longest common subsequence side by side. Items between equal ones are paired in their order.
 * @param {string[]} left
 * @param {string[]} right
 * @returns {[number | undefined, number | undefined][]}
 */
export function align(left, right) {
  const ids = new Map([...left, ...right].map((text, index) => [text, index]))
  const [a, b] = [left.map((text) => ids.get(text)), right.map((text) => ids.get(text))]
  const width = b.length + 1
  const table = new Uint16Array((a.length + 1) * width)
  /** @param {number} i @param {number} j */
  const common = (i, j) => table[i * width + j] ?? 0
  for (let i = a.length - 1; i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) {
      table[i * width + j] = a[i] === b[j] ? common(i + 1, j + 1) + 1 : Math.max(common(i + 1, j), common(i, j + 1))
    }
  }
  /** @type {[number | undefined, number | undefined][]} */
  const pairs = []
  for (let [i, j] = [0, 0]; i < a.length || j < b.length;) {
    if (i < a.length && j < b.length && (a[i] === b[j] || common(i + 1, j + 1) === common(i, j))) pairs.push([i++, j++])
    else if (j === b.length || (i < a.length && common(i + 1, j) === common(i, j))) pairs.push([i++, undefined])
    else pairs.push([undefined, j++])
  }
  return pairs
}
