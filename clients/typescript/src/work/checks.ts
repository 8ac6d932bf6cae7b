// When a busy worker checks its connection: it ends a silent wait early, and claims. Has no clock and no I/O.

/** A worker is busy for this time after a job has begun or ended. */
const BUSY_MS = 3000
export const BUSY_WAIT_MS = 1500
/** A claim with work leads to at least three requests, and a check adds two. So this adds less than 10 %. */
const CLAIMS_PER_CHECK = 7
const CREDIT_MAX = 4 * CLAIMS_PER_CHECK

export class Checks {
  #credit = CLAIMS_PER_CHECK
  #jobAt = -Infinity

  onJob(now: number): void {
    this.#jobAt = now
  }

  /** Counts a claim with work. */
  earn(): void {
    this.#credit = Math.min(CREDIT_MAX, this.#credit + 1)
  }

  spend(): void {
    this.#credit -= CLAIMS_PER_CHECK
  }

  shortensWait(now: number): boolean {
    return now - this.#jobAt < BUSY_MS && this.#credit >= CLAIMS_PER_CHECK
  }
}
