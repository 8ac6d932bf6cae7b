// Where streams are: their names in URLs, the handles that stand for them, and the proof that a response comes from one.

import { VERSION, shared } from "./copies.js"
import { UrsulaError, foreign, isOneOf } from "./errors.js"
import type { Answer, Requests } from "./http.js"

/** Where a stream is. */
export interface Source<H = Requests> {
  http: H
  /** Below the bucket. */
  path: string
  /** Replaces that of the client for conditional appends, attributes and timers. */
  patienceMs?: number
  /** Replaces that of the client for reads of messages and snapshots. */
  bigInts?: boolean
}

/** The source of each stream handle and each client, for `ursula-client/find`. The path of a client is empty. */
export const sources = shared("sources", () => new WeakMap<object, Source>())

/** Where a stream or the bucket of a client is. */
export function sourceFor(handle: object, kind: "stream" | "client"): Source {
  const source = sources.get(handle)
  if (source && (kind === "client") === (source.path === "")) return source
  throw new TypeError(`the first argument must be a ${kind} of ursula-client ${VERSION}`)
}

/** Where the stream of this name is. @throws RangeError for names that a URL cannot contain */
export function sourceOf<H>(http: H, name: string): Source<H> {
  // For a missing stream, the server takes a plain `/state` at the end for a request for a folded state.
  return { http, path: `/${encodeName(name).replace(/\/state$/, "/%73tate")}` }
}

/** @throws RangeError for names that a URL cannot contain */
export function encodeName(name: string): string {
  const segments = name.split("/")
  // Clients remove such segments from a URL, so the request would reach another stream.
  if (segments.some((segment) => ["", ".", ".."].includes(segment))) {
    throw new RangeError(`${JSON.stringify(name)} has an empty segment, "." or ".."`)
  }
  if (segments[0] === "__ds" || /\/(snapshot(\/[^/]+)?|bootstrap)$/.test(name)) {
    throw new RangeError(`${JSON.stringify(name)} is the address of something else than a stream`)
  }
  return segments.map(encodeURIComponent).join("/")
}

/** The parameters that have a value, also an empty one. `null` is no value, and must not become a name. */
export function query(parameters: Record<string, string | number | boolean | undefined>): string {
  const given = Object.entries(parameters).filter(([, value]) => value !== undefined && value !== null)
  return given.map(([name, value]) => `${name}=${encodeURIComponent(value!)}`).join("&")
}

/** The offset that each response about a stream has. */
export function nextOffset({ status, headers }: { status: number; headers: Headers }): string {
  const next = headers.get("stream-next-offset")
  if (next === null) throw foreign(status, headers)
  return next
}

/** The next offset of a response. Throws unless the response comes from a stream. */
export function checkStream(response: { status: number; headers: Headers }): string {
  // The server answers for a missing stream `NAME/state` with the state of `NAME`.
  if (response.headers.has("stream-fold-version")) {
    throw new UrsulaError("stream_not_found", "the stream does not exist", { status: 404 })
  }
  return nextOffset(response)
}

/** The headers that describe a stream. */
export async function describe({ http, path }: Source, signal?: AbortSignal): Promise<Answer> {
  try {
    return await http.send(path, { method: "HEAD", signal })
  } catch (error) {
    if (!isOneOf(error, ["foreign_response"])) throw error
    // Errors of `HEAD` have no body, so another request asks for the reason. If it finds none, the stream is new.
    await http.send(`${path}?offset=now`, { signal })
    return http.send(path, { method: "HEAD", signal })
  }
}
