// Finds where two streams, each up to a position, begin to differ, and where they agree again. It knows no page elements.

import { hasStatus } from "../api/server.js"
import { streamAt } from "../api/stream.js"
import { align } from "../lib/diff.js"
import { areRelated, earlier, later } from "../lib/offsets.js"
import { keyOf } from "./fields.js"

/**
 * @typedef {import("../api/stream.js").Entry} Entry
 * @typedef {import("../api/stream.js").Info} Info
 * @typedef {{ stream: import("../api/stream.js").Stream, info: Info, start: string, end: string }} Side
 * @typedef {{ one: Entry | undefined, other: Entry | undefined, isSame: boolean }} Pair
 *
 * @typedef {object} Page The events of both sides from a difference on.
 * @property {Pair[]} pairs
 * @property {[string, string] | undefined} next Where the comparison continues, unless both sides have ended.
 * @property {[number, number]} leftOut The events of each side between the pairs and `next`. All of them differ.
 * @property {boolean} isAligned Whether the sides agree again, or end.
 */

const PAGE = 5000
/** The most events of a side on one page of pairs. */
const SHOWN_MAX = 300
/** The most events of a side in which an agreement is looked for. */
const LOOK_AHEAD = 10_000
/** The number of equal events in a row that are an agreement. A single one is often chance, such as the token "the". */
const RUN = 3

/**
 * A stream that is younger than a fork only has the name of its source.
 * @param {Info} source
 * @param {Info} fork
 */
const canBeSource = (source, fork) => areRelated(source.tail, fork.tail) && (source.createdAt ?? 0) <= (fork.createdAt ?? 0)

/**
 * Whether a stream is a fork of a deleted one.
 * @param {import("../api/server.js").Server} server
 * @param {Info} fork
 * @param {AbortSignal} signal
 */
export async function isSourceGone(server, fork, signal) {
  if (fork.source === undefined) return false
  try {
    return !canBeSource(await streamAt(server, fork.source).describe(signal), fork)
  } catch (error) {
    if (hasStatus(error, 403, 404, 410)) return true
    throw error
  }
}

/**
 * Up to where both sides have the same events by their origin, if that is known.
 * @param {Side} a
 * @param {Side} b
 */
function sharedUntil(a, b) {
  if (!areRelated(a.info.tail, b.info.tail)) return undefined
  const end = earlier(a.end, b.end)
  if (a.stream.path === b.stream.path) return end
  /** @param {Side} side */
  const source = ({ info }) => info.source && decodeURIComponent(info.source)
  /** @param {Side} fork @param {Side} other */
  const isForkOf = (fork, other) => source(fork) === `${other.stream.bucket}/${other.stream.name}` && canBeSource(other.info, fork.info)
  const offset = isForkOf(a, b) ? a.info.forkOffset : isForkOf(b, a) ? b.info.forkOffset : undefined
  return offset && earlier(offset, end)
}

/**
 * The offsets of the first difference on both sides. Events count as equal by their content, whatever their times.
 * @param {Side} a
 * @param {Side} b
 * @param {string[][]} ignored
 * @param {AbortSignal} signal
 * @param {(compared: number) => void} progress
 * @returns {Promise<[string, string]>}
 */
export async function firstDifference(a, b, ignored, signal, progress) {
  const shared = sharedUntil(a, b)
  /** @param {Side} side */
  const startOf = ({ start }) => later(shared ?? "", start)
  let [left, right, compared] = [earlier(startOf(a), a.end), earlier(startOf(b), b.end), 0]
  while (left < a.end && right < b.end) {
    const [these, those] = await Promise.all([eventsOf(a, left, PAGE, signal), eventsOf(b, right, PAGE, signal)])
    if (these.length === 0 || those.length === 0) break
    for (const [index, entry] of these.slice(0, those.length).entries()) {
      const other = those[index]
      const isIdentical = entry.text === other?.text && entry.kind === other.kind
      if (!other || (!isIdentical && keyOf(entry, ignored) !== keyOf(other, ignored))) return [left, right]
      ;[left, right] = [entry.next, other.next]
      compared += 1
    }
    progress(compared)
  }
  return [left, right]
}

