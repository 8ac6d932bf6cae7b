// The writers that a lease has for the messages of one stream.

import { UrsulaError } from "../errors.js"
import { sources } from "../http.js"
import type { Http } from "../http.js"
import type { Fence, Target } from "../producer.js"
import type { StreamOptions } from "../settings.js"
import { Stream } from "../stream.js"
import { Writer } from "../writer.js"
import { needsUpgrade } from "./endpoint.js"
import type { Link } from "./endpoint.js"
import type { Lease } from "./lease.js"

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

  writer(name: string, options: StreamOptions = {}): Writer<unknown> {
    const known = this.#writers.get(name)
    if (known) return known
    const { lease, link } = this
    if (link.producer_id === undefined) throw needsUpgrade("`writer`")
    if (this.#isClosed) throw ended()
    const target = sources.get(new Stream(this.http, name, options)) as Target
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
