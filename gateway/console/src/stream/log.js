// Keeps a window of a stream current: pages in both directions, the live tail, and trims, deletion and reuse of the name.
// It knows no page elements.
//
// Invariant: the window has exactly the matching events between its start and its end, all of one incarnation of the stream.

import { hasStatus } from "../api/server.js"
import { areRelated, bytesAt } from "../lib/offsets.js"
import { Latest, isAbort, isHidden, poll, sleep, whenVisible } from "../lib/tasks.js"
import { EventWindow } from "./window.js"

/** @typedef {import("../api/stream.js").Info} Info */

const PAGE = 250
const DESCRIBE_EVERY_MS = 1500
const RECONNECT_MS = 200
/** The server ends each response after a while. That is no interruption if the next one begins within this time. */
const CONNECT_GRACE_MS = 1000
/** A follower that has missed more begins again at the tail: the window would drop these events anyway. */
const CATCH_UP_BYTES_MAX = 8 << 20

/** Emits `change`; `replaced` when the name belongs to another stream now; and `trimmed`. */
export class Log extends EventTarget {
  /** Whether the stream is absent, but its name is not free. */
  isKeptByForks = false
  /** @type {"loading" | "ready" | "missing" | "deleted"} */
  status = "loading"
  /** @type {Info | undefined} */
  info
  /** @type {EventWindow | undefined} */
  window
  /** Why the last request failed. It is cleared when the next one succeeds. @type {unknown} */
  error
  /** Whether new events push old ones out of a full window. Otherwise a full window leaves the tail. */
  isFollowing = true
  /** Whether the window receives what is appended. */
  isLive = false
  /** Whether it lacks a working connection for that. */
  isInterrupted = false
  #stream
  #reads
  #tailing
  /** Where the window is wanted; `undefined` for the tail. @type {string | undefined} */
  #anchor
  /** @type {Map<string, Promise<void>>} */
  #loading = new Map()

  /**
   * @param {import("../api/stream.js").Stream} stream
   * @param {import("../api/stream.js").Filter} filter
   * @param {AbortSignal} signal
   */
  constructor(stream, filter, signal) {
    super()
    this.#stream = stream
    /** Another filter needs another window: call `show`. */
    this.filter = filter
    this.#reads = new Latest(signal)
    this.#tailing = new Latest(signal)
  }

  /** Whether another window is on its way. */
  get isMoving() {
    return this.#loading.has("window")
  }

  get hasEarlier() {
    return !!this.window && !!this.info && this.window.start > this.info.start
  }

  get hasLater() {
    return !!this.window && !!this.info && !this.isLive && this.window.end < this.info.tail
  }

  /**
   * Opens the stream around an offset or at its tail, and watches it from then on.
   * @param {string | undefined} at
   */
  start(at) {
    this.#anchor = at
    const signal = this.#reads.parent
    const check = async () => {
      await this.#describe(signal)
      if (this.status === "missing" || this.status === "deleted") return
      if (!this.window && this.#loading.size === 0) void this.show(this.#anchor)
      else if (this.window && this.error) {
        this.error = undefined
        this.#changed()
      }
    }
    poll(DESCRIBE_EVERY_MS, signal, check, (error) => this.#fail(error))
  }

  /** Replaces the window with one around an offset, or at the tail. @param {string | undefined} at */
  async show(at) {
    this.#cancel()
    this.#anchor = at
    await this.#load("window", async (signal) => {
      const page = await this.#stream.backwards(at, PAGE, signal, this.filter)
      const window = new EventWindow(page.end)
      window.prepend(page.entries, page.start)
      const next = at === undefined ? undefined : await this.#stream.forwards(window.end, PAGE, signal, this.filter)
      if (next) window.append(next.entries, next.end)
      this.window = window
      this.status = "ready"
      this.#reached(window.end)
      if (!next?.hasMore) void this.#tail(window)
    })
  }

