// The writers that a lease has for the messages of one stream, and the fence of its timers.

import { UrsulaError, isOneOf } from "../transport/errors.js"
import type { Http } from "../transport/http.js"
import { sourceOf } from "../transport/sources.js"
import type { Source } from "../transport/sources.js"
import type { Fence } from "../write/producer.js"
import type { StreamOptions } from "../write/settings.js"
import { Target } from "../write/target.js"
import type { TimerCall } from "../write/timers.js"
import { Writer } from "../write/writer.js"
import type { Link } from "./endpoint.js"
import type { Lease } from "./lease.js"

export type TimerChange = (source: Source<Http>, call: TimerCall) => Promise<void>

export class Outputs {
  /** By target. A second writer would repeat sequence 0, and the server would drop its messages as copies. */
  readonly #writers = new Map<string, Writer<unknown>>()
  /** Each writer has a signal of its own, because Node warns of more than ten listeners. */
  readonly #stops: AbortController[] = []
  #isClosed = false

  constructor(
    private readonly http: Http,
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
    const target = new Target(this.http, name, options)
    const fence: Fence = {
      epoch: lease.claim.generation,
      check: () => lease.check(link.path),
      onStale: (error) => lease.lose(error),
    }
    const stop = new AbortController()
    const writer = new Writer(target, link.producer_id, { signal: stop.signal }, fence)
    this.#writers.set(name, writer)
    this.#stops.push(stop)
    return writer
  }

  /** Changes a timer of the leased stream. Earlier messages are stored first, so the timer cannot overtake them. */
  async changeTimer(change: TimerChange): Promise<void> {
    const { http, lease, link } = this
    await this.#writers.get(link.path)?.flush()
    if (this.#isClosed) throw ended()
    lease.check(link.path)
    const producer = { id: link.producer_id, epoch: lease.claim.generation }
    try {
      await change(sourceOf(http, link.path), { producer, signal: lease.lost(link.path) })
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
