// The messages of one append of a writer, and the promise of their callers. Sends nothing.

import { Watched } from "./unstored.js"

/** A promise that is settled from outside. It is never an unhandled rejection. */
export class Deferred<R> {
  resolve!: (result: R) => void
  #reject!: (reason: unknown) => void
  readonly promise = new Watched<R>((resolve, reject) => {
    this.resolve = resolve
    this.#reject = reject
  })

  reject(reason: unknown): void {
    this.promise.unwatched().catch(() => {})
    this.#reject(reason)
  }
}

/** What one append contains. */
export class Batch extends Deferred<string> {
  readonly parts: (string | Uint8Array)[] = []
  length = 0
  /** The size of the body as JSON: a bracket, and each part with the comma or bracket after it. */
  bytes = 1
  /** The number of messages. */
  count = 0
  closes = false
  /** Whether it is sent without waiting for more. */
  isDue = false
  isSent = false
  failures = 0
  /** Whether a failed attempt may have been applied. */
  isUncertain = false
  timer: unknown
  next: Batch | undefined
  /** The following batches that are sent in the same request. */
  riders: Batch[] | undefined

  constructor(
    /** Counts all batches of the writer. */
    readonly index: number,
    readonly previous: Watched<string> | undefined,
  ) {
    super()
  }
}
