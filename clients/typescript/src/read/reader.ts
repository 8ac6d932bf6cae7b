// Reads one stream, up to its tail or live. Continues after lost connections, restarts and trims.

import type { Connection } from "../transport/connection.js"
import { UrsulaError, foreign, ignoring, isOneOf, malformed } from "../transport/errors.js"
import { isObject, parseObject } from "../transport/json.js"
import { START, begin, end, isComparable, place, query, text } from "../transport/position.js"
import type { Place, Position } from "../transport/position.js"
import type { Retries } from "../transport/retries.js"
import { checkStream, describe, nextOffset } from "../transport/sources.js"
import type { Source } from "../transport/sources.js"
import { BUFFERED } from "../transport/streaming.js"
import { pause } from "../transport/waking.js"
import { message, recordOf } from "./events.js"
import type { Event, RecordJson } from "./events.js"
import { Lines } from "./lines.js"
import { Live } from "./live.js"
import { RAW_RECORDS, RawRecords } from "./raw-records.js"
import { checkCount, linesOf } from "./requests.js"
import { readSnapshot } from "./snapshots.js"

/** Messages of one response. */
const PAGE = 1_000_000
/** How often a reader without event streams looks for a missing stream. */
const MISSING_POLL_MS = 1000
export const MISSING = ["stream_not_found", "bucket_not_found"]

export interface FollowOptions {
  /** Where to begin: at the start by default. Pass the last event, or its `next`, to continue after it. */
  from?: Position
  /** If messages were trimmed, the newest snapshot replaces them, and all stored messages before its offset. */
  snapshots?: boolean
  /** Ends the reader with the reason of this signal. */
  signal?: AbortSignal
}

/** Options with which a reader returns only messages. */
export type WithoutSnapshots<O> = O & { snapshots?: false }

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
  /** Whether a message at `next` would have had `afterTrim`. */
  afterTrim?: boolean
}

/** Where a reader is. */
class Cursor {
  at: Place
  /** Whether the reader began at the start and has returned nothing. Only then it may leave out trimmed messages. */
  isAtStart: boolean
  /** Whether it has done so, or began at a time that may lie among trimmed messages. */
  afterTrim = false
  readonly takesSnapshots: boolean

  constructor({ from = "start", snapshots = false }: FollowOptions) {
    this.at = begin(from)
    this.takesSnapshots = snapshots
    this.isAtStart = this.isAt("-1")
  }

  isAt(offset: string): boolean {
    return "offset" in this.at && this.at.offset === offset
  }

  rewind(): void {
    this.at = place("start")
    this.isAtStart = true
  }

  /** Notes the first offset of a response. A time that leads to the earliest offset may lie among the trimmed messages. */
  begin(headers: Headers, offset: string): void {
    // With a filter, the response can begin before its first message.
    if ("at" in this.at) this.afterTrim = (headers.get("stream-start-offset") ?? offset) === headers.get("stream-earliest-offset")
  }

  /** The event for the next message. */
  take<T, S>(record: RecordJson): Event<T, S> {
    const event = message<T>(record)
    if (this.afterTrim) event.afterTrim = true
    this.isAtStart = this.afterTrim = false
    return event
  }
}

/** The options of a program with the signal of its reader. Throws for those of `ursula-client/find`, which must not be ignored. */
export function checked<O extends object>(options: O, signal: AbortSignal): O {
  checkNoPosition(options)
  for (const [name, value] of Object.entries(options)) {
    if (value !== undefined && ["last", "until", "where", "contains"].includes(name)) {
      throw new TypeError(`${name} needs ursula-client/find`)
    }
  }
  return { ...options, signal }
}

/** A position in place of the options, or under another name, would be ignored, and the reader would begin at its default. */
export function checkNoPosition(options: unknown): void {
  const { from, start, offset } = Object(options) as Record<string, unknown>

  if (!isObject(options) || (from === undefined && (start ?? offset) !== undefined)) {
    throw new TypeError("a reader takes its position as the option `from`, such as { from: event.next }")
  }
}

