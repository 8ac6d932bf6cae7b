// The writer that programs use. It encodes messages, and leaves their delivery to a producer.

import { isOneOf, withOutcome } from "../transport/errors.js"
import type { Encoder } from "./encode.js"
import type { Fence } from "./fence.js"
import { Keepalive, RUN_PATIENCE_MS } from "./keepalive.js"
import { Producer } from "./producer.js"
import type { WriterOptions } from "./producer.js"
import type { Target } from "./target.js"
import { IDLE_MS_MIN, wholeMs } from "./timers.js"

export type { WriterOptions }

/** Appends messages in order. `T` is their type. */
export class Writer<T> {
  readonly name: string
  readonly #producer: Producer
  readonly #encoder: Encoder
  readonly #options: WriterOptions
  #keepalive: Keepalive | undefined
  /** Resolves when the timer of `abandonAfterMs` is set, or the writer has failed. */
  readonly #started: Promise<void> | undefined

  constructor(target: Target, name: string | undefined, options: WriterOptions, fence?: Fence) {
    const { abandonAfterMs, setsStatus = false } = options
    if (setsStatus && abandonAfterMs === undefined) throw new TypeError("`setsStatus` needs `abandonAfterMs`")

    this.#options = { ...options }
    if (abandonAfterMs !== undefined) this.#options.patienceMs ??= target.http.options.patienceMs ?? RUN_PATIENCE_MS
    this.#producer = new Producer(target, name, this.#options, false, fence)
    this.#encoder = target.encoder
    this.name = this.#producer.name
    if (abandonAfterMs === undefined) return
    const idleMs = wholeMs("abandonAfterMs", abandonAfterMs, IDLE_MS_MIN)
    this.#keepalive = keepaliveOf(target, new WeakRef(this), this.#producer, idleMs, setsStatus)
    const started = start(this.#keepalive, target, this.#options).catch(withOutcome(false))
    this.#started = this.#producer.pauseUntil(started)
  }

  /**
   * Appends a message. Await the result to know that the message is stored; it is an offset after the message. Programs that
   * write many messages only await `ready` before each, and `flush` or `finish` at the end. A failure that no caller looks at
   * becomes a warning, and the exit code 1.
   * @throws if the message cannot be stored, or an earlier one was not
   */
  append(message: T): Promise<string> {
    this.#producer.throwIfStopped()
    return this.#producer.append(this.#encoder.one(message))
  }

  /** The same for several messages, which are stored together: all or none, and nothing between them. */
  appendMany(messages: Iterable<T>): Promise<string> {
    this.#producer.throwIfStopped()
    return this.#producer.append(this.#encoder.many(messages))
  }

  /** Whether the writer has stopped, because a message was not stored. */
  get hasFailed(): boolean {
    return this.#producer.hasFailed
  }

  /** Resolves when there is room for more messages. */
  get ready(): Promise<void> {
    return this.#producer.ready
  }

  /** Resolves when all messages are stored, with an offset after them. Rejects if one was not stored. */
  async flush(): Promise<string> {
    if (this.#started) await this.#started
    return this.#producer.flush()
  }

  /** Like `flush`, and then cancels the timer of `abandonAfterMs`. The stream stays open. */
  async release(): Promise<string> {
    const next = await this.flush()
    const { signal, patienceMs } = this.#options
    await this.#keepalive?.cancel({ signal, patienceMs })
    this.#keepalive = undefined
    return next
  }

  /** Appends a last message, if there is one, and closes the stream. Rejects if any message was not stored. */
  async finish(last?: T): Promise<string> {
    if (last !== undefined) void this.append(last)
    // The status must follow the last message, and a closed stream refuses the timer that sets it.
    if (this.#options.setsStatus) await this.release()

    const next = await this.#producer.close()
    this.#keepalive?.abort()
    return next
  }
}

/** The reference is weak, so the renewals end with a writer that the program has dropped. */
function keepaliveOf(target: Target, writer: WeakRef<object>, producer: Producer, idleMs: number, setsStatus: boolean): Keepalive {
  return new Keepalive(target, {
    timer: { idleMs, data: target.encoder.isJson ? { type: "abandoned" } : undefined },
    setsStatus,
    isOver: () => producer.hasFailed || writer.deref() === undefined,
    producer: () => producer.identity,
  })
}

/** Creates a missing stream at once, because a run can die before its first message. */
async function start(keepalive: Keepalive, target: Target, options: WriterOptions): Promise<void> {
  const { signal, patienceMs, creates = true } = options
  await target.sender.pacers.beginnings.run(async () => {
    try {
      await keepalive.start({ signal, patienceMs })
    } catch (error) {
      if (!creates || !isOneOf(error, ["stream_not_found"])) throw error
      await target.create(signal)
      await keepalive.start({ signal, patienceMs })
    }
  })
}
