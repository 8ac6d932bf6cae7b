// Decides whether a failed attempt is repeated, and when. Sends nothing. See `retries.json` of the shared vectors.

import { Connection, SILENT } from "./connection.js"
import { amended, lost } from "./errors.js"
import type { UrsulaError } from "./errors.js"
import type { HedgePolicy } from "./hedge-policy.js"
import { endsPrerendering } from "./nextjs.js"
import { PREEMPTED, PREEMPTED_MS } from "./sharing.js"
import { WOKE, pause, sleepDetector, waking } from "./waking.js"

/** The patience before a server has ever responded: its address may be wrong. */
const FIRST_PATIENCE_MS = 5000
/** A live reader warns when it has tried for so long to begin. */
const WARN_MS = 5000
/** The first pause before a retry, which doubles each time, and the longest one. */
const PAUSE_MIN_MS = 100
const PAUSE_MAX_MS = 5000
/** So many retries come quickly if the next attempt is likely to reach another gateway. */
const QUICK_RETRIES = 3
/** Among thousands of requests, a load balancer sends some to its dead gateway ten times in a row. */
const BALANCER_RETRIES = 12
const QUICK_PAUSE_MS = 50

/** What a client does after a failed attempt. */
export type Decision = "retry" | "renew" | "fail"

/** What retries need to know of a request. */
interface Repeated {
  method?: string
  isRepeatable?: boolean
}

/** What retries need of a client. */
interface Retrying {
  address: { origin: string }
  options: { token?: unknown; onRetry?(error: UrsulaError, waitMs: number): void }
  policy: HedgePolicy
  hasResponded: boolean
}

/** Decides after each failed attempt of an operation whether there is another one, and waits for it. */
export class Retries {
  /** Whether the operation is a live reader. */
  isLive = false
  /** Whether a failed attempt may have been applied. */
  #isUncertain = false
  #count = 0
  #quickCount = 0
  /** The awake time of the first failure. */
  #since: number | undefined
  readonly #bornAt = waking.look().awakeMs
  readonly #hasSlept = sleepDetector()
  #isRenewed = false
  #isWarningDue = true
  #lastAttempt: Connection | undefined
  #lastError: UrsulaError | undefined

  constructor(
    private readonly http: Retrying,
    readonly signal: AbortSignal | undefined,
    private patienceMs: number,
  ) {}

  /** Begins the next attempt. */
  connect(): Connection {
    const connection = new Connection(this.signal)
    connection.isSlow = this.#lastAttempt?.isSlow ?? false
    this.#lastAttempt = connection
    return connection
  }

  /** Starts anew, after a response that has helped. */
  reset(): void {
    this.#lastAttempt = undefined
    this.#count = 0
    this.#quickCount = 0
    this.#since = undefined
    this.#isRenewed = false
  }

  /** A live reader has begun, so its address is right. From now on it outlasts any outage. */
  persist(): void {
    this.patienceMs = Infinity
    this.#isWarningDue = false
  }

  /** Repeats `attempt` until it succeeds, or there is no further retry. */
  async run<R>(attempt: () => Promise<R>, request?: Repeated): Promise<R> {
    for (;;) {
      try {
        return await attempt()
      } catch (error) {
        await this.after(error, request)
      }
    }
  }

