// The event streams of one live reader: opens them, parses them, and ends one whose heartbeats stop. Knows no position.

import { Alarm } from "../transport/alarm.js"
import { SILENCE_MS, SILENT } from "../transport/connection.js"
import type { Connection } from "../transport/connection.js"
import { foreign, refusal } from "../transport/errors.js"
import type { UrsulaError } from "../transport/errors.js"
import type { Request, Requests } from "../transport/http.js"
import type { Retries } from "../transport/retries.js"
import { pause } from "../transport/waking.js"
import { EventParser } from "./sse.js"
import type { ServerEvent } from "./sse.js"

const ACTIVE_INTERVAL_MAX_MS = 1000
const MISSED_MAX = 3
const MARGIN_MAX_MS = 5000
/** Each alarm doubles the limit for this time. */
const ALARM_MEMORY_MS = 60_000
/** The longest pause after a planned end, unless the server names another. */
const RECONNECT_MS = 150
const RECONNECT_MAX_MS = 30_000

/** The retries of a live reader, which also waits for a server that has never responded. */
export function liveRetries(http: Requests, signal: AbortSignal | undefined): Retries {
  const retries = http.retries(signal)
  retries.isLive = true
  return retries
}

export class Live {
  readonly retries: Retries
  /** The last announced interval, on any connection. */
  #intervalMs = 0
  #alarms: number[] = []
  /** Set from an alarm until the next response. */
  #silentSince: number | undefined
  #hasHinted = false

  constructor(
    private readonly http: Requests,
    signal: AbortSignal | undefined,
  ) {
    this.retries = liveRetries(http, signal)
  }

  /** Opens an event stream. `target` has a query. @throws BUFFERED */
  async open(target: string, connection: Connection, request?: Request): Promise<Response> {
    const wanted = this.#intervalMs <= ACTIVE_INTERVAL_MAX_MS ? "active" : "idle"
    const live = { ...request, isLive: true, silentSince: this.#silentSince }
    const send = () => this.http.open(`${target}&heartbeat=${wanted}`, live, connection)

    const response = await this.retries.warnDuring(this.http.streaming.open(send, connection))
    this.#silentSince = undefined
    return response
  }

  /** The events of each piece of a response. Ends when it is time for the next request. The time of the caller is no silence. */
  async *events(response: Response, connection: Connection): AsyncGenerator<ServerEvent[], void> {
    const { status, headers, body } = response
    if (!headers.get("content-type")?.startsWith("text/event-stream")) throw foreign(status, headers)
    this.retries.persist()

    const reader = body?.getReader()
    const parser = new EventParser((hint) => this.#hint(hint))
    let piece = reader && (await this.#read(reader, connection, undefined))
    if (!reader || !piece) throw new Error("the event stream was empty")

    while (piece) {
      const events = parser.push(piece)
      if (events.length > 0) this.retries.reset()
      yield events
      piece = await this.#read(reader, connection, parser.heartbeatMs)
    }

    // Other readers come back at the same time.
    await pause(Math.random() * Math.min(parser.retryMs ?? RECONNECT_MS, RECONNECT_MAX_MS), this.retries.signal)
  }

  /** The error in the last event of a response. */
  errorOf(data: string, connection: Connection): UrsulaError {
    const error = refusal(0, new Headers(), data)
    if (error.code.startsWith("token_")) this.http.forget(connection)
    return error
  }

  #hint(sentence: string): void {
    if (!this.#hasHinted) console.warn(`ursula: ${sentence}`)
    this.#hasHinted = true
  }

  async #read(reader: ReadableStreamDefaultReader<Uint8Array>, connection: Connection, intervalMs: number | undefined) {
    this.#intervalMs = intervalMs ?? this.#intervalMs
    const alarm = this.#watch(connection, intervalMs)
    try {
      return (await connection.during(reader.read())).value
    } finally {
      alarm.cancel()
    }
  }

  #watch(connection: Connection, intervalMs: number | undefined): Alarm {
    const since = performance.now()
    return new Alarm(this.#limitMs(intervalMs, since), () => {
      const now = performance.now()
      if (now - since < SILENCE_MS && !this.http.policy.trySpend(since, now)) return false
      this.#alarms.push(now)
      this.#silentSince = since
      connection.abort(SILENT)
      return true
    })
  }

  #limitMs(intervalMs: number | undefined, now: number): number {
    if (intervalMs === undefined) return SILENCE_MS
    while (this.#alarms.length > 0 && now - this.#alarms[0]! > ALARM_MEMORY_MS) this.#alarms.shift()
    const announcedMs = Math.min(MISSED_MAX * intervalMs, intervalMs + MARGIN_MAX_MS)
    const raisedMs = Math.max(announcedMs * 2 ** this.#alarms.length, this.http.policy.delayMs(now))
    return Math.max(announcedMs, Math.min(raisedMs, SILENCE_MS))
  }
}
