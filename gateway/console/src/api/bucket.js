// Lists and searches of a bucket, the list of buckets, and what the token permits in them.

import { fields, members, stringOf } from "../lib/json.js"
import { entryOf, filterQuery, recordsIn, timeOf } from "./stream.js"

/**
 * @typedef {import("./server.js").Server} Server
 * @typedef {import("./server.js").Request} Request
 * @typedef {{ prefix?: string, stream?: string, permissions: string[] }} Access
 * @typedef {{ bucket: string, access: Access[], keep_deleted?: number }} Bucket
 * @typedef {object} Listed
 * @property {string} name
 * @property {string} type
 * @property {number} bytes
 * @property {boolean} isClosed
 * @property {boolean} isFork
 * @property {number} timers How many are pending.
 * @property {number | undefined} createdAt
 * @property {number | undefined} appendedAt
 * @property {string} attributes A JSON object.
 */

/** Buckets beyond these are reached by their links. */
const BUCKETS_MAX = 1000

/** @param {Server} server @param {AbortSignal} signal @returns {Promise<Bucket[]>} */
export async function listBuckets(server, signal) {
  return (await server.json({ path: "v1/buckets", query: { limit: BUCKETS_MAX }, isOptional: true }, signal)).buckets
}

/**
 * Whether the token has a permission on a stream, or without a name on any stream of the bucket.
 * @param {Bucket} bucket
 * @param {string} permission
 * @param {string} [name]
 */
export function permits({ access }, permission, name) {
  return access.some(
    ({ prefix = "", stream, permissions }) =>
      permissions.includes(permission) && (name === undefined || (stream === undefined ? name.startsWith(prefix) : name === stream)),
  )
}

/** @param {string} bucket @param {import("./server.js").Query} query @returns {Request} */
export const listRequest = (bucket, query) => ({ path: encodeURIComponent(bucket), query: { list: "", ...query } })

/** @param {Server} server @param {Request} request @param {AbortSignal} signal */
export async function listStreams(server, request, signal) {
  const page = fields((await server.send(request, signal)).text)
  /** @type {Listed[]} */
  const streams = [...members(page.get("streams") ?? "")].map(([, text]) => {
    const stream = fields(text)
    return {
      name: stringOf(stream.get("name")) ?? "",
      type: stringOf(stream.get("content_type")) ?? "",
      bytes: Number(stream.get("bytes")),
      isClosed: stream.get("closed") === "true",
      isFork: stream.has("fork_offset"),
      timers: Number(stream.get("timers") ?? 0),
      createdAt: timeOf(stringOf(stream.get("created_at"))),
      appendedAt: timeOf(stringOf(stream.get("appended_at"))),
      attributes: stream.get("attributes") ?? "{}",
    }
  })
  /** @type {string[]} */
  const folders = JSON.parse(page.get("folders") ?? "[]")
  return { streams, folders, next: stringOf(page.get("next")) }
}

/**
 * The deleted streams that a bucket keeps.
 * @param {Server} server @param {string} bucket @param {import("./server.js").Query} query @param {AbortSignal} signal
 * @returns {Promise<{ streams: { name: string, id: string, bytes: number, deleted_at: string, kept_until: string }[], next?: string }>}
 */
export const listDeleted = (server, bucket, query, signal) =>
  server.json({ path: `${encodeURIComponent(bucket)}/__ds/deleted`, query }, signal)

/** @param {string} bucket @param {import("./stream.js").Filter} filter @param {import("./server.js").Query} query @returns {Request} */
export const searchRequest = (bucket, filter, query) => ({ path: encodeURIComponent(bucket), query: { ...filterQuery(filter), ...query } })

/**
 * One page of matches. A record of text appears as a JSON string.
 * @param {Server} server
 * @param {Request} request
 * @param {AbortSignal} signal
 */
export async function searchStreams(server, request, signal) {
  const { headers, text } = await server.send(request, signal)
  const matches = recordsIn(text).map((line) => ({
    name: stringOf(line.get("stream")) ?? "",
    entry: entryOf(line, true),
    joined: stringOf(line.get("joined")),
    isDamaged: line.has("error"),
  }))
  return {
    matches,
    next: headers.get("stream-next-page") ?? undefined,
    searched: Number(headers.get("stream-searched")),
    searchedTo: timeOf(headers.get("stream-searched-to") ?? undefined),
  }
}
