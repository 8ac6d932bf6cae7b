// The lease of a worker: renewed while it works, and ended with what it has done.

import { UrsulaError, isOneOf } from "./errors.js"
import type { Event } from "./events.js"
import type { Answer, Http, Request } from "./http.js"
import { parseObject } from "./json.js"
import { RENEWALS } from "./limits.js"
import { sourceOf } from "./names.js"
import { read } from "./reader.js"

/** A message, or the snapshot that replaces trimmed messages, with the name of its stream. */
export type Task<T = unknown, S = never> = Event<T, S> & { stream: string }

/**
 * Handles one message, which is done when the promise resolves. `lost` is aborted when the lease has ended: another worker may get
 * the same message then.
 */
export type Handler<T = unknown, S = never> = (task: Task<T, S>, lost: AbortSignal) => unknown

/** What a worker has claimed. */
export interface Claim {
  wake_id: string
  generation: number
  token: string
  streams: Link[]
  lease_ttl_ms: number
  /** When the wake-up began. Earlier servers do not tell. */
  ts?: number
  /** Present if the lease is for one stream, not for the whole subscription. */
  leases?: "stream"
  /** The leases of further streams. */
  further?: Claim[]
}

/** A linked stream. Its messages between the offsets are pending. */
interface Link {
  path: string
  acked_offset: string
  tail_offset: string
  has_pending: boolean
}

/** The lease has ended, or a stream was deleted and is another one now. A new claim helps. */
const ENDED = ["FENCED", "TOKEN_EXPIRED", "TOKEN_INVALID", "INVALID_OFFSET"]
/** The lease was not renewed in time. */
const EXPIRED = ["FENCED", "lease_lost"]
const LOST = "the lease ended before the work was acknowledged, so messages come again; a handler must not block"
/** The messages were trimmed, or the stream was deleted. */
const GONE = ["offset_gone", "stream_not_found", "stream_gone"]

export class Lease {
  readonly #http: Http
  readonly #path: string
  readonly #claim: Claim
  readonly #lost = new AbortController()
  /** The positions after the last messages that are done and not acknowledged yet, by stream. */
  readonly #done = new Map<string, string>()
  readonly #renewals: ReturnType<typeof setInterval>
  readonly #renewMs: number
  #renewing: Promise<void> | undefined
  /** When the next renewal is due. */
  #renewAt: number
  #end: ReturnType<typeof setTimeout> | undefined

  /** `since` is a time before the claim. */
  constructor(http: Http, path: string, claim: Claim, since: number) {
    this.#http = http
    this.#path = path
    this.#claim = claim
    this.#renewMs = claim.lease_ttl_ms / RENEWALS
    this.#extend(since)
    this.#renewAt = since + this.#renewMs
    this.#renewals = setInterval(() => (this.#renewing ??= this.#renew()), this.#renewMs)
  }

