// Finds where two streams, each up to a position, begin to differ. It knows no page elements.

import { hasStatus } from "../api/server.js"
import { streamAt } from "../api/stream.js"
import { areRelated, earlier, later } from "../lib/offsets.js"
import { keyOf } from "./fields.js"

/**
 * @typedef {import("../api/stream.js").Entry} Entry
 * @typedef {import("../api/stream.js").Info} Info
 * @typedef {{ stream: import("../api/stream.js").Stream, info: Info, start: string, end: string }} Side
 */

const PAGE = 5000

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
 * @param {Side} side
 * @param {string} offset
 * @param {number} limit
 * @param {AbortSignal} signal
 * @returns {Promise<Entry[]>}
 */
export async function eventsOf({ stream, end }, offset, limit, signal) {
  return offset < end ? (await stream.read({ offset, until: end, limit }, signal)).entries : []
}
