// A clock that a test advances. Short timers stay real, because requests need them.
import type { TestContext } from "node:test"

interface Timer {
  dueAt: number
  everyMs: number | undefined
  callback: () => void
}

const NEVER_MS = 2 ** 31 - 1
const AWAKE_STEP_MS = 500

/** Lets each copy of the library see the clock, as its own timer would. Otherwise it takes a jump for sleep. */
function showAwake(): void {
  const registry = Object.getOwnPropertySymbols(globalThis).find(({ description }) => description?.startsWith("ursula-client "))
  if (registry) Reflect.get(globalThis, registry).get("waking").look()
}

export class Clock {
  #aheadMs = 0
  /** What only the wall clock has counted. */
  #suspendedMs = 0
  readonly #timers = new Map<NodeJS.Timeout, Timer>()

  /** Until the test ends, timers of at least `minMs` fire only in `advance`. */
  constructor(t: TestContext, minMs: number) {
    const [now, start, stop] = [Date.now, setTimeout, clearTimeout]
    t.mock.method(Date, "now", () => now() + this.#aheadMs + this.#suspendedMs)
    const monotonic = performance.now.bind(performance)
    t.mock.method(performance, "now", () => monotonic() + this.#aheadMs)
    for (const name of ["setTimeout", "setInterval"] as const) {
      const real = globalThis[name]
      t.mock.method(globalThis, name, (callback: () => void, ms = 0, ...more: []) => {
        if (ms < minMs) return real(callback, ms, ...more)
        const handle = start(() => {}, NEVER_MS).unref()
        this.#timers.set(handle, { dueAt: this.#aheadMs + ms, everyMs: name === "setInterval" ? ms : undefined, callback })
        return handle
      })
    }
    for (const name of ["clearTimeout", "clearInterval"] as const) {
      t.mock.method(globalThis, name, (handle: NodeJS.Timeout) => (this.#timers.delete(handle), stop(handle)))
    }
  }

  /** Time passes, and no timer gets a turn: as in a thread that computes. */
  block(ms: number): void {
    this.#aheadMs += ms
  }

  /** Time passes in which the process runs. The timers that are due fire at its end. */
  advance(ms: number): void {
    for (let left = ms; left > 0; left -= AWAKE_STEP_MS) {
      this.block(Math.min(left, AWAKE_STEP_MS))
      showAwake()
    }
    this.#fireDue()
  }

  /** The process does not run for this time, and then its timers are late. */
  freeze(ms: number): void {
    this.block(ms)
    this.#fireDue()
  }

  /** The machine sleeps, and its monotonic clock with it. */
  suspend(ms: number): void {
    this.#suspendedMs += ms
  }

  #fireDue(): void {
    for (const [handle, timer] of this.#timers) {
      if (timer.dueAt > this.#aheadMs) continue
      if (timer.everyMs === undefined) this.#timers.delete(handle)
      else timer.dueAt = this.#aheadMs + timer.everyMs
      timer.callback()
    }
  }
}
