// What the tests of timers share: a client whose requests a test sees and cuts, and a server without timers.
import { ursula } from "ursula-client"
import type { Ursula } from "ursula-client"

import { DEV, program, start } from "../../../testing/node/kit.mts"
import type { Owner } from "./processes.js"

export class Wire {
  readonly client: Ursula
  /** Their methods, without hedged copies. */
  readonly timerRequests: string[] = []
  retries = 0
  isDown = false

  constructor({ url }: { url: string }) {
    const send: typeof fetch = async (input, init) => {
      const isCopy = init?.cache === "no-store"
      if (String(input).includes("/__ds/timers/") && !isCopy) this.timerRequests.push(init?.method ?? "GET")
      if (this.isDown) throw new TypeError("the server is down")
      return fetch(input, init)
    }
    this.client = ursula(url, { fetch: send, onRetry: () => (this.retries += 1) })
  }
}

/** A server at feature level 2. */
export function serverWithoutTimers(owner: Owner): Promise<{ url: string }> {
  return start(owner, program(), [...DEV, "--listen", "127.0.0.1:0"], { URSULA_DEV_NODE: "{feature_level_max=2}" })
}
