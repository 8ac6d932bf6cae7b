// Sends encoded messages to one stream, each exactly once and in order, or reports an error.
//
// Batches are numbered without gaps, so the server stores a batch only after all earlier ones. A number belongs to an epoch,
// which fences earlier writers of the same name.

import type { Encoder, Part } from "./encode.js"
import { UrsulaError, amended, malformed, withOutcome } from "./errors.js"
import { nextOffset } from "./http.js"
import type { Http, Source } from "./http.js"
import { ATTEMPTS_MAX, BATCH_LENGTH, CLOCK, EPOCHS, EPOCHS_OF_CLOCK, IN_FLIGHT_MAX, LINGER_MS, NUMBER_MAX } from "./limits.js"
import { Watched, hold, release, report } from "./unstored.js"

export interface WriterOptions {
  /** The most characters and bytes that wait to be stored: 64 Mi by default. A full writer refuses messages. */
  bufferBytes?: number
  /** How long the writer repeats a request while the server cannot store it. That of the client by default. */
  patienceMs?: number
  /** Whether the first message creates a missing stream: true by default. */
  creates?: boolean
  /** Stops the writer. Messages that are not stored yet are lost. */
  signal?: AbortSignal
}

/** The stream of a writer. */
export interface Target extends Source<Http> {
  encoder: Encoder
  url(): string
  /** Creates the stream, if it does not exist. */
  create(signal?: AbortSignal): Promise<unknown>
}

/** Ties a writer to a lease. It has this epoch, and never draws another. */
export interface Fence {
  epoch: number
  /** Throws if the lease is lost. */
  check(): void
  /** The server has refused the epoch. */
  onStale(error: UrsulaError): void
}

export const BUFFER_BYTES = 64 << 20

/** The refusals of the next batch which show that the stream has lost the earlier ones. */
const REPLACED = ["stream_not_found", "producer_gap", "producer_epoch_start"]
const NEW_WRITER = "the stream of this writer was deleted, has expired or was replaced: use a new writer"

/** A promise that is settled from outside. */
class Deferred<R> {
  resolve!: (result: R) => void
  reject!: (reason: unknown) => void
  readonly promise = new Watched<R>((resolve, reject) => {
    this.resolve = resolve
    this.reject = reject
  })
}

/** What one request contains. */
class Batch extends Deferred<string> {
  readonly parts: (string | Uint8Array)[] = []
  length = 0
  /** The number of messages. */
  count = 0
  closes = false
  /** Whether it is sent without waiting for more. */
  isDue = false
  isSent = false
  timer: unknown
  next: Batch | undefined

  constructor(
    /** Counts all batches of the writer. */
    readonly index: number,
    readonly previous: Watched<string> | undefined,
  ) {
    super()
  }
}

/** Numbers, batches and repeats the appends of one writer. */
export class Producer {
  readonly #target: Target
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
  /** Whether a call has thrown the failure, or the caller has stopped the writer. */
  #isReported = false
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
  readonly #options: WriterOptions
  /** Whether it continues in a new stream, if its stream has disappeared or was replaced. */
  readonly #recreates: boolean
  readonly #fence: Fence | undefined

  constructor(target: Target, name: string | undefined, options: WriterOptions, recreates = false, fence?: Fence) {
    this.#target = target
    this.#options = options
    this.#recreates = recreates
    this.#fence = fence
    if (fence) this.#epoch = fence.epoch
    this.name = name ?? randomName()
    // No other writer has a random name, so it can begin with epoch 0.
    if (name === undefined || fence) this.#starting = READY
    const { signal } = options
    const stop = () => {
      this.#isReported = true
      this.#fail(signal?.reason)
    }
    if (signal?.aborted) stop()
    else signal?.addEventListener("abort", stop)
  }

