// Appends messages to one stream, each exactly once and in order, or reports an error.
//
// Batches are numbered without gaps, so the server stores a batch only after all earlier ones. A number belongs to an epoch,
// which fences earlier writers of the same name.

import { UrsulaError } from "./errors.js"
import { isJson, isText } from "./events.js"
import type { Source } from "./http.js"

export interface WriterOptions {
  /** The most characters and bytes that wait to be stored: 64 Mi by default. A full writer refuses messages. */
  bufferBytes?: number
  /** How long the writer repeats a request while the server cannot store it. That of the client by default. */
  patienceMs?: number
  /** Stops the writer. Messages that are not stored yet are lost. */
  signal?: AbortSignal
}

/** The stream of a writer. */
export interface Target extends Source {
  type: string
  /** Creates the stream, if it does not exist. */
  create(): Promise<unknown>
}

/** The deepest nesting of a message. */
const LEVELS_MAX = 126
/** The largest append of the server. */
const MESSAGE_BYTES_MAX = 16 << 20
const BUFFER_BYTES = 64 << 20
/** Proxies often limit requests to 1 MB. */
const BATCH_LENGTH = 512 << 10
const IN_FLIGHT_MAX = 4
/** How long a message waits for others while a batch is in flight. */
const LINGER_MS = 5

const NUMBER_MAX = Number.MAX_SAFE_INTEGER
/** A writer draws its epoch from so many, so that two that start together have different ones. */
const EPOCHS = 2 ** 24
/** Other programs use the time in milliseconds as epoch. They can take over again after a minute. */
const CLOCK = 2 ** 40
const EPOCHS_OF_CLOCK = 60_000
/** How often a writer that has stored nothing yet draws another epoch because it was fenced. */
const ATTEMPTS_MAX = 10

/** A promise that is settled from outside. */
class Deferred<R> {
  resolve!: (result: R) => void
  reject!: (reason: unknown) => void
  readonly promise = new Promise<R>((resolve, reject) => {
    this.resolve = resolve
    this.reject = reject
  })
}

/** What one request contains. */
class Batch extends Deferred<string> {
  readonly parts: (string | Uint8Array)[] = []
  length = 0
  closes = false
  /** Whether it is sent without waiting for more. */
  isDue = false
  isSent = false
  timer: unknown
  next: Batch | undefined

  constructor(
    /** Counts all batches of the writer. */
    readonly index: number,
    readonly previous: Promise<string> | undefined,
  ) {
    super()
    // The writer reports a failure again in each later call, so the caller need not watch each message.
    this.promise.catch(() => {})
  }
}

/** Appends messages in order. `T` is their type. */
export class Writer<T> {
  readonly name: string
  #epoch = 0
  /** The index of the batch with the number 0 in this epoch. */
  #base = 0
  /** All batches up to this index are stored. */
  #stored = -1
  /** An offset after them. */
  #tail = ""
  /** Whether the server has accepted an append in this epoch. */
  #isConfirmed = false
  #starting: Promise<void> | undefined
  #failure: { error: unknown } | undefined
  #isFinished = false
  /** The first batches that are not known to be stored, and not sent yet, and the last of all. */
  #unsettled: Batch | undefined
  #unsent: Batch | undefined
  #last: Batch | undefined
  #inFlight = 0
  /** Whether a batch has arrived before an earlier one. Then the batches in flight come first, one after the other. */
  #isOutOfOrder = false
  #waiting = 0
  #room: Deferred<void> | undefined
  #isPumping = false
  readonly #encode: (message: unknown) => string | Uint8Array
  readonly #isJson: boolean
  readonly #isText: boolean

