// A handle of one stream, with everything that can be done with it.

import type { Event, Message } from "./read/events.js"
import { Content, Events } from "./read/iterable.js"
import { checked, follow, read } from "./read/reader.js"
import type { FollowOptions, ReadOptions, WithoutSnapshots } from "./read/reader.js"
import { listSnapshots, readSnapshot, readState } from "./read/snapshots.js"
import type { FoldedOptions, FoldedState, SnapshotInfo, StoredSnapshot } from "./read/snapshots.js"
import { State } from "./read/state.js"
import type { Fold, StateOptions } from "./read/state.js"
import { JSON_TYPE, defined, isText } from "./transport/content.js"
import { UrsulaError, foreign, ignoring, isOneOf } from "./transport/errors.js"
import type { Http } from "./transport/http.js"
import { toJson } from "./transport/json.js"
import { START, end } from "./transport/position.js"
import type { Place, Position } from "./transport/position.js"
import { checkStream, describe, encodeName, sources } from "./transport/sources.js"
import { Appender } from "./write/appender.js"
import type { AppendOptions } from "./write/appender.js"
import type { WriterOptions } from "./write/producer.js"
import { streamInfo } from "./write/settings.js"
import type { StreamInfo, StreamOptions } from "./write/settings.js"
import { Target } from "./write/target.js"
import type { CreateOptions } from "./write/target.js"
import { cancelTimer, listTimers, renewTimer, setTimer } from "./write/timers.js"
import type { Timer, TimerList, TimerOptions } from "./write/timers.js"
import { Writer } from "./write/writer.js"

export interface RequestOptions {
  /** Ends the operation with the reason of this signal. */
  signal?: AbortSignal
}

export interface SnapshotOptions extends RequestOptions {
  /** The `etag` of a snapshot. The operation fails with `snapshot_mismatch` unless this snapshot is at the offset. */
  ifMatch?: string
}

export interface PublishOptions extends SnapshotOptions {
  /** The media type of the snapshot: `application/json` by default. */
  type?: string
}

export interface TrimOptions {
  /** Also trims if the state of the stream's fold cannot be saved first, instead of failing with `state_not_saved`. */
  loseState?: boolean
}

/** One stream. `T` is the type of its messages, `S` that of its snapshots. Creating a handle sends nothing. */
export class Stream<T = unknown, S = never> {
  readonly #target: Target
  readonly #appender: Appender

