// Calls the handler for the messages of one lease, and notes in the lease what has become of them.

import { read } from "../read/reader.js"
import { Connection } from "../transport/connection.js"
import { Retry, UrsulaError, isOneOf } from "../transport/errors.js"
import { sourceOf } from "../transport/sources.js"
import { pause } from "../transport/waking.js"
import { Attempt, isCausedBy } from "./attempt.js"
import { CLAIM_POLL_MS } from "./endpoint.js"
import type { Endpoint, Link } from "./endpoint.js"
import type { Interrupts } from "./interrupts.js"
import type { Lease } from "./lease.js"
import { Outputs } from "./outputs.js"
import { reasonOf } from "./reasons.js"
import type { LeasedHandler, Predicate, Task } from "./task.js"

/** What the leases of a worker have in common. */
export interface Assignment<T> {
  endpoint: Endpoint
  handler: LeasedHandler<T>
  selects: Predicate<T>
  interrupts: Interrupts | undefined
  onInterrupt: LeasedHandler<T> | undefined
  retry: boolean
  /** The signal with which the program stops the worker. */
  signal: AbortSignal | undefined
  /** Ends the worker with an error. */
  fail(error: unknown): void
}

/** The messages were trimmed, or the stream was deleted. */
const GONE = ["offset_gone", "stream_not_found", "stream_gone"]

export class Runner<T> {
  readonly #stop = new AbortController()
  readonly #reads = new Set<Connection>()
  /** Whether the server must know the progress before the next handler begins. */
  #mustAcknowledge = false
  #acknowledged: Promise<void> | undefined
  /** Whether the server would hand out the same failing work again at once. */
  #needsBackoff = false

  constructor(
    private readonly assignment: Assignment<T>,
    private readonly lease: Lease,
  ) {}

  /** Handles so many streams at a time, and ends the lease. Resolves with whether there may be more to claim. */
  async run(slots: number): Promise<boolean> {
    const { signal } = this.#stop
    const links = this.lease.claim.streams.filter((link) => link.has_pending)
    const queue = links.values()
    const fillSlot = async () => {
      for (const link of queue) {
        if (!signal.aborted && !this.lease.lost(link.path).aborted) await this.#runStream(link)
      }
    }
    await Promise.all(links.slice(0, slots).map(fillSlot))
    if (this.#needsBackoff) await pause(CLAIM_POLL_MS, signal).catch(() => {})
    return this.lease.end()
  }

  /** Begins no further message. */
  stop(): void {
    this.#stop.abort()
    for (const reading of this.#reads) reading.end()
  }

  async #runStream(link: Link): Promise<void> {
    const { endpoint, retry, fail } = this.assignment
    const lost = this.lease.lost(link.path)
    const reading = new Connection(lost)
    const outputs = new Outputs(endpoint, this.lease, link)
    this.#reads.add(reading)
    try {
      await this.#handleAll(link, outputs, reading.signal)
    } catch (error) {
      if (reading.signal.aborted) return
      this.#needsBackoff = true
      if (retry) endpoint.warn(`${link.path} cannot be read, and comes again:`, error)
      else fail(error)
    } finally {
      if (isOneOf(lost.reason, ["producer_epoch_stale"])) this.#needsBackoff = true
      this.#reads.delete(reading)
      reading.end()
      outputs.close()
    }
  }

  /** Returns at the first message that fails. Throws if the stream cannot be read, or `signal` is aborted. */
  async #handleAll(link: Link, outputs: Outputs, signal: AbortSignal): Promise<void> {
    const { lease } = this
    const isRetried = link.attempt > 1
    let attempt = link.attempt
    let hasGap = false
    for await (const task of this.#pending(link, signal)) {
      signal.throwIfAborted()
      if (hasGap) task.afterTrim = true
      const { next } = task
      let isSelected: boolean
      try {
        isSelected = Boolean(await this.assignment.selects(task))
      } catch (error) {
        return this.#blame(link.path, attempt, error)
      }

      if (isSelected) {
        await this.#acknowledgeEarlier(isRetried)
        const isDone = await this.#handle(task, attempt, outputs, signal)
        if (!isDone) return
      }

      lease.advance(link.path, next)
      hasGap = !isSelected && task.afterTrim === true
      if (!isSelected) this.#mustAcknowledge = true
      attempt = 1
      // Handlers that never wait for I/O give the timer of the renewals no turn.
      const isRenewalDue = performance.now() >= lease.renewAt
      if (isRenewalDue || (isRetried && isSelected)) await lease.acknowledge()
    }
    lease.finish(link.path)
  }

  /** A crash is blamed on the message at the cursor, which must be the one that the handler has. */
  async #acknowledgeEarlier(isRetried: boolean): Promise<void> {
    if ((this.#mustAcknowledge || isRetried) && this.lease.hasProgress) this.#acknowledged = this.lease.acknowledge()
    this.#mustAcknowledge = false
    await this.#acknowledged
  }

  /** Resolves with whether the message is done. Throws if the stream cannot be read. */
  async #handle(task: Task<T>, number: number, outputs: Outputs, signal: AbortSignal): Promise<boolean> {
    const { endpoint, interrupts } = this.assignment
    const lost = this.lease.lost(task.stream)
    const watch = interrupts?.watch(task, lost)
    try {
      if (watch) await watch.scan(signal)
      if (lost.aborted || signal.aborted) return false
      return await this.#try(new Attempt(task, { endpoint, number, outputs, lost, watch }), task.stream, number)
    } finally {
      if (watch) interrupts?.unwatch(watch)
    }
  }

  async #try(attempt: Attempt<T>, stream: string, number: number): Promise<boolean> {
    try {
      await attempt.run(this.assignment.handler, this.assignment.onInterrupt)
    } catch (error) {
      this.#blame(stream, number, error)
      return false
    }

    // A stream remembers few keys of timers, so a crash must not repeat a long row of such messages.
    if (attempt.hasSteps) this.#mustAcknowledge = true
    return true
  }

  /** Counts an attempt, unless a stop or the loss of the lease has ended the handler. */
  #blame(stream: string, attempt: number, error: unknown): void {
    const { endpoint, retry, signal, fail } = this.assignment
    if (this.lease.lost(stream).aborted || isCausedBy(signal, error)) return
    if (error instanceof Retry) return this.lease.fail(stream, reasonOf(error), error.afterMs)

    this.lease.fail(stream, reasonOf(error))
    if (retry) endpoint.warn(`a message of ${stream} has failed in attempt ${attempt}:`, error)
    else fail(error)
  }

  /** The pending messages of a stream. When all are done, the stream is done up to the tail. */
  async *#pending(link: Link, signal: AbortSignal): AsyncGenerator<Task<T>, void> {
    const source = sourceOf(this.assignment.endpoint.http, link.path)
    let from = link.acked_offset
    const to = link.tail_offset
    let last: string | undefined
    let afterTrim = false
    while (from < to) {
      try {
        for await (const event of read<T, never>(source, { from, to, signal })) {
          if (afterTrim) event.afterTrim = true
          afterTrim = false
          last = event.next
          yield Object.assign(event, { stream: link.path })
        }
        break
      } catch (error) {
        const isLost = error instanceof UrsulaError && error.headers.has("stream-lost")
        if (isLost) this.assignment.endpoint.warn(`messages of ${link.path} are lost:`, error)
        else if (!isOneOf(error, GONE)) throw error

        const next = error.headers.get(isLost ? "stream-next-offset" : "stream-earliest-offset")
        if (!next || next <= from) return
        from = next
        afterTrim = true
      }
    }
    if (last !== to) this.lease.advance(link.path, to)
  }
}
