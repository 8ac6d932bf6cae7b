// Notices connections that have gone silent, as when the machine of a gateway dies.

/** The limit while the server has announced no heartbeats. */
export const SILENCE_MAX_MS = 45_000
/** A read of old history can be slow. This is its limit after shorter attempts have had no response. */
export const SLOW_READ_MS = 180_000
const ACTIVE_INTERVAL_MAX_MS = 1000
const MARGIN_MAX_MS = 5000
const ALARM_MEMORY_MS = 60_000
/** The time until the head of a response. */
const HEAD_MS = { min: 1000, first: 2000 }
const LATE_MS = 100
/** A page reads seldom, so it can afford to try each of the six connections of its browser soon. */
const HEAD_GROWTH = 1.5
const BROWSER_CONNECTIONS = 6

/**
 * Calls back after a time. A timer that fires late proves nothing, because bytes may wait for the busy page.
 * @param {number} ms
 * @param {() => void} onAlarm
 * @returns {() => void} Cancels it.
 */
export function setAlarm(ms, onAlarm) {
  const dueAt = performance.now() + ms
  let timer = setTimeout(() => {
    const isLate = performance.now() - dueAt > LATE_MS
    timer = setTimeout(onAlarm, isLate ? ms : 0)
  }, ms)
  return () => clearTimeout(timer)
}

/** How long the responses of one server may be silent. */
export class Silence {
  /** The recent time until the head of a response. @type {number | undefined} */
  #latencyMs
  /** @type {number[]} */
  #alarms = []
  /** The last announced interval of heartbeats. */
  intervalMs = 0

  get #headMs() {
    return this.#latencyMs === undefined ? HEAD_MS.first : Math.max(HEAD_MS.min, 4 * this.#latencyMs)
  }

  /** What the next event stream asks for. */
  get heartbeat() {
    return this.intervalMs <= ACTIVE_INTERVAL_MAX_MS ? "active" : "idle"
  }

  /** @param {number | undefined} intervalMs What this response has announced. */
  limitMs(intervalMs) {
    if (intervalMs === undefined) return SILENCE_MAX_MS
    const announcedMs = Math.min(3 * intervalMs, intervalMs + MARGIN_MAX_MS)
    const raisedMs = Math.max(announcedMs * 2 ** this.#recentAlarms(), this.#headMs)
    return Math.max(announcedMs, Math.min(raisedMs, SILENCE_MAX_MS))
  }

  onAlarm() {
    this.#alarms.push(performance.now())
  }

  /**
   * Sends a read again while it has no response. A tab has no connection to spare for a hedged request.
   * @param {(signal: AbortSignal) => Promise<Response>} send
   * @param {AbortSignal} signal Also ends the body of the response.
   * @param {(unanswered: number) => void} onRepeat
   */
  async open(send, signal, onRepeat) {
    // After an alarm, the idle connections of the browser are more likely silent than the server slow.
    const growth = this.#recentAlarms() > 0 ? 1 : HEAD_GROWTH
    for (let count = 0; ; count++) {
      const attempt = new AbortController()
      const sentAt = performance.now()
      const isSlow = count >= BROWSER_CONNECTIONS
      const limitMs = isSlow ? SLOW_READ_MS : this.#headMs * growth ** count
      const cancelAlarm = setAlarm(limitMs, () => attempt.abort())
      try {
        const response = await send(AbortSignal.any([signal, attempt.signal]))
        if (!isSlow) this.#sample(performance.now() - sentAt)
        return response
      } catch (error) {
        if (!attempt.signal.aborted) throw error
        onRepeat(count + 1)
      } finally {
        cancelAlarm()
      }
    }
  }

  #recentAlarms() {
    this.#alarms = this.#alarms.filter((at) => performance.now() - at < ALARM_MEMORY_MS)
    return this.#alarms.length
  }

  /** The latency rises at once, and falls slowly. @param {number} ms */
  #sample(ms) {
    this.#latencyMs = Math.max(ms, 0.8 * (this.#latencyMs ?? 0))
  }
}
