// Spreads out the beginnings of runs that cannot share a request: first timers, and streams that are not JSON. A thousand of
// them would otherwise open a thousand connections, whose TLS handshakes share the CPU and all exceed their time limit.

import { isolatesRequests } from "./runtime.js"

const LANES = 32
/** After this time a request no longer holds up the next, so a group without a leader does not stop the others. */
const HOLD_MS = 500

export class Pacer {
  /** For each lane: when its last request lets the next one begin. */
  readonly #lanes: Promise<void>[] = []
  #count = 0

  async run<T>(request: () => Promise<T>): Promise<T> {
    if (isolatesRequests()) return request()
    const lane = this.#count++ % LANES
    const previous = this.#lanes[lane]
    let release!: () => void
    this.#lanes[lane] = new Promise((resolve) => (release = resolve))
    await previous
    const timer = setTimeout(release, HOLD_MS)
    try {
      return await request()
    } finally {
      clearTimeout(timer)
      release()
    }
  }
}
