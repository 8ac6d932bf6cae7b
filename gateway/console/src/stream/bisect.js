// Finds the event that gave a field of the state its value, from states at chosen offsets.

import { bytesAt, offsetAt } from "../lib/offsets.js"

/**
 * @typedef {import("../api/stream.js").Entry} Entry
 * @typedef {object} History
 * @property {string} start
 * @property {(offset: string) => Promise<string | undefined>} valueAt
 * @property {(before: string, count: number) => Promise<Entry[]>} entriesBefore
 * @property {(position: string) => Promise<string>} boundaryAfter The end of the event that contains a position.
 * @typedef {object} Found
 * @property {Entry | undefined} entry Missing if the field had the value at the start of the stream.
 * @property {string | undefined} before
 * @property {string | undefined} after
 * @property {boolean} isLatest Every later event was checked. Otherwise the value may have changed and changed back since.
 */

/** So many events before the playhead are checked one by one. */
const CHECKED_EACH = 48

/**
 * Goes back event by event, then in doubling strides, and bisects the last stride.
 * @param {History} history
 * @param {string} at
 * @returns {Promise<Found>}
 */
export async function findChange({ start, valueAt, entriesBefore, boundaryAfter }, at) {
  const after = await valueAt(at)
  // The field has the value at `high`, and another one at `low`.
  let high = at
  for (const entry of (await entriesBefore(at, CHECKED_EACH)).toReversed()) {
    const before = await valueAt(entry.offset)
    if (before !== after) return { entry, before, after, isLatest: true }
    high = entry.offset
  }
  if (high <= start) return { entry: undefined, before: after, after, isLatest: true }

  let [low, before] = [high, after]
  for (let stride = Math.max(1, bytesAt(at) - bytesAt(high)); before === after; stride *= 2) {
    if (low === start) return { entry: undefined, before, after, isLatest: false }
    high = low
    const position = bytesAt(high) - stride
    low = position <= bytesAt(start) ? start : await boundaryAfter(offsetAt(position, at))
    before = await valueAt(low)
  }

  for (;;) {
    const [entry] = await entriesBefore(high, 1)
    if (!entry || entry.offset <= low) return { entry, before, after, isLatest: false }
    const middle = await boundaryAfter(offsetAt((bytesAt(low) + bytesAt(entry.offset) - 1) / 2, at))
    const value = await valueAt(middle)
    if (value === after) high = middle
    else [low, before] = [middle, value]
  }
}
