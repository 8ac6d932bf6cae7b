// The stores for one stream: its events, a state that the page computes, and a state that the server computes.

import type { Message } from "../../read/events.js"
import type { Filter } from "../../read/filter.js"
import { follow, read } from "../../read/filtered.js"
import { Live } from "../../read/live.js"
import { MISSING } from "../../read/reader.js"
import { checkCount } from "../../read/requests.js"
import type { Fold } from "../../read/state.js"
import { Stream } from "../../stream.js"
import { fromBase64, isJson, isText } from "../../transport/content.js"
import { UrsulaError, ignoring, isOneOf } from "../../transport/errors.js"
import type { Http } from "../../transport/http.js"
import { parseJson, parseObject } from "../../transport/json.js"
import { sourceFor } from "../../transport/sources.js"
import { ReadingStore } from "./store.js"

export interface EventsOptions extends Filter {
  /** Keeps only so many of the newest events. */
  last?: number
}

abstract class StreamStore<T, C> extends ReadingStore<C> {
  protected readonly stream: Stream<T>

  constructor(stream: Stream<T, any>) {
    super()
    this.stream = new Stream(this.connection.observe(sourceFor(stream, "stream").http as Http), stream.name, {})
  }
}

export class EventsStore<T> extends StreamStore<T, { events: Message<T>[] }> {
  #events: Message<T>[] = []

  constructor(
    stream: Stream<T, any>,
    private readonly options: EventsOptions,
  ) {
    super(stream)
    checkCount("last", options.last ?? Infinity, 1)
  }

  protected override content() {
    return { events: this.#events.slice(-(this.options.last ?? Infinity)) }
  }

  protected override async read(signal: AbortSignal): Promise<void> {
    const { last, ...filter } = this.options
    this.#events = (await Promise.resolve(read(this.stream, { ...filter, last, signal })).catch(ignoring(...MISSING))) ?? []
    this.loaded()

    for await (const event of follow(this.stream, { ...filter, from: this.#events.at(-1), signal })) {
      this.#events.push(event)
      if (last !== undefined && this.#events.length >= 2 * last) this.#events = this.#events.slice(-last)
      this.changed()
    }
  }
}

export class FoldStore<T, V> extends StreamStore<T, { state: V }> {
  #state: V
  #next: string | undefined

  constructor(
    stream: Stream<T, any>,
    private readonly fold: Fold<V, T>,
    private readonly first: V,
  ) {
    super(stream)
    this.#state = first
  }

  /** A copy, because a fold may change its state. */
  protected override content() {
    return { state: structuredClone(this.#state) }
  }

  protected override async read(signal: AbortSignal): Promise<void> {
    let state = structuredClone(this.first)
    this.#next = undefined

    try {
      for await (const event of this.stream.read({ signal })) state = this.#apply(state, event)
    } catch (error) {
      if (!isOneOf(error, MISSING)) throw error
    }
    this.#state = state
    this.loaded()

    for await (const event of this.stream.follow({ from: this.#next, signal })) {
      this.#state = this.#apply(this.#state, event)
      this.changed()
    }
  }

  #apply(state: V, event: Message<T>): V {
    if (event.afterTrim) throw new UrsulaError("offset_gone", "the beginning of the stream was trimmed: use a fold of the server")

    this.#next = event.next
    return this.fold(state, event.data, event)
  }
}

export class ServerStateStore<S> extends StreamStore<unknown, { state: S | undefined }> {
  #state: S | undefined

  protected override content() {
    return { state: this.#state }
  }

  protected override async read(signal: AbortSignal): Promise<void> {
    const type = await this.#load(signal)
    const { http, path } = sourceFor(this.stream, "stream")
    const live = new Live(http, signal)

    for (;;) {
      const connection = live.retries.connect()
      try {
        const response = await live.open(`/__ds/state${path}?live=sse`, connection)
        if (response.status === 204) return

        for await (const events of live.events(response, connection)) {
          for (const { event, data } of events) {
            if (event === "error") throw live.errorOf(data, connection)
            if (event === "control" && parseObject(data).streamClosed) return
            if (event === "data") this.#show(isJson(type) ? parseJson(data, http.options.bigInts) : isText(type) ? data : fromBase64(data))
          }
        }
      } catch (error) {
        connection.end()
        await live.retries.after(error)
      } finally {
        connection.end()
      }
    }
  }

  /** Waits for the stream, and returns the media type of its state. */
  async #load(signal: AbortSignal): Promise<string> {
    const folded = await this.stream.folded({ signal }).catch(async (error) => {
      if (!isOneOf(error, MISSING)) throw error

      this.#show(undefined)
      for await (const _ of this.stream.follow({ signal })) break
      return this.stream.folded({ signal })
    })
    if (!folded) throw new UrsulaError("state_not_found", `no fold of the server covers ${this.stream.name}: push one, or pass a fold`)

    this.#show(folded.data)
    return folded.type
  }

  #show(state: unknown): void {
    this.#state = state as S | undefined
    this.loaded()
  }
}
