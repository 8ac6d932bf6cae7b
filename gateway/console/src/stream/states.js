// Keeps the states before and after the event at the playhead, with one read at a time. It knows no page elements.

import { hasStatus } from "../api/server.js"
import { Latest, detach, sleep } from "../lib/tasks.js"

/** @typedef {import("../api/stream.js").State} State */

/** The pause between reads while the playhead follows the tail. */
const FOLLOW_PAUSE_MS = 250
/** A read for an earlier playhead that takes longer is cancelled. Cancelling costs a connection. */
const CANCEL_AFTER_MS = 500
/** A fold may be pushed, replaced or repaired meanwhile. */
const READ_AGAIN_MS = 5000

export class States {
  /** @type {{ position: string, before?: State | undefined, after?: State, error?: unknown } | undefined} */
  result
  /** @type {number | undefined} */
  #beganAt
  #endedAt = 0
  #wanted = ""
  #player
  #changed
  #reads

  /**
   * @param {import("./player.js").Player} player
   * @param {string | undefined} preview A built-in fold, instead of the stream's own.
   * @param {() => void} changed
   * @param {AbortSignal} signal
   */
  constructor(player, preview, changed, signal) {
    this.preview = preview
    this.#player = player
    this.#changed = changed
    this.#reads = new Latest(signal)
    player.log.addEventListener("replaced", () => this.choose(this.preview))
  }

  /** Whether the result is that of an earlier playhead. */
  get isStale() {
    return this.#player.at !== undefined && this.result?.position !== this.#player.at
  }

  /** @param {string | undefined} preview */
  choose(preview) {
    this.#reads.cancel()
    this.preview = preview
    this.result = this.#beganAt = undefined
    this.#changed()
  }

  /** Begins a read if the result is not current. */
  update() {
    const { position, entry, at } = this.#player
    if (position === undefined) return
    if (this.#beganAt !== undefined) {
      if (at === undefined || position === this.#wanted || performance.now() - this.#beganAt < CANCEL_AFTER_MS) return
    } else if (this.result?.position === position && performance.now() - this.#endedAt < READ_AGAIN_MS) return
    const signal = this.#reads.begin()
    ;[this.#beganAt, this.#wanted] = [performance.now(), position]
    /** @param {string} offset */
    const read = (offset) => this.#player.state(offset, this.preview, signal)
    const work = async () => {
      try {
        // The earlier state first: the server continues from it. A trim may have removed it.
        const before = entry && (await read(entry.offset).catch((error) => (hasStatus(error, 410) ? undefined : Promise.reject(error))))
        this.result = { position, before, after: await read(position) }
      } catch (error) {
        signal.throwIfAborted()
        this.result = { position, error }
      }
      this.#changed()
      if (at === undefined) await sleep(FOLLOW_PAUSE_MS, signal)
      ;[this.#beganAt, this.#endedAt] = [undefined, performance.now()]
      this.#changed()
    }
    detach(work(), (error) => this.#player.tell(error))
  }
}