  /**
   * Handles the pending messages of so many streams at a time until `stop` is aborted, and ends the lease.
   * @returns whether there may be more to claim at once
   */
  async work<T, S>(handler: Handler<T, S>, concurrency: number, stop: AbortSignal): Promise<boolean> {
    const links = this.#claim.streams.filter((link) => link.has_pending)
    const failures: unknown[] = []
    const isOver = () => stop.aborted || failures.length > 0
    const handle = async () => {
      for (let link: Link | undefined; !isOver() && (link = links.shift()); ) {
        for await (const task of this.#pending<T, S>(link)) {
          if (isOver()) break
          await handler(task, this.#lost.signal)
          this.#lost.signal.throwIfAborted()
          this.#done.set(link.path, task.next)
          // Handlers that never wait for I/O give the timer no turn.
          if (Date.now() >= this.#renewAt) await (this.#renewing ??= this.#renew())
          this.#lost.signal.throwIfAborted()
        }
      }
    }
    try {
      await Promise.all(links.slice(0, concurrency).map(() => handle().catch((error) => failures.push(error))))
      if (failures.length > 0) throw failures[0]
      clearInterval(this.#renewals)
      await this.#renewing
      if (!stop.aborted) return await this.#acknowledge(true)
      await this.#release()
    } catch (error) {
      clearInterval(this.#renewals)
      await this.#renewing
      const isLost = this.#lost.signal.aborted || isOneOf(error, ENDED)
      if (isOneOf(this.#lost.signal.reason ?? error, ["INVALID_OFFSET"])) await this.#acknowledgeEach()
      // The server may still count the lease, for example if a stream was deleted.
      if (isLost) this.#done.clear()
      if (isOneOf(this.#lost.signal.reason ?? error, EXPIRED)) console.warn(`${this.#http.address.url}${this.#path}: ${LOST}`)
      // The error of the handler is more important than another one.
      await this.#release().catch(() => {})
      if (!isLost) throw error
    } finally {
      clearTimeout(this.#end)
    }
    return true
  }

  /** The pending messages of a stream. When all are done, the stream is done up to the tail. */
  async *#pending<T, S>({ path, acked_offset: from, tail_offset: to }: Link): AsyncGenerator<Task<T, S>, void> {
    let afterTrim = false
    while (from < to) {
      try {
        for await (const event of read<T, S>(sourceOf(this.#http, path), { from, to, signal: this.#lost.signal })) {
          if (afterTrim && event.kind === "data") event.afterTrim = true
          afterTrim = false
          // A snapshot can be newer than the claim.
          if (event.next > to) to = event.next
          yield { ...event, stream: path }
        }
        break
      } catch (error) {
        if (!isOneOf(error, GONE)) throw error
        const earliest = error.headers.get("stream-earliest-offset")
        if (!earliest || earliest <= from) return
        from = earliest
        afterTrim = true
      }
    }
    this.#done.set(path, to)
  }

  async #renew(): Promise<void> {
    this.#renewAt = Date.now() + this.#renewMs
    try {
      await this.#acknowledge(false, this.#renewMs)
    } catch (error) {
      // After another error, the next renewal may succeed before the lease ends.
      if (isOneOf(error, ENDED)) this.#lost.abort(error)
    } finally {
      this.#renewing = undefined
    }
  }

  /** Stores what is done, and renews or ends the lease. Returns whether more is pending. */
  async #acknowledge(done: boolean, patienceMs?: number): Promise<boolean> {
    const since = Date.now()
    const sent = [...this.#done]
    const acks = sent.map(([stream, offset]) => ({ stream, offset }))
    const { body } = await this.#post("ack", { acks, done }, patienceMs)
    for (const [stream, offset] of sent) if (this.#done.get(stream) === offset) this.#done.delete(stream)
    this.#extend(since)
    return parseObject(body).next_wake
  }

  /** The offset of a replaced stream refuses a whole request, and the other streams must not come again. */
  async #acknowledgeEach(): Promise<void> {
    for (const [stream, offset] of this.#done) {
      await this.#post("ack", { acks: [{ stream, offset }], done: false }, this.#renewMs).catch(() => {})
    }
  }

  /** Gives the rest of the work to another worker. */
  async #release(): Promise<void> {
    const patienceMs = this.#claim.lease_ttl_ms
    if (this.#done.size > 0) await this.#acknowledge(false, patienceMs)
    await this.#post("release", {}, patienceMs)
  }

  #post(action: string, content: object, patienceMs?: number): Promise<Answer> {
    const { wake_id, generation, token } = this.#claim
    return post(this.#http, `${this.#path}/${action}`, { wake_id, generation, ...content }, { token, patienceMs })
  }

  /** The server may count from `since` on. A worker without a connection must not outlive its lease. */
  #extend(since: number): void {
    clearTimeout(this.#end)
    const end = () => this.#lost.abort(new UrsulaError("lease_lost", "the lease could not be renewed in time"))
    this.#end = setTimeout(end, since + this.#claim.lease_ttl_ms - Date.now())
  }
}

export function post(http: Http, path: string, content: object, request: Request): Promise<Answer> {
  const headers = { "content-type": "application/json" }
  return http.send(path, { ...request, method: "POST", headers, body: JSON.stringify(content) })
}
