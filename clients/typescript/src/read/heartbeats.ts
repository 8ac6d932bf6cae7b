// Asks for the heartbeats of one live reader, and ends its connection when they stop. Knows no position.

import { Alarm } from "../transport/alarm.js"
import { SILENCE_MS, SILENT } from "../transport/connection.js"
import type { Connection } from "../transport/connection.js"
import type { Requests } from "../transport/http.js"
import type { EventParser } from "./sse.js"

const ACTIVE_INTERVAL_MAX_MS = 1000
const MISSED_MAX = 3
const MARGIN_MAX_MS = 5000
/** Each alarm doubles the limit for this time. */
const ALARM_MEMORY_MS = 60_000

export class Heartbeats {
  /** The last announced interval, on any connection. */
  #intervalMs = 0
  #alarms: number[] = []
  /** Set from an alarm until the next response. */
  #silentSince: number | undefined

  constructor(private readonly http: Requests) {}

  /** Opens an event stream. `target` has a query. @throws BUFFERED */
  async open(target: string, connection: Connection): Promise<Response> {
    const wanted = this.#intervalMs <= ACTIVE_INTERVAL_MAX_MS ? "active" : "idle"
    const request = { isLive: true, silentSince: this.#silentSince }
    const send = () => this.http.open(`${target}&heartbeat=${wanted}`, request, connection)
    const response = await this.http.streaming.open(send, connection)
    this.#silentSince = undefined
    return response
  }

  /** The body as it arrives. The caller passes each piece to `parser`; the time that it takes is no silence. */
  async *body(response: Response, connection: Connection, parser: EventParser): AsyncGenerator<Uint8Array, void> {
    const reader = response.body?.getReader()
    if (!reader) return
    for (;;) {
      this.#intervalMs = parser.heartbeatMs ?? this.#intervalMs
      const alarm = this.#watch(connection, parser.heartbeatMs)
      let piece: Uint8Array | undefined
      try {
        piece = (await connection.during(reader.read())).value
      } finally {
        alarm.cancel()
      }
      if (!piece) return
      yield piece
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