  /** Adds a page before the window. With a filter it can be empty although there are more. */
  async earlier() {
    const window = this.window
    if (!window || !this.hasEarlier) return
    await this.#load("earlier", async (signal) => {
      const from = window.start
      const page = await this.#stream.backwards(from, PAGE, signal, this.filter)
      // New events have pushed the beginning of the window on.
      if (window.start !== from) return
      const end = window.end
      window.prepend(page.entries, page.start)
      if (window.end < end) this.#leaveTail()
    })
  }

  /** Adds a page after the window, and goes live if that reaches the tail. */
  async later() {
    const window = this.window
    if (!window || !this.hasLater) return
    await this.#load("later", async (signal) => {
      const from = window.end
      const page = await this.#stream.forwards(from, PAGE, signal, this.filter)
      if (window.end !== from) return
      window.append(page.entries, page.end)
      this.#reached(page.end)
      if (!page.hasMore) void this.#tail(window)
    })
  }

  /**
   * Runs one read of each kind at a time, and none beside the read of a new window.
   * @param {string} kind
   * @param {(signal: AbortSignal) => Promise<void>} read
   */
  #load(kind, read) {
    const [loading, signal] = [this.#loading, this.#reads.signal]
    const running = loading.get("window") ?? loading.get(kind)
    if (running) return running
    const run = async () => {
      try {
        await read(signal)
        this.error = undefined
      } catch (error) {
        // A description tells what became of the stream, and drops a window that is gone.
        if (hasStatus(error, 404, 410)) await this.#describe(signal).catch(() => undefined)
        if (!signal.aborted) this.#fail(error)
      }
    }
    const work = run().finally(() => {
      loading.delete(kind)
      this.#changed()
    })
    loading.set(kind, work)
    return work
  }

  /** Receives appends until the window is replaced or leaves the tail. @param {EventWindow} window */
  async #tail(window) {
    const signal = this.#tailing.begin()
    const connection = new Latest(signal)
    const grace = new Latest(signal)
    const interrupt = () => {
      if (signal.aborted) return
      this.isInterrupted = true
      this.#changed()
    }
    const expectEvents = () => void sleep(CONNECT_GRACE_MS, grace.signal).then(interrupt, () => undefined)
    this.isLive = true
    expectEvents()
    /** @param {import("../api/stream.js").Entry[]} entries @param {string} end */
    const receive = (entries, end) => {
      grace.begin()
      this.isInterrupted = false
      if (!this.isFollowing && !window.hasRoomFor(entries)) this.#leaveTail()
      else window.append(entries, end)
      this.#reached(end)
      if (isHidden()) connection.cancel()
      this.#changed()
    }
    const hide = () => isHidden() && connection.cancel()
    globalThis.document?.addEventListener("visibilitychange", hide, { signal })
    try {
      while (this.info && !(this.info.isClosed && window.end >= this.info.tail)) {
        // However the response ends, the description says why. It also keeps the events of a new stream out of this window.
        await this.#stream.follow(window.end, this.filter, connection.begin(), receive).then(expectEvents, interrupt)
        await sleep(RECONNECT_MS, signal)
        await whenVisible(signal)
        await this.#describe(signal)
        signal.throwIfAborted()
        if (this.isFollowing && bytesAt(this.info.tail) - bytesAt(window.end) > CATCH_UP_BYTES_MAX) return await this.show(undefined)
      }
    } catch (error) {
      if (isAbort(error)) return
      this.#forget()
      this.#fail(error)
    } finally {
      grace.cancel()
    }
  }

  /** @param {AbortSignal} signal */
  async #describe(signal) {
    const asked = this.info
    const info = await this.#stream.describe(signal).catch((error) => {
      if (!hasStatus(error, 404, 410)) throw error
      this.isKeptByForks = hasStatus(error, 410)
    })
    const known = this.info
    if (!info) {
      this.#forget()
      this.error = undefined
      this.status = known ? "deleted" : "missing"
    } else if (known && (known.createdAt !== info.createdAt || !areRelated(known.tail, info.tail) || info.tail < (asked?.tail ?? ""))) {
      // A server in memory begins with the same offsets after a restart, and a restore can lose the newest events.
      this.#forget()
      this.#anchor = undefined
      this.info = info
      this.dispatchEvent(new Event("replaced"))
    } else {
      this.info = info
      if (known) this.#reached(known.tail)
      if (this.status !== "ready") this.status = "loading"
      this.#keepWithin(info)
      if (known && info.start > known.start) this.dispatchEvent(new Event("trimmed"))
    }
    this.#changed()
  }

  /** @param {Info} info */
  #keepWithin({ start }) {
    if (this.#anchor !== undefined && this.#anchor < start) this.#anchor = start
    if (!this.window || this.window.start >= start) return
    if (this.window.end >= start) return this.window.trim(start)
    this.#forget()
    this.#anchor = this.isFollowing ? undefined : start
  }

  /** The tail is at least here. @param {string} offset */
  #reached(offset) {
    if (this.info && offset > this.info.tail) this.info = { ...this.info, tail: offset }
  }

  #leaveTail() {
    this.#tailing.cancel()
    this.isLive = false
    this.isInterrupted = false
  }

  #cancel() {
    this.#leaveTail()
    this.#reads.begin()
    this.#loading = new Map()
  }

  /** Drops the window. The next description opens one again. */
  #forget() {
    this.#cancel()
    this.window = undefined
    this.status = "loading"
  }

  /** @param {unknown} error */
  #fail(error) {
    this.error = error
    this.#changed()
  }

  #changed() {
    this.dispatchEvent(new Event("change"))
  }
}
