// Text that arrives in pieces: lines, and server-sent events.

import { malformed } from "../transport/errors.js"

/** The longest line or event, in characters. One message has at most 16 MiB. */
const LENGTH_MAX = 128 << 20

/** Splits a body into lines. Each of LF, CRLF and CR ends a line. */
export class Lines {
  #decoder = new TextDecoder()
  #rest = ""
  #endedInCr = false

  /** The lines that end in this piece. */
  push(bytes: Uint8Array): string[] {
    let text = this.#decoder.decode(bytes, { stream: true })
    if (!text) return []
    if (this.#endedInCr && text.startsWith("\n")) text = text.slice(1)
    this.#endedInCr = text.endsWith("\r")

    // Long lines arrive in many pieces, which are searched only once. A pattern is ten times slower than a character.
    const lines = text.split(text.includes("\r") ? /\r\n?|\n/ : "\n")
    lines[0] = this.#rest + lines[0]
    this.#rest = lines.pop()!
    if (this.#rest.length > LENGTH_MAX) throw malformed("a line that is too long")
    return lines
  }
}

/** An event of an event stream, as the HTML standard defines it. */
export interface ServerEvent {
  /** The type. */
  event: string
  data: string
  /** The last id, also if an earlier event had it. */
  id: string
}

/** Parses server-sent events. */
export class EventParser {
  /** How long to wait before the next connection, if the server said so. */
  retryMs: number | undefined
  /** The interval of heartbeats that the server has announced last. */
  heartbeatMs: number | undefined
  #lines = new Lines()
  #type = ""
  #data: string | undefined
  #id = ""

  /** The events that end in this piece. */
  push(bytes: Uint8Array): ServerEvent[] {
    const events: ServerEvent[] = []
    for (const line of this.#lines.push(bytes)) {
      if (line) {
        this.#field(line)
        continue
      }
      if (this.#data !== undefined) events.push({ event: this.#type || "message", data: this.#data, id: this.#id })
      this.#type = ""
      this.#data = undefined
    }
    return events
  }

  #field(line: string): void {
    const colon = line.indexOf(":")
    const name = colon < 0 ? line : line.slice(0, colon)
    const rest = line.slice(name.length + 1)
    const value = rest.startsWith(" ") ? rest.slice(1) : rest
    if (name === "data") {
      this.#data = this.#data === undefined ? value : `${this.#data}\n${value}`
      if (this.#data.length > LENGTH_MAX) throw malformed("an event that is too long")
    } else if (name === "event") {
      this.#type = value
    } else if (name === "id" && !value.includes("\0")) {
      this.#id = value
    } else if (name === "retry" && /^\d+$/.test(value)) {
      this.retryMs = Number(value)
    } else if (name === "" && /^heartbeat=[1-9]\d{0,8}$/.test(value)) {
      this.heartbeatMs = Number(value.slice("heartbeat=".length))
    }
  }
}
