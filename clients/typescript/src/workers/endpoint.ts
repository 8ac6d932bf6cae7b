// The requests of a worker, and their replacements at an older gateway. Retries nothing.

import { Alarm } from "../alarm.js"
import { UrsulaError, isOneOf, lost, malformed } from "../errors.js"
import type { Http, Request } from "../http.js"
import { parseObject } from "../json.js"
import { JSON_TYPE } from "../settings.js"

/** The time until a worker tries again what an older gateway lacks. */
const OLD_GATEWAY_MS = 10_000
/** After a refusal, reports have no reasons for so long. */
const REASONS_REFUSED_MS = 300_000
/** The statuses for an unknown field, and for a body that is too large. */
const REFUSED_BODY = [400, 413]
/** A report without an answer is sent again after this time at the latest. */
export const REPORT_MS = 5000
/** The time between claims at an older gateway, and after errors. */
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
  /** Of the first message. An older gateway sends neither this nor the producer id. */
  attempt?: number
  producer_id?: string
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
  /** Until then, the gateway is taken to lack `wait` and `renew`. */
  #oldUntil = 0
  /** Until then, it is taken to refuse reasons. One address can lead to gateways of both kinds. */
  #noReasonsUntil = 0

  constructor(
    readonly http: Http,
    readonly path: string,
    readonly id: string,
  ) {}

  /** The leases of up to so many streams; none if there is no work for this worker. */
  async claim(worker: string, streams: number): Promise<Claim[]> {
    try {
      const first = await this.#post("claim", { worker, pending_only: true, max_streams: streams })
      if (!Array.isArray(first.streams) || !(first.lease_ttl_ms > 0)) throw malformed("no claim")
      if (first.streams[0]?.attempt) this.#oldUntil = 0
      // An older gateway names the kind only in the first claim.
      return [first, ...(first.further ?? [])].map((claim) => ({ ...claim, leases: first.leases }))
    } catch (error) {
      if (!isOneOf(error, ["ALREADY_CLAIMED", "NO_PENDING_WORK"])) throw error
      return []
    }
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

  /** A long poll for whether there is unclaimed work. Nothing at an older gateway. */
  async wait(signal: AbortSignal): Promise<boolean | undefined> {
    const answer = await this.#postIfKnown("wait", {}, { signal, isLive: true, isLongPoll: true })
    return answer?.has_work
  }

  /** Renews or ends leases. Each report has an outcome, also if the whole request fails. */
  renew(reports: Report[], signal: AbortSignal, onCopy: () => void): Promise<Outcome>[] {
    const shared = this.#renewAll(reports, { signal, isHedged: true, onCopy })
    return reports.map(async (report, index) => {
      try {
        const answer = await shared
        // Each request has a signal of its own, because Node warns of more than ten listeners.
        if (!answer) return await this.#renewAlone(report, AbortSignal.any([signal]))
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

  /** A gateway of 0.4.0 refuses a whole request that has a reason. It is repeated at once without reasons. */
  async #renewAll(reports: Report[], request: Request): Promise<any> {
    const hasReasons = reports.some(({ failed }) => failed?.some(({ reason }) => reason))
    if (hasReasons && performance.now() >= this.#noReasonsUntil) {
      try {
        return await this.#postIfKnown("renew", { leases: reports }, request)
      } catch (error) {
        if (!(error instanceof UrsulaError && REFUSED_BODY.includes(error.status))) throw error
        this.#noReasonsUntil = performance.now() + REASONS_REFUSED_MS
      }
    }

    return this.#postIfKnown("renew", { leases: reports.map(withoutReasons) }, request)
  }

  /** An older gateway takes each lease by itself, and counts a release without `stopped` as an attempt. */
  async #renewAlone(report: Report, signal: AbortSignal): Promise<Outcome> {
    const { token, wake_id, generation, acks, done = false, stopped, failed } = report
    const post = (action: string, content: object) =>
      this.#post(action, { wake_id, generation, ...content }, { token, signal })
    if (!stopped && !failed) {
      const answer = await post("ack", { acks, done })
      return { hasMoreWork: answer.next_wake }
    }
    // During an upgrade, the claim can come from a newer gateway.
    if (failed?.some((failure) => failure.retry_after_ms)) this.warn(needsUpgrade("the pause of `Retry`").message)
    if (acks.length > 0) await post("ack", { acks, done: false })
    await post("release", { stopped: !failed })
    return { hasMoreWork: true }
  }

  async #postIfKnown(action: string, content: object, request: Request): Promise<any> {
    if (performance.now() < this.#oldUntil) return undefined
    try {
      return await this.#post(action, content, request)
    } catch (error) {
      const isUnknown = error instanceof UrsulaError && error.status === 404 && error.code !== NOT_FOUND
      if (!isUnknown) throw error
      this.#oldUntil = performance.now() + OLD_GATEWAY_MS
      return undefined
    }
  }

  async #post(action: string, content: object, request: Request = {}): Promise<any> {
    const path = `${this.path}/${action}`
    const { status, body } = await this.http.attempt(path, { ...request, ...jsonRequest("POST", content) })
    return status === 204 ? {} : parseObject(body)
  }
}

function withoutReasons(report: Report): Report {
  return { ...report, failed: report.failed?.map((failure) => ({ ...failure, reason: undefined })) }
}

export function jsonRequest(method: string, content: object): Request {
  return { method, headers: { "content-type": JSON_TYPE }, body: JSON.stringify(content) }
}

export function needsUpgrade(feature: string, mayBeApplied = false): UrsulaError {
  return new UrsulaError("unsupported", `the gateway must be upgraded for ${feature}`, { mayBeApplied })
}
