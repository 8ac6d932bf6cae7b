// Lets requests that are due together use a few connections in turn. A thousand of them would otherwise open a thousand
// connections, whose TLS handshakes share the CPU and all exceed their time limit. The runtime owns the connections, so a
// pacer only infers how many there are.

import { isolatesRequests } from "./runtime.js"

/** This many requests never wait. */
const BURST = 32
/** While requests wait, one more begins in this interval. So neither a far server nor hanging requests limit the others. */
const GROWTH_MS = 10
/** The connection of a request counts as idle for this time. Runtimes close it a little later. */
const IDLE_MS = 3000

export class Pacer {
  #inFlight = 0
  readonly #waiting: (() => void)[] = []
  /** When each idle connection became idle, the newest last. */
  readonly #idleSince: number[] = []
  #isGrowing = false

  /** Begins requests in the order of the calls. */
  async run<T>(request: () => Promise<T>): Promise<T> {
    if (isolatesRequests()) return request()

    if (this.#waiting.length === 0 && (this.#takeIdle() || this.#inFlight < BURST)) this.#inFlight += 1
    else await this.#wait()

    try {
      return await request()
    } finally {
      this.#inFlight -= 1
      if (this.#waiting.length > 0) this.#admit()
      else this.#idleSince.push(performance.now())
    }
  }

  #takeIdle(): boolean {
    const since = this.#idleSince.pop()
    if (since !== undefined && performance.now() - since < IDLE_MS) return true

    this.#idleSince.length = 0
    return false
  }

  #wait(): Promise<void> {
    if (!this.#isGrowing) void this.#grow()
    return new Promise((resolve) => this.#waiting.push(resolve))
  }

  /** Timers are late in a busy process, which has no CPU for handshakes. */
  async #grow(): Promise<void> {
    this.#isGrowing = true
    do {
      await new Promise((resolve) => setTimeout(resolve, GROWTH_MS))
      this.#admit()
    } while (this.#waiting.length > 0)
    this.#isGrowing = false
  }

  #admit(): void {
    const begin = this.#waiting.shift()
    if (!begin) return

    this.#inFlight += 1
    begin()
  }
}
