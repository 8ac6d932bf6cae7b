// The playhead of a stream: following, stepping, playing and seeking. It knows no page elements.
//
// The playhead is the offset after the current event, so the state at the playhead includes that event.

import { ApiError, hasStatus } from "../api/server.js"
import { isFiltering } from "../api/stream.js"
import { letterOf, retriesOf, subscriptionsNear } from "../api/subscriptions.js"
import { count, oneLine } from "../lib/format.js"
import { areRelated, bytesAt, isBefore, isOffset, offsetAt } from "../lib/offsets.js"
import { Latest, detach, sleep } from "../lib/tasks.js"
import { stateAt } from "../run/formats.js"
import { causesIn } from "../run/model.js"
import { RunReader } from "../run/reader.js"
import { Log } from "./log.js"
import { ERROR_MEMBERS, ERROR_WORDS, meaningOf } from "./meaning.js"

/**
 * @typedef {import("../api/stream.js").Entry} Entry
 * @typedef {import("../run/model.js").Item} Item
 */

const FOREIGN_POSITION = "The position in the link is not in this stream: it was trimmed, or belongs to an earlier stream of this name."
/** Playing keeps the pauses between events within these bounds, so that idle time collapses. */
const PLAY_PAUSE_MS = { min: 40, same: 350, max: 900 }
/** An event that was appended within this time of its item was written as it happened. */
const PROMPT_APPEND_MS = 1000

/** Emits `change`, and `moved` when the playhead was set. */
export class Player extends EventTarget {
  /** The playhead, or `undefined` while it follows the tail. @type {string | undefined} */
  at
  isPlaying = false
  /** What the user should know about the last move. @type {unknown} */
  notice
  /** The event at the playhead, which a filter may hide. @type {Entry | undefined} */
  #entry
  #moves
  /** Whether the attributes say that the run is over. */
  isOver = false
  /** Whether they say that it has failed. */
  hasFailed = false
  /** How long the run took, if the attributes say so. @type {number | undefined} */
  durationMs
  /** Whether the last move leads to an item that may be folded away. */
  mustOpen = true
  /** Whether the user has asked for the tail. Until then, the timeline of a finished run shows its start. */
  hasAskedForTail = false
  /** The key of the item that the user has chosen: one event can have many. @type {string | undefined} */
  #chosen
  /** @type {{ run: unknown, version: number, ends: Set<string> } | undefined} */
  #failures
  /** Set if the stream is a document of Yjs. @type {import("../document/view.js").DocumentView | undefined} */
  document

  /**
   * @param {import("../api/stream.js").Stream} stream
   * @param {import("../api/stream.js").Filter} filter
   * @param {AbortSignal} signal
   */
  constructor(stream, filter, signal) {
    super()
    this.stream = stream
    this.filter = filter
    this.log = new Log(stream, filter, signal)
    this.#moves = new Latest(signal)
    this.reader = new RunReader(stream, this.log, isFiltering(filter), () => this.#changed(), signal)
    this.log.addEventListener("replaced", () => this.reader.forget())
    this.log.addEventListener("change", () => this.#changed())
    this.log.addEventListener("replaced", () => this.follow("The stream was replaced. This is the one that has the name now."))
    this.log.addEventListener("trimmed", () => {
      if (this.at === undefined || this.at > (this.log.info?.start ?? "")) return
      this.#move(async (signal) => {
        await this.#toStart(signal)
        this.notice = "The stream was trimmed. The playhead moved to the first event that is left."
      })
    })
  }

  /** The current event. */
  get entry() {
    return this.at === undefined ? this.log.window?.entries.at(-1) : this.#entry
  }

  /** The offset whose state is shown. */
  get position() {
    return this.at ?? this.entry?.next ?? this.log.info?.start
  }

  get hasEnded() {
    return this.isOver || !!this.log.info?.isClosed
  }

  get hasChosen() {
    return this.#chosen !== undefined
  }

  /** Whether the stream has spans of OpenTelemetry. One event tells that before the run is read. */
  get isTrace() {
    const source = this.reader.run ?? (this.entry && meaningOf(this.entry))
    return source?.format === "otel"
  }

  /** The span of the item at the playhead. */
  get span() {
    const { item } = this
    if (item?.exchange) return item
    return item?.parent?.same ?? item?.parent
  }

  /** The time on the card at the playhead, if its event was appended at another time. */
  get ownTime() {
    const run = this.reader.agent
    if (!run) return undefined
    const { item, position = "" } = this
    const timed = run.items.filter(({ startedAt }) => startedAt !== undefined)
    const nearest = item?.startedAt ? item : (timed.findLast(({ first }) => first <= position) ?? timed[0])
    const { startedAt, endedAt = 0 } = nearest ?? {}
    const isPrompt = !this.isTrace && (this.entry?.time ?? 0) - endedAt < PROMPT_APPEND_MS
    return isPrompt ? undefined : startedAt
  }

