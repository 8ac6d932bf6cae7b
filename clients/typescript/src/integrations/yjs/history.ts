// The versions of a document: one after each stored edit. Changes nothing.

import * as Y from "yjs"

import type { Ursula } from "../../client.js"
import { updateOf, warnOfSkipped } from "./messages.js"
import type { DocumentStream, OnSkipped } from "./messages.js"
import { readFromStart } from "./source.js"

export interface HistoryOptions {
  /** Ends the read with the reason of this signal. */
  signal?: AbortSignal
  /** Called for a message that has no valid update, with the position after it. By default a warning on the console. */
  onSkipped?: OnSkipped
}

export interface Version {
  /** When the server stored the edit. Unknown for a snapshot. */
  time: Date | undefined
  /** The position after the edit. A fork at this position is a copy of this version. */
  next: string
}

/** A version is computed from the nearest of at most so many copies of the document. */
const CHECKPOINTS_MAX = 32
/** The least number of edits between two of them. */
const STRIDE_MIN = 200

/** Reads all edits of the document in the stream `name`, up to now. */
export async function readHistory(client: Ursula, name: string, options: HistoryOptions = {}): Promise<YjsHistory> {
  const { signal = new AbortController().signal, onSkipped = warnOfSkipped(name) } = options
  const stream: DocumentStream = client.stream(name)
  const events = await readFromStart(stream, signal)
  const [versions, updates]: [Version[], Uint8Array[]] = [[], []]
  for (const event of events) {
    const update = updateOf(event, onSkipped)
    if (!update) continue
    versions.push({ time: event.time, next: event.next })
    updates.push(update)
  }
  return new YjsHistory(versions, events[0]?.kind !== "snapshot", updates)
}

export class YjsHistory {
  readonly #updates: Uint8Array[]
  readonly #stride: number
  /** The document after 1, 2, 3, ... strides, as far as they were needed. */
  readonly #checkpoints: Uint8Array[] = []

  constructor(
    /** The oldest is the first. */
    readonly versions: readonly Version[],
    /** False if earlier edits were trimmed: then the first version is the snapshot that replaces them. */
    readonly isComplete: boolean,
    updates: Uint8Array[],
  ) {
    this.#updates = updates
    this.#stride = Math.max(STRIDE_MIN, Math.ceil(updates.length / CHECKPOINTS_MAX))
  }

  /**
   * A new document with the version of this index, or as it was at this time.
   * @throws RangeError if there is no such version, or if it was trimmed
   */
  at(version: number | Date): Y.Doc {
    const count = version instanceof Date ? this.#countAt(version) : version + 1
    if (!(version instanceof Date) && !this.versions[version]) {
      throw new RangeError(`there are ${this.versions.length} versions, counted from 0: ${version} is none of them`)
    }
    const doc = new Y.Doc()
    const known = Math.min(this.#checkpoints.length, Math.floor(count / this.#stride))
    const checkpoint = this.#checkpoints[known - 1]
    if (checkpoint) Y.applyUpdate(doc, checkpoint)
    for (let done = known * this.#stride; done < count; done += this.#stride) {
      const updates = this.#updates.slice(done, Math.min(done + this.#stride, count))
      doc.transact(() => updates.forEach((update) => Y.applyUpdate(doc, update)))
      if (updates.length === this.#stride) this.#checkpoints.push(Y.encodeStateAsUpdate(doc))
    }
    return doc
  }

  /** The number of versions up to a time. */
  #countAt(time: Date): number {
    if (Number.isNaN(time.getTime())) throw new RangeError("the time is invalid")
    const count = this.versions.findLastIndex((version) => !version.time || version.time <= time) + 1
    // The snapshot has no time, so it may contain later edits.
    if (!this.isComplete && count === 1) throw new RangeError(`the version of ${time.toISOString()} was trimmed`)
    return count
  }
}
