// The writer that programs use. It encodes messages, and leaves their delivery to a producer.

import type { Encoder } from "./encode.js"
import { Producer } from "./producer.js"
import type { Fence, Target, WriterOptions } from "./producer.js"

export type { WriterOptions }

/** Appends messages in order. `T` is their type. */
export class Writer<T> {
  readonly name: string
  readonly #producer: Producer
  readonly #encoder: Encoder

  constructor(target: Target, name: string | undefined, options: WriterOptions, fence?: Fence) {
    this.#producer = new Producer(target, name, options, false, fence)
    this.#encoder = target.encoder
    this.name = this.#producer.name
  }

  /**
   * Appends a message. Await the result to know that the message is stored; it is an offset after the message. Programs that
   * write many messages only await `ready` before each, and `flush` or `finish` at the end. A failure that no caller looks at
   * becomes a warning.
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
  flush(): Promise<string> {
    return this.#producer.flush()
  }

  /** Appends a last message, if there is one, and closes the stream. Rejects if any message was not stored. */
  async finish(last?: T): Promise<string> {
    if (last !== undefined) void this.append(last)
    return this.#producer.close()
  }
}
