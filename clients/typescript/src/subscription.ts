// The workers of a subscription: they wait for a wake-up, claim it, and handle its messages.

import { UrsulaError, isOneOf } from "./errors.js"
import { nextOffset, pause } from "./http.js"
import type { Http, Source } from "./http.js"
import { parseObject } from "./json.js"
import { Lease, post } from "./lease.js"
import type { Claim, Handler } from "./lease.js"
import { WAIT_MS } from "./limits.js"
import { sourceOf } from "./names.js"
import { randomName } from "./producer.js"
import { follow } from "./reader.js"

export interface WorkOptions {
  /** The name of this worker. Others see it while it holds the lease. Random by default. */
  worker?: string
  /** How many streams the worker handles at a time: 1 by default. The messages of one stream come one after the other. */
  concurrency?: number
  /** Ends the worker when nothing is left to do, instead of waiting for more. */
  untilIdle?: boolean
  /** Ends the worker after the current messages. */
  signal?: AbortSignal
}

/** Another worker has the lease, or there is nothing to do. */
const IDLE = ["ALREADY_CLAIMED", "NO_PENDING_WORK"]

/** An event of the wake stream. */
interface Wake {
  subscription_id: string
  generation: number
  ts: number
}

type Claimed = Pick<Claim, "generation" | "ts">

/** The wake stream, the position of a worker in it, and the last wake-up that it has claimed. */
interface Wakes extends Source {
  from: string
  claimed: Claimed
}

/** Generations begin again when the subscription is deleted and created again. Then the time tells. */
const isAfter = (wake: Wake, { generation, ts = Infinity }: Claimed) => wake.generation > generation || wake.ts > ts

/** A subscription of the type `pull-wake`. */
export class Subscription<T = unknown, S = never> {
  readonly #http: Http
  readonly #path: string

  constructor(
    http: Http,
    readonly id: string,
  ) {
    this.#http = http
    this.#path = `/__ds/subscriptions/${encodeURIComponent(id)}`
  }

  /**
   * Calls `handler` for each new message of the linked streams, in the order of each stream. Any number of workers can share a
   * subscription. With `"leases":"stream"` they work on different streams; otherwise one of them works at a time. Another one
   * continues if a worker is lost. A message can come twice.
   *
   * Resolves when `signal` is aborted. An error of the handler ends the worker; its message is handled again.
   */
  async work(handler: Handler<T, S>, options: WorkOptions = {}): Promise<void> {
    const { worker = randomName(), concurrency = 1, untilIdle, signal } = options
    if (!Number.isInteger(concurrency) || concurrency < 1) throw new RangeError(`concurrency is a whole number from 1, not ${concurrency}`)
    let free = concurrency
    let isDue = true
    // The reason is the first error.
    const failure = new AbortController()
    const fail = (error: unknown) => {
      if (stop.aborted && error === stop.reason) return
      // Other handlers can delay the end for long.
      if (concurrency - free > 1) console.warn(error)
      failure.abort(error)
    }
    const stop = signal ? AbortSignal.any([signal, failure.signal]) : failure.signal
    // The tail before the first claim, so that no later wake-up is missed.
    const wakes = untilIdle ? undefined : await this.#wakes(stop).catch(fail)
    let waiting: unknown
    let notify: (() => void) | undefined
    /** Takes so many slots until `work` ends. Its result says whether there may be more to claim. */
    const start = async (slots: number, work: Promise<boolean>) => {
      free -= slots
      if (await work.catch(fail)) isDue = true
      free += slots
      notify?.()
    }
    for (;;) {
      const hasRoom = free > 0 && !stop.aborted
      if (hasRoom && isDue) {
        isDue = false
        const since = Date.now()
        for (const claim of (await this.#claim(worker, free, stop).catch(fail)) ?? []) {
          const slots = claim.leases ? 1 : concurrency
          if (wakes) wakes.claimed = claim
          void start(slots, new Lease(this.#http, this.#path, claim, since).work(handler, slots, stop))
        }
        continue
      }
      if (hasRoom && wakes) waiting ??= start(0, this.#wait(wakes, stop).finally(() => (waiting = undefined)))
      else if (free === concurrency) return failure.signal.throwIfAborted()
      await new Promise<void>((resolve) => (notify = resolve))
    }
  }

  /** The leases of up to so many streams; none if there is no work for this worker. */
  async #claim(worker: string, streams: number, signal: AbortSignal): Promise<Claim[]> {
    try {
      const content = { worker, pending_only: true, max_streams: streams }
      const claim: Claim = parseObject((await post(this.#http, `${this.#path}/claim`, content, { signal })).body)
      return [claim, ...(claim.further ?? [])]
    } catch (error) {
      if (!isOneOf(error, IDLE)) throw error
      return []
    }
  }

  /** The wake stream, and its tail. */
  async #wakes(signal: AbortSignal): Promise<Wakes> {
    const http = this.#http
    const { body } = await http.send(`${this.#path}?pending_only=true`, { signal })
    const { type, wake_stream: name } = parseObject(body)
    if (type !== "pull-wake") throw new UrsulaError("wrong_type", `${this.id} is a ${type}: it has no workers`)
    const source = sourceOf(http, name)
    const from = nextOffset(await http.send(`${source.path}?offset=now`, { signal }))
    return { ...source, from, claimed: { generation: 0 } }
  }

  /** Returns that a claim is due: after a wake-up that is later than the claimed one, or after a while. */
  async #wait(wakes: Wakes, signal: AbortSignal): Promise<true> {
    const late = AbortSignal.timeout(WAIT_MS)
    const end = AbortSignal.any([signal, late])
    try {
      for await (const { data, next } of follow<Wake, never>(wakes, { from: wakes.from, signal: end })) {
        wakes.from = next
        if (data.subscription_id === this.id && isAfter(data, wakes.claimed)) return true
      }
      // The stream is closed.
      await pause(WAIT_MS, end)
    } catch (error) {
      // Wake-ups were trimmed, so only a claim can tell.
      if (isOneOf(error, ["offset_gone"])) wakes.from = error.headers.get("stream-earliest-offset") ?? "now"
      else if (!late.aborted) throw error
    }
    return true
  }
}
