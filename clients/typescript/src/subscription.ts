// The workers of a subscription: they wait for a wake-up, claim it, and handle its messages.

import { UrsulaError, isOneOf } from "./errors.js"
import { nextOffset, pause } from "./http.js"
import type { Http, Source } from "./http.js"
import { parseObject } from "./json.js"
import { Lease, post } from "./lease.js"
import type { Claim, Handler } from "./lease.js"
import { sourceOf } from "./names.js"
import { randomName } from "./producer.js"
import { follow } from "./reader.js"

export interface WorkOptions {
  /** The name of this worker. Others see it while it holds the lease. Random by default. */
  worker?: string
  /** Ends the worker when nothing is left to do, instead of waiting for more. */
  untilIdle?: boolean
  /** Ends the worker after the current message. */
  signal?: AbortSignal
}

/** How long a worker waits for a wake-up before it asks for work without one. */
const WAIT_MS = 60_000
/** Another worker has the lease, or there is nothing to do. */
const IDLE = ["ALREADY_CLAIMED", "NO_PENDING_WORK"]

/** An event of the wake stream. */
interface Wake {
  subscription_id: string
  generation: number
  ts: number
}

/** The last wake-up that a worker has claimed. */
type Claimed = Pick<Claim, "generation" | "ts">

/** Generations begin again when the subscription is deleted and created again. Then the time tells. */
const isAfter = (wake: Wake, { generation, ts = Infinity }: Claimed) => wake.generation > generation || wake.ts > ts

/** A subscription of the type `pull-wake`. */
export class Subscription<T = unknown, S = never> {
  readonly #path: string

  constructor(
    private readonly http: Http,
    readonly id: string,
  ) {
    this.#path = `/__ds/subscriptions/${encodeURIComponent(id)}`
  }

  /**
   * Calls `handler` for each new message of the linked streams, one after the other. Any number of workers can share a
   * subscription: one of them works at a time, and another one continues if it is lost. A message can come twice.
   *
   * Resolves when `signal` is aborted. An error of the handler ends the worker; its message is handled again.
   */
  async work(handler: Handler<T, S>, options: WorkOptions = {}): Promise<void> {
    const { signal } = options
    try {
      await this.#work(handler, options)
    } catch (error) {
      if (!signal?.aborted || error !== signal.reason) throw error
    }
  }

  async #work(handler: Handler<T, S>, { worker = randomName(), untilIdle, signal }: WorkOptions): Promise<void> {
    // The tail before the first claim, so that no later wake-up is missed.
    const wakes = untilIdle ? undefined : await this.#wakes(signal)
    let from = wakes?.from ?? ""
    let claimed: Claimed = { generation: 0 }
    for (;;) {
      signal?.throwIfAborted()
      const since = Date.now()
      try {
        const { body } = await post(this.http, `${this.#path}/claim`, { worker, pending_only: true }, { signal })
        const claim = parseObject(body)
        claimed = claim
        if (await new Lease(this.http, this.#path, claim, since).work(handler, signal)) continue
      } catch (error) {
        if (!isOneOf(error, IDLE)) throw error
      }
      if (!wakes) return
      from = await this.#wait(wakes, from, claimed, signal)
    }
  }

  /** The wake stream, and its tail. */
  async #wakes(signal?: AbortSignal): Promise<Source & { from: string }> {
    const { http } = this
    const { body } = await http.send(`${this.#path}?pending_only=true`, { signal })
    const { type, wake_stream: name } = parseObject(body)
    if (type !== "pull-wake") throw new UrsulaError("wrong_type", `${this.id} is a ${type}: it has no workers`)
    const source = sourceOf(http, name)
    return { ...source, from: nextOffset(await http.send(`${source.path}?offset=now`, { signal })) }
  }

  /** Returns after a wake-up that is later than `claimed`, or after a while, with the position in the wake stream. */
  async #wait(wakes: Source, from: string, claimed: Claimed, signal?: AbortSignal): Promise<string> {
    const late = AbortSignal.timeout(WAIT_MS)
    const end = signal ? AbortSignal.any([signal, late]) : late
    try {
      for await (const { data, next } of follow<Wake, never>(wakes, { from, signal: end })) {
        from = next
        if (data.subscription_id === this.id && isAfter(data, claimed)) return from
      }
      // The stream is closed.
      await pause(WAIT_MS, end)
    } catch (error) {
      // Wake-ups were trimmed, so only a claim can tell.
      if (isOneOf(error, ["offset_gone"])) return error.headers.get("stream-earliest-offset") ?? "now"
      if (!late.aborted) throw error
    }
    return from
  }
}
