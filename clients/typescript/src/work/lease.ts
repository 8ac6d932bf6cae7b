// One lease: what the server has yet to learn, and whether the worker still holds it. The reporter sends its reports.

import { UrsulaError, isOneOf } from "../transport/errors.js"
import { NOT_FOUND, REPORT_MS } from "./endpoint.js"
import type { Claim, Failure, Outcome, Report } from "./endpoint.js"

/** A lease is renewed so often during its time. */
const RENEWALS = 3

/** The server no longer counts the lease. */
const ENDED = ["FENCED", "TOKEN_EXPIRED", "TOKEN_INVALID", NOT_FOUND]
/** The refusals that a lease handles by itself. */
export const REFUSALS = [...ENDED, "INVALID_OFFSET"]

export interface LeaseListener {
  /** `dueAt` or `isOver` has changed. */
  onChange(): void
  onLoss(reason: UrsulaError): void
}

export class Lease {
  /** Whether nothing is left to report. */
  isOver = false
  #token: string
  /** When the last confirmed request was sent. The server counts from a later time. */
  #renewedAt = 0
  #expiry: ReturnType<typeof setTimeout> | undefined
  #isLost = false
  /** For each stream, aborted when the worker no longer holds it. */
  readonly #holds: Map<string, AbortController>
  /** The positions after the last messages that are done and not acknowledged yet, by stream. */
  readonly #done = new Map<string, string>()
  readonly #failed = new Map<string, Failure>()
  /** The streams that are neither done nor have failed. */
  readonly #unfinished: Set<string>
  /** The callers of `acknowledge`, each with the number of reports before its call. */
  readonly #waiters = new Map<() => void, number>()
  #reportsSent = 0
  #lastAnswered = 0
  /** The offset of a replaced stream refuses a whole report. These streams are acknowledged one by one, to find it. */
  #suspects: string[] = []
  #onEnd: ((hasMoreWork: boolean) => void) | undefined
  #endsSent = 0

  /** `since` is a time before the claim. */
  constructor(
    readonly claim: Claim,
    since: number,
    private readonly listener: LeaseListener,
  ) {
    const streams = claim.streams.filter((link) => link.has_pending).map((link) => link.path)
    this.#holds = new Map(streams.map((stream) => [stream, checkedController(() => this.#checkClock())]))
    this.#unfinished = new Set(streams)
    this.#token = claim.token
    this.#extend(since)
  }

  get renewAt(): number {
    return this.#isLost ? Infinity : this.#renewedAt + this.claim.lease_ttl_ms / RENEWALS
  }

  /** Whether the worker waits for the next report. */
  get isUrgent(): boolean {
    return this.#onEnd !== undefined || this.#waiters.size > 0 || this.#suspects.length > 0
  }

  get dueAt(): number {
    return this.isUrgent ? 0 : this.renewAt
  }

  get hasProgress(): boolean {
    return this.#done.size > 0
  }

  /** Aborted when the lease is lost, or this stream was replaced. */
  lost(stream: string): AbortSignal {
    return this.#holds.get(stream)!.signal
  }

  /** Throws unless the worker holds this stream. */
  check(stream: string): void {
    this.lost(stream).throwIfAborted()
  }

  /** Notes that a stream is done up to an offset. */
  advance(stream: string, offset: string): void {
    this.check(stream)
    this.#done.set(stream, offset)
  }

  /** Notes that no message of a stream is left. */
  finish(stream: string): void {
    this.check(stream)
    this.#unfinished.delete(stream)
  }

  /** Notes a failed attempt on the next message of a stream. */
  fail(stream: string, reason: string | undefined, pauseMs?: number): void {
    this.#unfinished.delete(stream)
    this.#failed.set(stream, { stream, retry_after_ms: pauseMs, reason })
  }

