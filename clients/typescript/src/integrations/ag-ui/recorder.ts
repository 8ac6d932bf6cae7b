// Stores the events of one run in batches, and renews its lease. Each append is conditional, so any other writer fences the run.

import type { BaseEvent } from "@ag-ui/client"

import { byteLength } from "../../transport/content.js"
import { UrsulaError, isOneOf } from "../../transport/errors.js"
import { toJson } from "../../transport/json.js"
import { REQUEST_BYTES_MAX } from "../../write/encode.js"
import { BUFFER_BYTES, writerFull } from "../../write/producer.js"
import { heartbeat } from "./events.js"
import { BEATS_PER_LEASE } from "./thread.js"
import type { Thread } from "./thread.js"

export class Recorder {
  /** Aborted with the first failure. Nothing is stored after it. */
  readonly failure = new AbortController()
  /** As JSON, because an agent may change an object after it has sent it. */
  readonly #queue: string[] = []
  #length = 0
  #sending: Promise<void> | undefined
  #timer: ReturnType<typeof setTimeout> | undefined

  constructor(
    private readonly thread: Thread,
    private readonly leaseMs: number,
    private readonly onStored: (events: BaseEvent[]) => void,
  ) {
    this.#awaitHeartbeat()
  }

  /** Never throws. The events begin in the same batch. */
  push(...events: BaseEvent[]): void {
    if (this.failure.signal.aborted) return
    try {
      const json = events.map((event) => toJson(event, false)).join()
      if (this.#length + json.length > BUFFER_BYTES) throw writerFull()
      this.#queue.push(json)
      this.#length += json.length
      this.#sending ??= this.#send()
    } catch (error) {
      this.failure.abort(error)
    }
  }

  /** Waits until all events are stored, and stops the heartbeats. */
  async finish(): Promise<void> {
    while (this.#sending) await this.#sending
    clearTimeout(this.#timer)
    this.failure.signal.throwIfAborted()
  }

  async #send(): Promise<void> {
    clearTimeout(this.#timer)
    try {
      do this.onStored(await this.thread.append(this.#takeBatch()))
      while (this.#queue.length > 0 && !this.failure.signal.aborted)
      this.#awaitHeartbeat()
    } catch (error) {
      const isFenced = isOneOf(error, ["offset_mismatch", "stream_not_found"])
      const message = `another process has taken over, cleared or deleted ${this.thread.stream.name}: the rest of this run is not stored`
      this.failure.abort(isFenced ? new UrsulaError("lease_lost", message, { cause: error }) : error)
    }
    this.#sending = undefined
  }

  #takeBatch(): BaseEvent[] {
    let count = 0
    let length = 0
    // With brackets and commas.
    let bytes = 1
    for (const json of this.#queue) {
      bytes += byteLength(json) + 1
      if (count > 0 && bytes > REQUEST_BYTES_MAX) break
      count += 1
      length += json.length
    }
    this.#length -= length
    return JSON.parse(`[${this.#queue.splice(0, count).join()}]`)
  }

  #awaitHeartbeat(): void {
    this.#timer = setTimeout(() => this.push(heartbeat()), this.leaseMs / BEATS_PER_LEASE)
  }
}
