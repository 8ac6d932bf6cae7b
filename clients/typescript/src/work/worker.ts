// The slots of a worker: it claims work while one is free, and waits for work when there is none.

import { Connection } from "../transport/connection.js"
import { UrsulaError, isOneOf, lost } from "../transport/errors.js"
import { randomName } from "../transport/runtime.js"
import { pause } from "../transport/waking.js"
import { BUSY_WAIT_MS, Checks } from "./checks.js"
import { CLAIM_POLL_MS, NOT_FOUND } from "./endpoint.js"
import type { Claim, Endpoint } from "./endpoint.js"
import { Interrupts } from "./interrupts.js"
import { Reporter } from "./reporter.js"
import { Runner } from "./runner.js"
import type { Assignment } from "./runner.js"
import { checkInterrupt, predicateOf } from "./task.js"
import type { Fields, LeasedHandler, Where } from "./task.js"

/** The most leases that the server gives in one claim. */
const CLAIMS_MAX = 256
/** A worker with a free slot claims after this time, whatever its waits say. */
const CLAIM_EVERY_MS = 60_000
/** A worker outlasts so many claims while its subscription is deleted and created again. */
const MISSING_CLAIMS_MAX = 5
/** The failed attempt of a claim that is logged: after about ten seconds, or sooner if retries are quick. */
const WARNING_ATTEMPT = 8
/** The time limit of a wait, which the server ends after 20 seconds, and the least time between waits without work. */
const WAIT_MS = 30_000
const WAIT_GAP_MS = 250

export interface WorkOptions<T = unknown> {
  /** The name of this worker. Others see it while it holds a lease. Random by default. */
  worker?: string
  /** How many streams the worker handles at a time: 1 by default. The messages of a stream come one after the other. */
  concurrency?: number
  /** Selects the messages for the handler. The others are acknowledged. By default, all but the records of steps. */
  where?: Where<T>
  /** The fields of a message that interrupts the handlers of all earlier messages of its stream. Those are then done. */
  interrupt?: Fields
  /** Takes the task of an interrupted handler after that has ended, for example to write the end of a turn. */
  onInterrupt?: LeasedHandler<T>
  /** The worker logs errors of the handler and goes on, and outlasts outages of the server. */
  retry?: boolean
  /** Ends the worker when nothing is left to do, instead of waiting for more. */
  untilIdle?: boolean
  /** Ends the worker after the current messages. */
  signal?: AbortSignal
}

export class Worker<T> {
  readonly #assignment: Assignment<T>
  readonly #name: string
  readonly #untilIdle: boolean
  readonly #reporter: Reporter
  readonly #runners = new Set<Runner<T>>()
  readonly #stopped = new AbortController()
  readonly #checks = new Checks()
  #overdueClaims = 0
  #failure: { error: unknown } | undefined
  #freeSlots: number
  #isClaimDue = true
  #claimTimer: ReturnType<typeof setTimeout> | undefined
  /** How many more claims may find no subscription. None before it has been seen. */
  #missesLeft = 0
  #waiting: AbortController | undefined
  /** Keeps waits that bring no work from becoming a busy loop. */
  #nextWaitAt = 0
  /** Makes `run` look at the state again. */
  #notify = () => {}

  constructor(endpoint: Endpoint, handler: LeasedHandler<T>, options: WorkOptions<T>) {
    const { worker = randomName(), concurrency = 1, where, retry = false, untilIdle = false, signal } = options
    if (typeof handler !== "function") throw new TypeError("the handler is no function")
    if (!Number.isInteger(concurrency) || concurrency < 1) {
      throw new RangeError(`concurrency is a whole number from 1, not ${concurrency}`)
    }

    const { interrupt, onInterrupt } = options
    if (interrupt !== undefined) checkInterrupt(interrupt)
    if (onInterrupt !== undefined && (typeof onInterrupt !== "function" || !interrupt)) {
      throw new TypeError("`onInterrupt` is a function, and needs `interrupt`")
    }

    const fail = (error: unknown) => this.#fail(error)
    const interrupts = interrupt && new Interrupts(endpoint, interrupt)
    this.#assignment = { endpoint, handler, selects: predicateOf(where), interrupts, onInterrupt, retry, signal, fail }
    this.#reporter = new Reporter(endpoint, fail)
    this.#name = worker
    this.#untilIdle = untilIdle
    this.#freeSlots = concurrency
  }

