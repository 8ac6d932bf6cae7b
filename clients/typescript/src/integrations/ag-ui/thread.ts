// A copy of one stored thread, with the offset up to which it is complete. It reads, follows, and appends at that offset only.

import { EventType } from "@ag-ui/client"
import type { BaseEvent, Message } from "@ag-ui/client"

import type { Stream } from "../../stream.js"
import { UrsulaError, isOneOf } from "../../transport/errors.js"
import { START } from "../../transport/position.js"
import { pause } from "../../transport/waking.js"
import { attributes } from "../../write/attributes.js"
import { isAbandoned } from "../labels.js"
import { isTooLarge } from "../parts.js"
import { confirmsSilence } from "../silence.js"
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

/** Why `watch` has ended: its condition holds, the lease of the open run has expired, or the copy needs a `refresh`. */
export type Watched = "reached" | "abandoned" | "lost"

export interface WatchOptions {
  signal: AbortSignal
  until: () => boolean
  onEvents?: (events: BaseEvent[]) => void
  /** The lease of a run that does not state its own. Without it, the watch ignores leases. */
  leaseMs?: number
}

/** A run stores something, and a reader looks for it, so many times in one lease. */
export const BEATS_PER_LEASE = 3

const MISSING = ["stream_not_found", "stream_gone"]
const LOST = [...MISSING, "offset_gone"]

export class Thread {
  transcript = new Transcript()
  /** The offset after the last record of the copy. */
  next = "start"
  /** Whether the stream accepts no more records. */
  isClosed = false
  #splits = new Splits()

  constructor(readonly stream: Stream<unknown, unknown>) {}

  /** Reads up to the tail: only the new records if possible, else the state of the fold, else all records. */
  async refresh(signal?: AbortSignal): Promise<void> {
    try {
      if (this.next !== "start" && (await this.#readOn(signal))) return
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
    this.#splits = new Splits()
  }

  /** Returns false if records are missing. */
  async #readOn(signal?: AbortSignal): Promise<boolean> {
    for await (const record of this.stream.read({ from: this.next, signal })) {
      // `clear` trims all records before its own.
      if (record.afterTrim && !notesOf(record.data as BaseEvent).cleared) return false
      this.#add(record.data, record.next)
    }
    return true
  }

  #add(record: unknown, next: string): BaseEvent[] {
    const events = this.transcript.add(this.#splits.eventOf(record as BaseEvent))
    this.next = next
    return events
  }

  async #load(signal?: AbortSignal): Promise<void> {
    const folded = await this.stream.folded({ partial: true, signal })
    if (folded?.version === "ag-ui" && folded.start === undefined && !hasNotice((folded.data as ThreadState).messages)) {
      const { messages, state, open, end } = folded.data as ThreadState
      this.reset(folded.next, new Transcript({ messages, state }, open, end))
      try {
        if (await this.#readOn(signal)) return
      } catch (error) {
        if (!isOneOf(error, ["offset_gone"])) throw error
      }
    }
    // The fold is missing, incomplete, or has stopped before a trim. The records are complete only from the start, or from `clear`.
    const { earliest } = await this.stream.info({ signal })
    const isTrimmed = earliest !== undefined && earliest !== START
    const [first] = isTrimmed ? await this.stream.read({ from: earliest, limit: 1, signal }) : []
    this.reset(isTrimmed ? earliest : "start")
    if ((!isTrimmed || (first && notesOf(first.data as BaseEvent).cleared)) && (await this.#readOn(signal))) return
    throw new UrsulaError("offset_gone", `the start of ${this.stream.name} was trimmed, and the fold \`ag-ui\` does not have it`)
  }

  /** Stores all events or none. Fails with a `ConflictError` if the stream has records that this copy lacks. */
  async append(events: BaseEvent[]): Promise<BaseEvent[]> {
    try {
      const removesNotice = this.#splits.hasOccurred && events.some(({ type }) => type === EventType.MESSAGES_SNAPSHOT)
      if (!removesNotice) return await this.appendWhole(events)
    } catch (error) {
      if (!isTooLarge(error) || !events.some(canSplit)) throw error
    }
    const { parts, last } = splitEvents(events)
    for (const part of parts) await this.appendWhole([part])
    return this.appendWhole(last)
  }

  /** Waits while another process stores parts. */
  yield(signal: AbortSignal): Promise<void> {
    return this.#splits.joiner.yield(() => this.refresh(signal))
  }

  /** Like `append`, for events that fit into one append. */
  async appendWhole(events: BaseEvent[]): Promise<BaseEvent[]> {
    const from = this.next
    const after = await this.stream.appendMany(events, { ifMatch: from })
    // After a lost response the offset can be unknown. Reading on from the old one would add these events twice.
    const next = after === from || after === START ? "start" : after
    return events.flatMap((event) => this.#add(event, next))
  }

  /** Follows the stream. */
  async watch({ signal, until, onEvents, leaseMs }: WatchOptions): Promise<Watched> {
    if (until()) return "reached"
    // If this check fails, the wait decides.
    if (leaseMs !== undefined && (await this.#isMarked(leaseMs, signal).catch(() => false))) return "abandoned"
    const done = new AbortController()
    const both = AbortSignal.any([signal, done.signal])
    const follow = async (): Promise<Watched> => {
      for await (const record of this.stream.follow({ from: this.next, signal: both })) {
        both.throwIfAborted()
        if (record.afterTrim) return "lost"
        const events = this.#add(record.data, record.next)
        onEvents?.(events)
        if (until()) return "reached"
      }
      this.isClosed = true
      return "abandoned"
    }
    try {
      return await Promise.race([follow(), ...(leaseMs === undefined ? [] : [this.#expiry(leaseMs, both)])])
    } catch (error) {
      if (isOneOf(error, LOST)) return "lost"
      throw error
    } finally {
      done.abort()
    }
  }

  /** Resolves when an open run has stored nothing for a whole lease in which the server has responded. It compares no clocks. */
  async #expiry(defaultMs: number, signal: AbortSignal): Promise<Watched> {
    for (let silent = 0; silent < BEATS_PER_LEASE; ) {
      const beatMs = this.#leaseMs(defaultMs) / BEATS_PER_LEASE
      const { next } = this
      await pause(beatMs, signal)
      const seemsSilent = this.transcript.isRunning && this.next === next
      const isSilent = seemsSilent && (await confirmsSilence(this.stream, next, beatMs, signal))
      silent = isSilent ? silent + 1 : 0
    }
    return "abandoned"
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