  /** Resolves when the server knows all that is done by now, or the lease is lost. */
  acknowledge(): Promise<void> {
    return new Promise((resolve) => {
      if (this.#isLost) return resolve()
      this.#waiters.set(resolve, this.#reportsSent)
      this.listener.onChange()
    })
  }

  /** Ends the lease. Resolves with whether there may be more to claim. */
  end(): Promise<boolean> {
    return new Promise((resolve) => {
      if (this.isOver) return resolve(true)
      this.#onEnd = resolve
      // The server may still count a lost lease, and its expiry there would be an attempt.
      if (this.#isLost) this.#expireIn(Math.min(this.claim.lease_ttl_ms, REPORT_MS))
      this.listener.onChange()
    })
  }

  /** Stops the handlers and the renewals. */
  lose(reason: UrsulaError): void {
    if (this.#isLost || this.isOver) return
    this.#isLost = true
    this.listener.onLoss(reason)
    for (const hold of this.#holds.values()) hold.abort(reason)
    this.#wakeWaiters(Infinity)
  }

  /** The same, and nothing more is reported. */
  abandon(reason: UrsulaError): void {
    this.lose(reason)
    this.#close(true)
  }

  /** The next report, and the function that takes its success or one of the `REFUSALS`. */
  prepare(): { report: Report; settle(outcome: Outcome): void } {
    const report = this.#report()
    const sentAt = performance.now()
    this.#reportsSent += 1
    const number = this.#reportsSent
    const isComplete = this.#suspects.length === 0
    const settle = ({ token, hasMoreWork = true, error }: Outcome) => {
      // A hedged request can overtake this one.
      if (this.isOver || number < this.#lastAnswered) return
      this.#lastAnswered = number
      if (error) return this.#refuse(report, error)
      if (report.done) return this.#close(hasMoreWork)
      for (const { stream, offset } of report.acks) {
        if (this.#done.get(stream) === offset) this.#done.delete(stream)
        this.#clearSuspect(stream)
      }
      this.#token = token ?? this.#token
      if (!this.#isLost) this.#extend(sentAt)
      if (isComplete) this.#wakeWaiters(number)
    }
    return { report, settle }
  }

  /** A report was sent twice. If it ends the lease, the server refuses the later copy. */
  onCopy({ done }: Report): void {
    if (done) this.#endsSent += 1
  }

  #report(): Report {
    const { wake_id, generation } = this.claim
    const acks = Array.from(this.#done, ([stream, offset]) => ({ stream, offset }))
    const report: Report = { token: this.#token, wake_id, generation, acks }
    if (this.#suspects.length > 0) {
      report.acks = acks.filter(({ stream }) => stream === this.#suspects[0])
    } else if (this.#onEnd) {
      this.#endsSent += 1
      report.done = true
      if (this.#unfinished.size > 0) report.stopped = true
      if (this.#failed.size > 0) report.failed = [...this.#failed.values()]
    }
    return report
  }

  #refuse({ acks, done }: Report, error: UrsulaError): void {
    const [first] = acks
    if (!first || isOneOf(error, ENDED)) {
      // Another request, whose answer is lost or late, may have ended the lease.
      const hasOtherEnd = this.#endsSent > (done ? 1 : 0)
      if (!hasOtherEnd) this.lose(error)
      this.#close(true)
    } else if (acks.length > 1) {
      this.#suspects = [...this.#done.keys()]
    } else {
      const { stream } = first
      this.#clearSuspect(stream)
      this.#done.delete(stream)
      this.#failed.delete(stream)
      this.#unfinished.add(stream)
      this.#holds.get(stream)?.abort(error)
    }
  }

  #clearSuspect(stream: string): void {
    this.#suspects = this.#suspects.filter((suspect) => suspect !== stream)
  }

  #wakeWaiters(confirmed: number): void {
    for (const [resolve, reportsBefore] of this.#waiters) {
      if (reportsBefore >= confirmed) continue
      this.#waiters.delete(resolve)
      resolve()
    }
  }

  /** A worker without a connection must not outlive its lease. */
  #extend(since: number): void {
    this.#renewedAt = since
    this.#expireIn(since + this.claim.lease_ttl_ms - performance.now())
  }

  #expireIn(ms: number): void {
    clearTimeout(this.#expiry)
    this.#expiry = setTimeout(() => this.#expire(), Math.max(ms, 0))
  }

  /** A blocking handler or a frozen process delays the timer. */
  #checkClock(): void {
    if (this.#isLost || this.isOver) return
    if (performance.now() >= this.#renewedAt + this.claim.lease_ttl_ms) this.#expire()
  }

  #expire(): void {
    this.lose(new UrsulaError("lease_lost", "the lease could not be renewed in time"))
    if (this.#onEnd) this.#close(true)
  }

  #close(hasMoreWork: boolean): void {
    clearTimeout(this.#expiry)
    this.isOver = true
    this.#onEnd?.(hasMoreWork)
    this.listener.onChange()
  }
}

/** A controller whose signal calls `check` before it says whether it is aborted. */
export function checkedController(check: () => void): AbortController {
  const controller = new AbortController()
  const { signal } = controller
  let isAborted = false
  signal.addEventListener("abort", () => (isAborted = true))
  const get = () => {
    check()
    return isAborted
  }
  const throwIfAborted = () => {
    if (get()) throw signal.reason
  }
  Object.defineProperties(signal, { aborted: { get }, throwIfAborted: { value: throwIfAborted } })
  return controller
}
