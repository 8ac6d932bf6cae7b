// Requests about the deleted streams that a bucket keeps, and about erasures.

import { filterQuery } from "../read/filter.js"
import type { Conditions } from "../read/filter.js"
import { pages } from "../read/pages.js"
import { malformed, withOutcome } from "../transport/errors.js"
import type { Http } from "../transport/http.js"
import { parseObject } from "../transport/json.js"
import { encodeName, nextOffset, query } from "../transport/sources.js"
import { pause } from "../transport/waking.js"
import { earlierAppends } from "../write/unstored.js"

/** The first pause between two requests for the status of an erasure, which doubles each time, and the longest one. */
const POLL_MIN_MS = 100
const POLL_MAX_MS = 5000
/** The most streams that one request erases or lists. The server also limits its time. */
const PIECE_STREAMS = 10_000
const PAGE_STREAMS = 1000
/** The selector of an erasure by conditions. */
const MATCHING = "matching=true"
const OPTIONS_OF_NAMES = ["stream", "prefix", "all", "openEnded", "forks", "onProgress", "signal"]
const OPTIONS_OF_MATCHING = ["where", "before", "within", "openEnded", "forks", "onProgress", "signal"]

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

/** Selects the streams to erase. An option that is `undefined` or empty is an error, because it would select more. */
interface EraseConditions {
  /** Conditions on their attributes, as in a list. */
  where?: Conditions
  /** Their last append is before this time. */
  before?: Date
  /** Their names begin with this text. Needs `where` or `before`. */
  within?: string
}

type Without<Names extends string> = Partial<Record<Names, never>>

/** The streams to erase: those that have or had a name, those with a prefix, all, or those that meet conditions. */
export type EraseOptions = (
  | ({ stream: string } & Without<"prefix" | "all" | keyof EraseConditions>)
  | ({ prefix: string } & Without<"stream" | "all" | keyof EraseConditions>)
  | ({ all: true } & Without<"stream" | "prefix" | keyof EraseConditions>)
  | (EraseConditions & ({ where: Conditions } | { before: Date }) & Without<"stream" | "prefix" | "all">)
) & {
  /** Accepts a `prefix` or `within` that does not end with a slash: `user/1` then also selects `user/10`. */
  openEnded?: boolean
  /** Also erases their forks, in any bucket. Otherwise a fork prevents the erasure. */
  forks?: boolean
  /** Many streams take several requests. Between them, this gets the number of streams that are erased so far. */
  onProgress?: (streams: number) => void
  /** Ends the call. A repeated call erases the rest. */
  signal?: AbortSignal
}

/** A stream that an erasure would remove. */
export interface SelectedStream {
  name: string
  isDeleted: boolean
  /** Only for a fork in another bucket. */
  bucket: string | undefined
}

/** An erasure, whose streams are gone for all clients. */
export interface Erasure {
  id: string
  /** No file of a node and no object has the data any more. */
  isDone: boolean
  requestedAt: Date
  deadline: Date
  /** Only from `erase`: how many streams it has removed, without those of requests that had to be retried. */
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

export async function erase(http: Http, options: EraseOptions): Promise<Erasure> {
  const selector = selectorOf(options)
  checkFolder(options)

  const { stream, prefix, within } = options
  await earlierAppends(http, (name) => (stream ? name === stream : name.startsWith(prefix ?? within ?? "")))

  let streams = 0
  let piece = await erasePiece(http, selector, undefined, options.signal)
  for (;;) {
    streams += piece.streams
    if (!piece.next) return { ...erasureOf(piece), streams }
    options.onProgress?.(streams)
    piece = await erasePiece(http, selector, piece.next, options.signal).catch(withOutcome(true))
  }
}

function checkFolder({ prefix, within, openEnded }: EraseOptions): void {
  const start = String(prefix ?? within ?? "")
  if (!start || start.endsWith("/") || openEnded) return

  const [folder, other] = [`${start}/`, `${start}0`].map((name) => JSON.stringify(name))
  throw new TypeError(`this prefix would also erase ${other}: write ${folder} for the folder, or pass \`openEnded: true\``)
}

async function erasePiece(http: Http, selector: string, after?: string, signal?: AbortSignal) {
  const { body } = await http.send(`/__ds/erasures?${selector}&${query({ limit: PIECE_STREAMS, after })}`, { method: "POST", signal })
  const piece = parseObject(body)
  if (after && piece.next === after && !piece.streams) throw malformed("an erasure that does not advance")
  return piece
}

export async function* preview(http: Http, selector: string, signal?: AbortSignal): AsyncGenerator<SelectedStream> {
  for await (const page of pages(http, `/__ds/erasures?${selector}&limit=${PAGE_STREAMS}&`, undefined, signal)) {
    for (const { name, deleted, bucket } of page.streams) yield { name, isDeleted: deleted, bucket }
  }
}

/** The parameters that say what to erase. The server refuses every other selection that is unclear. */
export function selectorOf(options: EraseOptions): string {
  if (["where", "before", "within"].some((name) => name in options)) return matching(options)
  const { stream, prefix, all, openEnded, forks } = options
  if (!(stream || prefix || all)) throw new TypeError("erase needs a stream, a prefix, all: true, where or before")
  // It may be meant to erase less, or nothing.
  const other = Object.keys(options).find((name) => !OPTIONS_OF_NAMES.includes(name))
  if (other) throw new TypeError(`erase has no option \`${other}\``)
  return query({ stream, prefix, all, "open-ended": openEnded || undefined, forks })
}

function matching(options: EraseOptions): string {
  const other = Object.keys(options).find((name) => !OPTIONS_OF_MATCHING.includes(name))
  if (other) throw new TypeError(`\`${other}\` cannot be combined with where or before; within takes a prefix`)
  const { where, before, within, openEnded, forks = false } = options
  const conditions = filterQuery({ where })
  const hasEmptyValue = Object.values(where ?? {}).some((value) => value === null || value === "")
  if ("where" in options && (!where || !conditions || hasEmptyValue)) {
    throw new TypeError("`where` or one of its values is empty")
  }
  if ("before" in options && !(before instanceof Date)) throw new TypeError("`before` must be a Date")
  if ("within" in options && (typeof within !== "string" || !within)) throw new TypeError("`within` must be a prefix")
  return `${MATCHING}${conditions}&${query({ before: before?.getTime(), within, "open-ended": openEnded || undefined, forks })}`
}

export async function erasure(http: Http, id: string, signal?: AbortSignal): Promise<Erasure> {
  const { body } = await http.send(`/__ds/erasures/${encodeName(id)}`, { signal })
  return erasureOf(parseObject(body))
}

export async function waitForErasure(http: Http, id: string, signal?: AbortSignal): Promise<Erasure> {
  for (let ms = POLL_MIN_MS; ; ms *= 2) {
    const found = await erasure(http, id, signal)
    if (found.isDone) return found
    await pause(Math.min(ms, POLL_MAX_MS), signal)
  }
}

function erasureOf({ id, status, requested_at, deadline, streams }: Record<string, any>): Erasure {
  if (!id || !status) throw malformed("no erasure")

  return {
    id,
    isDone: status === "done",
    requestedAt: new Date(requested_at),
    deadline: new Date(deadline),
    streams,
  }
}
