// Tells a page whether its reader reaches the server. It watches the retries of a client, and sends nothing.

import { UrsulaError, isOneOf } from "../transport/errors.js"
import type { Http } from "../transport/http.js"
import type { Retries } from "../transport/retries.js"
import { PREEMPTED } from "../transport/sharing.js"

/** `offline` lasts until the server is reached again. `closed` means that the stream has ended. */
export type ConnectionState = "connecting" | "live" | "offline" | "closed"

/** A reader that finds another gateway within this time was never offline. */
const GRACE_MS = 1000

export class ConnectionWatch {
  state: ConnectionState = "connecting"
  /** Set while the reader has no access token. Unlike an outage, that may need the user. */
  error: UrsulaError | undefined
  #timer: ReturnType<typeof setTimeout> | undefined

  constructor(private readonly onChange: () => void) {}

  set(state: ConnectionState, error?: UrsulaError): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
    if (state === this.state && error?.code === this.error?.code) return

    this.state = state
    this.error = error
    this.onChange()
  }

  /** The same client, for the requests of one reader. */
  observe(http: Http): Http {
    const retries: Http["retries"] = (...options) => this.#observed(http.retries(...options))

    const observed: Http = new Proxy(http, {
      get(_, name: keyof Http) {
        const member = name === "retries" ? retries : http[name]
        // All other methods use private fields, which a proxy lacks.
        return typeof member === "function" ? member.bind(name === "send" ? observed : http) : member
      },
    })
    return observed
  }

  #observed(retries: Retries): Retries {
    const [after, persist] = [retries.after.bind(retries), retries.persist.bind(retries)]

    retries.persist = () => {
      persist()
      this.set("live")
    }

    retries.after = (thrown, request) => {
      const isOutage = thrown !== PREEMPTED && !retries.signal?.aborted && !(thrown instanceof UrsulaError && thrown.retry === "no")
      // Only the live reader would end the state again, so other requests count only before it has begun.
      if (isOutage && (retries.isLive || this.state === "connecting")) {
        const error = isOneOf(thrown, ["token_unavailable"]) ? thrown : undefined
        this.#timer ??= setTimeout(() => this.set("offline", error), GRACE_MS)
      }

      return after(thrown, request)
    }
    return retries
  }
}
