// Readers with `last`, `until` and filters. They add parameters to the readers of the main entry, which do everything else.

import type { Ursula } from "../client.js"
import type { Stream } from "../stream.js"
import { isOneOf } from "../transport/errors.js"
import type { Requests } from "../transport/http.js"
import type { Position } from "../transport/position.js"
import { sourceFor, sources } from "../transport/sources.js"
import type { Source } from "../transport/sources.js"
import type { Event, Message } from "./events.js"
import { filterQuery } from "./filter.js"
import type { Filter } from "./filter.js"
import { Content, Events } from "./iterable.js"
import { readLast } from "./last.js"
import { liveRetries } from "./live.js"
import { followMany } from "./many.js"
import type { FollowManyOptions, StreamEvent, StreamMessage } from "./many.js"
import * as reader from "./reader.js"
import type { FollowOptions, ReadOptions, WithoutSnapshots } from "./reader.js"
import { adding, boundOf } from "./requests.js"

export interface FindFollowOptions extends FollowOptions, Filter {
  /** Begins with so many of the newest messages that match. Not together with `from` or `limit`. */
  last?: number
}

export interface FindReadOptions extends FindFollowOptions, Omit<ReadOptions, "to"> {
  /** Where to end: before an offset or an event, or before the first message of a time. At the tail by default. */
  until?: Position
}

export interface FindFollowManyOptions extends FollowManyOptions, Filter {
  /** Also returns the attributes of a stream that was created with some, and after each change of them. */
  attributes?: boolean
  /** `false` leaves out all messages. */
  data?: boolean
}

/** The attributes that one of many streams has now. Changes can be joined or repeated. */
export interface AttributesChange<A = Record<string, unknown>> {
  kind: "attributes"
  stream: string
  attributes: A
  resume: string
  data?: undefined
}

/** The messages that match, up to the tail: an array if you await it, or one after the other in a `for await` loop. */
export function read<T, S>(stream: Stream<T, S>, options?: WithoutSnapshots<FindReadOptions>): Content<Message<T>>
export function read<T, S>(stream: Stream<T, S>, options: FindReadOptions): Content<Event<T, S>>
export function read<T, S>(stream: Stream<T, S>, options: FindReadOptions = {}): Content<Event<T, S>> {
  reader.checkNoPosition(options)
  const source = sourceFor(stream, "stream")
  return new Content(options.signal, (signal) => readMatches<T, S>(source, { ...options, signal }))
}

/** The messages that match as they are stored, until the stream is closed. Waits for a stream that does not exist yet. */
export function follow<T, S>(stream: Stream<T, S>, options?: WithoutSnapshots<FindFollowOptions>): Events<Message<T>>
export function follow<T, S>(stream: Stream<T, S>, options: FindFollowOptions): Events<Event<T, S>>
/** The messages of many streams that match as they are stored, on one connection. */
export function follow<T = unknown>(
  client: Ursula,
  options?: FindFollowManyOptions & { changes?: false; attributes?: false },
): Events<StreamMessage<T>>
export function follow<T = unknown, A = Record<string, unknown>>(
  client: Ursula,
  options: FindFollowManyOptions,
): Events<StreamEvent<T> | AttributesChange<A>>
export function follow(handle: object, options: FindFollowOptions | FindFollowManyOptions = {}): Events<unknown> {
  reader.checkNoPosition(options)
  const isClient = sources.get(handle)?.path === ""
  const source = sourceFor(handle, isClient ? "client" : "stream")
  return new Events<unknown>(options.signal, (signal) =>
    isClient
      ? followBucket(source.http, { ...(options as FindFollowManyOptions), signal })
      : followMatches(source, { ...(options as FindFollowOptions), signal }),
  )
}

async function* readMatches<T, S>(source: Source, options: FindReadOptions): AsyncGenerator<Event<T, S>, void> {
  if ((options as ReadOptions).to !== undefined) throw new TypeError("this reader ends at `until`, not at `to`")
  const count = lastOf(options)
  if (count !== undefined) return yield* (await readLast<T>(source, count, options)).messages
  const until = boundOf(options.until)
  const http = adding(source.http, filterQuery(options) + (until === undefined ? "" : `&until=${encodeURIComponent(until)}`))
  // The reader must know the end to choose a snapshot. `to` includes its time, and `until` does not.
  const to = typeof until === "number" ? new Date(until - 1) : until
  yield* reader.read<T, S>({ ...source, http }, { ...options, to })
}

async function* followMatches(source: Source, options: FindFollowOptions): AsyncGenerator<unknown, void> {
  const http = adding(source.http, filterQuery(options))
  const count = lastOf(options)
  let { from } = options
  try {
    if (count !== undefined) {
      // A live request returns fewer messages if they are large, or lie beyond the budget of a scan.
      const { messages, next } = await readLast(source, count, options, liveRetries(http, options.signal))
      yield* messages
      from = next
    }
  } catch (error) {
    // All messages of a stream that is missing are new.
    if (!isOneOf(error, reader.MISSING)) throw error
  }
  yield* reader.follow({ ...source, http }, { ...options, from })
}

async function* followBucket(http: Requests, options: FindFollowManyOptions): AsyncGenerator<unknown, void> {
  const { changes, attributes, data = true } = options
  const filter = filterQuery(options)
  const requests = adding(http, filter + (attributes ? "&attributes=true" : "") + (data ? "" : "&data=false"))
  for await (const event of followMany(requests, { ...options, changes: changes || attributes }, filter !== "")) {
    if (changes || ["data", "attributes"].includes(event.kind)) yield event
  }
}

function lastOf({ last, from, limit }: FindReadOptions): number | undefined {
  if (last !== undefined && (from ?? limit) !== undefined) throw new TypeError("`last` excludes `from` and `limit`")
  return last
}