/** The messages between two positions. */
export async function* read<T, S>(
  source: Source,
  options: ReadOptions,
  patienceMs?: number,
  cursor?: Cursor,
): AsyncGenerator<Event<T, S>, End, void> {
  const { http, path, bigInts = http.options.bigInts } = source
  const { signal, limit = Infinity } = options
  checkCount("limit", limit, 0)
  cursor ??= new Cursor(options)
  let until = options.to === undefined ? undefined : end(options.to)
  const retries = http.retries(signal, patienceMs)
  let left = limit
  let isEndChecked = false
  while (left > 0) {
    const connection = retries.connect()
    let isTranslating = false
    try {
      const target = `${path}?${query(cursor.at)}&format=records&bytes=raw&limit=${Math.min(left, PAGE)}`
      const response = await http.open(target, {}, connection)
      const { headers } = response
      const next = checkPage(response, cursor)
      for await (const part of records(connection, response, bigInts)) {
        for (const record of part) {
          retries.reset()
          // Only the server knows whether another check belongs to the stream, so it is asked once.
          if (until && !isComparable(until, record.next, isEndChecked)) {
            isTranslating = true
            until = await translate(source, until, signal)
            isTranslating = false
            isEndChecked = true
          }
          if (until && !isBefore(record, until)) return { next: record.offset, isClosed: false }
          cursor.begin(headers, record.offset)
          cursor.at = { offset: record.next }
          yield cursor.take<T, S>(record)
          left -= 1
          if (left <= 0) return { next: record.next, isClosed: false }
        }
      }
      cursor.begin(headers, next)
      cursor.at = { offset: next }
      if (isComplete(headers)) return { next, isClosed: headers.has("stream-closed"), afterTrim: cursor.afterTrim }
    } catch (error) {
      // No snapshot replaces an end that is gone.
      if (isTranslating) throw error
      // The recovery may need the connection for its own requests.
      connection.end()
      yield* recover<T, S>(source, cursor, error, retries, until)
    } finally {
      connection.end()
    }
  }
  return { next: String(text(cursor.at)), isClosed: false }
}

/** The current offset of a place. */
async function translate({ http, path }: Source, until: Place, signal?: AbortSignal): Promise<Place> {
  const answer = await http.send(`${path}?${query(until)}&format=records&limit=1`, { signal })
  const [first] = linesOf(answer.body)
  return place(first ? recordOf(first).offset : nextOffset(answer))
}

/** The offset after a page. Throws unless the page continues at the cursor. */
function checkPage(response: Response, cursor: Cursor): string {
  const { headers } = response
  const next = checkStream(response)
  if (!headers.get("content-type")?.startsWith("application/x-ndjson") && !isRaw(response)) throw foreign(response.status, headers)

  // The server begins with the earliest message, and a snapshot may replace those before it.
  if (cursor.isAt("-1") && (headers.get("stream-earliest-offset") ?? START) !== START) {
    throw new UrsulaError("offset_gone", "the beginning of the stream was trimmed", { status: 410, headers })
  }
  if (cursor.isAt(next) && !isComplete(headers)) throw malformed("an offset that does not advance")
  return next
}

/** Whether a page reaches the tail, or the end that its request has named. */
function isComplete(headers: Headers): boolean {
  return headers.has("stream-up-to-date") || headers.get("stream-has-more") === "false"
}

function isBefore(record: RecordJson, until: Place): boolean {
  // Without a time, the message is from before times were stored.
  return "at" in until ? !(Date.parse(record.time ?? "") > until.at) : record.offset < until.offset
}

async function* records(connection: Connection, response: Response, bigInts?: boolean): AsyncGenerator<RecordJson[], void> {
  const parser = isRaw(response) ? new RawRecords() : new Lines()
  for await (const chunk of connection.body(response)) {
    yield parser instanceof Lines ? parser.push(chunk).map((line) => recordOf(line, bigInts)) : parser.push(chunk)
  }
}

function isRaw({ headers }: Response): boolean {
  return headers.get("content-type") === RAW_RECORDS
}

/**
 * Handles a failed request, and moves the cursor to where the next one begins. If the messages there were trimmed, a reader
 * that takes snapshots gets the newest one. After other errors it waits.
 */
