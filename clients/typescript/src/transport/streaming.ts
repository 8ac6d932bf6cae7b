// Learns whether the `fetch` of a client passes a body on as it arrives. That of React Native does not.

import type { Connection } from "./connection.js"
import { shared } from "./copies.js"

/** An event stream without a response after this time may be held back by `fetch`. */
const SUSPICIOUS_MS = 1000
const NEVER_EMPTY = /^(application\/json|text\/event-stream)/

/** The reason with which a live reader leaves an event stream that it would get only at its end. It polls instead. */
export const BUFFERED = shared("buffered", () => new Error("the responses of `fetch` have no `body`"))

export class Streaming {
  /** Unknown before the first response. */
  isBuffered: boolean | undefined
  #probing: Promise<unknown> | undefined

  /** @param probe sends a request whose response is short */
  constructor(private readonly probe: (signal: AbortSignal) => Promise<unknown>) {}

  note(response: Response, isRead: boolean): void {
    if (this.isBuffered !== undefined) return

    // The standard has `null` for a response without content.
    const hasContent = isRead && NEVER_EMPTY.test(response.headers.get("content-type") ?? "")
    if (response.body !== null || hasContent) this.isBuffered = !response.body?.getReader
  }

  /** Opens an event stream with `request`. @throws BUFFERED */
  async open(request: () => Promise<Response>, connection: Connection): Promise<Response> {
    if (this.isBuffered) throw BUFFERED
    if (this.isBuffered === false) return request()

    const timer = setInterval(() => this.#check(connection), SUSPICIOUS_MS)
    const response = await request().finally(() => clearInterval(timer))
    if (this.isBuffered) throw BUFFERED
    return response
  }

  /** All waiting readers share one probe. Its refusal tells as much as a success, and after a failure it is repeated. */
  async #check(connection: Connection): Promise<void> {
    if (this.isBuffered === undefined) {
      this.#probing ??= this.probe(connection.signal).catch(() => {})
      await this.#probing
      this.#probing = undefined
    }
    if (this.isBuffered) connection.abort(BUFFERED)
  }
}
