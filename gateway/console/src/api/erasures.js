// The requests that preview an erasure, start it and ask whether it is done.

/**
 * @typedef {import("./server.js").Server} Server
 * @typedef {import("./server.js").Query} Query The parameters that select streams.
 * @typedef {{ name: string, deleted: boolean, bucket?: string }} Selected
 * @typedef {{ id: string, status: "pending" | "done", deadline: string }} Erasure
 */

/** A preview counts up to so many streams. */
const PREVIEW_MAX = 1000
const BATCH_STREAMS = 1000

/** @param {string} bucket */
const pathOf = (bucket) => `${encodeURIComponent(bucket)}/__ds/erasures`

/**
 * The first streams that an erasure would remove, with their forks if it asks for them.
 * @param {Server} server @param {string} bucket @param {Query} selection @param {AbortSignal} signal
 */
export async function previewErasure(server, bucket, selection, signal) {
  /** @type {Selected[]} */
  const streams = []
  /** @type {string | undefined} */
  let after

  do {
    const page = await server.json({ path: pathOf(bucket), query: { ...selection, after } }, signal)
    streams.push(...page.streams)
    after = page.next
  } while (after && streams.length < PREVIEW_MAX)

  return { streams, hasMore: after !== undefined }
}

/**
 * Erases batch after batch, and returns the id of the erasure. A lost request is not repeated: it might then erase newer streams.
 * @param {Server} server @param {string} bucket @param {Query} selection @param {AbortSignal} signal
 * @param {(erased: number) => void} progress
 * @returns {Promise<string>}
 */
export async function erase(server, bucket, selection, signal, progress) {
  let erased = 0

  for (let after; ; ) {
    const request = { path: pathOf(bucket), method: "POST", query: { ...selection, limit: BATCH_STREAMS, after } }
    /** @type {Erasure & { streams: number, next?: string }} */
    const batch = await server.json(request, signal)
    if (batch.next === undefined) return batch.id

    after = batch.next
    erased += batch.streams
    progress(erased)
  }
}

/** @param {Server} server @param {string} bucket @param {string} id @param {AbortSignal} signal @returns {Promise<Erasure>} */
export const describeErasure = (server, bucket, id, signal) => server.json({ path: `${pathOf(bucket)}/${encodeURIComponent(id)}` }, signal)
