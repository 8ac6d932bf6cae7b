// Lists that need several requests. The server orders only by name or last append, so other orders are made here.

import { listStreams } from "./bucket.js"

/**
 * @typedef {import("./server.js").Server} Server
 * @typedef {import("./server.js").Request} Request
 * @typedef {import("./bucket.js").Listed} Listed
 * @typedef {{ keyOf: (stream: Listed) => string | number | undefined, isDescending: boolean }} Order
 * @typedef {object} Listing
 * @property {Listed[]} streams
 * @property {number} covered From how many streams they were chosen.
 * @property {string | undefined} next Where the list continues, unless it was read to its end.
 * @typedef {(requests: number, listing: Listing) => boolean} Continues Asked after each page but the last.
 */

const LIMIT_MAX = 1000
/** A sorted list keeps this many streams, however many it covers. */
export const SORTED_MAX = 1000
const collator = new Intl.Collator("en", { numeric: true })

/** @param {Request} request @param {import("./server.js").Query} changes @returns {Request} */
export const withQuery = (request, changes) => ({ ...request, query: { ...request.query, ...changes } })

/**
 * Whether a list has a stream. Undefined if one request cannot tell.
 * @param {Server} server @param {Request} request @param {AbortSignal} signal
 */
export async function hasStream(server, request, signal) {
  const { streams, next } = await listStreams(server, withQuery(request, { order: "recent", limit: 1 }), signal)
  if (streams.length > 0) return true
  return next ? undefined : false
}

/**
 * The first page that has a stream. The server looks at a limited number of streams for each page.
 * @param {Server} server @param {Request} request @param {Continues} continues @param {AbortSignal} signal
 * @returns {Promise<Listing>}
 */
export async function listFirst(server, request, continues, signal) {
  let after = request.query?.["after"]
  for (let requests = 1; ; requests++) {
    const { streams, next } = await listStreams(server, withQuery(request, { after }), signal)
    const listing = { streams, covered: streams.length, next }
    if (!next || streams.length > 0 || !continues(requests, listing)) return listing
    after = next
  }
}

/**
 * The first streams in an order. Streams without a value come last, and equal ones keep the order of the server.
 * @param {Server} server @param {Request} request @param {Order} order @param {Continues} continues
 * @param {AbortSignal} signal
 * @returns {Promise<Listing>}
 */
export async function listSorted(server, request, order, continues, signal) {
  /** A stream that gets an append meanwhile is listed again, with newer values. @type {Set<string>} */
  const covered = new Set()
  /** @type {{ stream: Listed, value: string | number | undefined }[]} */
  let first = []
  /** @type {string | undefined} */
  let after
  for (let requests = 1; ; requests++) {
    const page = await listStreams(server, withQuery(request, { after, limit: LIMIT_MAX }), signal)
    const candidates = new Map(first.map((ranked) => [ranked.stream.name, ranked]))
    for (const stream of page.streams) {
      covered.add(stream.name)
      candidates.set(stream.name, { stream, value: order.keyOf(stream) })
    }
    first = [...candidates.values()].toSorted((a, b) => compare(a.value, b.value, order)).slice(0, SORTED_MAX)
    const listing = { streams: first.map(({ stream }) => stream), covered: covered.size, next: page.next }
    if (!page.next || !continues(requests, listing)) return listing
    after = page.next
  }
}

/** @param {string | number | undefined} a @param {string | number | undefined} b @param {Order} order */
function compare(a, b, { isDescending }) {
  if (a === undefined || b === undefined) return Number(a === undefined) - Number(b === undefined)
  const difference = typeof a === "number" && typeof b === "number" ? a - b : collator.compare(`${a}`, `${b}`)
  return isDescending ? -difference : difference
}
