// Two faults of the process itself: a second copy of the package, and ten minutes of sleep.
import { cpSync, mkdtempSync, rmSync } from "node:fs"
import { join } from "node:path"
import type { TestContext } from "node:test"

import type { ursula } from "ursula-client"

import { Relay, target } from "./harness.js"

const SLEEP_MS = 600_000

const copy = mkdtempSync(join(target, "copy-"))
process.once("exit", () => rmSync(copy, { recursive: true }))
cpSync(join(target, "../node_modules/ursula-client"), copy, { recursive: true })

/** Makes a client with another copy of the package than the integrations have, as in Next.js. */
export const otherUrsula: typeof ursula = (await import(join(copy, "dist/index.js"))).ursula
const { waking } = await import(join(copy, "dist/transport/waking.js"))

/** A way to a server, whose connections die silently when the process sleeps. */
export class Sleeper {
  url = ""
  isDown = false
  /** The process falls asleep after so many more requests. The last one loses its response. */
  sleepsAfter = 0
  #relay!: Relay
  #aheadMs = 0

  static async start(t: TestContext, url: string): Promise<Sleeper> {
    const sleeper = new Sleeper()
    const now = Date.now
    t.mock.method(Date, "now", () => now() + sleeper.#aheadMs)

    const refuses = () => {
      sleeper.sleepsAfter -= 1
      if (sleeper.sleepsAfter === 0) sleeper.sleep()
      return sleeper.isDown
    }
    sleeper.#relay = await Relay.start(t, { url, isReady: true }, { refuses })
    sleeper.url = sleeper.#relay.url
    return sleeper
  }

  sleep(): void {
    // The clock of the server does not jump, so several sleeps must not add up.
    this.#aheadMs = 0
    waking.look()

    this.#aheadMs = SLEEP_MS
    this.#relay.silence()
  }
}
