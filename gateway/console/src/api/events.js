// Parses the server-sent events of this server. An `EventSource` cannot send a token in a header, and hides statuses.

/** @typedef {{ type: string, data: string }} ServerEvent */

export class EventParser {
  /** The interval of heartbeats that the server has announced last. @type {number | undefined} */
  heartbeatMs
  #decoder = new TextDecoder()
  #line = ""
  #type = ""
  #data = ""

  /** The events that a chunk completes. @param {Uint8Array} chunk */
  push(chunk) {
    /** @type {ServerEvent[]} */
    const events = []
    const lines = this.#decoder.decode(chunk, { stream: true }).split("\n")
    lines[0] = this.#line + lines[0]
    this.#line = lines.pop() ?? ""
    for (const line of lines) {
      if (line.startsWith("event:")) this.#type = line.slice(6).trim()
      // The data is always JSON. The server divides long lines, and a line feed there is not part of what is stored.
      else if (line.startsWith("data:")) this.#data += line.slice(5)
      else if (/^:heartbeat=[1-9]\d{0,8}$/.test(line)) this.heartbeatMs = Number(line.slice(11))
      else if (line === "") {
        if (this.#data) events.push({ type: this.#type, data: this.#data })
        this.#type = this.#data = ""
      }
    }
    return events
  }
}