  /** Resolves when the part is stored. @throws if the writer is full, or has stopped */
  append({ content, count }: Part): Promise<string> {
    this.throwIfStopped()
    const { length } = content
    if (length === 0) return this.#last?.promise ?? Promise.resolve(this.#tail)
    const { bufferBytes = BUFFER_BYTES } = this.#options
    if (this.#waiting > 0 && this.#waiting + length > bufferBytes) throw writerFull()
    const batch = this.#batchFor(length)
    batch.parts.push(content)
    batch.length += length
    batch.count += count
    this.#waiting += length
    return batch.promise
  }

  get url(): string {
    return this.#target.url()
  }

  get hasFailed(): boolean {
    return this.#failure !== undefined
  }

  get ready(): Promise<void> {
    if (!this.#isHalfFull()) return READY
    this.#room ??= new Deferred()
    return this.#room.promise
  }

  async flush(): Promise<string> {
    this.#throwFailure()
    return this.#last ? this.#last.promise : this.#tail
  }

  /** Resolves when all messages are stored or have failed. */
  async drained(): Promise<void> {
    await this.#last?.promise.unwatched().catch(() => {})
  }

  /** Closes the stream with the last batch. */
  close(): Promise<string> {
    this.throwIfStopped()
    const batch = this.#last && !this.#last.isSent ? this.#last : this.#push()
    batch.closes = true
    batch.isDue = true
    this.#isFinished = true
    this.#pumpSoon()
    return batch.promise
  }

  unreported(): { count: number; failure: { error: unknown } | undefined } {
    let [count, isWatched] = [0, false]
    for (let batch = this.#unsettled; batch; batch = batch.next) {
      count += batch.count
      isWatched ||= batch.promise.isWatched
    }
    const failure = this.#failure
    return { count: this.#isReported || (failure && isWatched) ? 0 : count, failure }
  }

  #throwFailure(): void {
    if (!this.#failure) return
    this.#isReported = true
    throw this.#failure.error
  }

  throwIfStopped(): void {
    this.#throwFailure()
    if (this.#isFinished) throw new UrsulaError("writer_finished", "the writer has closed the stream")
  }

  #isHalfFull(): boolean {
    return !this.#failure && this.#waiting > (this.#options.bufferBytes ?? BUFFER_BYTES) / 2
  }

  /** The batch for a message of this length. Streams of other types keep each message as a record of its own. */
  #batchFor(length: number): Batch {
    const last = this.#last
    const { joins } = this.#target.encoder
    if (last && !last.isSent && last.length + length <= BATCH_LENGTH && joins) return last
    if (last) last.isDue = true
    const batch = this.#push()
    batch.isDue = !joins
    return batch
  }

  #push(): Batch {
    const last = this.#last
    const batch = new Batch(last ? last.index + 1 : 0, last?.promise)
    // A link from a stored batch would keep all later ones from the garbage collector of young objects.
    if (this.#unsettled) last!.next = batch
    this.#last = batch
    this.#unsettled ??= batch
    this.#unsent ??= batch
    hold(this)
    this.#pumpSoon()
    return batch
  }

  /** Messages that are appended together are sent together. */
  #pumpSoon(): void {
    queueMicrotask(() => this.#pump())
  }

  #pump(): void {
    for (let batch = this.#unsent; batch && !this.#failure; batch = this.#unsent) {
      if (this.#inFlight === 0) this.#isOutOfOrder = false
      // The first append of an epoch decides whether another writer has taken over, and a closed stream refuses also the
      // copy of an earlier batch. In a new stream, the late copy of a batch could overtake those after it.
      const isAlone = !this.#isConfirmed || this.#isOutOfOrder || batch.closes || this.#recreates
      if (this.#inFlight >= (isAlone ? 1 : IN_FLIGHT_MAX)) return
      if (this.#inFlight > 0 && !batch.isDue) {
        if (this.#target.http.isBatching?.(this.#target.path)) return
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
    // A caller that is about to await its promise does so before a timer.
    if (this.#failure && this.#inFlight === 0) setTimeout(() => report(this))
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
    if (!batch) release(this)
  }

  /** Rejects a batch and all that were not sent. Batches in flight after it cannot be stored, and fail by themselves. */
  #fail(error: unknown, batch?: Batch): void {
    this.#failure ??= { error }
    // A later batch can fail first, and its error says nothing about the outcome of this one.
    batch?.reject(error instanceof UrsulaError && !error.mayBeApplied ? this.#failure.error : error)
    for (let unsent = this.#unsent; unsent; unsent = unsent.next) unsent.reject(this.#failure.error)
    this.#unsent = undefined
    this.#room?.resolve()
    if (this.#isReported) release(this)
  }

  async #store(batch: Batch): Promise<string> {
    const body = this.#target.encoder.body(batch.parts)
    let isUncertain = false
    for (let attempts = 1; ; attempts += 1) {
      let epoch = -1
      let isNext = false
      try {
        await (this.#starting ??= this.#start())
        epoch = this.#epoch
        isNext = this.#stored >= batch.index - 1
        const next = await this.#post(epoch, batch.index - this.#base, body, batch.closes)
        this.#isConfirmed ||= epoch === this.#epoch
        return next
      } catch (error) {
        if (!(error instanceof UrsulaError)) throw error
        if (this.#fence && error.code === "producer_epoch_stale") {
          this.#fence.onStale(error)
          throw error
        }
        // A later batch was stored, so this one was, too.
        if (this.#stored >= batch.index) return this.#tail
        isUncertain ||= error.mayBeApplied
        const { code } = error
        const isReplaced = epoch >= 0 && REPLACED.includes(code)
        if (!isNext && isReplaced) {
          this.#isOutOfOrder = true
          await batch.previous?.unwatched().catch((earlier) => {
            throw isUncertain ? amended(error, { mayBeApplied: true }) : earlier
          })
        } else if (epoch >= 0 && epoch !== this.#epoch && (isReplaced || code === "producer_epoch_stale")) {
          // It was sent before the writer began a new epoch.
        } else if (code === "producer_epoch_stale" && this.#canRestart(error, epoch, attempts)) {
          this.#restart()
        } else if (code === "stream_not_found" && !this.#isConfirmed && batch.index === 0 && attempts === 1) {
          await this.#create(error).catch(withOutcome(isUncertain))
        } else if (isReplaced && this.#recreates && attempts < ATTEMPTS_MAX) {
          this.#restart()
        } else if (code === "stream_closed" && body === undefined) {
          // There was nothing left to store.
          return nextOffset(error)
        } else {
          throw amended(error, { message: isReplaced ? NEW_WRITER : error.message, mayBeApplied: isUncertain })
        }
      }
    }
  }

  async #create(missing: UrsulaError): Promise<void> {
    if (this.#options.creates === false) throw missing
    await this.#target.create(this.#options.signal)
  }

  /** Begins a new epoch with the first batch that is not stored. */
  #restart(): void {
    this.#base = this.#stored + 1
    this.#epoch = -1
    this.#isConfirmed = false
    this.#starting = this.#start()
  }

  /** Whether nothing speaks against a new epoch after a refusal. */
  #canRestart(error: UrsulaError, epoch: number, attempts: number): boolean {
    // Otherwise the append may be stored already.
    if (error.mayBeApplied) return false
    // The server has forgotten the writer, or another one has started at the same time.
    const current = Number(error.headers.get("producer-epoch"))
    return current === epoch || (!this.#isConfirmed && attempts < ATTEMPTS_MAX)
  }

  async #post(epoch: number, sequence: number, body?: string | Uint8Array, closes = false): Promise<string> {
    this.#fence?.check()
    const { http, path, encoder } = this.#target
    const headers: Record<string, string> = {
      "producer-id": this.name,
      "producer-epoch": String(epoch),
      "producer-seq": String(sequence),
    }
    if (body !== undefined) headers["content-type"] = encoder.type
    if (closes) headers["stream-closed"] = "true"
    const { signal, patienceMs } = this.#options
    return nextOffset(await http.send(path, { method: "POST", headers, body, signal, patienceMs }))
  }

  /** Draws an epoch after the one that the server knows. */
  async #start(): Promise<void> {
    let first = 0
    try {
      // This number is never the next one, so the server refuses the append, and returns the state of the producer.
      await this.#post(0, NUMBER_MAX, this.#target.encoder.isJson ? "0" : "?")
      throw malformed("a success for an append that is out of order")
    } catch (error) {
      if (!(error instanceof UrsulaError)) throw error
      const epoch = error.headers.get("producer-epoch")
      const expected = error.headers.get("producer-expected-seq")
      if (error.code === "stream_not_found") await this.#create(error)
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

export function writerFull(): UrsulaError {
  return new UrsulaError("writer_full", "too many messages wait to be stored: await `ready` before each append")
}
