// Reads one stream, up to its tail or live. Continues after lost connections, restarts and trims.

import { UrsulaError, refusal } from "./errors.js"
import { content, isJson, isText, message, parseRecord } from "./events.js"
import type { Event, RecordJson, Snapshot } from "./events.js"
import { Connection, pause } from "./http.js"
import type { Answer, Http, Retries } from "./http.js"
import { EventParser, Lines } from "./lines.js"
import { begin, end, place, plus, query, text } from "./position.js"
import type { Place, Position } from "./position.js"

/** Where a stream is. */
export interface Source {
  http: Http
  url: string
}

export interface FollowOptions {
  /** Where to begin: at the start by default. Pass the last event, or its `next`, to continue after it. */
  from?: Position
  /** Ends the reader with the reason of this signal. */
  signal?: AbortSignal
}

export interface ReadOptions extends FollowOptions {
  /** Where to end: before the message at this offset, or after the last message of this time. At the tail by default. */
  to?: Position
  /** The most messages to return. */
  limit?: number
}

/** Where a read has ended. */
interface End {
  next: string
  isClosed: boolean
}

/** Messages of one response. A server without `format=records` takes this for a number of bytes. */
const PAGE = 1_000_000
/** The longest pause after a planned end, unless the server names another. */
const RECONNECT_MS = 150
const RECONNECT_MAX_MS = 30_000
/** The start of every stream. */
export const START = "0000000000000000_0000000000000000"

/** The messages between two positions. */
export async function* read<T, S>(
  source: Source,
  options: ReadOptions,
  patienceMs?: number,
): AsyncGenerator<Event<T, S>, End, void> {
  const { http, url } = source
  const { signal, from = "start" } = options
  const until = options.to === undefined ? undefined : end(options.to)
  const retries = http.retries(signal, patienceMs)
  let at = begin(from)
  let left = options.limit ?? Infinity
  let page = PAGE
  // The messages after the offset of `until` that come before it.
  let inner = until && "skip" in until ? until.skip : 0
  if (inner > 0 && "skip" in at && "offset" in until!) {
    if (at.offset > until.offset) throw new UrsulaError("unsupported", "this server cannot compare these positions")
    if (at.offset === until.offset) inner -= at.skip
  }
  while (left > 0) {
    const connection = new Connection(signal)
    try {
      const path = `${url}?${query(at)}&format=records&limit=${Math.min(left + skipped(at), page)}`
      const response = await http.open(path, {}, connection)
      const { headers } = response
      const next = headers.get("stream-next-offset") ?? ""
      const isOld = !headers.get("content-type")?.startsWith("application/x-ndjson")
      if (isOld && ("at" in at || (until && "at" in until))) {
        throw new UrsulaError("unsupported", "this server does not know the time of messages")
      }
      if (isOld && page > 1 && needsRecords(headers, until, next)) {
        page = 1
        continue
      }
      const parts = isOld && "offset" in at ? plain(connection, response, at.offset) : records(connection, response)
      let skip = skipped(at)
      for await (const part of parts) {
        for (const record of part) {
          retries.reset()
          if (skip-- > 0) continue
          if (until && !isBefore(record, until) && inner-- <= 0) return { next: record.offset, isClosed: false }
          at = place(record.next)
          yield message<T>(record) as Event<T, S>
          left -= 1
          if (left <= 0) return { next: record.next, isClosed: false }
        }
      }
      at = { offset: next, skip: Math.max(skip, 0) }
      if (headers.has("stream-up-to-date")) return { next, isClosed: headers.has("stream-closed") }
    } catch (error) {
      at = yield* recover<T, S>(source, at, error, retries)
    } finally {
      connection.end()
    }
  }
  return { next: String(text(at)), isClosed: false }
}

function skipped(at: Place): number {
  return "skip" in at ? at.skip : 0
}

function isBefore(record: RecordJson, until: Place): boolean {
  // Without a time, the message is from before times were stored.
  return "at" in until ? !(Date.parse(record.time ?? "") > until.at) : record.offset < until.offset
}

async function* records(connection: Connection, response: Response): AsyncGenerator<RecordJson[], void> {
  const lines = new Lines()
  for await (const chunk of connection.body(response)) {
    yield lines.push(chunk).map((line) => {
      const record = parseRecord(line)
      if (!record) throw new SyntaxError(`the server sent ${line.slice(0, 100)} instead of a message`)
      return record
    })
  }
}

/** Whether a page of a server without `format=records` must end with each record. */
function needsRecords(headers: Headers, until: Place | undefined, next: string): boolean {
  const type = headers.get("content-type") ?? ""
  return (!isJson(type) && !isText(type)) || (until !== undefined && "offset" in until && next > until.offset)
}

/** A page of a server without `format=records`. Positions of messages are counted from its start. */
async function* plain(connection: Connection, response: Response, from: string): AsyncGenerator<RecordJson[], void> {
  const { headers } = response
  const body = await connection.bytes(response)
  if (body.length === 0) return
  const type = headers.get("content-type") ?? ""
  const data = content(type, body)
  const messages = isJson(type) ? (data as unknown[]) : [data]
  const start = from === "-1" ? (headers.get("stream-earliest-offset") ?? START) : from
  const after = headers.get("stream-next-offset") ?? ""
  yield messages.map((data, n) => {
    const next = n + 1 < messages.length ? plus(start, n + 1) : after
    return { offset: plus(start, n), next, data }
  })
}

/**
 * Handles a failed request at a position, and returns where the next one begins. If the messages there were trimmed, the newest
 * snapshot takes their place. After other errors it waits.
 */
