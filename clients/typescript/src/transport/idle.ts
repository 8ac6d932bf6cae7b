// Keeps requests off connections that have died while they were idle, as in a frozen function or behind a NAT.
//
// Only Node lets a client choose a new connection. Any other `fetch` takes an idle one as long as there is one. So probes go
// first: the dead connections each swallow one and are closed with it, and the connection that answers is left for the request.

import { Connection } from "./connection.js"
import { moment, msBetween, pause, waking } from "./waking.js"
import type { Moment } from "./waking.js"

const IDLE_MS = 5000
/** The probes of a round: the first after mere idleness, the usual number, and after a round without any answer. */
const PROBES = { first: 1, usual: 8, wide: 32 }
const ROUNDS_MAX = 4
/** A response that has arrived during the sleep first returns its dead connection to the idle ones. */
const SETTLE_MS = 50

type Probe = (signal: AbortSignal) => Promise<unknown>

export interface Probing {
  /** One connection works. That is enough for a request that can get copies. */
  answered: Promise<void>
  /** A whole round has met no dead connection, or probes cannot help. */
  ended: Promise<void>
}

/** Why idle connections may be dead. */
export type Suspicion = "idleness" | "sleep"

/** The idle connections to one server. */
export class IdleConnections {
  /** Lasts until they are replaced or probed. */
  suspicion: Suspicion | undefined
  #usedAt: Moment | undefined
  #sleeps = 0
  #probing: Probing | undefined

  onRequest(): void {
    const [before, now] = [this.#usedAt, moment()]
    const { sleeps } = waking.look()

    if (before && sleeps !== this.#sleeps) this.suspicion = "sleep"
    else if (before && msBetween(before, now) > IDLE_MS) this.suspicion ??= "idleness"
    this.#usedAt = now
    this.#sleeps = sleeps
  }

  onResponse(): void {
    this.#usedAt = moment()
  }

  /** All requests share the probes. */
  probe(send: Probe, roundMs: number): Probing {
    if (this.#probing) return this.#probing

    let onAnswer!: () => void
    const answered = new Promise<void>((resolve) => (onAnswer = resolve))
    const ended = this.#probeInRounds((signal) => send(signal).then(onAnswer), roundMs).then(onAnswer)
    return (this.#probing = { answered, ended })
  }

  async #probeInRounds(send: Probe, roundMs: number): Promise<void> {
    let count = this.suspicion === "sleep" ? PROBES.usual : PROBES.first

    for (let left = ROUNDS_MAX; left > 0; left -= 1) {
      if (this.suspicion === "sleep") await pause(SETTLE_MS)
      const { sleeps } = waking.look()
      const ended = await countEnded(send, count, roundMs)

      if (waking.look().sleeps !== sleeps) left = ROUNDS_MAX + 1
      else if (ended === count) break
      count = ended === 0 && count > PROBES.first ? PROBES.wide : PROBES.usual
    }

    this.onResponse()
    this.suspicion = undefined
    this.#probing = undefined
  }
}

/** Sends one round, and closes the connections that stay silent. A failure counts as an end: the request learns its cause. */
async function countEnded(send: Probe, count: number, roundMs: number): Promise<number> {
  let ended = 0
  const probes = Array.from({ length: count }, () => new Connection())
  const all = Promise.allSettled(probes.map(({ signal }) => send(signal).finally(() => (ended += 1))))
  await new Connection().within(roundMs, all).catch(() => {})

  const endedInTime = ended
  for (const probe of probes) probe.end()
  return endedInTime
}
