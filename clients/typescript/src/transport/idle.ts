// Keeps requests off connections that have died while they were idle, as in a frozen function or behind a NAT.
//
// Only Node lets a client choose a new connection. Any other `fetch` takes an idle one as long as there is one. So probes go
// first: the dead connections each swallow one and are closed with it, and the connection that answers is left for the request.
//
// Probes prove nothing about the others. Node's `fetch` opens a connection in an empty slot of its pool while dead ones are idle
// in later slots, and a response from before a sleep can return a dead one after the probes. So a doubt remains for a while.

import { Connection } from "./connection.js"
import { moment, msBetween, sleepDetector } from "./waking.js"
import type { Moment } from "./waking.js"

const IDLE_MS = 5000
/** The probes of each round. After mere idleness, the first one usually answers. */
const ROUNDS = [1, 8, 32]
/** Idleness of this length raises the same doubt as a sleep, and the doubt lasts as long. */
const DOUBT_MS = 60_000

/** Why idle connections may be dead. */
export type Suspicion = "idleness" | "sleep"

/** The idle connections to one server. */
export class IdleConnections {
  /** Lasts until they are replaced or probed. */
  suspicion: Suspicion | undefined
  #doubtUntil = -Infinity
  #usedAt: Moment | undefined
  readonly #hasSlept = sleepDetector()
  #probing: Promise<void> | undefined

  onRequest(): void {
    const [before, now] = [this.#usedAt, moment()]
    const hasSlept = this.#hasSlept()
    this.#usedAt = now
    if (!before) return

    const idleMs = msBetween(before, now)
    if (hasSlept) this.suspicion = "sleep"
    else if (idleMs > IDLE_MS) this.suspicion ??= "idleness"

    if (hasSlept || idleMs > DOUBT_MS) this.#doubtUntil = now.monotonic + DOUBT_MS
  }

  /** Whether a request can get a dead connection, even after probes. */
  isInDoubt(): boolean {
    return performance.now() < this.#doubtUntil
  }

  /** No request will get one of the present connections. */
  onReplaced(): void {
    this.suspicion = undefined
    this.#doubtUntil = -Infinity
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

    // The process may have slept again during the probes.
    this.onRequest()
    this.suspicion = undefined
  }
}
