// Follows many streams of a bucket on one connection.

import { UrsulaError } from "../transport/errors.js"
import type { Request, Requests } from "../transport/http.js"
import { parseObject } from "../transport/json.js"
import { isEvent, place } from "../transport/position.js"
import { sourceOf } from "../transport/sources.js"
import { BUFFERED } from "../transport/streaming.js"
import { pause } from "../transport/waking.js"
import { message, recordOf } from "./events.js"
import type { Message } from "./events.js"
import { Live } from "./live.js"
import { pages } from "./pages.js"
import { read } from "./reader.js"
import { Received } from "./received.js"

export interface FollowManyOptions {
  /** Only streams whose names begin with this text, also among `streams`. */
  prefix?: string
  /** Only these streams; none if the list is empty. If their names do not fit into a request, the reader follows prefixes of them and leaves out the others. */
  streams?: string[]
  /** Where to begin: `"now"` by default, `"start"`, a time, or after an event: the event or its `resume`. */
  from?: string | Date | { resume: string }
  /** Also returns that streams were created, closed, trimmed or deleted, and that such changes were skipped. */
  changes?: boolean
  /** Called on each connection, when the reader has returned everything that was stored before it connected. */
  onUpToDate?: () => void
  /** Ends the reader with the reason of this signal. */
  signal?: AbortSignal
}

/** A message of one of many streams. */
export interface StreamMessage<T> extends Message<T> {
  /** The name of the stream. */
  stream: string
  /** Where to continue after this event. */
  resume: string
}

/**
 * A change of one of many streams. `skipped` has an empty `stream` and `offset`: the reader was away for so long that deletions and
 * trims of that time are unknown. No message of an existing stream is missing.
 */
export interface StreamChange {
  kind: "created" | "closed" | "trimmed" | "deleted" | "skipped"
  stream: string
  offset: string
  resume: string
  data?: undefined
}

export type StreamEvent<T> = StreamMessage<T> | StreamChange

/** The most names and prefixes of a request, and their size. */
const SELECTED_MAX = 4096
const SELECTION_BYTES_MAX = 60 << 10
/** Proxies refuse long URLs, so a longer selection is the body of a `POST`. */
const QUERY_BYTES_MAX = 4 << 10
/** How often streams are read without an event stream. */
const POLL_MS = 1000