  /** The item of the run at the playhead. */
  get item() {
    const [position = "", items] = [this.position, this.reader.run?.items.filter(({ same }) => !same) ?? []]
    const { isTrace } = this
    // In a trace, a call begins in the span of its model, but belongs to the span of its tool.
    const own = items.filter(({ first, last }) => last === position || (first === position && !isTrace))
    const chosen = own.find(({ key }) => key === this.#chosen)
    return chosen ?? own.findLast(({ kind }) => kind !== "span") ?? own.at(-1) ?? items.findLast(({ first }) => first <= position)
  }

  /** The offsets after the events that report a failure, if the stream is the run of an agent. */
  get failures() {
    const run = this.reader.agent
    if (run && (this.#failures?.run !== run || this.#failures.version !== run.version)) {
      this.#failures = { run, version: run.version, ends: new Set(run.items.flatMap(({ isFailed, last }) => (isFailed ? last : []))) }
    }
    return run && this.#failures?.ends
  }

  /** @param {Entry} entry */
  isError(entry) {
    return this.failures?.has(entry.next) ?? meaningOf(entry).isError
  }

  /**
   * The state of the stream's fold. Without a fold, a document has its text, and a run its channels or its conversation.
   * @param {string} offset @param {string | undefined} preview @param {AbortSignal} signal
   * @returns {Promise<import("../api/stream.js").State>}
   */
  async state(offset, preview, signal) {
    try {
      return await this.stream.state(offset, preview, signal)
    } catch (error) {
      if (!(error instanceof ApiError && error.code === "state_not_found")) throw error

      const text = await this.document?.textAt(offset, signal)
      if (text !== undefined) return stateWithoutFold("text", text, offset, "The text of the document")

      while (this.reader.isBusy) await sleep(20, signal)
      if (!this.reader.agent) throw error
      return ownState(this.reader.agent, offset)
    }
  }

  /** Opens the stream at the position of a link, or at its tail. @param {string | undefined} at */
  start(at) {
    if (at === undefined) return this.log.start(undefined)
    this.at = at
    const open = async () => {
      const signal = this.#moves.parent
      let position
      try {
        const info = await this.stream.describe(signal)
        if (isOffset(at) && areRelated(at, info.tail) && !isBefore(at, info.start)) {
          this.#entry = await this.stream.entryBefore(at, signal)
          position = this.#entry?.next ?? info.start
        } else {
          this.notice = FOREIGN_POSITION
        }
      } catch (error) {
        if (!hasStatus(error, 400, 403, 404, 410)) throw error
        if (error instanceof ApiError && error.code === "offset_gone") this.notice = FOREIGN_POSITION
        else this.notice = hasStatus(error, 400) ? "The position in the link is not the end of an event of this stream." : ""
      }
      this.#set(position, this.#entry)
      this.log.start(this.at)
    }
    detach(open(), (error) => {
      this.#set(undefined, undefined)
      this.log.start(undefined)
      this.tell(error)
    })
  }

  /** @param {string} [notice] */
  follow(notice) {
    this.#move(async () => {
      this.#set(undefined, undefined)
      this.notice = notice
      if (!this.log.isLive) await this.log.show(undefined)
    })
  }

  /** Follows the tail because the user has asked for it. */
  goToTail() {
    this.hasAskedForTail = true
    this.follow()
  }

  /** Waits while a filter still looks for its last match. Until then, the position is only the start. @param {AbortSignal} signal */
  async findEntry(signal) {
    const { log } = this

    while (this.at === undefined && !this.entry && isFiltering(this.filter)) {
      if (log.error || (log.window && !log.hasEarlier)) throw new Error("No event matches the filter, so there is no place for a fork")

      await log.earlier()
      await sleep(20, signal)
    }
  }

  /** Stops following and playing at the current event. */
  pause() {
    const { position, entry } = this
    this.#move(async () => this.#set(position, entry))
  }

  /** @param {Entry} entry */
  select(entry) {
    this.#move(() => this.#reveal(entry.next, entry))
  }

