// When a client may act on silence: the hedge delay, and the budget of copies and reconnects. Has no clock and no I/O.

const DELAY_MIN_MS = 750
const FIRST_DELAY_MS = 2000
const LATENCY_FACTOR = 4
/** The weight of a sample above the usual latency, and of one below it. */
const RISE = 0.25
const FALL = 0.05
/** Live readers send few requests, so a slow start must also fade without samples. */
const HALF_LIFE_MS = 10_000

const TOKENS_PER_REQUEST = 0.05
export const BURST = 4
/** A client whose requests all hang earns no tokens. It may send one probe after this time, which then doubles. */
const PROBE_GAP_MS = 1000

export class HedgePolicy {
  /** Each is called once, at the next evidence. */
  readonly listeners: Set<() => void> = new Set()
  #latencyMs: number | undefined
  #sampledAt = 0
  #tokens = BURST
  #spentAt = 0
  #probeGapMs = PROBE_GAP_MS
  #evidenceAt = -Infinity

  delayMs(now: number): number {
    if (this.#latencyMs === undefined) return FIRST_DELAY_MS
    return Math.max(DELAY_MIN_MS, LATENCY_FACTOR * this.#faded(this.#latencyMs, now))
  }

  hasRecentAnswer(now: number): boolean {
    return this.#latencyMs !== undefined && now - this.#sampledAt < DELAY_MIN_MS
  }

  onRequest(): void {
    this.#earn(TOKENS_PER_REQUEST)
  }

  onAnswer(latencyMs: number, now: number): void {
    const usualMs = this.#latencyMs === undefined ? latencyMs : this.#faded(this.#latencyMs, now - latencyMs)
    const weight = latencyMs > usualMs ? RISE : FALL
    this.#latencyMs = usualMs + weight * (latencyMs - usualMs)
    this.#sampledAt = now
  }

  /** A new connection was answered promptly while an older one stayed silent, so the server is not overloaded. */
  onEvidence(now: number): void {
    this.#evidenceAt = now
    this.#probeGapMs = PROBE_GAP_MS
    this.#earn(1)
    for (const listener of this.listeners) listener()
    this.listeners.clear()
  }

  /** Pays for a copy or a reconnect, if the budget allows one. It is free if evidence came during the silence. */
  trySpend(silentSince: number, now: number): boolean {
    if (silentSince < this.#evidenceAt) return true
    if (this.#tokens >= 1) this.#tokens -= 1
    else if (now - this.#spentAt >= this.#probeGapMs) this.#probeGapMs *= 2
    else return false
    this.#spentAt = now
    return true
  }

  #earn(tokens: number): void {
    this.#tokens = Math.min(BURST, this.#tokens + tokens)
    if (this.#tokens === BURST) this.#probeGapMs = PROBE_GAP_MS
  }

  #faded(latencyMs: number, now: number): number {
    return latencyMs / 2 ** (Math.max(0, now - this.#sampledAt) / HALF_LIFE_MS)
  }
}
