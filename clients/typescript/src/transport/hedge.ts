// Hedged requests: one without an answer gets a copy on another connection, and stays open. Decides no retry.

import { Alarm } from "./alarm.js"
import { UrsulaError } from "./errors.js"
import type { HedgePolicy } from "./hedge-policy.js"
import type { Pool, Pools } from "./node-pools.js"
import { pause, sleepDetector } from "./waking.js"

/** A copy can reach the dead gateway too. Each replacement waits so much longer. */
const GROWTH = 1.5
/** The silence after which `restart` ends the first attempts. The one after them has no such limit, because it may be slow. */
const RESTART_MS = [2500, 5000]
/** The runtime gets this time to replace the closed connection. Otherwise it takes its next idle one. */
const RESTART_PAUSE_MS = 50

/** A request that was sent. A refusal rejects its result with an `UrsulaError`. */
export interface Sent<R> {
  result: Promise<R>
  cancel(): void
}

export interface Hedged<R> {
  /** Only Node has pools. Elsewhere the runtime chooses the connection. */
  send(pool: Pool | undefined, isCopy: boolean): Sent<R>
  /** How much longer than others this request may take. */
  extraMs: number
  signal?: AbortSignal | undefined
  /** For a reconnect: when its reader last got bytes. */
  silentSince?: number | undefined
  /** Whether a success is worth a short wait for the other response, which may say more. */
  isTentative?(result: R): boolean
}

interface Attempt<R> {
  sent: Sent<R>
  sentAt: number
  pool: Pool | undefined
  hasSlept(): boolean
}

/** The first success or final refusal. Otherwise the temporary failure of the original. */
export function hedge<R>(request: Hedged<R>, policy: HedgePolicy, pools: Pools | undefined): Promise<R> {
  return new Promise((resolve, reject) => new Race(request, policy, pools, resolve, reject).start())
}

/** Starts a long poll again after evidence, which has retired the connections from before. In doubt, also as `restart` does. */
export async function longPoll<R extends object>(send: () => Sent<R>, policy: HedgePolicy, isInDoubt: boolean): Promise<R> {
  for (let attempt = 0; ; attempt += 1) {
    const limitMs = isInDoubt ? RESTART_MS[attempt] : undefined
    const sent = send()
    const sentAt = performance.now()
    // One dead gateway gives evidence many times, so each attempt lasts for the hedge delay at least.
    const earliest = sentAt + policy.delayMs(sentAt)
    let timer: ReturnType<typeof setTimeout> | undefined
    let listener!: () => void
    const suspected = new Promise<void>((resolve) => {
      listener = () => (timer = setTimeout(resolve, Math.max(0, earliest - performance.now())))
    })
    policy.listeners.add(listener)
    try {
      const outcome = Promise.race([sent.result, suspected])
      const result = await (limitMs ? unlessSilent(outcome, limitMs) : outcome)
      if (result) return result
      sent.cancel()
    } finally {
      policy.listeners.delete(listener)
      clearTimeout(timer)
    }
  }
}

/** Closes a silent request, and sends it again. A copy would leave the original open, which could then undo a later change. */
export async function restart<R extends object>({ send, extraMs, signal }: Hedged<R>, pool: Pool | undefined): Promise<R> {
  let sent = send(pool, false)

  for (const limitMs of RESTART_MS) {
    const result = await unlessSilent(sent.result, limitMs + extraMs)
    if (result) return result

    sent.cancel()
    await pause(RESTART_PAUSE_MS, signal)
    sent = send(pool, true)
  }

  return sent.result
}

function unlessSilent<R>(result: Promise<R>, ms: number): Promise<R | undefined> {
  return new Promise((resolve, reject) => {
    const alarm = new Alarm(ms, () => {
      resolve(undefined)
      return true
    })
    void result.then(resolve, reject).finally(() => alarm.cancel())
  })
}

class Race<R> {
  /** The attempts in flight. */
  #original: Attempt<R> | undefined
  #copy: Attempt<R> | undefined
  #copies = 0
  #alarm: Alarm | undefined
  /** The best outcome so far. Once there is one, no further copy is sent. */
  #outcome: { result: R } | { error: unknown } | undefined

