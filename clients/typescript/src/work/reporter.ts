// Renews and ends all leases of a worker in shared requests. Decides when to send; the leases decide what.
//
// Reports queue while a request is in flight. A slow request is hedged, not aborted, so that neither a connection that
// hangs nor a slow server costs the leases.

import { Connection } from "../transport/connection.js"
import type { UrsulaError } from "../transport/errors.js"
import { decide, pauseMs, quickPauseMs } from "../transport/retries.js"
import { REPORT_MS } from "./endpoint.js"
import type { Claim, Endpoint } from "./endpoint.js"
import { Lease, REFUSALS } from "./lease.js"

/** A report without an answer is sent again so often during the time of a lease. */
const HEDGES = 4
/** The most leases that the server takes in one report. */
const REPORTS_MAX = 1024

const LOST = "the lease ended before the work was acknowledged, so messages come again"

export class Reporter {
  readonly #leases = new Set<Lease>()
  /** The requests in flight. Each ends within the time limit of a response. */
  readonly #connections = new Set<Connection>()
  /** The last request, while it is in flight or has failed, and how long the next one waits for it at most. */
  #last: { sentAt: number; waitMs: number } | undefined
  #timer: ReturnType<typeof setTimeout> | undefined
  #failures = 0
  #lastError: UrsulaError | undefined

  /** `onFailure` gets the errors that no retry can help. */
  constructor(
    private readonly endpoint: Endpoint,
    private readonly onFailure: (error: UrsulaError) => void,
  ) {}

  /** Renews the lease of a claim until it is over. `since` is a time before the claim. */
  hold(claim: Claim, since: number): Lease {
    const lease = new Lease(claim, since, { onChange: () => this.#schedule(), onLoss: (reason) => this.#warn(reason) })
    this.#leases.add(lease)
    // A renewal may be due already, and must also have the further leases of the claim.
    queueMicrotask(() => this.#schedule())
    return lease
  }

  /** Ends the requests that were overtaken. All leases are over by now. */
  close(): void {
    for (const connection of this.#connections) connection.end()
  }

  #warn({ code, message }: UrsulaError): void {
    const cause = this.#lastError?.message ?? "the server was slow, or a handler has blocked"
    this.endpoint.warn(`${LOST}: ${message}${code === "lease_lost" ? `: ${cause}` : ""}`)
  }

  #schedule(): void {
    clearTimeout(this.#timer)
    let dueAt = Infinity
    let hedgeMs = REPORT_MS
    for (const lease of this.#leases) {
      if (lease.isOver) {
        this.#leases.delete(lease)
        continue
      }
      dueAt = Math.min(dueAt, lease.dueAt)
      hedgeMs = Math.min(hedgeMs, lease.claim.lease_ttl_ms / HEDGES)
    }
    if (dueAt === Infinity) return
    if (this.#last) dueAt = Math.max(dueAt, this.#last.sentAt + Math.min(this.#last.waitMs, hedgeMs))
    const waitMs = dueAt - performance.now()
    if (waitMs > 0) this.#timer = setTimeout(() => this.#schedule(), waitMs)
    else this.#send().catch(this.onFailure)
  }

  /** All leases if a renewal is due, so that they stay in step. Otherwise only those that the worker waits for. */
  #due(now: number): Lease[] {
    const held = [...this.#leases].filter((lease) => lease.dueAt < Infinity)
    const isRenewal = held.some((lease) => lease.renewAt <= now)
    const due = isRenewal ? held : held.filter((lease) => lease.isUrgent)
    return due.sort((a, b) => a.dueAt - b.dueAt).slice(0, REPORTS_MAX)
  }

  async #send(): Promise<void> {
    const request = { sentAt: performance.now(), waitMs: Infinity }
    const leases = this.#due(request.sentAt)
    this.#last = request
    this.#schedule()
    const error = await this.#exchange(leases)
    if (this.#last === request) {
      this.#lastError = error
      if (error) {
        request.waitMs = quickPauseMs(this.#failures, error) ?? pauseMs(this.#failures, error)
        this.#failures += 1
      } else {
        this.#last = undefined
        this.#failures = 0
      }
    }
    this.#schedule()
    if (error && this.#last === request) this.endpoint.http.options.onRetry?.(error, request.waitMs)
  }

  /** Returns an error if a report must be repeated. */
  async #exchange(leases: Lease[]): Promise<UrsulaError | undefined> {
    const connection = new Connection()
    this.#connections.add(connection)
    const prepared = leases.map((lease) => lease.prepare())
    const reports = prepared.map(({ report }) => report)
    const hasTokenFunction = typeof this.endpoint.http.options.token === "function"
    let repeated: UrsulaError | undefined
    const onCopy = () => leases.forEach((lease, index) => lease.onCopy(reports[index]!))
    const settled = this.endpoint.renew(reports, connection.signal, onCopy).map(async (pending, index) => {
      const outcome = await pending
      const { error } = outcome
      const lease = leases[index]!
      if (lease.isOver) return
      if (!error || REFUSALS.includes(error.code)) {
        prepared[index]!.settle(outcome)
      } else if (lease.isUrgent && decide(error, true, hasTokenFunction) === "fail") {
        this.onFailure(error)
        lease.abandon(error)
      } else {
        repeated = error
      }
    })
    await Promise.all(settled)
    this.#connections.delete(connection)
    return repeated
  }
}
