// Reports messages that are not stored, if no caller learns of them: with a warning, and with the exit code.

import { shared } from "../transport/copies.js"

/** A promise that knows whether a caller has awaited it, or given it a handler. */
export class Watched<R> extends Promise<R> {
  isWatched = false
  onWatched: (() => void) | undefined

  static override get [Symbol.species](): PromiseConstructor {
    return Promise
  }

  override then<A = R, B = never>(
    onFulfilled?: ((result: R) => A | PromiseLike<A>) | null,
    onRejected?: ((reason: any) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.isWatched = true
    this.onWatched?.()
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
  /** Of a sender of appends: its stream, and the end of those that it has now. */
  readonly target?: { http: object; name: string }
  drained?(): Promise<void>
}

interface Process {
  exitCode?: number
  on?(event: string, listener: (code: number) => void): void
}

const ledger = shared("unstored", () => ({
  /** Only holders that have messages now, so the set keeps nothing else alive. */
  holders: new Set<Holder>(),
  /** Holders whose loss only a warning has reported. They are counted apart, so that they can be garbage collected. */
  warned: new WeakSet<Holder>(),
  warnedCount: 0,
  isListening: false,
}))
const { holders, warned } = ledger

const ENDED = "the program ended first; await `flush`, or each `append`"

/** Notes that a holder has messages, until `release`. */
export function hold(holder: Holder): void {
  holders.add(holder)
}

/** Makes Node report the holders when it ends, also by an uncaught exception. */
export function reportAtExit(): void {
  if (ledger.isListening) return
  ledger.isListening = true
  const { process } = globalThis as { process?: Process }
  process?.on?.("exit", (code) => {
    for (const holder of holders) report(holder, ENDED)
    if (ledger.warnedCount > 0 && !code && !process.exitCode) process.exitCode = 1
  })
}

export function release(holder: Holder): void {
  holders.delete(holder)
}

/** Waits for the appends that a client has now for some streams. After a removal, they would create the streams again. */
export async function earlierAppends(http: object, selects: (name: string) => boolean): Promise<void> {
  const selected = [...holders].filter(({ target }) => target?.http === http && selects(target.name))
  await Promise.all(selected.map((holder) => holder.drained?.()))
}

/** Notes that a caller has got the failure, also after the warning. */
export function acknowledge(holder: Holder): void {
  if (warned.delete(holder)) ledger.warnedCount -= 1
}

/** Warns of the messages that no caller knows to be lost, once. */
export function report(holder: Holder, otherwise?: string): void {
  if (!holders.delete(holder)) return
  const { count, failure } = holder.unreported()
  if (count === 0) return

  if (!warned.has(holder)) ledger.warnedCount += 1
  warned.add(holder)

  const why = failure ? String(failure.error) : otherwise
  console.warn(`ursula: not stored, or not confirmed: ${count} message${count === 1 ? "" : "s"} for ${holder.url}: ${why}`)
}