async function* recover<T, S>(
  source: Source,
  cursor: Cursor,
  error: unknown,
  retries: Retries,
  until?: Place,
): AsyncGenerator<Event<T, S>, void, void> {
  if (!isOneOf(error, ["offset_gone"])) return await retries.after(error)
  const { signal } = retries
  // An event has no headers.
  const { headers } = error.headers.has("stream-earliest-offset") ? error : await describe(source, signal)
  const earliest = headers.get("stream-earliest-offset") ?? START
  const snapshot = cursor.takesSnapshots && (await readSnapshot<S>(source, cursor.isAtStart ? until : undefined, signal))
  if (snapshot && snapshot.next >= earliest && !cursor.isAt(snapshot.next)) {
    const { etag: _, ...event } = snapshot
    cursor.at = place(snapshot.next)
    cursor.isAtStart = cursor.afterTrim = false
    yield event as Event<T, S>
  } else if (cursor.isAtStart && !cursor.isAt(earliest)) {
    cursor.at = place(earliest)
    cursor.afterTrim = true
  } else {
    throw error
  }
}

/** The messages from a position on, until the stream is closed. */
export async function* follow<T, S>(source: Source, options: FollowOptions): AsyncGenerator<Event<T, S>, void, void> {
  const { http, path, bigInts = http.options.bigInts } = source
  const { signal } = options
  const live = new Live(http, signal)
  const cursor = new Cursor(options)
  // A reader may come before the writer that creates the stream.
  let isWaiting = cursor.isAt("-1") || cursor.isAt("now")

  for (;;) {
    const connection = live.retries.connect()
    // Only a stream that exists has a "now" or a time. All messages of one that is missing are new.
    const needsStream = cursor.isAt("now") || "at" in cursor.at
    try {
      if ("at" in cursor.at) {
        // An event stream does not tell whether a time was trimmed, so a plain read gets the first message.
        yield* read<T, S>(source, { signal, limit: 1 }, 0, cursor)
        continue
      }

      // With `-1`, an event stream does not tell that the beginning was trimmed.
      const from = cursor.isAt("-1") ? `offset=${START}` : query(cursor.at)
      const missing = isWaiting && !needsStream ? "&missing=wait" : ""
      const response = await live.open(`${path}?${from}&live=sse&format=records${missing}`, connection)
      if (response.status === 204) return

      for await (const events of live.events(response, connection)) {
        for (const { event, data } of events) {
          if (event === "error") throw live.errorOf(data, connection)
          // Even an empty stream has a first event.
          isWaiting = false

          if (event === "data") {
            const record = recordOf(data, bigInts)
            cursor.at = { offset: record.next }
            yield cursor.take<T, S>(record)
          } else if (event === "control") {
            const { streamClosed, streamNextOffset: offset } = parseObject(data)
            if (streamClosed) return
            if (typeof offset !== "string") throw malformed("a control event without an offset")
            cursor.at = { offset }
          }
        }
      }
    } catch (error) {
      connection.end()
      if (error === BUFFERED) break

      if (needsStream && isOneOf(error, MISSING)) {
        cursor.rewind()
        isWaiting = true
      } else {
        yield* recover<T, S>(source, cursor, error, live.retries)
      }
    } finally {
      connection.end()
    }
  }

  yield* poll<T, S>(source, cursor, isWaiting, signal)
}

/**
 * Follows a stream with long polls, if `fetch` has no streams.
 * @param isWaiting whether the stream need not exist yet
 */
async function* poll<T, S>(source: Source, cursor: Cursor, isWaiting: boolean, signal?: AbortSignal): AsyncGenerator<Event<T, S>, void> {
  if (isWaiting) await awaitStream(source, cursor, signal)

  const { http, path } = source
  for (;;) {
    const { next, isClosed } = yield* read<T, S>(source, { signal }, Infinity, cursor)
    if (isClosed) return

    // The response only tells that there is more. The next read also recovers from a trim.
    const target = `${path}?offset=${encodeURIComponent(next)}&live=long-poll&limit=1`
    await http.send(target, { signal, isLive: true, isLongPoll: true, patienceMs: Infinity }).catch(ignoring("offset_gone"))
  }
}

/** Resolves when the stream exists. All messages of a stream that was missing are new. */
async function awaitStream({ http, path }: Source, cursor: Cursor, signal?: AbortSignal): Promise<void> {
  for (;;) {
    const tail = await http.send(`${path}?offset=now`, { signal, patienceMs: Infinity }).then(checkStream).catch(ignoring(...MISSING))
    if (tail !== undefined) {
      if (cursor.isAt("now")) cursor.at = place(tail)
      return
    }

    if (cursor.isAt("now")) cursor.rewind()
    await pause(MISSING_POLL_MS, signal)
  }
}