async function* recover<T, S>(
  source: Source,
  at: Place,
  error: unknown,
  retries: Retries,
): AsyncGenerator<Event<T, S>, Place, void> {
  if (!(error instanceof UrsulaError) || error.code !== "offset_gone") {
    await retries.after(error)
    return at
  }
  const snapshot = await readSnapshot<S>(source, "", retries.signal)
  if (!snapshot || ("offset" in at && at.offset === snapshot.next)) throw error
  yield snapshot as Event<T, S>
  return place(snapshot.next)
}

/** The newest snapshot, or the newest before a position. */
export async function readSnapshot<S>(
  { http, url }: Source,
  query: string,
  signal?: AbortSignal,
): Promise<Snapshot<S> | undefined> {
  try {
    return snapshotOf(await http.send(`${url}/snapshot${query}`, { signal }), "stream-snapshot-offset")
  } catch (error) {
    if (error instanceof UrsulaError && error.code === "snapshot_not_found") return undefined
    throw error
  }
}

/** What a fold of the server has computed from the messages before `next`. */
export interface FoldedState<S> extends Snapshot<S> {
  /** The text of a built-in fold, or the digest of a module. Absent if an earlier version computed the state. */
  version: string | undefined
  /** Why the state is not that of the whole stream: the fold stopped before the tail, or it has a `start`. */
  problem: string | undefined
  /** The position where an incomplete state begins, because earlier messages were trimmed. Absent if it is complete. */
  start: string | undefined
  /** How many messages the fold has refused and skipped. */
  skipped: number
}

export async function readState<S>(http: Http, url: string): Promise<FoldedState<S> | undefined> {
  try {
    const answer = await http.send(url)
    const header = (name: string) => answer.headers.get(`stream-fold-${name}`) ?? undefined
    const [version, problem, start] = ["version", "error", "start"].map(header)
    const skipped = Number(header("skipped") ?? 0)
    return { ...snapshotOf<S>(answer, "stream-next-offset"), version, problem, start, skipped }
  } catch (error) {
    // Servers without folds answer 501.
    if (error instanceof UrsulaError && (error.code === "state_not_found" || error.status === 501)) return undefined
    throw error
  }
}

function snapshotOf<S>({ headers, body }: Answer, offsetHeader: string): Snapshot<S> {
  const type = headers.get("content-type") ?? ""
  const offset = headers.get(offsetHeader) ?? ""
  return { kind: "snapshot", data: content(type, body) as S, type, offset, next: offset, time: undefined }
}

/** The messages from a position on, until the stream is closed. */
export async function* follow<T, S>(source: Source, options: FollowOptions): AsyncGenerator<Event<T, S>, void, void> {
  const { http, url } = source
  const { signal, from = "start" } = options
  const retries = http.retries(signal)
  let at = begin(from)
  // A reader may come before the writer that creates the stream.
  let isWaiting = "at" in at || at.offset === "-1" || at.offset === "now"
  for (;;) {
    const connection = new Connection(signal)
    let waitMs = 0
    let isOld = false
    // Only a stream that exists has a "now". All messages of one that is missing are new.
    const isNow = "offset" in at && at.offset === "now"
    try {
      const path = `${url}?${query(at)}&live=sse&format=records${isWaiting && !isNow ? "&missing=wait" : ""}`
      const response = await http.open(path, { isLive: true }, connection)
      if (response.status === 204) return
      // From now on, the address is known to be right.
      retries.patienceMs = Infinity
      const parser = new EventParser()
      let hasContent = false
      reading: for await (const chunk of connection.body(response)) {
        hasContent = true
        for (const { event, data, id } of parser.push(chunk)) {
          retries.reset()
          isWaiting = false
          if (event === "data") {
            const record = parseRecord(data)
            if (record?.next !== id) {
              isOld = true
              break reading
            }
            const skip = skipped(at)
            at = { offset: id, skip: Math.max(skip - 1, 0) }
            if (skip === 0) yield message<T>(record) as Event<T, S>
          } else if (event === "control") {
            const control = JSON.parse(data)
            if (control.streamClosed) return
            at = { offset: control.streamNextOffset, skip: skipped(at) }
          } else if (event === "error") {
            throw reported(http, connection, data)
          }
        }
      }
      if (!hasContent) throw new Error("the event stream was empty")
      waitMs = reconnectMs(parser)
    } catch (error) {
      at = isNow && isMissing(error) ? begin("start") : yield* recover<T, S>(source, at, error, retries)
    } finally {
      connection.end()
    }
    if (isOld) return yield* poll<T, S>(source, text(at), signal)
    if (waitMs) await pause(waitMs, signal)
  }
}

function isMissing(error: unknown): boolean {
  return error instanceof UrsulaError && (error.code === "stream_not_found" || error.code === "bucket_not_found")
}

/** The error in the last event of a response. */
export function reported(http: Http, connection: Connection, data: string): UrsulaError {
  const error = refusal(0, new Headers(), data)
  if (error.code.startsWith("token_")) http.forget(connection)
  return error
}

/** The pause after a planned end. Other readers come back at the same time. */
export function reconnectMs({ retryMs = RECONNECT_MS }: EventParser): number {
  return Math.random() * Math.min(retryMs, RECONNECT_MAX_MS)
}

/** Follows a stream of a server without `format=records`. */
async function* poll<T, S>(
  source: Source,
  from: string | Date,
  signal?: AbortSignal,
): AsyncGenerator<Event<T, S>, void> {
  const { http, url } = source
  for (;;) {
    const place = yield* read<T, S>(source, { from, signal }, Infinity)
    if (place.isClosed) return
    from = place.next
    const path = `${url}?offset=${encodeURIComponent(from)}&live=long-poll`
    await http.send(path, { signal, isLive: true, patienceMs: Infinity })
  }
}
