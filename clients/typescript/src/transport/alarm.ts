// A timer for silence. One that fires late proves nothing: the answer may have waited for a blocked event loop.

/** The least time that I/O gets between the timer and the alarm. */
const SETTLE_MS = 25
const LATE_MS = 100
/** In a background tab every timer is late, so the checks must end. */
const CHECKS_MAX = 3
const AGAIN_MS = 200

export class Alarm {
  #timer: ReturnType<typeof setTimeout> | undefined
  #checks = 0

  /** @param act returns false if the budget does not allow it to act yet. Then it is called again. */
  constructor(
    private readonly ms: number,
    private readonly act: () => boolean,
  ) {
    this.#wait(ms)
  }

  cancel(): void {
    clearTimeout(this.#timer)
  }

  #wait(ms: number): void {
    const dueAt = performance.now() + ms
    this.#timer = setTimeout(() => this.#check(performance.now() - dueAt), Math.ceil(ms))
  }

  #check(lateMs: number): void {
    this.#checks += 1
    const isDoubtful = this.#checks === 1 || (lateMs > LATE_MS && this.#checks <= CHECKS_MAX)
    if (isDoubtful) this.#wait(Math.max(SETTLE_MS, Math.min(lateMs, this.ms)))
    else if (!this.act()) this.#wait(AGAIN_MS)
  }
}