  /** To the last event of an item. @param {Item} item @param {boolean} mustOpen */
  selectItem({ key, last }, mustOpen) {
    this.#move(async (signal) => {
      const entry = this.log.window?.entries[this.log.window.countUntil(last) - 1]
      const found = entry?.next === last ? entry : await this.stream.entryBefore(last, signal)
      ;[this.#chosen, this.mustOpen] = [key, mustOpen]
      await this.#reveal(last, found)
    })
  }

  /** @param {number} distance How many events; negative for earlier ones. */
  step(distance) {
    this.#move((signal) => this.#step(distance, signal))
  }

  toStart() {
    this.#move((signal) => this.#toStart(signal))
  }

  /** @param {number} fraction Of the stored bytes. */
  seek(fraction) {
    const { info, window } = this.log
    if (!info || info.start === info.tail) return
    const [start, tail] = [bytesAt(info.start), bytesAt(info.tail)]
    const position = offsetAt(Math.min(tail - 1, start + (tail - start) * fraction), info.tail)
    const known = window?.entries[window.countUntil(position)]
    if (known && !isBefore(position, known.offset)) return this.select(known)
    this.seekAfter(position)
  }

  /** To the event that ends at an offset. @param {string} offset */
  jump(offset) {
    this.#move((signal) => this.#jump(offset, signal))
  }

  /** To the event that contains a position. @param {string} position */
  seekAfter(position) {
    this.#move(async (signal) => this.#jump(await this.stream.boundaryAfter(position, signal), signal))
  }

  /** To the first event of a time or later, or else to the last one. @param {number} ms */
  seekTime(ms) {
    this.#move(async (signal) => this.#jump((await this.stream.read({ at: ms, limit: 1 }, signal)).end, signal))
  }

  /** To the first item that began at a time or later, or else to the latest one. @param {number} ms */
  seekOwnTime(ms) {
    const timed = this.reader.agent?.items.filter(({ same, startedAt }) => !same && startedAt !== undefined) ?? []
    timed.sort((a, b) => (a.startedAt ?? 0) - (b.startedAt ?? 0))
    const item = timed.find(({ startedAt = 0 }) => startedAt >= ms) ?? timed.at(-1)
    if (item) this.selectItem(item, true)
  }

  /** To the next error, or the first one if none follows. Outside of a run that was read, the server finds the candidates. */
  nextError() {
    const { position: from, log, reader, item } = this
    this.#move(async (signal) => {
      if (from === undefined || !log.info) return
      this.tell("Looking for an error…")
      while (reader.isBusy) await sleep(20, signal)
      const items = reader.agent?.items.filter(({ same }) => !same) ?? []
      // The call at the playhead comes first if its failure is still ahead.
      const index =
        this.at === undefined ? items.length : items.findIndex(({ key }) => key === item?.key) + Number((item?.last ?? "") <= from)
      const isWhole = !reader.isFull && !isBefore(log.info.start, reader.range.start)
      const causes = causesIn(items)
      const failed = [...items.slice(index), ...(isWhole ? items : [])].find((one) => causes.has(one))
      if (failed) return this.selectItem(failed, true)

      if (items.length > 0 && isWhole) {
        const ofWorkers = await this.#workerFailure(log.info.tail, signal)
        if (this.hasFailed && !ofWorkers) return this.#showLastWork(items)
        return this.tell(ofWorkers ?? "No event of this run reports an error.")
      }

      for (const [start, until] of [[from], [log.info.start, from]]) {
        const found = await this.#firstError(start, until, signal)
        if (found) {
          this.notice = undefined
          return this.#reveal(found.next, found)
        }
      }
      this.notice = (await this.#workerFailure(log.info.tail, signal)) ?? "No event of this stream reports an error."
    })
  }

  /** A sentence about a handler's failure, which leaves no event in the stream. @param {string} tail @param {AbortSignal} signal */
  async #workerFailure(tail, signal) {
    /** @param {string} id @param {{ attempts?: number, reason?: string | undefined }} failure @param {string} outcome */
    const sentence = (id, { attempts = 0, reason }, outcome) =>
      oneLine(`After ${count(attempts, "failed attempt")} by workers of ${id}, an event ${outcome}${reason ? `: ${reason}` : "."}`, 700)

    const subscriptions = await subscriptionsNear(this.stream, signal)
    const [retry] = await retriesOf(this.stream, subscriptions, signal)
    if (retry) return sentence(retry.subscription.id, retry.link, "is being retried")

    const dead = await letterOf(this.stream, tail, subscriptions, signal)
    return dead && sentence(dead.subscription.id, dead.letter, "became a dead letter")
  }

  /** For a run that has failed only by its attributes, as after the death of its process. @param {Item[]} items */
  #showLastWork(items) {
    const unanswered = items.findLast(({ input, hasResult }) => input !== undefined && !hasResult)
    const last = unanswered ?? items.at(-1)
    if (last) this.selectItem(last, true)
    this.tell("No event names the cause. This is what the run did last.")
  }

  /** @param {string | undefined} start @param {string | undefined} until @param {AbortSignal} signal */
  async #firstError(start, until, signal) {
    /** @type {Entry | undefined} */
    let first
    const byWords = ERROR_WORDS.map((contains) => ({ contains, "ignore-case": "true" }))
    const byMembers = this.stream.isJson ? ERROR_MEMBERS.map((where) => ({ where })) : []

    for (const filter of [...byWords, ...byMembers]) {
      const query = { offset: start, until: first?.next ?? until, limit: 200, ...filter }
      for (;;) {
        const page = await this.stream.read(query, signal)
        const found = page.entries.find((entry) => meaningOf(entry).isError)
        first = found ?? first
        if (found || !page.hasMore) break
        query.offset = page.end
      }
    }
    return first
  }

  /** Steps forwards at the pace of the events. At the tail, it begins again at the start. */
  play() {
    this.#move(async (signal) => {
      this.isPlaying = true
      if (this.at === undefined || this.at >= (this.log.info?.tail ?? "")) await this.#toStart(signal)
      for (let at; at !== this.at;) {
        at = this.at
        const next = this.log.window?.entries[this.log.window.countUntil(at ?? "")]
        const gapMs = (next?.time ?? 0) - (this.entry?.time ?? 0)
        // Events of one batch have no pace of their own.
        await sleep(gapMs < 10 ? PLAY_PAUSE_MS.same : Math.min(PLAY_PAUSE_MS.max, Math.max(PLAY_PAUSE_MS.min, gapMs)), signal)
        await this.#step(1, signal)
      }
      this.follow()
    })
  }

  /** @param {unknown} notice */
  tell(notice) {
    this.notice = notice
    this.#changed()
  }

  /** Each move ends the one before it. @param {(signal: AbortSignal) => Promise<void>} move */
  #move(move) {
    const signal = this.#moves.begin()
    ;[this.isPlaying, this.mustOpen] = [false, true]
    this.notice = undefined
    const work = move(signal).finally(() => this.#changed())
    detach(work, (error) => {
      this.isPlaying = false
      this.tell(error)
    })
  }

  /** @param {number} distance @param {AbortSignal} signal */
  async #step(distance, signal) {
    const { log, position } = this
    if (position === undefined) return
    for (let window = log.window; window; window = log.window) {
      const count = window.countUntil(position)
      const isOnEntry = window.entries[count - 1]?.next === position
      const index = count - 1 + distance + (distance < 0 && !isOnEntry ? 1 : 0)
      const isInside = !log.isMoving && window.start <= position && position <= window.end
      if (log.error) return
      if (!isInside) await log.show(position)
      else if (index < 0 && log.hasEarlier) await log.earlier()
      else if (index >= window.entries.length && log.hasLater) await log.later()
      else {
        const entry = window.entries[Math.max(0, Math.min(index, window.entries.length - 1))]
        if (entry && (distance < 0 ? entry.next <= position : entry.next > position)) this.#set(entry.next, entry)
        return
      }
      signal.throwIfAborted()
    }
  }

  /** @param {AbortSignal} signal */
  async #toStart(signal) {
    const start = this.log.info?.start
    if (start === undefined) return
    await this.#reveal(start, undefined)
    signal.throwIfAborted()
    await this.#step(1, signal)
  }

  /** @param {string} at @param {AbortSignal} signal */
  async #jump(at, signal) {
    const entry = await this.stream.entryBefore(at, signal)
    await this.#reveal(entry?.next ?? at, entry)
  }

  /**
   * Sets the playhead, and moves the window there.
   * @param {string} at
   * @param {Entry | undefined} entry
   */
  async #reveal(at, entry) {
    const window = this.log.window
    this.#set(at, entry)
    if (window && !this.log.isMoving && window.start <= (entry?.offset ?? at) && at <= window.end) return
    await this.log.show(at)
    this.dispatchEvent(new Event("moved"))
  }

  /** @param {string | undefined} at @param {Entry | undefined} entry */
  #set(at, entry) {
    this.at = at
    this.#entry = entry
    if (at === undefined || this.item?.key !== this.#chosen) this.#chosen = undefined
    this.log.isFollowing = at === undefined
    this.dispatchEvent(new Event("moved"))
    this.#changed()
  }

  #changed() {
    this.dispatchEvent(new Event("change"))
  }
}

/** @param {import("../run/model.js").Run} run @param {string} at @returns {import("../api/stream.js").State} */
export function ownState(run, at) {
  const title = run.format === "langgraph" ? "The channels of the graph" : "The conversation so far"
  return stateWithoutFold("json", stateAt(run, at), at, title)
}

/**
 * @param {"json" | "text"} kind @param {string} text @param {string} at @param {string} fold What stands for the name of a fold.
 * @returns {import("../api/stream.js").State}
 */
function stateWithoutFold(kind, text, at, fold) {
  return { kind, text, bytes: new TextEncoder().encode(text), at, fold, version: "", problem: undefined, skipped: 0 }
}