/**
 * @param {Side} a @param {Side} b
 * @param {[string, string]} from The offsets of a difference.
 * @param {string[][]} ignored @param {AbortSignal} signal
 * @returns {Promise<Page>}
 */
export async function pageFrom(a, b, from, ignored, signal) {
  /** @param {Side} side @param {string} offset @param {number} limit */
  const windowOf = async (side, offset, limit) => {
    const entries = await eventsOf(side, offset, limit, signal)
    return { entries, keys: entries.map((entry) => keyOf(entry, ignored)), isLast: (entries.at(-1)?.next ?? side.end) >= side.end }
  }

  /** @param {Pair[]} pairs @returns {[string, string]} */
  const after = (pairs) => [pairs.findLast(({ one }) => one)?.one?.next ?? from[0], pairs.findLast(({ other }) => other)?.other?.next ?? from[1]]

  const [left, right] = await Promise.all([windowOf(a, from[0], SHOWN_MAX), windowOf(b, from[1], SHOWN_MAX)])
  const pairs = pairsOf(left, right)
  if (left.isLast && right.isLast) return { pairs, next: undefined, leftOut: [0, 0], isAligned: true }

  // The partners of the events after the last agreement may not have been read.
  const lastAgreed = pairs.findLastIndex((_, index) => index >= RUN - 1 && pairs.slice(index + 1 - RUN, index + 1).every(({ isSame }) => isSame))
  const agreed = pairs.slice(0, lastAgreed + 1)
  if (agreed.length > 0) return { pairs: agreed, next: after(agreed), leftOut: [0, 0], isAligned: true }

  const [farLeft, farRight] = await Promise.all([windowOf(a, from[0], LOOK_AHEAD), windowOf(b, from[1], LOOK_AHEAD)])
  const agreement = nearestAgreement(farLeft, farRight)
  if (!agreement) return { pairs, next: after(pairs), leftOut: [0, 0], isAligned: false }

  const [i, j] = agreement
  const [shownLeft, shownRight] = [headOf(left, i), headOf(right, j)]
  return {
    pairs: pairsOf(shownLeft, shownRight),
    next: [farLeft.entries[i - 1]?.next ?? from[0], farRight.entries[j - 1]?.next ?? from[1]],
    leftOut: [i - shownLeft.keys.length, j - shownRight.keys.length],
    isAligned: true,
  }
}

/** @typedef {{ entries: Entry[], keys: string[] }} Events */

/** @param {Events} events @param {number} length */
const headOf = ({ entries, keys }, length) => ({ entries: entries.slice(0, length), keys: keys.slice(0, length) })

/** @param {Events} left @param {Events} right @returns {Pair[]} */
function pairsOf(left, right) {
  const indexes = align(left.keys, right.keys)

  return indexes.map(([i = -1, j = -1]) => ({ one: left.entries[i], other: right.entries[j], isSame: left.keys[i] === right.keys[j] }))
}

/**
 * The nearest indexes from which both sides have a run of equal events, or the same rest.
 * @param {Events & { isLast: boolean }} left @param {Events & { isLast: boolean }} right
 * @returns {[number, number] | undefined}
 */
function nearestAgreement(left, right) {
  /** @param {typeof left} side */
  const runsOf = ({ keys, isLast }) => {
    const length = isLast ? keys.length + 1 : Math.max(0, keys.length + 1 - RUN)
    return Array.from({ length }, (_, at) => JSON.stringify(keys.slice(at, at + RUN)))
  }

  const firstInRight = new Map(runsOf(right).map((run, j) => /** @type {const} */ ([run, j])).toReversed())

  /** @type {[number, number] | undefined} */
  let nearest
  for (const [i, run] of runsOf(left).entries()) {
    const j = firstInRight.get(run)
    if (j !== undefined && (!nearest || i + j < nearest[0] + nearest[1])) nearest = [i, j]
  }
  return nearest
}

/**
 * @param {Side} side
 * @param {string} offset
 * @param {number} limit
 * @param {AbortSignal} signal
 * @returns {Promise<Entry[]>}
 */
async function eventsOf({ stream, end }, offset, limit, signal) {
  return offset < end ? (await stream.read({ offset, until: end, limit }, signal)).entries : []
}
