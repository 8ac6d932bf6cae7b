// The writers that a lease has for the messages of one stream, and the fence of its timers.

import { UrsulaError, ignoring, isOneOf } from "../transport/errors.js"
import type { Http } from "../transport/http.js"
import { sourceOf } from "../transport/sources.js"
import type { Source } from "../transport/sources.js"
import { Author, plainRequest } from "../write/append.js"
import type { Fence } from "../write/fence.js"
import type { StreamOptions } from "../write/settings.js"
import { Target } from "../write/target.js"
import type { TimerCall } from "../write/timers.js"
import { Writer } from "../write/writer.js"
import type { Endpoint, Link } from "./endpoint.js"
import type { Lease } from "./lease.js"

export type TimerChange = (source: Source<Http>, call: TimerCall) => Promise<void>

export class Outputs {
  /** By target. A second writer would repeat sequence 0, and the server would drop its messages as copies. */
  readonly #writers = new Map<string, Writer<unknown>>()
  /** Each writer has a signal of its own, because Node warns of more than ten listeners. */
  readonly #stops: AbortController[] = []
  #isClosed = false

  constructor(
    private readonly endpoint: Endpoint,
    private readonly lease: Lease,
    private readonly link: Link,
  ) {
    const lost = lease.lost(link.path)
    lost.addEventListener("abort", () => this.close(lost.reason))
  }

  get hasWriters(): boolean {
    return this.#writers.size > 0
  }

  writer(name: string, options: StreamOptions = {}): Writer<unknown> {
    const known = this.#writers.get(name)
    if (known) return known
    const { lease, link } = this
    if (this.#isClosed) throw ended()

    const target = new Target(this.endpoint.http, name, options)
    const isLeased = name === link.path
    const stop = new AbortController()
    let isRepeat: Promise<boolean> | undefined
    const fence: Fence = {
      epoch: lease.claim.generation,
      ifMatch: isLeased ? link.tail_offset : undefined,
      check: () => lease.check(link.path),
      onStale: (error) => lease.lose(error),
      isRepeat: (closed) => (isRepeat ??= this.#hasClosed(target, closed, stop.signal)),
    }

    const writer = new Writer(target, link.producer_id, { signal: stop.signal, creates: !isLeased }, fence)
    this.#writers.set(name, writer)
    this.#stops.push(stop)
    return writer
  }

  /** Whether an earlier attempt has closed a stream, which then accepts only a copy of that append. */
  async #hasClosed(target: Target, closed: UrsulaError, signal: AbortSignal): Promise<boolean> {
    const { endpoint, lease, link } = this
    const { epoch = Infinity, seq = 0, tail } = closed.reported
    if (link.attempt < 2 || epoch >= lease.claim.generation) return false

    const copy = plainRequest({ author: new Author(target, link.producer_id), epoch, seq, body: undefined, closes: true, ifMatch: tail, signal })
    const answer = await endpoint.http.send(target.path, { ...copy, method: "POST" }).catch(ignoring("stream_closed"))

    if (answer) endpoint.warn(`an earlier attempt has closed ${target.name}, so this one stores nothing there`)
    return answer !== undefined
  }

  /** Changes a timer of the leased stream. Earlier messages are stored first, so the timer cannot overtake them. */
  async changeTimer(change: TimerChange): Promise<void> {
    const { endpoint, lease, link } = this
    await this.#writers.get(link.path)?.flush()
    if (this.#isClosed) throw ended()
    lease.check(link.path)
    const producer = { id: link.producer_id, epoch: lease.claim.generation }
    try {
      await change(sourceOf(endpoint.http, link.path), { producer, signal: lease.lost(link.path) })
    } catch (error) {
      if (isOneOf(error, ["producer_epoch_stale"])) lease.lose(error)
      throw error
    }
  }

  /** Resolves when all messages are stored. */
  async flush(): Promise<void> {
    await Promise.all(Array.from(this.#writers.values(), (writer) => writer.flush()))
  }

  /** Stops the writers, which a handler may have kept. */
  close(reason?: unknown): void {
    this.#isClosed = true
    for (const stop of this.#stops) stop.abort(reason ?? ended())
  }
}

function ended(): UrsulaError {
  return new UrsulaError("lease_lost", "the lease of this writer has ended")
}
