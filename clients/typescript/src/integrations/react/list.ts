// The store for a list of streams. It follows their changes without their messages, and asks again for each changed stream.

import { Ursula } from "../../client.js"
import { follow } from "../../read/filtered.js"
import { streams } from "../../read/lists.js"
import type { StreamDetails, StreamsOptions } from "../../read/lists.js"
import { checkCount } from "../../read/requests.js"
import type { Http } from "../../transport/http.js"
import { sourceFor } from "../../transport/sources.js"
import { pause } from "../../transport/waking.js"
import { ReadingStore } from "./store.js"

const LIMIT = 100
/** With more changed streams, one new list costs less. */
const CHANGED_MAX = 8
/** The least time between two updates, in which changes are gathered. */
const UPDATE_MS = 100

export interface ListOptions extends Pick<StreamsOptions, "prefix" | "order" | "where" | "contains" | "ignoreCase"> {
  /** How many streams it has at first, and adds with each `loadMore`: 100 by default. */
  limit?: number
}

export interface List<A> {
  streams: StreamDetails<A>[]
  hasMore: boolean
  loadMore(): void
}

export class ListStore<A> extends ReadingStore<List<A>> {
  readonly #client: Ursula
  readonly #step: number
  /** How many streams are wanted, and how many were when the list was loaded. */
  #wanted: number
  #limit: number
  /** One more than the limit, if there are more. */
  #streams: StreamDetails<A>[] = []
  #changed: Set<string> | "all" = new Set()
  #wake = Promise.withResolvers<void>()

  constructor(
    client: Ursula,
    private readonly options: ListOptions,
  ) {
    super()
    this.#client = new Ursula(this.connection.observe(sourceFor(client, "client").http as Http))
    this.#step = this.#wanted = this.#limit = options.limit ?? LIMIT
    checkCount("limit", this.#step, 1)
  }

  protected override content(): List<A> {
    return { streams: this.#streams.slice(0, this.#limit), hasMore: this.#streams.length > this.#limit, loadMore: this.#loadMore }
  }

  readonly #loadMore = (): void => {
    if (this.#streams.length <= this.#limit) return

    this.#wanted = this.#limit + this.#step
    this.#note("all")
  }

  protected override async read(signal: AbortSignal): Promise<void> {
    let from: string | undefined
    await this.#list(signal, (position) => (from = position))
    this.loaded()

    signal.addEventListener("abort", () => this.#wake.resolve())
    await Promise.all([this.#follow(from, signal), this.#update(signal)])
  }

  async #follow(from: string | undefined, signal: AbortSignal): Promise<void> {
    const changes = follow(this.#client, { prefix: this.options.prefix, from, changes: true, attributes: true, data: false, signal })
    for await (const { kind, stream } of changes) this.#note(kind === "skipped" ? "all" : { name: stream })
  }

  #note(change: "all" | { name: string }): void {
    if (change === "all" || this.#changed === "all" || this.#changed.size === CHANGED_MAX) this.#changed = "all"
    else this.#changed.add(change.name)

    this.#wake.resolve()
  }

  async #update(signal: AbortSignal): Promise<void> {
    for (;;) {
      await this.#wake.promise
      signal.throwIfAborted()

      const changed = this.#changed
      this.#changed = new Set()
      this.#wake = Promise.withResolvers()

      await (changed === "all" ? this.#list(signal) : this.#replace(changed, signal))
      this.changed()
      await pause(UPDATE_MS, signal)
    }
  }

  async #list(signal: AbortSignal, onPosition?: (position: string) => void): Promise<void> {
    const limit = this.#wanted
    this.#streams = await streams<A>(this.#client, { ...this.options, limit: limit + 1, onPosition, signal })
    this.#limit = limit
  }

  async #replace(names: Set<string>, signal: AbortSignal): Promise<void> {
    const find = async (name: string) => {
      const first = await streams<A>(this.#client, { ...this.options, prefix: name, order: "name", limit: 1, signal })
      return first.filter((stream) => stream.name === name)
    }

    const found = (await Promise.all([...names].map(find))).flat()
    const hasLost = this.#streams.some(({ name }) => names.has(name) && !found.some((stream) => stream.name === name))
    // Only the server knows which stream moves up into the list.
    if (hasLost && this.#streams.length > this.#limit) return this.#list(signal)

    const all = [...this.#streams.filter(({ name }) => !names.has(name)), ...found]
    this.#streams = all.toSorted(this.options.order === "recent" ? byLastAppend : byName).slice(0, this.#limit + 1)
  }
}

function byLastAppend(one: StreamDetails<unknown>, other: StreamDetails<unknown>): number {
  return Number(other.appendedAt ?? 0) - Number(one.appendedAt ?? 0)
}

function byName(one: StreamDetails<unknown>, other: StreamDetails<unknown>): number {
  return one.name < other.name ? -1 : 1
}
