// The events of a stream that are in memory: all that match between two offsets, in order. Pure.

import { isBefore } from "../lib/offsets.js"

/** @typedef {import("../api/stream.js").Entry} Entry */

export const ENTRIES_MAX = 5000
/** Room for three of the largest events. */
export const CHARACTERS_MAX = 48 << 20

export class EventWindow {
  /** @type {Entry[]} */
  entries = []
  /** The number of the first entry. It changes with the entries before it, so that a list can keep its place. */
  first = 0
  #characters = 0

  /** An empty window at an offset. @param {string} offset */
  constructor(offset) {
    this.start = offset
    this.end = offset
  }

  get characters() {
    return this.#characters
  }

  /** Whether these entries can be added without dropping any. @param {Entry[]} entries */
  hasRoomFor(entries) {
    const characters = entries.reduce((sum, { text }) => sum + text.length, this.#characters)
    return this.entries.length + entries.length <= ENTRIES_MAX && characters <= CHARACTERS_MAX
  }

  /**
   * Adds what follows the window, and drops the oldest entries beyond the limits.
   * @param {Entry[]} entries
   * @param {string} end
   */
  append(entries, end) {
    for (const entry of entries) {
      if (entry.offset < this.end) continue
      this.entries.push(entry)
      this.#characters += entry.text.length
    }
    if (end > this.end) this.end = end
    this.#dropFirst(this.#excess(this.entries))
  }

  /**
   * Adds what precedes the window, and drops the newest entries beyond the limits.
   * @param {Entry[]} entries
   * @param {string} start
   */
  prepend(entries, start) {
    const added = entries.filter((entry) => entry.next <= this.start)
    this.entries = [...added, ...this.entries]
    this.first -= added.length
    for (const entry of added) this.#characters += entry.text.length
    if (start < this.start) this.start = start
    const dropped = this.entries.splice(this.entries.length - this.#excess(this.entries.toReversed()))
    for (const entry of dropped) this.#characters -= entry.text.length
    this.end = dropped[0]?.offset ?? this.end
  }

  /** Forgets what the stream no longer has. @param {string} start At most the end of the window. */
  trim(start) {
    this.#dropFirst(this.countUntil(start))
    if (start > this.start) this.start = start
  }

  /** How many entries end at or before an offset. @param {string} offset */
  countUntil(offset) {
    let [low, high] = [0, this.entries.length]
    while (low < high) {
      const middle = (low + high) >> 1
      if (!isBefore(offset, this.entries[middle]?.next ?? "")) low = middle + 1
      else high = middle
    }
    return low
  }

  /** How many of the first of these entries must go. One always stays. @param {Entry[]} entries */
  #excess(entries) {
    let [count, characters] = [0, this.#characters]
    while (entries.length - count > ENTRIES_MAX || (characters > CHARACTERS_MAX && entries.length - count > 1)) {
      characters -= entries[count++]?.text.length ?? 0
    }
    return count
  }

  /** @param {number} count */
  #dropFirst(count) {
    const dropped = this.entries.splice(0, count)
    for (const entry of dropped) this.#characters -= entry.text.length
    this.first += count
    this.start = dropped.at(-1)?.next ?? this.start
  }
}