  constructor(
    private readonly request: Hedged<R>,
    private readonly policy: HedgePolicy,
    private readonly pools: Pools | undefined,
    private readonly resolve: (result: R) => void,
    private readonly reject: (error: unknown) => void,
  ) {}

  start(): void {
    const { silentSince } = this.request
    if (silentSince === undefined) {
      this.policy.onRequest()
      this.#original = this.#send(this.pools?.usual)
    } else {
      this.#original = this.#send(this.pools?.newerThan(silentSince, this.#usualDelayMs()))
    }
  }

  #usualDelayMs(): number {
    return this.policy.delayMs(performance.now())
  }

  #delayMs(): number {
    return (this.#usualDelayMs() + this.request.extraMs) * GROWTH ** this.#copies
  }

  #send(pool: Pool | undefined): Attempt<R> {
    const sent = this.request.send(pool, this.#copies > 0)
    const attempt = { sent, sentAt: performance.now(), pool, hasSlept: sleepDetector() }
    sent.result.then(
      (result) => this.#onSuccess(attempt, result),
      (error) => this.#onFailure(attempt, error),
    )
    this.#alarm = new Alarm(this.#delayMs(), () => this.#tryCopy(attempt))
    return attempt
  }

  #tryCopy({ sentAt, pool }: Attempt<R>): boolean {
    if (this.request.signal?.aborted) return true
    const now = performance.now()
    // The delay may have risen since the alarm was set.
    if (now - sentAt < this.#delayMs() || !this.policy.trySpend(sentAt, now)) return false
    this.#copy?.sent.cancel()
    this.#copies += 1
    this.#copy = this.#send(this.pools?.newerThan(sentAt, this.#usualDelayMs(), pool))
    return true
  }

  #onSuccess(attempt: Attempt<R>, result: R): void {
    if (!this.#remove(attempt)) return
    this.#learnFrom(attempt)
    this.#outcome = { result }
    if (this.request.isTentative?.(result)) this.#awaitOther()
    else this.#finish()
  }

  #onFailure(attempt: Attempt<R>, error: unknown): void {
    if (!this.#remove(attempt)) return
    const isRefusal = error instanceof UrsulaError && error.status > 0 && error.retry === "no"
    if (isRefusal) this.#learnFrom(attempt)
    if (isRefusal || this.request.signal?.aborted) {
      if (!this.#outcome || "error" in this.#outcome) this.#outcome = { error }
      this.#finish()
    } else if (!this.#original) {
      this.#outcome ??= { error }
      this.#awaitOther()
    }
  }

  /** Returns false for an attempt that was cancelled. */
  #remove(attempt: Attempt<R>): boolean {
    if (attempt === this.#original) this.#original = undefined
    else if (attempt === this.#copy) this.#copy = undefined
    else return false
    return true
  }

  #learnFrom({ sentAt, pool, hasSlept }: Attempt<R>): void {
    // Time asleep is no latency, and would put off all copies for minutes.
    if (hasSlept()) return

    const now = performance.now()
    const latencyMs = Math.max(0, now - sentAt - this.request.extraMs)
    const hasOvertaken = this.#original !== undefined || this.request.silentSince !== undefined
    if (hasOvertaken && latencyMs < this.policy.delayMs(now)) {
      this.policy.onEvidence(now)
      if (pool) this.pools?.adopt(pool)
    }
    this.policy.onAnswer(latencyMs, now)
  }

  /** The other attempt may be silent, so the wait has a limit. */
  #awaitOther(): void {
    if (!this.#original && !this.#copy) return this.#finish()
    this.#alarm?.cancel()
    this.#alarm = new Alarm(this.#usualDelayMs(), () => {
      this.#finish()
      return true
    })
  }

  #finish(): void {
    this.#alarm?.cancel()
    this.#original?.sent.cancel()
    this.#copy?.sent.cancel()
    this.#original = undefined
    this.#copy = undefined
    const outcome = this.#outcome!
    if ("result" in outcome) this.resolve(outcome.result)
    else this.reject(outcome.error)
  }
}
