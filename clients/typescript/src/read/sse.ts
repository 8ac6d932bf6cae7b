// Server-sent events, and what Ursula says in the comments between them. See `sse.json` of the shared vectors.

import { createParser } from "eventsource-parser"

import { malformed } from "../transport/errors.js"

/** The longest event, in characters. One message has at most 16 MiB. */
const LENGTH_MAX = 128 << 20
const HEARTBEAT = /^heartbeat=([1-9]\d{0,8})$/
const HINT = "hint="

export interface ServerEvent {
  /** The type. */
  event: string
  data: string
  /** The last id, also if an earlier event had it. */
  id: string
}

export class EventParser {
  /** How long to wait before the next connection, if the server said so. */
  retryMs: number | undefined
  /** The interval of heartbeats that the server has announced last. */
  heartbeatMs: number | undefined
  #id = ""
  readonly #events: ServerEvent[] = []
  readonly #decoder = new TextDecoder()
  readonly #parser = createParser({
    maxBufferSize: LENGTH_MAX,
    onId: (id) => (this.#id = id),
    onEvent: ({ event = "message", data }) => this.#events.push({ event, data, id: this.#id }),
    onRetry: (ms) => (this.retryMs = ms),
    onComment: (text) => this.#onComment(text),
    onError: ({ type }) => {
      if (type === "max-buffer-size-exceeded") throw malformed("an event that is too long")
    },
  })

  constructor(private readonly onHint?: (sentence: string) => void) {}

  /** The events that end in this piece. */
  push(bytes: Uint8Array): ServerEvent[] {
    this.#parser.feed(this.#decoder.decode(bytes, { stream: true }))
    return this.#events.splice(0)
  }

  #onComment(text: string): void {
    const [, ms] = HEARTBEAT.exec(text) ?? []
    if (ms) this.heartbeatMs = Number(ms)
    else if (text.startsWith(HINT)) this.onHint?.(text.slice(HINT.length))
  }
}
