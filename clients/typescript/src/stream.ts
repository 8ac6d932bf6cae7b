// A handle of one stream, with everything that can be done with it.

import { UrsulaError } from "./errors.js"
import { parseJson } from "./events.js"
import type { Event, Snapshot } from "./events.js"
import type { Answer, Http } from "./http.js"
import { Content, Events } from "./iterable.js"
import { end, query } from "./position.js"
import type { Place, Position } from "./position.js"
import { follow, read, readSnapshot, readState } from "./reader.js"
import type { FoldedState, FollowOptions, ReadOptions } from "./reader.js"
import { State } from "./state.js"
import type { Fold, StateOptions } from "./state.js"
import { Writer } from "./writer.js"
import type { Target, WriterOptions } from "./writer.js"

/** The settings with which a stream is created. They have no effect on a stream that exists. */
export interface StreamOptions {
  /** The media type: `application/json` by default. Streams of `text/...` contain strings, all others bytes. */
  type?: string
  /** The stream expires after this time without a read or an append. */
  ttlSeconds?: number
  /** The stream expires at this time. */
  expiresAt?: Date
  /** Older messages are trimmed. */
  maxAgeSeconds?: number
  /** What exceeds this size is trimmed, oldest messages first. */
  maxBytes?: number
  /** What is older than the newest snapshot is trimmed. */
  trimsAtSnapshot?: boolean
  /** The fold of the bucket with which the server computes the state of the stream. */
  fold?: string
}

/** What the server says about a stream. */
export interface StreamInfo {
  type: string
  /** The end of the stream. */
  next: string
  isClosed: boolean
  /** Where a trimmed stream begins. */
  earliest: string | undefined
  /** The offset of the newest snapshot. */
  snapshot: string | undefined
}

/** One stream. `T` is the type of its messages, `S` that of its snapshots. Creating a handle sends nothing. */
export class Stream<T = unknown, S = never> {
  readonly #target: Target
  #writer: Writer<T> | undefined

  constructor(
    http: Http,
    readonly name: string,
    readonly url: string,
    private readonly options: StreamOptions,
  ) {
    this.#target = { http, url, type: options.type ?? "application/json", create: () => this.create() }
  }

