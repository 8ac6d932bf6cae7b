// Learns whether the `fetch` of a client passes a body on as it arrives. That of React Native does not.

import type { Connection } from "./connection.js"

/** An event stream without a response after this time may be held back by `fetch`. */
const SUSPICIOUS_MS = 1000

/** The reason with which a live reader leaves an event stream that it would get only at its end. It polls instead. */
export const BUFFERED = new Error("the responses of `fetch` have no `body`")

export class Streaming {
  /** Unknown before the first response. */
  isBuffered: boolean | undefined
  #probing: Promise<unknown> | undefined

  /** @param probe sends a request whose response is short */
  constructor(private readonly probe: (signal: AbortSignal) => Promise<unknown>) {}

  note({ status, body }: Response, method: string): void {
    if (body?.getReader) this.isBuffered = false
    else if (body !== null || (method === "GET" && ![204, 205, 304].includes(status))) this.isBuffered = true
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
