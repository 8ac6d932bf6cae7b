// Requests about the deleted streams that a bucket keeps, and about erasures.

import { malformed } from "./errors.js"
import { nextOffset, pause } from "./http.js"
import type { Http, Request } from "./http.js"
import { parseObject } from "./json.js"
import { encodeName } from "./names.js"
import { pages, query } from "./pages.js"

/** The first pause between two requests for the status of an erasure, which doubles each time, and the longest one. */
const POLL_MIN_MS = 100
const POLL_MAX_MS = 5000

/** A deleted stream that its bucket keeps. */
export interface DeletedStream {
  name: string
  /** Tells apart the deleted streams of one name. */
  id: string
  type: string
  bytes: number
  deletedAt: Date
  keptUntil: Date
}

export interface UndeleteOptions {
  /** Which deleted stream of this name; by default the one that was deleted last. Without it, a lost response is not retried. */
  id?: string
  /** Another name for the stream, in the same bucket. */
  asName?: string
}

/** The streams to erase: those that have or had a name, those with a prefix that is not empty, or all of the bucket. */
export type EraseOptions = (
  | { stream: string; prefix?: never; all?: never }
  | { stream?: never; prefix: string; all?: never }
  | { stream?: never; prefix?: never; all: true }
) & {
  /** Also erases their forks, in any bucket. Otherwise a fork prevents the erasure. */
  forks?: boolean
}

/** An erasure, whose streams are gone for all clients. */
export interface Erasure {
  id: string
  /** No file of a node and no object has the data any more. */
  isDone: boolean
  requestedAt: Date
  deadline: Date
  /** Only from `erase`: how many streams its last attempt has removed. */
  streams: number | undefined
}

export async function* listDeleted(http: Http, prefix: string, signal: AbortSignal): AsyncGenerator<DeletedStream, void> {
  for await (const page of pages(http, "/__ds/deleted?", prefix, signal)) {
    for (const { name, id, content_type: type, bytes, deleted_at, kept_until } of page.streams) {
      yield { name, id, type, bytes, deletedAt: new Date(deleted_at), keptUntil: new Date(kept_until) }
    }
  }
}

export async function undelete(http: Http, name: string, { id, asName }: UndeleteOptions): Promise<string> {
  const path = `/__ds/undelete/${encodeName(name)}?${query({ id, as: asName })}`
  // Without an id, a retry could bring back another stream of this name.
  return nextOffset(await http.send(path, { method: "POST", isRepeatable: !!id }))
}

export async function erase(http: Http, { stream, prefix, all, forks }: EraseOptions): Promise<Erasure> {
  // The server refuses every other selection that is unclear.
  if (!(stream || prefix || all)) throw new TypeError("erase needs a stream, a prefix or all: true")
  return ask(http, `?${query({ stream, prefix, all, forks })}`, { method: "POST" })
}

export async function erasure(http: Http, id: string, signal?: AbortSignal): Promise<Erasure> {
  return ask(http, `/${encodeName(id)}`, { signal })
}

export async function waitForErasure(http: Http, id: string, signal?: AbortSignal): Promise<Erasure> {
  for (let ms = POLL_MIN_MS; ; ms *= 2) {
    const found = await erasure(http, id, signal)
    if (found.isDone) return found
    await pause(Math.min(ms, POLL_MAX_MS), signal)
  }
}

async function ask(http: Http, rest: string, request: Request): Promise<Erasure> {
  const { id, status, requested_at, deadline, streams } = parseObject((await http.send(`/__ds/erasures${rest}`, request)).body)
  if (!id || !status) throw malformed("no erasure")
  return { id, isDone: status === "done", requestedAt: new Date(requested_at), deadline: new Date(deadline), streams }
}
