// Reports messages that are not stored, if no caller learns of them. Never changes how a process ends.

/** A promise that knows whether a caller has awaited it, or given it a handler. */
export class Watched<R> extends Promise<R> {
  isWatched = false

  static override get [Symbol.species](): PromiseConstructor {
    return Promise
  }

  override then<A = R, B = never>(
    onFulfilled?: ((result: R) => A | PromiseLike<A>) | null,
    onRejected?: ((reason: any) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.isWatched = true
    return super.then(onFulfilled, onRejected)
  }

  /** The same result for the library, which does not count as a caller. */
  unwatched(): Promise<R> {
    return super.then()
  }
}

/** Something that holds messages until they are stored. */
export interface Holder {
  readonly url: string
  /** How many of them no caller knows to be lost, and the failure, if there was one. */
  unreported(): { count: number; failure?: { error: unknown } | undefined }
}

/** Only holders that have messages now, so the set keeps nothing else alive. */
const holders = new Set<Holder>()
let isListening = false
const ENDED = "the program ended first; await `append` or `flush`"

/** Notes that a holder has messages, until `release`. */
export function hold(holder: Holder): void {
  holders.add(holder)
}

/** Makes Node report the holders when it ends, also by an uncaught exception. */
export function reportAtExit(): void {
  if (isListening) return
  isListening = true
  const { process } = globalThis as { process?: { on?(event: string, listener: () => void): void } }
  process?.on?.("exit", () => holders.forEach((holder) => report(holder, ENDED)))
}

export function release(holder: Holder): void {
  holders.delete(holder)
}

/** Warns of the messages that no caller knows to be lost, once. */
export function report(holder: Holder, otherwise?: string): void {
  if (!holders.delete(holder)) return
  const { count, failure } = holder.unreported()
  if (count === 0) return
  const why = failure ? String(failure.error) : otherwise
  console.warn(`ursula: not stored, or not confirmed: ${count} message${count === 1 ? "" : "s"} for ${holder.url}: ${why}`)
}
