// The conditional log: a copy of a stream that several processes change. A subclass says what the records add up to.
//
// Each append has the condition that the stream ends where the copy does. So a process decides on the whole history, or else
// meets a conflict, catches up, and decides again. A change that exceeds an append is stored in parts.

import type { Event } from "../read/events.js"
import type { Stream } from "../stream.js"
import { UrsulaError, isOneOf } from "../transport/errors.js"
import { toJson } from "../transport/json.js"
import { START } from "../transport/position.js"
import { pause } from "../transport/waking.js"
import { Joiner } from "./parts.js"

export const MISSING = ["stream_not_found", "stream_gone"]
/** The offset is trimmed, or of another stream with this name. */
export const STALE_OFFSET = ["offset_gone", "offset_invalid"]
const YIELD_MS = 1000

/** An append that has failed, but may have been stored. */
export interface Doubt<R> {
  condition: string
  records: R[]
}

export interface AppendOptions<R> {
  /** Ends the read after a conflict. */
  signal?: AbortSignal
  /** Called before the error of such an append is thrown. */
  onDoubt?: (doubt: Doubt<R>) => void
}

/** `R` is the type of the records, `S` that of the snapshots, and `A` what a record adds. Calls must not overlap. */
export abstract class ConditionalLog<R, S, A> {
  /** The offset after the last record of the copy. */
  next = "start"
  readonly joiner = new Joiner()

  constructor(readonly stream: Stream<R, S>) {}

  /** Reads up to the tail, also if the stream was trimmed or replaced. */
  abstract catchUp(signal?: AbortSignal): Promise<void>

  /** Adds a record to the copy, whichever process has stored it. */
  protected abstract apply(record: R): A | Promise<A>

  /** The appends that store a large change, which counts with the last one. Nothing if the change has no such form. */
  protected abstract split(records: R[]): R[][] | undefined

  /** Reads the records after `next`. */
  async readOn(signal?: AbortSignal, onEvent?: (event: Event<R, S>, added: A) => void): Promise<void> {
    for await (const event of this.stream.read({ from: this.next, signal })) {
      const added = await this.take(event)
      onEvent?.(event, added)
    }
  }

  /** Adds the event that follows the copy. */
  async take(event: Event<R, S>): Promise<A> {
    const added = await this.apply(event.data as R)
    this.next = event.next
    return added
  }

  /** Like `append`, but after a conflict it catches up and returns false. */
  async tryAppend(records: R[], options: AppendOptions<R> = {}): Promise<boolean> {
    try {
      await this.append(records, options)
      return true
    } catch (error) {
      await this.recover(error, options.signal)
      return false
    }
  }

  /** Catches up if another process has appended to the stream, or has deleted it. Throws any other error. */
  protected async recover(error: unknown, signal?: AbortSignal): Promise<void> {
    const isDeleted = isOneOf(error, ["stream_not_found"]) && this.next !== "start"
    if (!isDeleted && !isOneOf(error, ["offset_mismatch"])) throw error

    await this.catchUp(signal)
  }

  /** Stores all records or none, and adds them to the copy. Fails if the stream has changed since `next`. */
  async append(records: R[], options: AppendOptions<R> = {}): Promise<A[]> {
    try {
      return await this.appendInOrder([records], options)
    } catch (error) {
      const appends = isOneOf(error, ["body_too_large"]) && this.split(records)
      if (!appends) throw error

      return this.appendInOrder(appends, options)
    }
  }

  /** Stores appends with no other record between them. Returns what the last one has added. */
  protected async appendInOrder(appends: R[][], { onDoubt }: AppendOptions<R> = {}): Promise<A[]> {
    let condition = this.next
    let added: A[] = []

    for (const records of appends) {
      const next = await this.stream.appendMany(records, { ifMatch: condition }).catch((error) => {
        const mayBeApplied = !(error instanceof UrsulaError) || error.mayBeApplied
        if (mayBeApplied && records === appends.at(-1)) onDoubt?.({ condition, records })
        throw error
      })

      const isEndKnown = next !== condition && next !== START
      added = await (isEndKnown ? this.advance(records, next) : this.advanceWithoutOffset(records))
      condition = next
    }
    return added
  }

  protected async advance(records: R[], next: string): Promise<A[]> {
    const added: A[] = []
    for (const record of records) added.push(await this.apply(record))

    this.next = next
    return added
  }

  /** The records are stored, but the response was lost and the client has not found their end. The next append conflicts. */
  protected advanceWithoutOffset(records: R[]): Promise<A[]> {
    return this.advance(records, this.next)
  }

  /** Settles a doubt: the append is stored if its records follow its condition. */
  async isStored({ condition, records }: Doubt<R>): Promise<boolean> {
    try {
      const events = await this.stream.read({ from: condition, limit: records.length })
      return toJson(events.map(({ data }) => data), false) === toJson(records, false)
    } catch (error) {
      if (isOneOf(error, [...MISSING, ...STALE_OFFSET])) return false
      throw error
    }
  }

  /** Waits while the parts of another process arrive. Otherwise two processes could interrupt each other for ever. */
  async yield(signal?: AbortSignal): Promise<void> {
    while (this.joiner.isPending) {
      const before = this.next
      await pause(YIELD_MS * (1 + Math.random()))
      await this.catchUp(signal)
      if (this.next === before) return
    }
  }
}
