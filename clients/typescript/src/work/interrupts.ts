// Finds the messages that interrupt handlers: the option `interrupt` of `work`.
//
// One connection of the worker brings new ones. A scan of the stream finds those that it may have missed: before a
// handler and each of its steps, and after each start of the connection.

import { followMany } from "../read/many.js"
import { UrsulaError, isOneOf } from "../transport/errors.js"
import { pause } from "../transport/waking.js"
import type { Endpoint } from "./endpoint.js"
import { checkedController } from "./lease.js"
import { Scan, filtered } from "./scans.js"
import { hasFields } from "./task.js"
import type { Fields, Task } from "./task.js"

/** While the connection fails, streams are scanned so often. */
const POLL_MS = 1000
/** No interrupt can follow in a stream that was deleted, or is not JSON. */
const WITHOUT_INTERRUPTS = ["stream_not_found", "stream_gone", "not_json"]

/** Whether an interrupt follows one message. */
export class Watch {
  isInterrupted = false
  readonly stream: string
  readonly start: string
  readonly #ending: AbortController
  readonly #scan: Scan
  readonly #onLoss = () => this.#ending.abort(this.lost.reason)

  constructor(
    scan: Scan,
    task: Task,
    private readonly lost: AbortSignal,
  ) {
    this.stream = task.stream
    this.start = task.next
    this.#scan = scan
    // Reading `aborted` makes the lease look at the clock.
    this.#ending = checkedController(() => void lost.aborted)
    lost.addEventListener("abort", this.#onLoss)
  }

  /** Aborted when the handler is interrupted, or the lease is lost. */
  get signal(): AbortSignal {
    return this.#ending.signal
  }

  interrupt(): void {
    this.isInterrupted = true
    this.#ending.abort(new UrsulaError("interrupted", `a later message of ${this.stream} has interrupted the handler`))
  }

  /** Finds an interrupt that is stored by now. */
  async scan(signal = this.lost): Promise<void> {
    const scan = this.#scan
    while (!this.isInterrupted) {
      try {
        for await (const _ of scan.matches(signal)) return this.interrupt()
        return
      } catch (error) {
        if (isOneOf(error, WITHOUT_INTERRUPTS)) return

        const earliest = isOneOf(error, ["offset_gone"]) && error.headers.get("stream-earliest-offset")
        if (!earliest || earliest <= scan.position) throw error
        scan.position = earliest
      }
    }
  }

  end(): void {
    this.lost.removeEventListener("abort", this.#onLoss)
  }
}

/** The watches of a worker, at most one for each slot, and their connection. */
export class Interrupts {
  readonly #watches = new Set<Watch>()
  /** The longest one that has all streams which were watched so far. */
  #folder: string | undefined
  #following: AbortController | undefined
  #hasWarned = false

  constructor(
    private readonly endpoint: Endpoint,
    private readonly fields: Fields,
  ) {}

  watch(task: Task, lost: AbortSignal): Watch {
    const watch = new Watch(new Scan(this.endpoint.http, task, this.fields), task, lost)
    this.#watches.add(watch)
    this.#cover(task.stream)
    return watch
  }

  unwatch(watch: Watch): void {
    this.#watches.delete(watch)
    watch.end()
  }

  close(): void {
    this.#following?.abort()
  }

  #cover(stream: string): void {
    let folder = this.#folder ?? parentOf(stream)
    while (!stream.startsWith(folder)) folder = parentOf(folder)
    if (folder === this.#folder) return

    this.close()
    this.#folder = folder
    this.#following = new AbortController()
    // It ends only when it is aborted.
    this.#follow(folder, this.#following.signal).catch(() => {})
  }

  async #follow(folder: string, signal: AbortSignal): Promise<void> {
    for (;;) {
      try {
        await this.#listen(folder, signal)
      } catch (error) {
        signal.throwIfAborted()
        if (!this.#hasWarned) this.endpoint.warn("interrupts cannot be followed, and are read once a second:", error)
        this.#hasWarned = true
      }

      await pause(POLL_MS, signal)
      await this.#scanAll(signal)
    }
  }

  /** Begins at the present. Later connections continue at the position of the earlier one. */
  async #listen(prefix: string, signal: AbortSignal): Promise<void> {
    let isNew = true
    const scanAll = async () => {
      isNew = false
      this.#hasWarned = false
      while (!(await this.#scanAll(signal))) await pause(POLL_MS, signal)
    }
    const onUpToDate = () => {
      if (isNew) scanAll().catch(() => {})
    }

    const http = filtered(this.endpoint.http, this.fields)
    for await (const event of followMany(http, { prefix, onUpToDate, signal }, true)) {
      if (!hasFields(event.data, this.fields)) continue
      for (const watch of this.#watches) {
        if (watch.stream === event.stream && event.offset >= watch.start) watch.interrupt()
      }
    }
  }

  /** Resolves with whether all scans have succeeded. */
  async #scanAll(signal: AbortSignal): Promise<boolean> {
    const tryScan = async (watch: Watch) => {
      try {
        // Each scan has a signal of its own, because Node warns of more than ten listeners.
        await watch.scan(AbortSignal.any([signal]))
        return true
      } catch (error) {
        if (signal.aborted) return true
        this.endpoint.warn(`${watch.stream} cannot be read for an interrupt:`, error)
        return false
      }
    }

    const results = await Promise.all(Array.from(this.#watches, tryScan))
    return results.every(Boolean)
  }
}

/** The folder of a stream or of a folder, with its last slash. */
function parentOf(name: string): string {
  return name.slice(0, name.slice(0, -1).lastIndexOf("/") + 1)
}
