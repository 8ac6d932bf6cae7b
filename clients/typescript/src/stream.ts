// A handle of one stream, with everything that can be done with it.

import { UrsulaError, foreign, isOneOf } from "./errors.js"
import { isText } from "./events.js"
import type { Event } from "./events.js"
import { nextOffset } from "./http.js"
import type { Http } from "./http.js"
import { Content, Events } from "./iterable.js"
import { parseJson, toJson } from "./json.js"
import { encodeName, sourceOf } from "./names.js"
import { end } from "./position.js"
import type { Place, Position } from "./position.js"
import { checkStream, describe, follow, read } from "./reader.js"
import type { FollowOptions, ReadOptions } from "./reader.js"
import { JSON_TYPE, defined, streamHeaders, streamInfo } from "./settings.js"
import type { StreamInfo, StreamOptions } from "./settings.js"
import { listSnapshots, readSnapshot, readState } from "./snapshots.js"
import type { FoldedState, SnapshotInfo, StoredSnapshot } from "./snapshots.js"
import { State } from "./state.js"
import type { Fold, StateOptions } from "./state.js"
import { Writer } from "./writer.js"
import type { Target, WriterOptions } from "./writer.js"

export interface SnapshotOptions {
  /** The `etag` of a snapshot. The operation fails with `snapshot_mismatch` unless this snapshot is at the offset. */
  ifMatch?: string
  /** Ends the operation with the reason of this signal. */
  signal?: AbortSignal
}

export interface PublishOptions extends SnapshotOptions {
  /** The media type of the snapshot: `application/json` by default. */
  type?: string
}

/** One stream. `T` is the type of its messages, `S` that of its snapshots. Creating a handle sends nothing. */
export class Stream<T = unknown, S = never> {
  readonly #target: Target
  #writer: Writer<T> | undefined

  constructor(
    http: Http,
    readonly name: string,
    private readonly options: StreamOptions,
  ) {
    this.#target = { ...sourceOf(http, name), type: options.type ?? JSON_TYPE, create: () => this.create() }
  }

  /** The URL of the stream. If the address of the client is the prefix of a proxy, it is right only after the first request. */
  get url(): string {
    return `${this.#target.http.address.url}/${encodeName(this.name)}`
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
    return readState(this.#target)
  }

  /** Creates the stream, if it does not exist. The first message does the same. */
  async create(): Promise<void> {
    await this.#put(streamHeaders({ ...this.options, type: this.#target.type }))
  }

  /** Creates another stream that begins with the messages before `at`, or with all. Returns its handle. */
  async fork(name: string, at?: string | { offset: string; next: string }): Promise<Stream<T, S>> {
    const { http } = this.#target
    const fork = new Stream<T, S>(http, name, this.options)
    const place = at === undefined ? undefined : await this.#append(end(at))
    await fork.#put({
      "stream-forked-from": `${(await http.paths()).streams}/${encodeName(this.name)}`,
      "stream-fork-offset": place?.offset,
      "stream-fork-sub-offset": place?.skip || undefined,
    })
    return fork
  }

  /** The append that contains a place, and how many of its messages come before. */
  async #append(place: Place): Promise<{ offset: string; skip: number }> {
    if ("at" in place) throw new RangeError("a fork begins at an offset, not at a time")
    let { offset, skip } = place
    // Only positions of servers without `format=records` are not exact already. A page there has one append.
    while (skip > 0) {
      const { headers, body } = await this.#target.http.send(`${this.#target.path}?offset=${offset}&limit=1`)
      const { length } = parseJson(body)
      if (length > skip || length === 0) break
      skip -= length
      offset = headers.get("stream-next-offset") ?? ""
    }
    return { offset, skip }
  }

  async #put(settings: Record<string, string | number | boolean | undefined>): Promise<void> {
    const headers = defined(settings)
    try {
      nextOffset(await this.#target.http.send(this.#target.path, { method: "PUT", headers }))
    } catch (error) {
      // Another client has created it with other settings.
      if (!isOneOf(error, ["stream_exists"]) || "stream-forked-from" in headers) throw error
    }
  }

  /** The tail, the settings, and whether the stream is closed. */
  async info(): Promise<StreamInfo> {
    const answer = await describe(this.#target)
    return streamInfo(answer.headers, checkStream(answer))
  }

  /** The newest snapshot, or the newest before a position. */
  snapshot(before?: Position): Promise<StoredSnapshot<S> | undefined> {
    return readSnapshot(this.#target, before === undefined ? undefined : end(before))
  }

  /** All snapshots without their content, the oldest first. */
  snapshots(): Promise<SnapshotInfo[]> {
    return listSnapshots(this.#target)
  }

  /** The content type of the newest snapshot, without downloading it. Nothing if the stream or the snapshot does not exist. */
  async snapshotType(): Promise<string | undefined> {
    try {
      const { headers } = await this.#target.http.send(`${this.#target.path}/snapshot`, { method: "HEAD" })
      return headers.get("content-type") ?? ""
    } catch (error) {
      if (error instanceof UrsulaError && error.status === 404) return undefined
      throw error
    }
  }

  /**
   * Publishes the state of the stream up to an offset: the `next` of the last message that it contains.
   * @param options the options, or only the media type
   */
  async publish(next: string, state: S, options: string | PublishOptions = {}): Promise<void> {
    const { type = JSON_TYPE, ifMatch, signal }: PublishOptions = typeof options === "string" ? { type: options } : options
    const { http } = this.#target
    const isRaw = state instanceof Uint8Array || (typeof state === "string" && isText(type))
    const body = isRaw ? state : toJson(state, http.options.bigInts)
    const headers = defined({ "content-type": type, "if-match": ifMatch })
    const answer = await http.send(this.#snapshotPath(next), { method: "PUT", headers, body, signal })
    if (!answer.headers.has("stream-snapshot-offset")) throw foreign(answer.status, answer.headers)
  }

  /** Deletes the snapshot at an offset, if there is one. */
  async deleteSnapshot(offset: string, { ifMatch, signal }: SnapshotOptions = {}): Promise<void> {
    try {
      await this.#target.http.remove(this.#snapshotPath(offset), { headers: defined({ "if-match": ifMatch }), signal })
    } catch (error) {
      // An earlier attempt may have deleted it.
      if (!isOneOf(error, ["snapshot_not_found"])) throw error
    }
  }

  #snapshotPath(offset: string): string {
    // A URL loses such a segment, so the request would reach the stream or the newest snapshot.
    if (!offset || /^\.\.?$/.test(offset)) throw new RangeError(`${JSON.stringify(offset)} is no offset`)
    return `${this.#target.path}/snapshot/${encodeURIComponent(offset)}`
  }

  /** Removes the messages before an offset. */
  async trim(before: string): Promise<void> {
    await this.#target.http.remove(`${this.#target.path}?before=${encodeURIComponent(before)}`)
  }

  /** Deletes the stream, if it exists. */
  async delete(): Promise<void> {
    try {
      await this.#target.http.remove(this.#target.path)
    } catch (error) {
      // An earlier attempt may have deleted it. A stream with forks is then `stream_gone`.
      const isDeleted = isOneOf(error, ["stream_gone"]) && error.mayBeApplied
      if (!isDeleted && !isOneOf(error, ["stream_not_found"])) throw error
    }
  }
}
