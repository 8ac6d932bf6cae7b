// Notices that the process has slept: a locked phone, a frozen function, a suspended laptop. Sends nothing.
//
// While anything waits, a timer looks at both clocks, because the monotonic one may or may not advance in sleep. A long gap
// between two looks is sleep. A blocked event loop and a background tab also cause gaps, so they need longer ones.

import { shared } from "./copies.js"
import { isolatesRequests, unref } from "./runtime.js"

const TICK_MS = 500
/** The process has not run during a longer gap. */
const STALL_MS = 1500
/** Connections may not have survived a longer gap. */
const SLEEP_MS = 5000 + TICK_MS
/** A process with more such gaps, and no calm minute between them, is slow. Then only long ones are sleep. */
const SHORT_SLEEPS_MAX = 3
const CALM_MS = 60_000
const SLOW_SLEEP_MS = 30_000
/** A hidden page gets a timer once a minute. */
const HIDDEN_SLEEP_MS = 90_000
/** Responses that have arrived during the sleep are read first. */
const SETTLE_MS = 50
/** A request that cannot be repeated gets this time after a sleep. Its connection may be alive. */
const LAST_CHANCE_MS = 2500

/** The reason with which an attempt from before a sleep ends. */
export const WOKE = shared("woke", () => new Error("the connection is from before a sleep, or from another network"))

export interface Moment {
  wall: number
  monotonic: number
}

export function moment(): Moment {
  return { wall: Date.now(), monotonic: performance.now() }
}

/** The wall clock is coarse, so it counts only if the other one has stood still. */
export function msBetween(earlier: Moment, later: Moment): number {
  const monotonicMs = Math.max(0, later.monotonic - earlier.monotonic)
  const wallMs = later.wall - earlier.wall
  return wallMs > monotonicMs + TICK_MS ? wallMs : monotonicMs
}

class Waking {
  #sleeps = 0
  #awakeMs = 0
  #lookedAt: Moment = { wall: 0, monotonic: 0 }
  #timer: ReturnType<typeof setTimeout> | undefined
  readonly #listeners = new Set<() => void>()
  /** The gaps since the last calm minute, and the awake time of the last one. */
  #gaps = { count: 0, at: 0 }
  #hiddenAt = 0

  constructor() {
    const { document } = globalThis
    globalThis.addEventListener?.("online", () => this.#wake())
    document?.addEventListener?.("resume", () => this.#wake())
    document?.addEventListener?.("visibilitychange", () => {
      // A phone can cut the network of a hidden page that still runs.
      if (document.hidden) this.#hiddenAt = Date.now()
      else if (Date.now() - this.#hiddenAt > SLEEP_MS) this.#wake()
    })
  }

  /** How often the process has woken while something waited, and the time of a clock that stops whenever the process does. */
  look(): { sleeps: number; awakeMs: number } {
    const now = moment()
    const gapMs = msBetween(this.#lookedAt, now)
    this.#lookedAt = now

    // The clocks of workerd stand still between events, and it has no sleep.
    if (gapMs <= STALL_MS || isolatesRequests()) this.#awakeMs += gapMs
    else if (this.#listeners.size > 0 && this.#isSleep(gapMs)) this.#wake()

    return { sleeps: this.#sleeps, awakeMs: this.#awakeMs }
  }

  /** Calls `listener` at the next waking, unless the result was called before. */
  watch(listener: () => void): () => void {
    this.look()
    // Neither a timer nor a listener can serve another request there.
    if (isolatesRequests()) return () => {}

    if (this.#listeners.size === 0) this.#schedule()
    this.#listeners.add(listener)
    return () => {
      this.look()
      this.#listeners.delete(listener)
      if (this.#listeners.size === 0) clearTimeout(this.#timer)
    }
  }

  #schedule(): void {
    const tick = () => {
      this.look()
      if (this.#listeners.size > 0) this.#schedule()
    }

    clearTimeout(this.#timer)
    this.#timer = setTimeout(tick, TICK_MS)
    unref(this.#timer)
  }

  #isSleep(gapMs: number): boolean {
    if (globalThis.document?.hidden) return gapMs > HIDDEN_SLEEP_MS
    if (gapMs <= SLEEP_MS) return false

    const isCalm = this.#awakeMs - this.#gaps.at > CALM_MS
    this.#gaps = { count: isCalm ? 1 : this.#gaps.count + 1, at: this.#awakeMs }
    return this.#gaps.count <= SHORT_SLEEPS_MAX || gapMs > SLOW_SLEEP_MS
  }

  #wake(): void {
    // The timer would report the same sleep again.
    this.#lookedAt = moment()
    this.#sleeps += 1

    const sleepers = [...this.#listeners]
    const notify = () => {
      for (const listener of sleepers) if (this.#listeners.delete(listener)) listener()
    }
    unref(setTimeout(notify, SETTLE_MS))
  }
}

export const waking = shared("waking", () => new Waking())

/** Returns a function that tells whether the process has woken since its last call, or since now. */
export function sleepDetector(): () => boolean {
  let { sleeps } = waking.look()

  return () => {
    const before = sleeps
    sleeps = waking.look().sleeps
    return sleeps !== before
  }
}

/** Ends an attempt when the process wakes, unless the result was called before. */
export function endAtWaking(end: (reason: Error) => void, isRepeatable = true): () => void {
  let lastChance: ReturnType<typeof setTimeout> | undefined
  const unwatch = waking.watch(() => {
    if (isRepeatable) end(WOKE)
    else lastChance = setTimeout(() => end(WOKE), LAST_CHANCE_MS)
  })

  return () => {
    clearTimeout(lastChance)
    unwatch()
  }
}

/** Waits, but no longer than until the process wakes or is online again. */
export function pause(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted()
    const end = () => {
      clearTimeout(timer)
      unwatch()
      signal?.removeEventListener("abort", end)
      if (signal?.aborted) reject(signal.reason)
      else resolve()
    }

    const timer = setTimeout(end, ms)
    const unwatch = waking.watch(end)
    signal?.addEventListener("abort", end)
  })
}
