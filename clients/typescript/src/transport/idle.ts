// Keeps requests off connections that have died while they were idle, as in a frozen function or behind a NAT.
//
// Only Node lets a client choose a new connection. Any other `fetch` takes an idle one as long as there is one. So probes go
// first: the dead connections each swallow one and are closed with it, and the connection that answers is left for the request.

import { Connection } from "./connection.js"
import { moment, msBetween, sleepDetector } from "./waking.js"
import type { Moment } from "./waking.js"

const IDLE_MS = 5000
/** The probes of each round. After mere idleness, the first one usually answers. */
const ROUNDS = [1, 8, 32]

/** Why idle connections may be dead. */
export type Suspicion = "idleness" | "sleep"

/** The idle connections to one server. */
export class IdleConnections {
  /** Lasts until they are replaced or probed. */
  suspicion: Suspicion | undefined
  #usedAt: Moment | undefined
  readonly #hasSlept = sleepDetector()
  #probing: Promise<void> | undefined

  onRequest(): void {
    const [before, now] = [this.#usedAt, moment()]
    const hasSlept = this.#hasSlept()

    if (before && hasSlept) this.suspicion = "sleep"
    else if (before && msBetween(before, now) > IDLE_MS) this.suspicion ??= "idleness"
    this.#usedAt = now
  }

  onResponse(): void {
    this.#usedAt = moment()
  }

  /** Resolves when a connection has answered, or probes cannot help. All requests share them. */
  probe(send: (signal: AbortSignal) => Promise<unknown>, roundMs: number): Promise<void> {
    this.#probing ??= this.#probeInRounds(send, roundMs).finally(() => (this.#probing = undefined))
    return this.#probing
  }

  async #probeInRounds(send: (signal: AbortSignal) => Promise<unknown>, roundMs: number): Promise<void> {
    for (const count of ROUNDS.slice(this.suspicion === "sleep" ? 1 : 0)) {
      const probes = Array.from({ length: count }, () => new Connection())
      const first = Promise.any(probes.map(({ signal }) => send(signal)))
      // If all fail, the request itself learns why.
      const answered = first.catch(() => {}).then(() => true)
      const isAnswered = await new Connection().within(roundMs, answered).catch(() => false)

      for (const probe of probes) probe.end()
      if (isAnswered) break
    }

    this.onResponse()
    this.suspicion = undefined
  }
}
