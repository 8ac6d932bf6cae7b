// The conditional log of one thread: loads it from the fold or from its records, and follows it while a run is open.

import { EventType } from "@ag-ui/client"
import type { BaseEvent, Message } from "@ag-ui/client"

import type { Event } from "../../read/events.js"
import { UrsulaError, isOneOf } from "../../transport/errors.js"
import { START } from "../../transport/position.js"
import { attributes } from "../../write/attributes.js"
import { isAbandoned } from "../labels.js"
import { ConditionalLog, MISSING } from "../log.js"
import { SilenceWatch } from "../silence.js"
import { notesOf } from "./events.js"
import { Splits, canSplit, hasNotice, splitEvents } from "./split.js"
import { Transcript } from "./transcript.js"

/** The state that the built-in fold `ag-ui` computes. */
export interface ThreadState {
  messages: Message[]
  state: unknown
  /** The start events of what has not ended, with `RUN_STARTED` first. */
  open: BaseEvent[]
  /** The last event of the last run, if that has ended. */
  end: BaseEvent | null
}

/** Why `watch` has ended: its condition holds, the lease of the open run has expired, or the copy must catch up. */
export type Watched = "reached" | "abandoned" | "lost"

export interface WatchOptions {
  signal: AbortSignal
  until: () => boolean
  onEvents?: (events: BaseEvent[]) => void
  /** The lease of a run that does not state its own. Without it, the watch ignores leases. */
  leaseMs?: number
}

const LOST = [...MISSING, "offset_gone"]

/** A record adds the events that a client needs for it. */
export class Thread extends ConditionalLog<BaseEvent, unknown, BaseEvent[]> {
  transcript = new Transcript()
  /** Whether the stream accepts no more records. */
  isClosed = false
  #splits = new Splits()

  /** Reads only the new records if possible, else the state of the fold, else all records. */
  override async catchUp(signal?: AbortSignal): Promise<void> {
    try {
      if (this.next !== "start") return await this.readOn(signal)
    } catch (error) {
      if (!isOneOf(error, LOST)) throw error
    }

    try {
      await this.#load(signal)
    } catch (error) {
      this.reset()
      if (!isOneOf(error, MISSING)) throw error
    }
  }

  reset(next = "start", transcript = new Transcript()): void {
    this.next = next
    this.transcript = transcript
    this.isClosed = false
    this.joiner.drop()
    this.#splits = new Splits()
  }

  async #load(signal?: AbortSignal): Promise<void> {
    const folded = await this.stream.folded({ partial: true, signal })
    if (folded?.version === "ag-ui" && folded.start === undefined && !hasNotice((folded.data as ThreadState).messages)) {
      const { messages, state, open, end } = folded.data as ThreadState
      this.reset(folded.next, new Transcript({ messages, state }, open, end))
      try {
        return await this.readOn(signal)
      } catch (error) {
        if (!isOneOf(error, ["offset_gone"])) throw error
      }
    }

    // The fold is missing, incomplete, or has stopped before a trim. The records are complete only from the start, or from `clear`.
    const { earliest = START } = await this.stream.info({ signal })
    if (earliest !== START) {
      const [first] = await this.stream.read({ from: earliest, limit: 1, signal })
      if (!notesOf(first?.data).cleared) throw this.#trimmed()
    }

    this.reset(earliest === START ? "start" : earliest)
    await this.readOn(signal)
  }

  #trimmed(): UrsulaError {
    return new UrsulaError("offset_gone", `the start of ${this.stream.name} was trimmed, and the fold \`ag-ui\` does not have it`)
  }

  override take(event: Event<BaseEvent, unknown>): Promise<BaseEvent[]> {
    // `clear` trims all records before its own.
    if (event.kind === "data" && event.afterTrim && !notesOf(event.data).cleared) throw this.#trimmed()
    return super.take(event)
  }

  protected override apply(record: BaseEvent): BaseEvent[] {
    return this.transcript.add(this.#splits.eventOf(record, this.joiner))
  }

  override append(events: BaseEvent[]): Promise<BaseEvent[][]> {
    const removesNotice = this.#splits.hasOccurred && events.some(({ type }) => type === EventType.MESSAGES_SNAPSHOT)
    return removesNotice ? this.appendInOrder(splitEvents(events)) : super.append(events)
  }

  /** Like `append`, for events that the fold must understand. */
  async appendWhole(events: BaseEvent[]): Promise<void> {
    await this.appendInOrder([events])
  }

  protected override split(events: BaseEvent[]): BaseEvent[][] | undefined {
    return events.some(canSplit) ? splitEvents(events) : undefined
  }

  /** Reading on from the old offset would add these events twice, so the next read loads the thread. */
  protected override advanceWithoutOffset(events: BaseEvent[]): Promise<BaseEvent[][]> {
    return this.advance(events, "start")
  }

  /** Follows the stream. */
  async watch({ signal, until, onEvents, leaseMs }: WatchOptions): Promise<Watched> {
    if (until()) return "reached"
    // If this check fails, the wait decides.
    if (leaseMs !== undefined && (await this.#isMarked(leaseMs, signal).catch(() => false))) return "abandoned"

    const expired = new AbortController()
    const both = AbortSignal.any([signal, expired.signal])
    const silence = new SilenceWatch(() => expired.abort())
    const renewLease = () => {
      silence.cancel()
      if (leaseMs !== undefined && this.transcript.isRunning) silence.start(this, this.#leaseMs(leaseMs))
    }

    try {
      renewLease()
      for await (const record of this.stream.follow({ from: this.next, signal: both })) {
        both.throwIfAborted()
        if (record.afterTrim) return "lost"

        const events = await this.take(record)
        onEvents?.(events)
        if (until()) return "reached"
        renewLease()
      }
      this.isClosed = true
      return "abandoned"
    } catch (error) {
      if (expired.signal.aborted) return "abandoned"
      if (isOneOf(error, LOST)) return "lost"
      throw error
    } finally {
      silence.cancel()
    }
  }

  /** Whether the server has seen the lease of the open run expire, so that no reader need wait for that again. */
  async #isMarked(defaultMs: number, signal: AbortSignal): Promise<boolean> {
    if (!this.transcript.isRunning) return false
    const runId = this.transcript.open[0]?.["runId"]
    const stored = await attributes(this.stream, { signal })
    if (!isAbandoned(stored.attributes, runId)) return false
    // The mark stays for a moment when its run recovers, or when a new run has the same id.
    const { now } = await this.stream.timers({ signal })
    const info = await this.stream.info({ signal })
    const silenceMs = Number(now) - Number(info.appendedAt)
    return info.next === this.next && !info.isClosed && silenceMs >= this.#leaseMs(defaultMs)
  }

  #leaseMs(defaultMs: number): number {
    const { leaseMs } = notesOf(this.transcript.open[0])
    return typeof leaseMs === "number" ? leaseMs : defaultMs
  }
}