  constructor(
    http: Http,
    readonly name: string,
    private readonly options: StreamOptions,
  ) {
    this.#target = new Target(http, name, options)
    this.#appender = new Appender(this.#target)
    sources.set(this, this.#target)
  }

  /** The URL of the stream. If the address of the client is the prefix of a proxy, it is right only after the first request. */
  get url(): string {
    return this.#target.url
  }

  /**
   * A writer. The first message creates the stream if it does not exist. Writers that use a name one after the other, such as
   * the runs of a program, continue the stream; the later of two takes over. Without a name, writers are independent.
   */
  writer(name?: string, options?: WriterOptions): Writer<T>
  /** A writer without a name. */
  writer(options: WriterOptions): Writer<T>
  writer(name?: string | WriterOptions, options: WriterOptions = {}): Writer<T> {
    if (typeof name === "object") return new Writer(this.#target, undefined, { ...name, ...options })
    return new Writer(this.#target, name, options)
  }

  /** Appends a message, and creates a missing stream. Resolves when the message is stored, with an offset after it. */
  async append(message: T, options: AppendOptions = {}): Promise<string> {
    const part = this.#target.encoder.one(message)
    return this.#appender.use((appender) => appender.append(this.#target, part, options))
  }

  /** The same for several messages, which are stored together: all or none, and nothing between them. */
  async appendMany(messages: Iterable<T>, options: AppendOptions = {}): Promise<string> {
    const part = this.#target.encoder.many(messages)
    return this.#appender.use((appender) => appender.append(this.#target, part, options))
  }

  /** Closes the stream after the earlier appends of this client. Resolves with its end. */
  close(): Promise<string> {
    return this.#appender.use((appender) => appender.close())
  }

  /** Sets a timer, in place of a pending one with this id. The stream must exist. */
  async setTimer(id: string, { key, signal, ...timer }: Timer<T> & TimerOptions): Promise<void> {
    await setTimer(this.#target, id, timer, { key, signal })
  }

  /** Cancels a timer, if it is pending. Only the stream tells whether it had fired. */
  cancelTimer(id: string, { key, signal }: TimerOptions = {}): Promise<void> {
    return cancelTimer(this.#target, id, { key, signal })
  }

  /** Restarts the time of an idle timer. Returns false if it is not pending. */
  renewTimer(id: string, { signal }: RequestOptions = {}): Promise<boolean> {
    return renewTimer(this.#target, id, { signal })
  }

  /** The pending timers. */
  timers({ signal }: RequestOptions = {}): Promise<TimerList<T>> {
    return listTimers(this.#target, { signal })
  }

  /** The messages up to the tail: an array if you await it, or one after the other in a `for await` loop. */
  read(options?: WithoutSnapshots<ReadOptions>): Content<Message<T>>
  read(options: ReadOptions): Content<Event<T, S>>
  read(options: ReadOptions = {}): Content<Event<T, S>> {
    return new Content(options.signal, (signal) => read<T, S>(this.#target, checked(options, signal)))
  }

  /** The messages as they are stored, until the stream is closed. Waits for a stream that does not exist yet. */
  follow(options?: WithoutSnapshots<FollowOptions>): Events<Message<T>>
  follow(options: FollowOptions): Events<Event<T, S>>
  follow(options: FollowOptions = {}): Events<Event<T, S>> {
    return new Events(options.signal, (signal) => follow<T, S>(this.#target, checked(options, signal)))
  }

  /** The state that `fold` computes from the messages, now and at any position. */
  state<V>(fold: Fold<V, T>, initial: V, options: StateOptions = {}): State<V, T> {
    return new State(this.#target, fold, initial, options)
  }

  /** The current state that a fold of the server has computed, or nothing if the stream has no fold. */
  folded(options: FoldedOptions = {}): Promise<FoldedState<S> | undefined> {
    return readState(this.#target, options)
  }

  /** Creates the stream, if it does not exist. The first message does the same. */
  create(): Promise<void>
  /**
   * Creates the stream with these options, beside those of the handle. Fails with `stream_exists` if it has other settings.
   * @returns false if the stream existed, which includes an earlier attempt of this call whose response was lost
   */
  create(options: CreateOptions<T>): Promise<boolean>
  async create(options?: CreateOptions<T>): Promise<boolean | void> {
    if (options) return this.#target.put({ ...this.options, ...options, type: this.#target.encoder.type })
    if (await this.#target.create()) return
    // A deleted stream keeps its name while it has forks. A token that cannot read does not learn that.
    await describe(this.#target).catch((error) => {
      if (isOneOf(error, ["stream_gone"])) throw error
    })
  }

  /**
   * Creates another stream that begins with the messages before an offset or an event, with those up to a time, or with all.
   * It has the settings of this stream, unless `options` names others, but not its attributes. Returns its handle.
   */
  async fork(name: string, at?: Position, options: CreateOptions<T> = {}): Promise<Stream<T, S>> {
    const { http, encoder } = this.#target
    const { messages, closed, ...settings } = options
    const fork = new Stream<T, S>(http, name, { ...this.options, attributes: undefined, ...settings })
    const offset = at === undefined ? undefined : await this.#locate(end(at))
    const source = defined({
      "stream-forked-from": `${(await http.paths()).streams}/${encodeName(this.name)}`,
      "stream-fork-offset": offset,
    })
    await fork.#target.put({ ...settings, messages, closed, type: messages && encoder.type }, source)
    return fork
  }

  /** The offset of a fork or a trim, for which the server takes neither the start, nor now, nor a time. */
  async #locate(place: Place): Promise<string> {
    if ("at" in place) {
      const events = read<T, S>(this.#target, { from: new Date(place.at + 1), limit: 1 })
      const { done, value } = await events.next()
      // The reader ends its connection after the last message.
      await events.next()

      // A time that may be trimmed counts as the start, where the server refuses a fork and a trim changes nothing.
      if ("afterTrim" in value && value.afterTrim) return START
      return done ? value.next : value.offset
    }

    if (place.offset === "-1") return START
    if (place.offset === "now") return (await this.info()).next
    return place.offset
  }

  /** The tail, the settings, the times, and whether the stream is closed. */
  async info({ signal }: RequestOptions = {}): Promise<StreamInfo> {
    const answer = await describe(this.#target, signal)
    return streamInfo(answer.headers, checkStream(answer))
  }

  /** The newest snapshot, or the newest before a position. */
  snapshot(before?: Position, { signal }: RequestOptions = {}): Promise<StoredSnapshot<S> | undefined> {
    return readSnapshot(this.#target, before === undefined ? undefined : end(before), signal)
  }

  /** All snapshots without their content, the oldest first. */
  snapshots({ signal }: RequestOptions = {}): Promise<SnapshotInfo[]> {
    return listSnapshots(this.#target, signal)
  }

  /** The content type of the newest snapshot, without downloading it. Nothing if the stream or the snapshot does not exist. */
  async snapshotType({ signal }: RequestOptions = {}): Promise<string | undefined> {
    try {
      const { headers } = await this.#target.http.send(`${this.#target.path}/snapshot`, { method: "HEAD", signal })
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
    const request = { headers: defined({ "if-match": ifMatch }), signal }
    // An earlier attempt may have deleted it.
    await this.#target.http.remove(this.#snapshotPath(offset), request).catch(ignoring("snapshot_not_found"))
  }

  #snapshotPath(offset: string): string {
    // A URL loses such a segment, so the request would reach the stream or the newest snapshot.
    if (!offset || /^\.\.?$/.test(offset)) throw new RangeError(`${JSON.stringify(offset)} is no offset`)
    return `${this.#target.path}/snapshot/${encodeURIComponent(offset)}`
  }

  /** Removes the messages before an offset or an event, or those up to a time. */
  async trim(before: Position, { loseState }: TrimOptions = {}): Promise<void> {
    const offset = await this.#locate(end(before))
    await this.#target.http.remove(`${this.#target.path}?before=${encodeURIComponent(offset)}${loseState ? "&lose-state=true" : ""}`)
  }

  /** Deletes the stream after the earlier appends of this client, if it exists. */
  async delete(): Promise<void> {
    try {
      await this.#appender.use((appender) => appender.delete())
    } catch (error) {
      // An earlier attempt may have deleted it. A stream with forks is then `stream_gone`.
      const isDeleted = isOneOf(error, ["stream_gone"]) && error.mayBeApplied
      if (!isDeleted && !isOneOf(error, ["stream_not_found"])) throw error
    }
  }
}