  /** Waits until the next attempt. Throws if there is none. */
  async after(thrown: unknown, { method, isRepeatable = true }: Repeated = {}): Promise<void> {
    this.signal?.throwIfAborted()
    if (thrown === PREEMPTED) return pause(PREEMPTED_MS, this.signal)
    // A position is invalid, or this library has a fault.
    if (thrown instanceof SyntaxError || thrown instanceof RangeError) throw thrown

    if (this.#hasSlept()) this.reset()

    const { address, options } = this.http
    const error = lost(address.origin, thrown)
    if (endsPrerendering(error.cause)) throw error.cause

    // Only a request with a method changes something.
    this.#isUncertain ||= method !== undefined && error.mayBeApplied
    const isRenewable = typeof options.token === "function" && !this.#isRenewed
    const decision = decide(error, isRepeatable, isRenewable)
    if (decision === "fail") throw this.#final(error)
    if (decision === "renew") {
      this.#isRenewed = true
      return
    }

    const { awakeMs } = waking.look()
    this.#since ??= awakeMs
    const triedMs = awakeMs - this.#since
    const waitMs = thrown === SILENT || error.cause === WOKE ? 0 : this.#nextPauseMs(error)
    const patienceMs = this.isLive || this.http.hasResponded ? this.patienceMs : Math.min(this.patienceMs, FIRST_PATIENCE_MS)
    if (triedMs + waitMs > patienceMs) throw this.#final(error)

    options.onRetry?.(error, waitMs)
    this.#lastError = error
    if (waitMs > 0) await this.warnDuring(pause(waitMs, this.signal))
  }

  /** Warns once if a live reader has not begun in time, and still waits for `work`. */
  async warnDuring<R>(work: Promise<R>): Promise<R> {
    if (!this.isLive || !this.#isWarningDue) return work

    const warn = () => {
      // A server that has answered before may only be slow.
      if (!this.#lastError && this.http.hasResponded) return

      this.#isWarningDue = false
      const cause = this.#lastError?.message ?? "there is no response yet"
      console.warn(`ursula: a live reader is still waiting for the server at ${this.http.address.origin}: ${cause}`)
    }
    const timer = setTimeout(warn, Math.max(0, this.#bornAt + WARN_MS - waking.look().awakeMs))
    return work.finally(() => clearTimeout(timer))
  }

  #nextPauseMs(error: UrsulaError): number {
    // If no gateway can serve, all readers are refused, and must back off.
    const ofReader = this.http.policy.hasRecentAnswer(performance.now()) ? BALANCER_RETRIES : 1
    const quickMs = quickPauseMs(this.#count, error, this.isLive ? ofReader : 0)
    const waitMs = quickMs ?? pauseMs(this.#count - this.#quickCount, error)
    this.#count += 1
    if (quickMs !== undefined) this.#quickCount += 1
    return waitMs
  }

  #final(error: UrsulaError): UrsulaError {
    return this.#isUncertain ? amended(error, { mayBeApplied: true }) : error
  }
}

/**
 * What to do after an attempt.
 * @param isRepeatable whether a second copy of the request has no effect
 * @param isRenewable whether a new token can be had
 */
export function decide(error: UrsulaError, isRepeatable: boolean, isRenewable: boolean): Decision {
  if (isRenewable && (error.status === 401 || error.code === "token_expired")) return "renew"
  return error.retry === "later" || (error.retry === "if_idempotent" && isRepeatable) ? "retry" : "fail"
}

/** The time before a retry, by the number of retries before it. Clients that fail together return at different times. */
export function pauseMs(retries: number, error: UrsulaError): number {
  const longest = Math.min(PAUSE_MAX_MS, PAUSE_MIN_MS * 2 ** retries)
  return Math.max((longest * (1 + Math.random())) / 2, retryAfterMs(error))
}

/** Whether another gateway may serve what this response refuses. An overload concerns all of them. */
export function blamesGateway({ status, code }: UrsulaError): boolean {
  return (status === 502 || status === 503) && (code === "foreign_response" || code === "unavailable")
}

/**
 * The pause before a retry that need not back off, by the number of retries before it.
 * @param whenUnavailable how many retries after a 503 are quick
 */
export function quickPauseMs(retries: number, error: UrsulaError, whenUnavailable = 0): number | undefined {
  let quick = 0
  if (error.code === "connection_lost") quick = QUICK_RETRIES
  else if (error.status === 502 && retryAfterMs(error) === 0) quick = BALANCER_RETRIES
  else if (error.status === 503 && blamesGateway(error)) quick = whenUnavailable
  return retries < quick ? QUICK_PAUSE_MS * (0.5 + Math.random()) : undefined
}

/** What the server asks for. */
export function retryAfterMs(error: UrsulaError): number {
  return (error.reported.retryAfterSeconds ?? 0) * 1000
}
