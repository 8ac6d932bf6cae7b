// Reads a whole stream into the history of its document, and keeps that current. It knows no page elements.

import { hasStatus } from "../api/server.js"
import { pick, stringOf } from "../lib/json.js"
import { bytesAt, isBefore, offsetAt } from "../lib/offsets.js"
import { detach, sleep } from "../lib/tasks.js"
import { History } from "./history.js"
import { readUpdate } from "./update.js"

/**
 * @typedef {import("../api/stream.js").Info} Info
 * @typedef {{ base64: string, endsAt: number }} Stored An update, and the bytes of the stream up to its end.
 * @typedef {{ updates: Stored[], end: string }} Page
 */

/** Later events are not read. */
const DOCUMENT_BYTES_MAX = 64 << 20
/** The browser can draw between two pages of so many events. */
const PAGE_EVENTS = 20_000
const RETRY_MS = 1000
/** How often a document without its beginning looks for a snapshot. */
const SNAPSHOT_EVERY_MS = 5000
/** A message as `YjsProvider` writes it, and the comma or bracket after it. */
const MESSAGE = /\{"(update|presence)":"([A-Za-z\d+/=]+)"\}[,\]]/y

export class DocumentReader {
  history = new History()
  /** The offset at which the history begins: that of the stream, or of a snapshot. Empty until it is known. */
  start = ""
  /** The history has all events before this offset. */
  end = ""
  /** Whether version 1 is a snapshot that replaces trimmed events. */
  hasSnapshot = false
  /** Whether events were trimmed, and no snapshot has them. */
  lacksBeginning = false
  /** Whether the history has reached the tail once. */
  isLoaded = false
  isBusy = false
  /** @type {unknown} */
  error
  /** For each version from 1 on, the bytes of the stream up to its end. @type {number[]} */
  #ends = []
  #tail = ""
  #stream
  #changed
  #signal

  /** @param {import("../api/stream.js").Stream} stream @param {() => void} changed @param {AbortSignal} signal */
  constructor(stream, changed, signal) {
    this.#stream = stream
    this.#changed = changed
    this.#signal = signal
  }

  /** Whether it has read as much as it may. */
  get isFull() {
    return this.history.isFull || bytesAt(this.end) - bytesAt(this.start) >= DOCUMENT_BYTES_MAX
  }

  /** The last version at or before an offset. @param {string} offset */
  versionAt(offset) {
    const bytes = bytesAt(offset)
    let low = 0
    let high = this.#ends.length
    while (low < high) {
      const middle = (low + high) >> 1
      if ((this.#ends[middle] ?? 0) <= bytes) low = middle + 1
      else high = middle
    }
    return low
  }

  /** The offset after the event of a version. @param {number} version */
  offsetOf(version) {
    return offsetAt(this.#ends[version - 1] ?? bytesAt(this.start), this.#tail)
  }

  /** Begins a read if the stream has more than the history. @param {Info} info */
  update(info) {
    this.#tail = info.tail

    const isTrimmedAway = this.end === "" || isBefore(this.end, info.start)
    if (this.isBusy || this.error) return
    if (!isTrimmedAway && (this.isFull || this.end >= info.tail)) return

    const read = async () => {
      try {
        if (isTrimmedAway) await this.#begin(info)
        if (!this.lacksBeginning) await this.#readUntil(info.tail)
        this.isLoaded = true
      } catch (error) {
        if (!hasStatus(error, 404, 410)) throw error
        // After a trim or a deletion, the next description says where the stream begins.
        await sleep(RETRY_MS, this.#signal)
      }
    }

    this.isBusy = true
    const work = read().finally(() => {
      this.isBusy = false
      this.#changed()
    })
    detach(work, (error) => (this.error = error))
  }

  /** Starts a new history, with the oldest snapshot if events were trimmed. @param {Info} info */
  async #begin({ start }) {
    const isTrimmed = bytesAt(start) > 0
    const snapshot = isTrimmed ? await this.#stream.firstSnapshot(hasDocument, this.#signal) : undefined

    this.history = new History()
    this.#ends = []
    this.isLoaded = false
    this.hasSnapshot = snapshot !== undefined
    this.lacksBeginning = isTrimmed && !snapshot
    this.start = snapshot?.offset ?? start
    // Without a beginning the end stays empty, so each update looks for a snapshot again.
    this.end = this.lacksBeginning ? "" : this.start

    if (snapshot) this.#add(snapshot.bytes, bytesAt(snapshot.offset))
    if (this.lacksBeginning) {
      this.#changed()
      await sleep(SNAPSHOT_EVERY_MS, this.#signal)
    }
  }

  /** @param {string} tail */
  async #readUntil(tail) {
    /** @type {Promise<Page> | undefined} */
    let coming
    while (this.end < tail && !this.isFull) {
      const { updates, end } = await (coming ?? this.#readPage(this.end))
      if (end <= this.end) return

      // The server prepares the next page while this one is decoded. At a limit, nothing awaits it.
      coming = end < tail ? this.#readPage(end) : undefined
      coming?.catch(() => undefined)

      for (const { base64, endsAt } of updates) this.#add(base64, endsAt)
      this.end = this.history.isFull ? this.offsetOf(this.history.latest) : end
      this.#changed()
    }
  }

  /** @param {string | Uint8Array} encoded @param {number} endsAt */
  #add(encoded, endsAt) {
    this.history.add(readUpdate(encoded))
    if (!this.history.isFull) this.#ends.push(endsAt)
  }

  /** Records would be four times as large as the messages, so they are read only for a page with other events. @param {string} offset */
  async #readPage(offset) {
    const { text, end } = await this.#stream.messages(offset, PAGE_EVENTS, this.#signal)
    const updates = updatesIn(text, bytesAt(offset), bytesAt(end))
    if (updates) return { updates, end }

    const page = await this.#stream.forwards(offset, PAGE_EVENTS, this.#signal)
    const found = page.entries.flatMap((entry) => {
      const base64 = updateIn(entry)
      return base64 === undefined ? [] : { base64, endsAt: bytesAt(entry.next) }
    })
    return { updates: found, end: page.end }
  }
}

/** The update of an event. It is empty, and so damaged, if it is no text. @param {import("../api/stream.js").Entry} entry */
export function updateIn({ text }) {
  const value = text[0] === "{" ? pick(text, ["update"]) : undefined
  if (value === undefined || value === "null") return undefined
  return stringOf(value) ?? ""
}

/**
 * Nothing unless all messages have the form of `YjsProvider`. Each is stored with one separator, so its end follows from the lengths.
 * @param {string} array Messages as JSON. @param {number} start @param {number} end In bytes of the stream.
 */
function updatesIn(array, start, end) {
  /** @type {Stored[]} */
  const updates = []
  let endsAt = start

  MESSAGE.lastIndex = 1
  for (let found = MESSAGE.exec(array); found; found = MESSAGE.exec(array)) {
    endsAt += found[0].length
    if (found[1] === "update") updates.push({ base64: found[2] ?? "", endsAt })
  }
  return endsAt === end ? updates : undefined
}

/** Editors and the fold `yjs` publish such snapshots. A fold marks a state that lacks its beginning. @param {string} type */
const hasDocument = (type) => /^application\/(x-yjs-update|octet-stream)/.test(type) && !type.includes("; fold-start=")