/** @param isFiltered whether `http` adds a filter to each request */
export async function* followMany<T>(
  http: Requests,
  options: FollowManyOptions,
  isFiltered = false,
): AsyncGenerator<StreamEvent<T>, void> {
  const { signal, prefix = "", from = "now" } = options
  const streams = options.streams?.filter((name) => name.startsWith(prefix))
  const selection = streams ? select(streams) : `&prefix=${encodeURIComponent(prefix)}`
  const wanted = streams && new Set(streams)
  const start = isEvent(from, "resume") ? from.resume : from
  // A `resume` is an id of the server, and perhaps marks and open gaps.
  let [, last = start, marks = "{}"] = (!isList(start) && /^([^{]*)({.*)$/s.exec(String(start))) || []
  let after = isList(last) ? "" : begin(last)
  const received = new Received(JSON.parse(marks))
  /** The event, if it is wanted and new. */
  const parse = (kind: string, data: string): Omit<StreamMessage<T>, "resume"> | Omit<StreamChange, "resume"> | undefined => {
    if (kind === "data") {
      const record = recordOf(data, http.options.bigInts)
      const stream = record.stream ?? ""
      if (wanted?.has(stream) === false || !received.add(stream, record)) return
      const found = { ...message<T>(record), stream }
      if (received.afterTrim(stream, record.offset, isFiltered)) found.afterTrim = true
      return found
    }
    if (kind === "control") {
      received.clear()
      if (parseObject(data).upToDate) options.onUpToDate?.()
    } else if (kind === "skipped") {
      // No program may miss messages without knowing.
      const { code, message, lost } = parseObject(data)
      if (lost) return void console.warn(`ursula: ${message}`)
      if (code !== "old_position") throw new UrsulaError(code, message)
      received.skip()
      if (options.changes) return { kind, stream: "", offset: "" }
    } else if (["created", "closed", "trimmed", "deleted", "attributes"].includes(kind)) {
      // The server sends `attributes` only to readers of `ursula-client/find` that ask for them.
      const change = parseObject(data, http.options.bigInts)
      if (wanted?.has(change.stream) === false) return
      const isNew = kind === "attributes" || received.change(kind, change.stream, change.offset, options.changes)
      if (isNew && options.changes) return { kind, ...change }
    }
    return undefined
  }
  const live = new Live(http, signal)
  const [inQuery, request] = selection.length > QUERY_BYTES_MAX ? ["", asBody(selection)] : [selection]

  // Only polling can continue from its own positions.
  for (let mustPoll = isList(start); !mustPoll;) {
    const connection = live.retries.connect()
    try {
      const response = await live.open(`?live=sse${inQuery}${after}`, connection, request)
      received.open()

      for await (const events of live.events(response, connection)) {
        for (const { event, data, id } of events) {
          if (event === "error") throw live.errorOf(data, connection)
          const found = parse(event, data)
          // The last of several events that are sent together has a new id.
          if (id && id !== last) {
            last = id
            after = begin(id)
            received.pass()
          }
          if (found) yield received.resume(found, last)
        }
      }
    } catch (error) {
      connection.end()
      const hasId = /^&after=(?!start$)/.test(after)
      mustPoll = error === BUFFERED
      if (!mustPoll) await live.retries.after(error)
      else if (hasId || options.changes) throw needsStreams()
    } finally {
      connection.end()
    }
  }

  yield* poll<T>(http, { ...options, streams }, start)
}

function asBody(selection: string): Request {
  return { method: "POST", isRead: true, headers: { "content-type": "application/x-www-form-urlencoded" }, body: selection.slice(1) }
}

function needsStreams(): UrsulaError {
  const advice = "pass one as the option `fetch`, such as that of `expo/fetch`, or follow each stream by itself"
  return new UrsulaError("buffered_fetch", `changes and positions of many streams need a \`fetch\` with \`response.body\`: ${advice}`)
}

/** The parameters that select these streams. If they do not fit into a request, long names are cut to prefixes. */
function select(streams: string[]): string {
  const names = streams.map((name) => [...name])
  const cutAfter = (length: number) => {
    const part = (name: string[]) =>
      `&${name.length > length ? "prefix" : "stream"}=${encodeURIComponent(name.slice(0, length).join(""))}`
    const parts = [...new Set(names.map(part))]
    const query = parts.join("")
    return parts.length <= SELECTED_MAX && query.length <= SELECTION_BYTES_MAX ? query : undefined
  }
  // A binary search for the greatest length that fits.
  let [fits, tooLong] = [0, names.reduce((most, name) => Math.max(most, name.length), 0) + 1]
  for (let length = tooLong - 1; length > fits; length = (fits + tooLong) >> 1) {
    if (cutAfter(length) === undefined) tooLong = length
    else fits = length
  }
  return cutAfter(fits) ?? ""
}

function begin(from: string | Date): string {
  const at = place(from)
  if ("at" in at) return `&at=${at.at}`
  if (at.offset === "now") return ""
  return `&after=${at.offset === "-1" ? "start" : encodeURIComponent(at.offset)}`
}

/** The names of streams, in order. */
export async function* list(http: Requests, prefix: string, signal?: AbortSignal): AsyncGenerator<string, void> {
  for await (const page of pages(http, "?list&", prefix, signal)) for (const { name } of page.streams) yield name
}

/** Whether this is the `resume` of `poll`: a list of streams with their positions. */
function isList(from: string | Date): from is string {
  return typeof from === "string" && from.startsWith("[")
}

/** Reads all streams again and again, for a `fetch` without streams. Returns no changes of them. */
async function* poll<T>(
  http: Requests,
  options: FollowManyOptions,
  start: string | Date,
): AsyncGenerator<StreamMessage<T>, void> {
  const { signal, streams, prefix = "" } = options
  const positions = new Map<string, string>(isList(start) ? JSON.parse(start) : [])
  let first = isList(start) ? "start" : start
  for (;;) {
    for await (const stream of streams ?? list(http, prefix, signal)) {
      const source = sourceOf(http, stream)
      const events = read<T, never>(source, { from: positions.get(stream) ?? first, signal }, Infinity)
      try {
        for (let next = await events.next(); ; next = await events.next()) {
          positions.set(stream, next.value.next)
          if (next.done) break
          yield { ...next.value, stream, resume: JSON.stringify([...positions]) }
        }
      } catch (error) {
        // The stream was deleted, or its beginning was trimmed.
        if (!(error instanceof UrsulaError) || (error.status !== 404 && error.status !== 410)) throw error
        positions.delete(stream)
      }
    }
    // Streams that appear later are new.
    first = "start"
    options.onUpToDate?.()
    await pause(POLL_MS, signal)
  }
}
