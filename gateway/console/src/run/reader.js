// Reads a whole stream into the model of its run, and keeps that current. It holds items, not events, and knows no page elements.

import { hasStatus } from "../api/server.js"
import { bytesAt, isBefore, offsetAt } from "../lib/offsets.js"
import { Latest, detach } from "../lib/tasks.js"
import { addEvents, runOf } from "./formats.js"
import { Run } from "./model.js"

/** Of a longer stream, a part of this size is read. */
export const RUN_BYTES_MAX = 64 << 20
/** The end of a longer run is shown while the rest is read. */
const PREVIEW_BYTES = 1 << 20
const PAGE = 20_000
/** How many events are looked at, and how often, to tell an agent's stream from another. */
const PROBE = { events: 100, times: 50 }

/**
 * Adds the events between two offsets to a run, and returns where they end.
 * @param {import("../api/stream.js").Stream} stream @param {Run} run @param {string} offset @param {string} until
 * @param {AbortSignal} signal @param {(end: string) => void} [progress]
 */
export async function readRun(stream, run, offset, until, signal, progress) {
  while (isBefore(offset, until)) {
    const { entries, end } = await stream.forwards(offset, PAGE, signal)
    if (!isBefore(offset, end)) break
    addEvents(run, entries)
    offset = end
    progress?.(end)
  }
  return offset
}

export class RunReader {
  /** Missing until there is something to show. @type {Run | undefined} */
  run
  /** The offsets between which the run was read. */
  range = { start: "", end: "" }
  /** The share of the run that is read, while the reading goes on. @type {number | undefined} */
  progress
  /** Whether the events seem to be those of an agent. Only then, or when a view asks, the stream is read. */
  isWanted = false
  /** @type {unknown} */
  error
  #probes = { count: 0, end: "" }
  /** Whether the run was known to be a workflow when it was last read whole. */
  #wasWorkflow = false
  isBusy = false
  #reads

  /**
   * @param {import("../api/stream.js").Stream} stream @param {import("../stream/log.js").Log} log
   * @param {boolean} isFiltered Whether the log has only some events. @param {() => void} changed @param {AbortSignal} signal
   */
  constructor(stream, log, isFiltered, changed, signal) {
    this.stream = stream
    this.log = log
    this.isFiltered = isFiltered
    this.changed = changed
    this.#reads = new Latest(signal)
  }

  /** The run, if the stream is that of an agent and is read. */
  get agent() {
    return this.progress === undefined && this.run?.isAgent ? this.run : undefined
  }

  /** Whether it has read as much as it may. */
  get isFull() {
    return bytesAt(this.range.end) - bytesAt(this.range.start) >= RUN_BYTES_MAX
  }

  forget() {
    this.#reads.cancel()
    this.run = this.progress = this.error = undefined
    ;[this.isWanted, this.isBusy, this.#probes] = [false, false, { count: 0, end: "" }]
  }

  /** @param {string | undefined} at The playhead. */
  update(at) {
    const { info, window } = this.log
    if (!info || !window || this.isBusy || this.error) return
    if (!this.isWanted && this.#probes.end !== window.end && this.#probes.count < PROBE.times) {
      this.#probes = { count: this.#probes.count + 1, end: window.end }
      const isSmall = bytesAt(info.tail) - bytesAt(info.start) < PREVIEW_BYTES
      this.isWanted = (this.isFiltered && isSmall) || runOf(window.entries.slice(-PROBE.events)).isAgent
    }
    if (!this.isWanted) return
    const { run, range, isFull } = this
    const isOutside = isBefore(at ?? info.tail, range.start) || (isFull && (at ?? info.tail) > range.end)
    // The first step changes what the events before it mean.
    const isOutdated = run?.isWorkflow !== this.#wasWorkflow || isBefore(range.start, info.start)
    if (!run || isOutside || isOutdated) return this.#start((signal) => this.#load(info, at, signal))
    if (isFull || range.end >= info.tail) return
    if (this.isFiltered || window.start > range.end || window.end <= range.end) {
      const until = offsetAt(Math.min(bytesAt(info.tail), bytesAt(range.start) + RUN_BYTES_MAX), info.tail)
      return this.#start((signal) => readRun(this.stream, run, range.end, until, signal, (end) => (range.end = end)))
    }
    addEvents(run, window.entries.slice(window.countUntil(range.end)))
    range.end = window.end
    if (run.isWorkflow !== this.#wasWorkflow) this.update(at)
  }

  /** @param {(signal: AbortSignal) => Promise<unknown>} work */
  #start(work) {
    const signal = this.#reads.begin()
    this.isBusy = true
    const finish = (/** @type {unknown} */ error) => {
      if (signal.aborted) return
      // After a trim or a deletion, the log soon knows where the stream begins.
      if (hasStatus(error, 404, 410)) return void setTimeout(finish, 1000)
      ;[this.isBusy, this.progress, this.error] = [false, undefined, error]
      this.changed()
    }
    detach(
      work(signal).then(() => finish(undefined)),
      finish,
    )
  }

  /** @param {import("../api/stream.js").Info} info @param {string | undefined} at @param {AbortSignal} signal */
  async #load({ start: earliest, tail }, at, signal) {
    const isLong = bytesAt(tail) - bytesAt(earliest) > RUN_BYTES_MAX
    const before = (/** @type {string} */ offset, /** @type {number} */ bytes) =>
      offsetAt(Math.max(bytesAt(earliest), bytesAt(offset) - bytes), tail)
    const start = isLong ? before(at ?? tail, RUN_BYTES_MAX / 2) : earliest
    const until = offsetAt(Math.min(bytesAt(tail), bytesAt(start) + RUN_BYTES_MAX), tail)
    if (!this.run) this.progress = 0
    if (!this.run && at === undefined && isBefore(start, before(tail, 2 * PREVIEW_BYTES))) {
      const preview = new Run()
      await readRun(this.stream, preview, before(tail, PREVIEW_BYTES), tail, signal)
      preview.items = preview.items.filter((item) => !item.isCut && (item.kind !== "tool" || item.input !== undefined))
      if (preview.items.length > 0) [this.run, this.range] = [preview, { start: "", end: "" }]
      this.changed()
    }
    const run = new Run()
    const end = await readRun(this.stream, run, start, until, signal, (offset) => {
      if (this.progress !== undefined) this.progress = Math.min(1, (bytesAt(offset) - bytesAt(start)) / (bytesAt(until) - bytesAt(start)))
      this.changed()
    })
    ;[this.run, this.range] = [run, { start, end }]
    this.#wasWorkflow = run.isWorkflow
  }
}
