// Decides whether a failed attempt is repeated, and when. Sends nothing. See `retries.json` of the shared vectors.

import { Connection, SILENT } from "./connection.js"
import { amended, lost } from "./errors.js"
import type { UrsulaError } from "./errors.js"
import type { HedgePolicy } from "./hedge-policy.js"
import { endsPrerendering } from "./nextjs.js"
import { PREEMPTED, PREEMPTED_MS } from "./sharing.js"
import { pause } from "./waking.js"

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

/** What retries need of a client. */
interface Retrying {
  address: { origin: string }
  options: { token?: unknown; onRetry?(error: UrsulaError, waitMs: number): void }
  policy: HedgePolicy
  patienceMs(wanted: number): number
}

/** Decides after each failed attempt of an operation whether there is another one, and waits for it. */
export class Retries {
  /** Whether the operation is a live reader. */
  isLive = false
  /** Whether a failed attempt may have been applied. */
  #isUncertain = false
  #count = 0
  #quickCount = 0
  #since: number | undefined
  #isRenewed = false
  #lastAttempt: Connection | undefined

  constructor(
    private readonly http: Retrying,
    readonly signal: AbortSignal | undefined,
    public patienceMs: number,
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

  /** Waits until the next attempt. Throws if there is none. */
  async after(thrown: unknown, { method, isRepeatable = true }: { method?: string; isRepeatable?: boolean } = {}): Promise<void> {
    this.signal?.throwIfAborted()
    if (thrown === PREEMPTED) return pause(PREEMPTED_MS, this.signal)
    // A position is invalid, or this library has a fault.
    if (thrown instanceof SyntaxError || thrown instanceof RangeError) throw thrown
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
    const waitMs = thrown === SILENT ? 0 : this.#nextPauseMs(error)
    this.#since ??= Date.now()
    if (Date.now() + waitMs - this.#since > this.http.patienceMs(this.patienceMs)) throw this.#final(error)
    options.onRetry?.(error, waitMs)
    if (waitMs > 0) await pause(waitMs, this.signal)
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
