// Finds out whether a stream is a document of Yjs. Only then it loads the other files of this folder, so other streams do not pay for them.

import { bytesAt } from "../lib/offsets.js"
import { Latest, detach } from "../lib/tasks.js"

/** The form of what `YjsProvider` writes. Other programs can use it too, so the decoder has the last word. */
const CANDIDATE = /^\{\s*"(update|presence)":\s*"[A-Za-z\d+/]{4,}={0,2}"\s*\}$/
/** How many events are looked at, and how often. */
const PROBE = { events: 100, times: 50 }
/** The condition that hides the cursors of editors. */
const WITHOUT_PRESENCE = "!/presence"

/** @param {import("../api/stream.js").Entry} entry */
export const isCandidate = ({ kind, text }) => kind === "json" && CANDIDATE.test(text)

/** Whether a trim has left no event. @param {import("../api/stream.js").Info} info */
export const hasOnlySnapshot = ({ start, tail, snapshotOffset }) => start === tail && bytesAt(start) > 0 && snapshotOffset !== undefined

export class DocumentLoader {
  /** Whether the first events are being looked at. The screen waits, so that it does not begin with another view. */
  isDeciding = false
  #probes = { count: 0, end: "" }
  #isProbing = false
  #player
  #redraw
  #loads

  /**
   * @param {import("../stream/player.js").Player} player
   * @param {URLSearchParams} query
   * @param {() => void} redraw
   * @param {AbortSignal} signal
   */
  constructor(player, query, redraw, signal) {
    this.showsCursors = query.has("cursors")
    /** What the user looks for in the history. */
    this.wanted = query.get("find") ?? ""
    this.#player = player
    this.#redraw = redraw
    this.#loads = new Latest(signal)
    player.log.addEventListener("replaced", () => this.#forget())
  }

  /** What the URL keeps. */
  get query() {
    return { find: this.wanted, cursors: this.showsCursors ? "shown" : undefined }
  }

  /** The filter of the events that the screen lists. */
  get filter() {
    const { filter, document } = this.#player
    if (!document || this.showsCursors) return filter
    return { ...filter, where: [...filter.where, WITHOUT_PRESENCE] }
  }

  toggleCursors() {
    this.showsCursors = !this.showsCursors
    void this.#applyFilter()
    this.#redraw()
  }

  update() {
    const { stream, log, document } = this.#player
    const { info, window } = log
    if (!info || !window || this.#isProbing) return
    if (document) return document.reader.update(info)
    if (this.#probes.end === window.end || this.#probes.count === PROBE.times) return

    const isFirst = this.#probes.count === 0
    this.#probes = { count: this.#probes.count + 1, end: window.end }
    const candidates = window.entries.slice(-PROBE.events).filter(isCandidate)
    if (candidates.length === 0 && !(stream.isJson && hasOnlySnapshot(info))) return

    this.#isProbing = true
    this.isDeciding = isFirst
    const signal = this.#loads.begin()
    const work = this.#probe(candidates, info, signal).finally(() => {
      if (signal.aborted) return
      this.#isProbing = false
      this.isDeciding = false
      this.#redraw()
    })
    detach(work, (error) => this.#player.tell(error))
  }

  /** @param {import("../api/stream.js").Entry[]} candidates @param {import("../api/stream.js").Info} info @param {AbortSignal} signal */
  async #probe(candidates, info, signal) {
    const { DocumentView, isDocument } = await import("./view.js")
    if (!(await isDocument(this.#player.stream, candidates, signal))) return
    signal.throwIfAborted()

    const document = new DocumentView(this.#player, this.#redraw, signal)
    this.#player.document = document
    document.reader.update(info)
    if (!this.showsCursors) await this.#applyFilter()
  }

  #applyFilter() {
    const { log, at } = this.#player
    log.filter = this.filter
    return log.show(at)
  }

  #forget() {
    this.#loads.cancel()
    this.#probes = { count: 0, end: "" }
    this.#isProbing = false
    this.isDeciding = false
    if (!this.#player.document) return

    this.#player.document = undefined
    void this.#applyFilter()
  }
}