  async run(): Promise<void> {
    const { signal } = this.#assignment
    if (signal?.aborted) return
    const stop = () => this.#stop()
    signal?.addEventListener("abort", stop)
    for (;;) {
      const isStopped = this.#stopped.signal.aborted
      const hasRoom = this.#freeSlots > 0 && !isStopped
      if (hasRoom && this.#isClaimDue) {
        await this.#claim().catch((error) => this.#recover(error))
        continue
      }
      if (this.#runners.size === 0 && this.#overdueClaims === 0 && (isStopped || this.#untilIdle)) break
      // The server tells one waiting worker at a time, so the wait of a full worker would delay the others.
      if (hasRoom) this.#beginWait()
      else this.#endWait()
      await new Promise<void>((resolve) => (this.#notify = resolve))
    }
    signal?.removeEventListener("abort", stop)
    clearTimeout(this.#claimTimer)
    this.#endWait()
    this.#reporter.close()
    this.#assignment.interrupts?.close()
    if (this.#failure) throw this.#failure.error
  }

  #stop(): void {
    this.#stopped.abort()
    for (const runner of this.#runners) runner.stop()
    this.#notify()
  }

  #fail(error: unknown): void {
    // The caller gets only the first error, and other handlers can delay that for long.
    if (this.#failure || this.#runners.size > 1) console.warn(error)
    this.#failure ??= { error }
    this.#stop()
  }

  #claimSoon(): void {
    this.#isClaimDue = true
    this.#notify()
  }

  /** A stop ends the retries, but not a request in flight: its leases would expire, and count as attempts. */
  async #claim(): Promise<void> {
    const { endpoint, retry } = this.#assignment
    const retries = endpoint.http.retries(this.#stopped.signal)
    for (let attempt = 1; ; attempt += 1) {
      this.#isClaimDue = false
      const since = performance.now()
      const wanted = Math.min(this.#freeSlots, CLAIMS_MAX)
      // An overdue claim may have filled the slots during the pause before a retry.
      if (wanted === 0) return
      const claiming = endpoint.claim(this.#name, wanted)
      let claims: Claim[] | undefined
      try {
        claims = await endpoint.unlessOverdue(claiming)
      } catch (error) {
        await retries.after(error)
        if (retry && attempt === WARNING_ATTEMPT) this.#warnOfClaim(error)
        continue
      }
      if (!claims) {
        void this.#awaitOverdue(claiming, since)
        return this.#claimSoon()
      }
      for (const claim of claims) void this.#work(claim, since)
      if (claims.length === CLAIMS_MAX) this.#isClaimDue = true
      if (claims.length > 0) {
        this.#nextWaitAt = 0
        this.#checks.earn()
      }
      this.#missesLeft = MISSING_CLAIMS_MAX
      clearTimeout(this.#claimTimer)
      this.#claimTimer = setTimeout(() => this.#claimSoon(), CLAIM_EVERY_MS)
      return
    }
  }

  /** An overdue claim stays open, because it may have taken leases. */
  async #awaitOverdue(claiming: Promise<Claim[]>, since: number): Promise<void> {
    this.#overdueClaims += 1
    const claims = await claiming.catch(() => [])
    for (const claim of claims) void this.#work(claim, since)
    this.#overdueClaims -= 1
    this.#notify()
  }

  /** Ends the worker after a failed claim, or pauses before the next one. */
  async #recover(error: unknown): Promise<void> {
    const { retry } = this.#assignment
    const { signal } = this.#stopped
    if (signal.aborted) return
    if (retry && error instanceof UrsulaError && error.retry !== "no") {
      this.#warnOfClaim(error)
    } else if (isOneOf(error, [NOT_FOUND]) && this.#missesLeft > 0) {
      // The pattern changes only by deleting the subscription and creating it again.
      this.#missesLeft -= 1
    } else {
      return this.#fail(error)
    }
    this.#isClaimDue = true
    await pause(CLAIM_POLL_MS, signal).catch(() => {})
  }

  #warnOfClaim(error: unknown): void {
    const { endpoint } = this.#assignment
    const { message } = lost(endpoint.http.address.origin, error)
    endpoint.warn(`a claim has failed, and is repeated: ${message}`)
  }

  async #work(claim: Claim, since: number): Promise<void> {
    const slots = claim.leases === "stream" ? Math.min(1, this.#freeSlots) : this.#freeSlots
    const runner = new Runner(this.#assignment, this.#reporter.hold(claim, since))
    // No slot may be left if an overdue claim and its successor have both brought work.
    if (this.#stopped.signal.aborted || slots === 0) runner.stop()
    this.#runners.add(runner)
    this.#freeSlots -= slots
    this.#checks.onJob(performance.now())
    const hasMoreWork = await runner.run(slots)
    this.#checks.onJob(performance.now())
    this.#freeSlots += slots
    this.#runners.delete(runner)
    if (hasMoreWork || this.#untilIdle) this.#isClaimDue = true
    this.#notify()
  }

  #beginWait(): void {
    if (this.#waiting) return
    const waiting = new AbortController()
    this.#waiting = waiting
    const onEnd = () => {
      if (waiting.signal.aborted) return
      this.#waiting = undefined
      this.#claimSoon()
    }
    this.#wait(waiting.signal).then(onEnd, onEnd)
  }

  #endWait(): void {
    this.#waiting?.abort()
    this.#waiting = undefined
  }

  /** Resolves when a claim is due. */
  async #wait(signal: AbortSignal): Promise<void> {
    for (;;) {
      await pauseUntil(this.#nextWaitAt, signal)
      const since = performance.now()
      this.#nextWaitAt = since + WAIT_GAP_MS
      const connection = new Connection(signal)
      const answer = this.#assignment.endpoint.wait(connection.signal)
      const isShort = this.#checks.shortensWait(since)
      const hasWork = await connection.within(isShort ? BUSY_WAIT_MS : WAIT_MS, answer).catch(() => undefined)
      const isExpired = connection.signal.aborted && !signal.aborted
      if (isShort && isExpired) this.#checks.spend()
      connection.end()
      if (hasWork) return
      // The request has failed. A claim finds the work, or reports the error.
      if (hasWork === undefined) return pauseUntil(since + CLAIM_POLL_MS, signal)
    }
  }
}

async function pauseUntil(time: number, signal: AbortSignal): Promise<void> {
  const ms = time - performance.now()
  if (ms > 0) await pause(ms, signal)
}