  constructor(
    private readonly target: Target,
    name: string | undefined,
    private readonly options: WriterOptions,
  ) {
    this.name = name ?? randomName()
    // No other writer has a random name, so it can begin with epoch 0.
    if (name === undefined) this.#starting = READY
    this.#isJson = isJson(target.type)
    this.#isText = isText(target.type)
    this.#encode = this.#isJson ? encodeJson : this.#isText ? encodeText : encodeBytes
    options.signal?.addEventListener("abort", () => this.#fail(options.signal?.reason))
  }

  /**
   * Appends a message. Await the result to know that the message is stored; it is an offset after the message. Programs that
   * write many messages only await `ready` before each, and `flush` or `finish` at the end.
   * @throws if the message cannot be stored, or an earlier one was not
   */
  append(message: T): PromiseLike<string> {
    this.#assertUsable()
    const part = this.#encode(message)
    if (part.length === 0) return this.flush()
    const { bufferBytes = BUFFER_BYTES } = this.options
    if (this.#waiting > 0 && this.#waiting + part.length > bufferBytes) {
      throw new UrsulaError("writer_full", "too many messages wait to be stored: await `ready` before each append")
    }
    const batch = this.#batchFor(part.length)
    batch.parts.push(part)
    batch.length += part.length
    this.#waiting += part.length
    return batch.promise
  }

  /** Whether the writer has stopped, because a message was not stored. */
  get hasFailed(): boolean {
    return this.#failure !== undefined
  }

  /** Resolves when there is room for more messages. */
  get ready(): Promise<void> {
    if (!this.#isHalfFull()) return READY
    this.#room ??= new Deferred()
    return this.#room.promise
  }

  /** Resolves when all messages are stored, with an offset after them. Rejects if one was not stored. */
  async flush(): Promise<string> {
    if (this.#failure) throw this.#failure.error
    return this.#last ? this.#last.promise : this.#tail
  }

  /** Appends a last message, if there is one, and closes the stream. Rejects if any message was not stored. */
  async finish(last?: T): Promise<string> {
    if (last !== undefined) this.append(last)
    this.#assertUsable()
    const batch = this.#last && !this.#last.isSent ? this.#last : this.#push()
    batch.closes = true
    batch.isDue = true
    this.#isFinished = true
    this.#pumpSoon()
    return batch.promise
  }

  #assertUsable(): void {
    if (this.#failure) throw this.#failure.error
    if (this.#isFinished) throw new UrsulaError("writer_finished", "the writer has closed the stream")
  }

  #isHalfFull(): boolean {
    return !this.#failure && this.#waiting > (this.options.bufferBytes ?? BUFFER_BYTES) / 2
  }

  /** The batch for a message of this length. Streams of other types keep each message as a record of its own. */
  #batchFor(length: number): Batch {
    const last = this.#last
    if (last && !last.isSent && last.length + length <= BATCH_LENGTH && (this.#isJson || this.#isText)) return last
    if (last) last.isDue = true
    const batch = this.#push()
    batch.isDue = !this.#isJson && !this.#isText
    return batch
  }

  #push(): Batch {
    const last = this.#last
    const batch = new Batch(last ? last.index + 1 : 0, last?.promise)
    if (last) last.next = batch
    this.#last = batch
    this.#unsettled ??= batch
    this.#unsent ??= batch
    this.#pumpSoon()
    return batch
  }

  /** Messages that are appended together are sent together. */
  #pumpSoon(): void {
    if (this.#isPumping) return
    this.#isPumping = true
    queueMicrotask(() => {
      this.#isPumping = false
      this.#pump()
    })
  }

  #pump(): void {
    for (let batch = this.#unsent; batch && !this.#failure; batch = this.#unsent) {
      if (this.#inFlight === 0) this.#isOutOfOrder = false
      // The first append of an epoch decides whether another writer has taken over, and a closed stream refuses also the
      // copy of an earlier batch.
      const isAlone = !this.#isConfirmed || this.#isOutOfOrder || batch.closes
      if (this.#inFlight >= (isAlone ? 1 : IN_FLIGHT_MAX)) return
      if (this.#inFlight > 0 && !batch.isDue) {
        batch.timer ??= setTimeout(() => {
          batch.isDue = true
          this.#pump()
        }, LINGER_MS)
        return
      }
      batch.isSent = true
      this.#unsent = batch.next
      this.#inFlight += 1
      void this.#deliver(batch)
    }
  }

  async #deliver(batch: Batch): Promise<void> {
    try {
      this.#settle(batch, await this.#store(batch))
    } catch (error) {
      this.#fail(error, batch)
    }
    this.#inFlight -= 1
    if (!this.#isHalfFull()) {
      this.#room?.resolve()
      this.#room = undefined
    }
    this.#pump()
  }

  /** Notes that a batch is stored. All earlier ones are, too, also if their answers are late. */
  #settle({ index }: Batch, offset: string): void {
    if (index <= this.#stored) return
    this.#stored = index
    this.#tail = offset
    let batch = this.#unsettled
    for (; batch && batch.index <= index; batch = batch.next) {
      this.#waiting -= batch.length
      batch.parts.length = 0
      batch.resolve(offset)
    }
    this.#unsettled = batch
  }

  /** Rejects a batch and all that were not sent. Batches in flight after it cannot be stored, and fail by themselves. */
  #fail(error: unknown, batch?: Batch): void {
    this.#failure ??= { error }
    batch?.reject(this.#failure.error)
    for (let unsent = this.#unsent; unsent; unsent = unsent.next) unsent.reject(this.#failure.error)
    this.#unsent = undefined
    this.#room?.resolve()
  }

  async #store(batch: Batch): Promise<string> {
    const body = this.#body(batch)
    for (let attempts = 1; ; attempts += 1) {
      let epoch = -1
      let isNext = false
      try {
        await (this.#starting ??= this.#start())
        epoch = this.#epoch
        isNext = this.#stored >= batch.index - 1
        const headers = await this.#post(epoch, batch.index - this.#base, body, batch.closes)
        this.#isConfirmed = true
        return headers.get("stream-next-offset") ?? ""
      } catch (error) {
        if (!(error instanceof UrsulaError)) throw error
        // A later batch was stored, so this one was, too.
        if (this.#stored >= batch.index) return this.#tail
        if (!isNext && (error.code === "producer_gap" || error.code === "producer_epoch_start")) {
          this.#isOutOfOrder = true
          await batch.previous
        } else if (error.code === "producer_epoch_stale" && epoch !== this.#epoch) {
          // It was sent before the writer began a new epoch.
        } else if (error.code === "producer_epoch_stale" && this.#canRestart(error, epoch, attempts)) {
          this.#base = this.#stored + 1
          this.#epoch = -1
          this.#isConfirmed = false
          this.#starting = this.#start()
        } else if (error.code === "stream_not_found" && !this.#isConfirmed && batch.index === 0 && attempts === 1) {
          await this.target.create()
        } else if (error.code === "stream_closed" && body === undefined) {
          // There was nothing left to store.
          return error.headers.get("stream-next-offset") ?? ""
        } else {
          throw error
        }
      }
    }
  }

  /** Whether nothing speaks against a new epoch after a refusal. */
  #canRestart(error: UrsulaError, epoch: number, attempts: number): boolean {
    // Otherwise the append may be stored already.
    if (error.mayBeApplied) return false
    // The server has forgotten the writer, or another one has started at the same time.
    const current = Number(error.headers.get("producer-epoch"))
    return current === epoch || (!this.#isConfirmed && attempts < ATTEMPTS_MAX)
  }

  #body({ parts }: Batch): string | Uint8Array | undefined {
    if (parts.length === 0) return undefined
    if (this.#isJson) return `[${parts.join(",")}]`
    return this.#isText ? parts.join("") : parts[0]
  }

  async #post(epoch: number, sequence: number, body?: string | Uint8Array, closes = false): Promise<Headers> {
    const { http, path, type } = this.target
    const headers: Record<string, string> = {
      "producer-id": this.name,
      "producer-epoch": String(epoch),
      "producer-seq": String(sequence),
    }
    if (body !== undefined) headers["content-type"] = type
    if (closes) headers["stream-closed"] = "true"
    const { signal, patienceMs } = this.options
    const answer = await http.send(path, { method: "POST", headers, body, signal, patienceMs })
    return answer.headers
  }

  /** Draws an epoch after the one that the server knows. */
  async #start(): Promise<void> {
    let first = 0
    try {
      // This number is never the next one, so the server refuses the append, and returns the state of the producer.
      await this.#post(0, NUMBER_MAX, this.#isJson ? "0" : "?")
      throw new UrsulaError("malformed_response", "the server accepted an append that is out of order")
    } catch (error) {
      if (!(error instanceof UrsulaError)) throw error
      const epoch = error.headers.get("producer-epoch")
      const expected = error.headers.get("producer-expected-seq")
      if (error.code === "stream_not_found") await this.target.create()
      else if (epoch !== null) first = Number(epoch) + 1
      else if (expected === null) throw error
      else if (expected !== "0") first = 1
    }
    const epochs = first < CLOCK ? EPOCHS : EPOCHS_OF_CLOCK
    this.#epoch = Math.min(first + Math.floor(Math.random() * epochs), NUMBER_MAX)
  }
}

const READY = Promise.resolve()

/** Not `randomUUID`, which browsers offer to pages over HTTPS only. */
export function randomName(): string {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("")
}

function encodeJson(message: unknown): string {
  const json: string | undefined = JSON.stringify(message)
  if (json === undefined) throw new TypeError(`${typeof message} cannot be stored as JSON`)
  // The server would refuse the whole batch.
  if (json.length > 2 * LEVELS_MAX && levels(json) > LEVELS_MAX) {
    throw new RangeError(`a message has at most ${LEVELS_MAX} levels`)
  }
  return assertSize(json)
}

/** The depth of arrays and objects in JSON. */
function levels(json: string): number {
  let [depth, deepest, isText] = [0, 0, false]
  for (let at = 0; at < json.length; at += 1) {
    const code = json.charCodeAt(at)
    // One bit differs between brackets and braces.
    const bracket = code | 0x20
    if (code === 0x5c) at += 1
    else if (code === 0x22) isText = !isText
    else if (!isText && bracket === 0x7b) deepest = Math.max(deepest, (depth += 1))
    else if (!isText && bracket === 0x7d) depth -= 1
  }
  return deepest
}

function encodeText(message: unknown): string {
  if (typeof message !== "string") throw new TypeError("a text stream stores strings")
  return assertSize(message)
}

function encodeBytes(message: unknown): Uint8Array {
  const isBytes = message instanceof Uint8Array || message instanceof ArrayBuffer
  if (!isBytes && typeof message !== "string") throw new TypeError("this stream stores bytes: an Uint8Array")
  // A copy, because the caller may use its buffer again.
  return assertSize(isBytes ? new Uint8Array(message).slice() : new TextEncoder().encode(message))
}

function assertSize<P extends string | Uint8Array>(part: P): P {
  // A character has up to three bytes.
  const isSmall = part.length * (typeof part === "string" ? 3 : 1) < MESSAGE_BYTES_MAX
  const bytes = isSmall ? 0 : typeof part === "string" ? new TextEncoder().encode(part).length + 2 : part.length
  if (bytes <= MESSAGE_BYTES_MAX) return part
  throw new UrsulaError("body_too_large", `a message has at most 16 MiB, not ${bytes} bytes`, { status: 413 })
}
