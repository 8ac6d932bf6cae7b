// Waiting and repeating, until a signal ends it.

/** For so long after a refresh is due, its last result counts as current. */
const OVERDUE_AFTER_MS = 5000

/**
 * Resolves after a time, and rejects when the signal is aborted.
 * @param {number} ms
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
export function sleep(ms, signal) {
  return until(signal, (done) => {
    const timer = setTimeout(done, ms)
    return () => clearTimeout(timer)
  })
}

/**
 * Resolves at the next event of a type.
 * @param {EventTarget} target
 * @param {string} type
 * @param {AbortSignal} signal
 */
export function nextEvent(target, type, signal) {
  return until(signal, (done) => {
    target.addEventListener(type, done)
    return () => target.removeEventListener(type, done)
  })
}

/**
 * @param {AbortSignal} signal
 * @param {(done: () => void) => () => void} start Returns its clean-up.
 * @returns {Promise<void>}
 */
function until(signal, start) {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted()
    const finish = () => {
      cleanUp()
      signal.removeEventListener("abort", finish)
      if (signal.aborted) reject(signal.reason)
      else resolve()
    }
    const cleanUp = start(finish)
    signal.addEventListener("abort", finish)
  })
}

/** Whether the tab is in the background. It then leaves the few connections of the browser to other tabs. */
export const isHidden = () => globalThis.document?.hidden === true

/** @param {AbortSignal} signal */
export async function whenVisible(signal) {
  while (isHidden()) await nextEvent(document, "visibilitychange", signal)
}

/** @param {unknown} error */
export const isAbort = (error) => error instanceof DOMException && error.name === "AbortError"

/**
 * Reports the failure of work that no caller awaits, unless it was cancelled.
 * @param {Promise<unknown>} work
 * @param {(error: unknown) => void} report
 */
export function detach(work, report) {
  work.catch((error) => isAbort(error) || report(error))
}

/**
 * Does some work now and after each pause, also after it has failed.
 * @param {number} pauseMs
 * @param {AbortSignal} signal
 * @param {() => Promise<void>} work
 * @param {(error: unknown) => void} report
 */
export function poll(pauseMs, signal, work, report) {
  const repeat = async () => {
    for (;;) {
      await work().catch((error) => isAbort(error) || report(error))
      await sleep(pauseMs, signal)
      await whenVisible(signal)
    }
  }
  detach(repeat(), report)
}

/** The figures on the screen whose next refresh is overdue. It emits `change`. */
export const overdue = Object.assign(new EventTarget(), { figures: new Set() })

/**
 * Polls for figures that must not outlive their time. They are `overdue` while the server is slow, or the tab is in the background.
 * @param {number} pauseMs
 * @param {AbortSignal} signal
 * @param {() => Promise<void>} work
 * @param {(error: unknown) => void} report
 */
export function pollFigures(pauseMs, signal, work, report) {
  const deadlines = new Latest(signal)

  /** @param {boolean} isOverdue */
  const mark = (isOverdue) => {
    if (overdue.figures.has(work) === isOverdue) return

    overdue.figures[isOverdue ? "add" : "delete"](work)
    overdue.dispatchEvent(new Event("change"))
  }

  const renew = () => {
    mark(false)
    const deadline = sleep(pauseMs + OVERDUE_AFTER_MS, deadlines.begin())
    detach(deadline.then(() => mark(true)), report)
  }

  signal.addEventListener("abort", () => mark(false))
  poll(pauseMs, signal, () => work().finally(renew), report)
}

/** Work of which only the latest counts: each beginning cancels the one before. */
export class Latest {
  #current = new AbortController()

  /** @param {AbortSignal} parent Cancels all of it. */
  constructor(parent) {
    this.parent = parent
    parent.addEventListener("abort", () => this.cancel(), { once: true })
  }

  get signal() {
    return this.#current.signal
  }

  begin() {
    this.cancel()
    if (!this.parent.aborted) this.#current = new AbortController()
    return this.signal
  }

  cancel() {
    this.#current.abort()
  }
}
