// The requests of a worker. Retries nothing.

import { Alarm } from "../transport/alarm.js"
import { JSON_TYPE, isJson } from "../transport/content.js"
import { UrsulaError, foreign, ignoring, lost, malformed } from "../transport/errors.js"
import type { Http, Request } from "../transport/http.js"
import { parseObject } from "../transport/json.js"

/** A report without an answer is sent again after this time at the latest. */
export const REPORT_MS = 5000
/** The time between claims after errors. */
export const CLAIM_POLL_MS = 1000

/** What a worker has claimed. */
export interface Claim {
  wake_id: string
  generation: number
  token: string
  streams: Link[]
  lease_ttl_ms: number
  /** Present if the lease is for one stream, not for the whole subscription. */
  leases?: "stream"
}

/** A linked stream. Its messages between the offsets are pending. */
export interface Link {
  path: string
  acked_offset: string
  tail_offset: string
  has_pending: boolean
  /** Of the first message. */
  attempt: number
  producer_id: string
}

export interface Failure {
  stream: string
  retry_after_ms?: number
  reason?: string
}

/** What a worker says about a lease. Without `done`, the lease is renewed. */
export interface Report extends Pick<Claim, "wake_id" | "generation" | "token"> {
  acks: { stream: string; offset: string }[]
  done?: true
  stopped?: true
  failed?: Failure[]
}

/** What has become of a report. */
export interface Outcome {
  token?: string
  hasMoreWork?: boolean
  error?: UrsulaError
}

export const NOT_FOUND = "SUBSCRIPTION_NOT_FOUND"

export class Endpoint {
  constructor(
    readonly http: Http,
    readonly path: string,
    readonly id: string,
  ) {}

  /** The leases of up to so many streams; none if there is no work for this worker. */
  async claim(worker: string, streams: number): Promise<Claim[]> {
    const content = { worker, pending_only: true, max_streams: streams }
    const first = await this.#post("claim", content, { isRepeatable: false }).catch(ignoring("ALREADY_CLAIMED", "NO_PENDING_WORK"))
    if (!first) return []

    if (!Array.isArray(first.streams) || !(first.lease_ttl_ms > 0)) throw malformed("no claim")
    return [first, ...(first.further ?? [])]
  }

  /** The result of a claim. Nothing if it is overdue, and a hedged request has looked for a working connection. */
  unlessOverdue(claiming: Promise<Claim[]>): Promise<Claim[] | undefined> {
    const { policy } = this.http
    const since = performance.now()
    return new Promise((resolve, reject) => {
      let probe: AbortController | undefined
      const alarm = new Alarm(policy.delayMs(since), () => {
        if (!policy.trySpend(since, performance.now())) return false
        probe = new AbortController()
        // The next claim reports any error.
        const overtake = () => resolve(undefined)
        this.#post("renew", { leases: [] }, { signal: probe.signal, isHedged: true }).then(overtake, overtake)
        return true
      })
      void claiming.then(resolve, reject).finally(() => {
        alarm.cancel()
        probe?.abort()
      })
    })
  }

  /** A long poll for whether there is unclaimed work. */
  async wait(signal: AbortSignal): Promise<boolean> {
    const answer = await this.#post("wait", {}, { signal, isLive: true, isLongPoll: true })
    return answer.has_work
  }

  /** Renews or ends leases. Each report has an outcome, also if the whole request fails. */
  renew(reports: Report[], signal: AbortSignal, onCopy: () => void): Promise<Outcome>[] {
    const shared = this.#post("renew", { leases: reports }, { signal, isHedged: true, onCopy })
    return reports.map(async (_, index) => {
      try {
        const answer = await shared
        if (answer.leases?.length !== reports.length) throw malformed("no result for each lease")
        const { token, error } = answer.leases[index]
        if (error) return { error: new UrsulaError(error.code, error.message) }
        return { token, hasMoreWork: answer.next_wake }
      } catch (error) {
        return { error: lost(this.http.address.origin, error) }
      }
    })
  }

  warn(text: string, ...causes: unknown[]): void {
    // With further arguments, a percent sign in a name would be a placeholder.
    const line = `${this.http.address.url}${this.path}: ${text}`
    console.warn(causes.length > 0 ? line.replaceAll("%", "%%") : line, ...causes)
  }

  async #post(action: string, content: object, request: Request = {}): Promise<any> {
    const { status, headers, text } = await this.http.post(`${this.path}/${action}`, { ...request, ...jsonRequest("POST", content) })
    if (!isJson(headers["content-type"] ?? "")) throw foreign(status, new Headers(headers))
    return parseObject(text)
  }
}

export function jsonRequest(method: string, content: object): Request {
  return { method, headers: { "content-type": JSON_TYPE }, body: JSON.stringify(content) }
}
