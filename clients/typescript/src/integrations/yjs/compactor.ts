// Publishes the document as a snapshot from time to time, unless the server or another editor does.
//
// A snapshot can replace all messages before its offset, so it must contain them, and the previous snapshot. It must also
// contain nothing that the stream lacks: an editor that follows the messages would never get such an edit, could not apply
// the edits that build on it, and would leave it out of the next snapshot.

import * as Y from "yjs"

import { UrsulaError } from "../../transport/errors.js"
import { pause } from "../../transport/waking.js"
import { isDocument } from "./messages.js"
import type { DocumentStream } from "./messages.js"
import type { Replica } from "./replica.js"
import { SNAPSHOT_TYPE, SNAPSHOT_TYPE_WITH_VERSIONS, foldedState } from "./source.js"

/** Each editor waits for a random part of this time, so that usually only the first one publishes. */
const WITHIN_MS = 5000
/** The messages between two measurements of the document, each of which encodes all of it. */
const MEASURE_EVERY = 500

export interface Compactable {
  readonly doc: Y.Doc
  readonly status: string
  flush(): Promise<void>
}

export class Compactor {
  #isRunning = false
  /** Whether this editor leaves snapshots to the server, or to editors with the permission. */
  #isRetired = false
  /** The newest snapshot of which this editor has heard. */
  #heard: string | undefined

  constructor(
    private readonly stream: DocumentStream,
    private readonly provider: Compactable,
    private readonly replica: Replica,
    /** A fixed number of messages between snapshots. Without it, their bytes decide. */
    private readonly every: number | undefined,
    private readonly signal: AbortSignal,
  ) {}

  /** Publishes a snapshot if one is due. A failure costs only time at the next opening, so it is not reported. */
  async check(): Promise<void> {
    if (this.#isRunning || this.#isRetired || this.replica.count < (this.every ?? MEASURE_EVERY)) return
    this.#isRunning = true
    try {
      if (this.every === undefined && !this.#isWorthwhile()) {
        this.replica.count = 0
        return
      }
      await pause(Math.random() * WITHIN_MS, this.signal)
      await this.#compact()
      this.#reset()
    } catch (error) {
      const { status, code } = error instanceof UrsulaError ? error : { status: 0, code: "" }
      this.#isRetired = status === 401 || status === 403
      // A position within an append is refused, so the next message tries again.
      if (code !== "offset_invalid") this.#reset()
    } finally {
      this.#isRunning = false
    }
  }

  /** Whether a snapshot is smaller than the messages that it saves a new editor from reading. */
  #isWorthwhile(): boolean {
    return Y.encodeStateAsUpdate(this.provider.doc).length <= this.replica.bytes
  }

  #reset(): void {
    this.replica.count = 0
    this.replica.bytes = 0
  }

  async #compact(): Promise<void> {
    const { stream, provider, replica, signal } = this
    const { snapshot: newest } = await stream.info({ signal })
    const isNews = newest !== undefined && newest !== this.#heard && newest !== replica.snapshot
    this.#heard = newest
    if (isNews) return
    // The stream or its fold may be newer than this editor.
    this.#isRetired = (await foldedState(stream, signal)) !== undefined
    if (this.#isRetired) return
    const previous = newest === replica.snapshot ? undefined : await stream.snapshot(undefined, { signal })
    if (previous && isDocument(previous) && previous.next <= replica.next) replica.merge(previous)
    while (provider.status !== "saved") await provider.flush()
    const { next } = replica
    const type = replica.hasVersions ? SNAPSHOT_TYPE_WITH_VERSIONS : SNAPSHOT_TYPE
    await stream.publish(next, Y.encodeStateAsUpdate(provider.doc), { type, signal })
    replica.snapshot = next
  }
}
