// What the tests of timers share: a client whose requests a test sees and cuts, and a server that refuses them.
import { ursula } from "ursula-client"
import type { Ursula } from "ursula-client"

import { Proxy } from "./processes.js"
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

/** The server behind a proxy that refuses all requests for timers. */
export async function serverThatRefusesTimers(owner: Owner, { url }: { url: string }): Promise<Proxy> {
  const body = { error: { code: "forbidden", message: "the token does not permit this", retry: "no" } }

  const proxy = await Proxy.start(owner, url)
  await proxy.fail({ fault: "status", path: "/__ds/timers/", status: 403, body, times: Number.MAX_SAFE_INTEGER })
  return proxy
}
