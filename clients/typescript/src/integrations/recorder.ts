// Stores the records of one run in batches, and a heartbeat when it has none. One append is in flight, and the next has what
// has arrived meanwhile.

import { byteLength } from "../transport/content.js"
import { toJson } from "../transport/json.js"
import { REQUEST_BYTES_MAX } from "../write/encode.js"
import { BUFFER_BYTES, writerFull } from "../write/producer.js"
import { BEATS_PER_TIMEOUT } from "./silence.js"

export interface RecorderOptions<R> {
  store(records: R[]): Promise<void>
  heartbeat: R
  /** After so long without a record, readers take the run for dead. */
  timeoutMs: number
}

export class Recorder<R> {
  /** Aborted with the first failure, or by the owner. Nothing is stored after it. */
  readonly stopped = new AbortController()
  readonly #queue: { records: R[]; length: number; bytes: number }[] = []
  /** The characters of JSON in the queue. */
  #length = 0
  #inFlight: Promise<void> | undefined
  #timer: ReturnType<typeof setTimeout> | undefined

  constructor(private readonly options: RecorderOptions<R>) {
    this.stopped.signal.addEventListener("abort", () => clearTimeout(this.#timer))
    this.#sendNext()
  }

  /** Never throws. The records are in the same batch. */
  push(...records: R[]): void {
    try {
      this.pushJson(records.map((record) => toJson(record, false)).join())
    } catch (error) {
      this.stopped.abort(error)
    }
  }

  /** Queues copies, because a program may change an object after it has sent it. Returns them. */
  pushJson(json: string): R[] {
    if (this.#length + json.length > BUFFER_BYTES) throw writerFull()

    const records: R[] = JSON.parse(`[${json}]`)
    if (this.stopped.signal.aborted) return records

    this.#queue.push({ records, length: json.length, bytes: byteLength(json) })
    this.#length += json.length
    if (!this.#inFlight) this.#sendNext()
    return records
  }

  /** Back pressure: waits while a whole batch is queued. */
  async ready(): Promise<void> {
    while (this.#inFlight && this.#length >= REQUEST_BYTES_MAX) await this.#inFlight
  }

  /** Waits until all records are stored, and stops the heartbeats. */
  async finish(): Promise<void> {
    while (this.#inFlight) await this.#inFlight

    clearTimeout(this.#timer)
    this.stopped.signal.throwIfAborted()
  }

  #sendNext(): void {
    const { store, heartbeat, timeoutMs } = this.options
    clearTimeout(this.#timer)
    this.#inFlight = undefined
    if (this.stopped.signal.aborted) return

    if (this.#queue.length === 0) {
      this.#timer = setTimeout(() => this.push(heartbeat), timeoutMs / BEATS_PER_TIMEOUT)
    } else {
      const stored = store(this.#takeBatch()).catch((error) => this.stopped.abort(error))
      this.#inFlight = stored.then(() => this.#sendNext())
    }
  }

  #takeBatch(): R[] {
    let count = 0
    // With brackets and commas.
    let total = 1
    for (const { length, bytes } of this.#queue) {
      total += bytes + 1
      if (count > 0 && total > REQUEST_BYTES_MAX) break
      count += 1
      this.#length -= length
    }
    return this.#queue.splice(0, count).flatMap(({ records }) => records)
  }
}