  /**
   * A writer. The first message creates the stream if it does not exist. Writers that use a name one after the other, such as
   * the runs of a program, continue the stream; the later of two takes over. Without a name, writers are independent.
   */
  writer(name?: string, options: WriterOptions = {}): Writer<T> {
    return new Writer(this.#target, name, options)
  }

  /** Appends a message. Resolves when it is stored, with an offset after it. */
  async append(message: T): Promise<string> {
    const writer = (this.#writer ??= this.writer())
    try {
      return await writer.append(message)
    } catch (error) {
      // A writer stops after an error; the next message gets another one.
      if (this.#writer === writer && writer.hasFailed) this.#writer = undefined
      throw error
    }
  }

  /** The messages up to the tail: an array if you await it, or one after the other in a `for await` loop. */
  read(options: ReadOptions = {}): Content<Event<T, S>> {
    return new Content(options.signal, (signal) => read<T, S>(this.#target, { ...options, signal }))
  }

  /** The messages as they are stored, until the stream is closed. Waits for a stream that does not exist yet. */
  follow(options: FollowOptions = {}): Events<Event<T, S>> {
    return new Events(options.signal, (signal) => follow<T, S>(this.#target, { ...options, signal }))
  }

  /** The state that `fold` computes from the messages, now and at any position. */
  state<V>(fold: Fold<V, T>, initial: V, options: StateOptions = {}): State<V, T> {
    return new State(this.#target, fold, initial, options)
  }

  /** The current state that a fold of the server has computed, or nothing if the stream has no fold. */
  folded(): Promise<FoldedState<S> | undefined> {
    return readState(this.#target.http, `${this.#folder}__ds/state/${encodeName(this.name)}`)
  }

  /** Creates the stream, if it does not exist. The first message does the same. */
  async create(): Promise<void> {
    const { type, ttlSeconds, expiresAt, maxAgeSeconds, maxBytes, trimsAtSnapshot, fold } = this.options
    await this.#put({
      "content-type": type ?? "application/json",
      "stream-ttl": ttlSeconds,
      "stream-expires-at": expiresAt?.toISOString(),
      "stream-retention-max-age": maxAgeSeconds,
      "stream-retention-max-bytes": maxBytes,
      "stream-retention-snapshot": trimsAtSnapshot || undefined,
      "stream-fold": fold,
    })
  }

  /** Creates another stream that begins with the messages before `at`, or with all. Returns its handle. */
  async fork(name: string, at?: string | { offset: string; next: string }): Promise<Stream<T, S>> {
    const { http } = this.#target
    const fork = new Stream<T, S>(http, name, new URL(encodeName(name), this.#folder).href, this.options)
    const place = at === undefined ? undefined : await this.#append(end(at))
    await fork.#put({
      "stream-forked-from": new URL(this.url).pathname,
      "stream-fork-offset": place?.offset,
      "stream-fork-sub-offset": place?.skip || undefined,
    })
    return fork
  }

  /** The URL to which names are relative. */
  get #folder(): string {
    return this.url.slice(0, -encodeName(this.name).length)
  }

  /** The append that contains a place, and how many of its messages come before. */
  async #append(place: Place): Promise<{ offset: string; skip: number }> {
    if ("at" in place) throw new RangeError("a fork begins at an offset, not at a time")
    let { offset, skip } = place
    // Only positions of servers without `format=records` are not exact already. A page there has one append.
    while (skip > 0) {
      const { headers, body } = await this.#target.http.send(`${this.url}?offset=${offset}&limit=1`)
      const { length } = parseJson(body)
      if (length > skip || length === 0) break
      skip -= length
      offset = headers.get("stream-next-offset") ?? ""
    }
    return { offset, skip }
  }

  async #put(settings: Record<string, string | number | boolean | undefined>): Promise<void> {
    const given = Object.entries(settings).filter(([, value]) => value !== undefined)
    const headers = Object.fromEntries(given.map(([name, value]) => [name, String(value)]))
    try {
      await this.#target.http.send(this.url, { method: "PUT", headers })
    } catch (error) {
      // Another client has created it with other settings.
      if (!(error instanceof UrsulaError) || error.code !== "stream_exists" || "stream-forked-from" in headers)
        throw error
    }
  }

  /** The tail, the type and whether the stream is closed. */
  async info(): Promise<StreamInfo> {
    const { headers } = await this.#describe()
    const type = headers.get("content-type") ?? ""
    const isClosed = headers.has("stream-closed")
    const [earliest, snapshot] = ["earliest", "snapshot"].map(
      (name) => headers.get(`stream-${name}-offset`) ?? undefined,
    )
    return { type, next: headers.get("stream-next-offset") ?? "", isClosed, earliest, snapshot }
  }

  async #describe(): Promise<Answer> {
    const { http, url } = this.#target
    try {
      return await http.send(url, { method: "HEAD" })
    } catch (error) {
      // Errors of `HEAD` have no body, so another request asks for the reason.
      await http.send(`${url}?offset=now`)
      throw error
    }
  }

  /** The newest snapshot, or the newest before a position. */
  snapshot(before?: Position): Promise<Snapshot<S> | undefined> {
    const place = before === undefined ? undefined : end(before)
    const text = !place ? "" : "at" in place ? `?${query(place)}` : `?before=${encodeURIComponent(place.offset)}`
    return readSnapshot(this.#target, text)
  }

  /** The content type of the newest snapshot, without downloading it. Nothing if the stream or the snapshot does not exist. */
  async snapshotType(): Promise<string | undefined> {
    try {
      const { headers } = await this.#target.http.send(`${this.url}/snapshot`, { method: "HEAD" })
      return headers.get("content-type") ?? ""
    } catch (error) {
      if (error instanceof UrsulaError && error.status === 404) return undefined
      throw error
    }
  }

  /** Publishes the state of the stream up to an offset: the `next` of the last message that it contains. */
  async publish(next: string, state: S, type = "application/json"): Promise<void> {
    const body = state instanceof Uint8Array ? state : JSON.stringify(state)
    const url = `${this.url}/snapshot/${encodeURIComponent(next)}`
    await this.#target.http.send(url, { method: "PUT", headers: { "content-type": type }, body })
  }

  /** Removes the messages before an offset. */
  async trim(before: string): Promise<void> {
    await this.#remove(`?before=${encodeURIComponent(before)}`)
  }

  /** Deletes the stream, if it exists. */
  async delete(): Promise<void> {
    await this.#remove("")
  }

  async #remove(query: string): Promise<void> {
    try {
      await this.#target.http.send(`${this.url}${query}`, { method: "DELETE" })
    } catch (error) {
      // An earlier attempt may have deleted it.
      if (query || !(error instanceof UrsulaError) || error.code !== "stream_not_found") throw error
    }
  }
}

/** @throws RangeError for names that a URL cannot contain */
export function encodeName(name: string): string {
  const segments = name.split("/")
  // Clients remove such segments from a URL, so the request would reach another stream.
  if (segments.some((segment) => ["", ".", ".."].includes(segment))) {
    throw new RangeError(`${JSON.stringify(name)} has an empty segment, "." or ".."`)
  }
  return segments.map(encodeURIComponent).join("/")
}
