// One attempt of a request: its time limits, and its end. Sends nothing, and decides no retry.

import { shared } from "./copies.js"
import { endAtWaking, sleepDetector } from "./waking.js"

/** A body that is silent for this time has lost its connection: event streams contain comments more often. */
export const SILENCE_MS = 45_000

/** The reason with which a live reader leaves a connection without heartbeats. It reconnects at once. */
export const SILENT = shared("silent", () => new Error("the heartbeats have stopped"))

/** One attempt, which ends with its caller, in time, or when `abort` is called. */
export class Connection {
  token: Promise<string | undefined> | undefined
  /** Whether the head of a read has timed out, in this attempt or in an earlier one of the same request. */
  isSlow = false
  readonly #caller: AbortSignal | undefined
  #controller = new AbortController()
  /** The calls of `during`. Each piece of a body has one, and a listener of the signal would cost more. */
  readonly #waiting = new Set<(reason: unknown) => void>()
  #unwatch: (() => void) | undefined

  constructor(caller?: AbortSignal) {
    this.#caller = caller
    caller?.throwIfAborted()
    caller?.addEventListener("abort", this)
  }

  get signal(): AbortSignal {
    return this.#controller.signal
  }

  /** The signal of the caller calls this. */
  handleEvent(): void {
    this.abort(this.#caller?.reason)
  }

  /** Ends the attempt when the process wakes. */
  endAtWaking(isRepeatable?: boolean): void {
    if (!this.signal.aborted) this.#unwatch = endAtWaking((reason) => this.abort(reason), isRepeatable)
  }

  abort(reason: unknown): void {
    this.#unwatch?.()
    this.#controller.abort(reason)
    for (const reject of this.#waiting) reject(this.signal.reason)
  }

  /** The result of `work`, unless the connection ends first. */
  during<R>(work: Promise<R>): Promise<R> {
    return new Promise((resolve, reject) => {
      if (this.signal.aborted) reject(this.signal.reason)
      this.#waiting.add(reject)
      void work.then(resolve, reject).then(() => this.#waiting.delete(reject))
    })
  }

  /** Ends the connection if `work` takes too long. After a sleep, the time begins anew. */
  async within<R>(ms: number, work: Promise<R>, onTimeout?: () => void): Promise<R> {
    const hasSlept = sleepDetector()
    const expire = () => {
      if (hasSlept()) {
        timer = setTimeout(expire, ms)
      } else {
        onTimeout?.()
        this.abort(new Error(`nothing within ${ms / 1000} s`))
      }
    }

    let timer = setTimeout(expire, ms)
    try {
      return await this.during(work)
    } finally {
      clearTimeout(timer)
    }
  }

  /** The body as it arrives, or at once if `fetch` has no stream for it. */
  async *body(response: Response): AsyncGenerator<Uint8Array, void> {
    const reader = response.body?.getReader?.()
    if (!reader) return yield new Uint8Array(await this.within(SILENCE_MS, response.arrayBuffer()))
    for (;;) {
      const { value, done } = await this.within(SILENCE_MS, reader.read())
      if (done) return
      yield value
    }
  }

  /** The whole body. Not a `Blob`, which a browser would pass to another process and back. */
  async bytes(response: Response): Promise<Uint8Array> {
    const parts: Uint8Array[] = []
    for await (const part of this.body(response)) parts.push(part)
    const whole = new Uint8Array(parts.reduce((length, part) => length + part.length, 0))
    let at = 0
    for (const part of parts) {
      whole.set(part, at)
      at += part.length
    }
    return whole
  }

  end(): void {
    this.#caller?.removeEventListener("abort", this)
    // Without a reason, each connection would create an exception with a stack.
    this.abort(null)
  }
}
