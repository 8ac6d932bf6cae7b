// Sends encoded messages to one stream, each exactly once and in order, or reports an error.
//
// Batches are numbered without gaps, so the server stores a batch only after all earlier ones. A number belongs to an epoch,
// which fences earlier writers of the same name.

import { byteLength } from "../transport/content.js"
import { UrsulaError, amended, malformed, withOutcome } from "../transport/errors.js"
import { isComparable } from "../transport/position.js"
import { randomName } from "../transport/runtime.js"
import { Author, LINES_MAX, LINE_LENGTH_MAX, creationOf } from "./append.js"
import type { Append, Appended } from "./append.js"
import { Batch, Deferred } from "./batch.js"
import { REQUEST_BYTES_MAX } from "./encode.js"
import type { Part } from "./encode.js"
import type { Fence } from "./fence.js"
import type { Target } from "./target.js"
import { acknowledge, hold, release, report } from "./unstored.js"

const IN_FLIGHT_MAX = 4
/** How long a message waits for others while a batch is in flight. */
const LINGER_MS = 5
/** The numbers, the names of members and the padding of a line. */
const ENVELOPE_BYTES = 80
/** The greatest epoch and sequence number. */
const NUMBER_MAX = Number.MAX_SAFE_INTEGER
/** A writer draws its epoch from so many, so that two that start together have different ones. */
const EPOCHS = 2 ** 24
/** Other programs use the time in milliseconds as epoch. They can take over again after a minute. */
const CLOCK = 2 ** 40
const EPOCHS_OF_CLOCK = 60_000
/** How often a batch is sent while its stream is replaced again and again. */
const ATTEMPTS_MAX = 10

export interface WriterOptions {
  /** The most characters and bytes that wait to be stored: 64 Mi by default. A full writer refuses messages. */
  bufferBytes?: number
  /** How long the writer repeats a request while the server cannot store it. That of the client by default. */
  patienceMs?: number
  /** Whether the first message creates a missing stream: true by default. */
  creates?: boolean
  /**
   * If the writer dies before `finish` or `release`, the server appends `{ type: "abandoned" }` after this time, and sets
   * the attribute `status` to `failed`.
   */
  abandonAfterMs?: number
  /**
   * With `abandonAfterMs`: the attribute `status` is `running` until `finish` or `release` of the latest such writer, and
   * then `done`.
   */
  setsStatus?: boolean
  /** Stops the writer. Messages that are not stored yet are lost. */
  signal?: AbortSignal
}

export const BUFFER_BYTES = 64 << 20

/** The refusals of the next batch which show that the stream has lost the earlier ones. */
const REPLACED = ["stream_not_found", "producer_gap", "producer_epoch_start"]
const NEW_WRITER = "the stream of this writer was deleted, has expired or was replaced: use a new writer"

interface FailedAttempt {
  error: unknown
  /** Negative if the writer could not draw one. */
  epoch: number
  /** Whether all earlier batches were stored when it was sent. */
  isNext: boolean
}

/** Numbers, batches and repeats the appends of one writer. */
export class Producer {
  readonly target: Target
  readonly name: string
  readonly #author: Author
  /** Negative until the writer has drawn one. */
  #epoch = -1
  /** The index of the batch with the number 0 in this epoch. */
  #base = 0
  /** All batches up to this index are stored. */
  #stored = -1
  /** An offset after them. */
  #tail = ""
  /** Whether the server has accepted an append in this epoch. */
  #isConfirmed = false
  #starting: Promise<void> | undefined
  /** Set while the stream is missing, and the first batch is to create it. */
  #creation: string | undefined
  #failure: { error: unknown } | undefined
  /** Whether a call has thrown the failure, or the caller has stopped the writer. */
  #isReported = false
  #isFinished = false
  #isPaused = false
  /** The first batches that are not known to be stored, and not sent yet, and the last that is not stored. */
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
  /** That of the first append to a leased stream. A later stream of that name has other offsets. */
  #condition: string | undefined

  constructor(target: Target, name: string | undefined, options: WriterOptions, recreates = false, fence?: Fence) {
    this.target = target
    this.#options = options
    this.#recreates = recreates
    this.#fence = fence
    this.#condition = fence?.ifMatch
    this.name = name ?? randomName()
    this.#author = new Author(target, this.name)
    // No other writer has a random name, so it can begin with epoch 0.
    if (name === undefined) this.#epoch = 0
    if (fence) this.#epoch = fence.epoch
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
    const bytes = byteLength(content) + 1
    const batch = this.#batchFor(bytes)
    batch.bytes += bytes
    batch.parts.push(content)
    batch.length += length
    batch.count += count
    this.#waiting += length
    return batch.promise
  }

  get url(): string {
    return this.target.url
  }

  /** The id and the epoch, once the server has accepted them. */
  get identity(): { id: string; epoch: number } | undefined {
    return this.#isConfirmed ? { id: this.name, epoch: this.#epoch } : undefined
  }

  /** Sends nothing before `prerequisite` resolves, and fails with it. Never rejects. */
  async pauseUntil(prerequisite: Promise<void>): Promise<void> {
    this.#isPaused = true
    try {
      await prerequisite
      this.#isPaused = false
      this.#pump()
    } catch (error) {
      this.#fail(error)
      setTimeout(() => report(this))
    }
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
      batch.promise.onWatched = () => acknowledge(this)
    }
    const failure = this.#failure
    return { count: this.#isReported || (failure && isWatched) ? 0 : count, failure }
  }

  #throwFailure(): void {
    if (!this.#failure) return
    this.#isReported = true
    acknowledge(this)
    throw this.#failure.error
  }

  throwIfStopped(): void {
    this.#throwFailure()
    if (this.#isFinished) throw new UrsulaError("writer_finished", "the writer has closed the stream")
  }

  #isHalfFull(): boolean {
    return !this.#failure && this.#waiting > (this.#options.bufferBytes ?? BUFFER_BYTES) / 2
  }

  /** The batch for a message of this size. Streams of other types keep each message as a record of its own. */
  #batchFor(bytes: number): Batch {
    const last = this.#last
    const { joins } = this.target.encoder
    if (last && !last.isSent && last.bytes + bytes <= REQUEST_BYTES_MAX && joins) return last
    if (last) last.isDue = true
    const batch = this.#push()
    batch.isDue = !joins
    return batch
  }

  #push(): Batch {
    const last = this.#last
    const batch = new Batch(last ? last.index + 1 : this.#stored + 1, last?.promise)
    if (last) last.next = batch
    this.#last = batch
    this.#unsettled ??= batch
    this.#unsent ??= batch
    hold(this)
    this.#pumpSoon()
    return batch
  }

  /** Messages that are appended together are sent together. */
  #pumpSoon(): void {
    // In Node, this costs less than `queueMicrotask`.
    void READY.then(() => this.#pump())
  }

  #pump(): void {
    if (this.#isPaused) return
    for (let batch = this.#unsent; batch && !this.#failure; batch = this.#unsent) {
      if (this.#inFlight === 0) this.#isOutOfOrder = false
      // The first append of an epoch decides whether another writer has taken over, and a closed stream refuses also the
      // copy of an earlier batch. In a new stream, the late copy of a batch could overtake those after it.
      const isAlone = !this.#isConfirmed || this.#isOutOfOrder || batch.closes || this.#recreates
      const isLine = this.#isLine(batch)
      if (this.#inFlight >= (isAlone || isLine ? 1 : IN_FLIGHT_MAX)) return
      if (this.#inFlight > 0 && !batch.isDue) {
        if (this.target.sender.isSharing(this.target.path)) return
        batch.timer ??= setTimeout(() => {
          batch.isDue = true
          this.#pump()
        }, LINGER_MS)
        return
      }
      batch.isSent = true
      this.#unsent = batch.next
      if (isLine) batch.riders = this.#takeRiders(batch)
      this.#inFlight += 1
      this.#attempt(batch)
    }
  }

  /** Whether a batch is a small record that must stay one, and so gains by waiting for others. */
  #isLine({ closes, length }: Batch): boolean {
    const { encoder, sender } = this.target
    return !encoder.joins && !closes && length <= LINE_LENGTH_MAX && sender.hasLines && this.#author.lineStart !== undefined
  }

  /** Takes the unsent batches that fit into one request with this one. */
  #takeRiders(first: Batch): Batch[] | undefined {
    const envelope = byteLength(this.#author.lineStart ?? "") + ENVELOPE_BYTES
    const sizeOf = ({ length }: Batch) => envelope + (length * 4) / 3
    const riders: Batch[] = []
    let room = REQUEST_BYTES_MAX - sizeOf(first)

    for (let batch = this.#unsent; batch && this.#isLine(batch) && riders.length + 1 < LINES_MAX; batch = batch.next) {
      room -= sizeOf(batch)
      if (room < 0) break
      batch.isSent = true
      riders.push(batch)
      this.#unsent = batch.next
    }
    return riders.length > 0 ? riders : undefined
  }

  /** Sends a batch in the current epoch. Each token takes this path, so all that is rare is in `#recover`. */
  #attempt(batch: Batch): void {
    const epoch = this.#epoch
    const isNext = this.#stored >= batch.index - 1
    const onError = (error: unknown) => void this.#retry(batch, { error, epoch, isNext })
    if (epoch < 0) {
      this.#starting ??= this.#start()
      this.#starting.then(() => this.#attempt(batch), onError)
      return
    }
    const onStored = (appended: Appended) => {
      this.#isConfirmed ||= epoch === this.#epoch
      this.#creation = this.#condition = undefined
      this.#settle(batch, appended.tail)

      const rest = batch.riders && this.#settleRiders(batch, batch.riders, appended)
      if (rest) this.#attempt(rest)
      else this.#endFlight()
    }
    const { encoder, sender } = this.target
    try {
      this.#fence?.check()
      const append = this.#appendOf(epoch, batch.index - this.#base, encoder.body(batch.parts), batch.closes)
      append.more = batch.riders?.map(({ parts }) => parts[0]!)
      sender.submit(append, onStored, onError)
    } catch (error) {
      onError(error)
    }
  }

  /** Returns the first rider that is not stored, which then has the others. */
  #settleRiders(batch: Batch, riders: Batch[], { more = [], isRestUncertain = false }: Appended): Batch | undefined {
    more.forEach((tail, index) => this.#settle(riders[index]!, tail))

    const [rest, ...others] = riders.filter(({ index }) => index > this.#stored)
    if (!rest) return undefined
    rest.riders = others.length > 0 ? others : undefined
    rest.isUncertain = batch.isUncertain || isRestUncertain
    return rest
  }

  async #retry(batch: Batch, failed: FailedAttempt): Promise<void> {
    batch.failures += 1
    try {
      await this.#recover(batch, failed)
      if (this.#stored < batch.index) return this.#attempt(batch)
    } catch (error) {
      this.#fail(error, batch)
    }
    this.#endFlight()
  }

  #endFlight(): void {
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
    while (batch && batch.index <= index) {
      const next: Batch | undefined = batch.next
      // The link would keep all later batches alive, for as long as a late answer or the old generation keeps this one.
      batch.next = undefined
      this.#waiting -= batch.length
      batch.resolve(offset)
      batch = next
    }
    this.#unsettled = batch
    if (batch) return
    this.#last = undefined
    release(this)
  }

  /** Rejects a batch and all that were not sent. Batches in flight after it cannot be stored, and fail by themselves. */
  #fail(error: unknown, batch?: Batch): void {
    this.#failure ??= { error }
    // A later batch can fail first, and its error says nothing about the outcome of this one.
    const reason = error instanceof UrsulaError && !error.mayBeApplied ? this.#failure.error : error
    for (const sent of [batch, ...(batch?.riders ?? [])]) sent?.reject(reason)
    for (let unsent = this.#unsent; unsent; unsent = unsent.next) unsent.reject(this.#failure.error)
    this.#unsent = undefined
    this.#room?.resolve()
    if (this.#isReported) release(this)
  }

  /** Prepares the next attempt, unless the batch is stored. @throws if the writer must stop */
  async #recover(batch: Batch, { error, epoch, isNext }: FailedAttempt): Promise<void> {
    if (!(error instanceof UrsulaError)) throw error
    const { code, reported } = error
    if (this.#fence && code === "producer_epoch_stale") {
      this.#fence.onStale(error)
      throw error
    }
    // A later batch was stored, so this one was, too.
    if (this.#stored >= batch.index) return
    batch.isUncertain ||= error.mayBeApplied
    const isReplaced = epoch >= 0 && REPLACED.includes(code)
    const isFirstAnswer = !this.#isConfirmed && batch.index === 0 && batch.failures === 1
    if (!isNext && isReplaced) {
      this.#isOutOfOrder = true
      await batch.previous?.unwatched().catch((earlier) => {
        throw batch.isUncertain ? amended(error, { mayBeApplied: true }) : earlier
      })
    } else if (epoch >= 0 && epoch !== this.#epoch && (isReplaced || code === "producer_epoch_stale")) {
      // It was sent before the writer began a new epoch.
    } else if (code === "producer_epoch_stale" && reported.epoch === epoch && !batch.isUncertain) {
      // The server has forgotten the writer. A higher epoch would fence it for good.
      this.#restart()
    } else if (this.#condition && (code === "offset_mismatch" || code === "stream_not_found")) {
      const hasOnlyGrown = reported.tail && isComparable({ offset: this.#condition }, reported.tail, false)
      if (!hasOnlyGrown) throw new UrsulaError("stream_not_found", "the stream of this writer was deleted, has expired or was replaced")
      this.#condition = undefined
    } else if (code === "stream_not_found" && (isFirstAnswer || this.#creation)) {
      await this.#create(error).catch(withOutcome(batch.isUncertain))
    } else if (isReplaced && this.#recreates && batch.failures < ATTEMPTS_MAX) {
      this.#restart()
    } else if (code === "stream_closed" && reported.tail && (batch.length === 0 || (await this.#fence?.isRepeat(error)))) {
      // There was nothing left to store.
      this.#settle(batch.riders?.at(-1) ?? batch, reported.tail)
    } else {
      throw amended(error, { message: isReplaced ? NEW_WRITER : error.message, mayBeApplied: batch.isUncertain })
    }
  }

  /** While appends share requests, the next line creates the stream. If that does not, a request of its own does. */
  async #create(missing: UrsulaError): Promise<void> {
    if (this.#options.creates === false) throw missing

    this.#creation = this.#author.wasLine && !this.#creation ? creationOf(this.target.headers()) : undefined
    if (!this.#creation) await this.target.sender.pacers.beginnings.run(() => this.target.create(this.#options.signal))
  }

  /** Begins a new epoch with the first batch that is not stored. */
  #restart(): void {
    this.#base = this.#stored + 1
    this.#epoch = -1
    this.#isConfirmed = false
    this.#starting = undefined
  }

  #appendOf(epoch: number, seq: number, body: Append["body"], closes: boolean): Append {
    const { signal, patienceMs } = this.#options
    const creation = seq === 0 ? this.#creation : undefined
    return { author: this.#author, epoch, seq, body, more: undefined, closes, ifMatch: this.#condition, creation, signal, patienceMs }
  }

  /** Draws an epoch after the one that the server knows. */
  async #start(): Promise<void> {
    const { encoder, sender } = this.target
    let first = 0
    try {
      // This number is never the next one, so the server refuses the append, and returns the state of the producer.
      await sender.send(this.#appendOf(0, NUMBER_MAX, encoder.isJson ? "0" : "?", false))
      throw malformed("a success for an append that is out of order")
    } catch (error) {
      if (!(error instanceof UrsulaError)) throw error
      const { epoch, expectedSeq } = error.reported
      if (error.code === "stream_not_found") await this.#create(error)
      else if (error.code === "producer_epoch_stale" && epoch !== undefined) first = epoch + 1
      else if (expectedSeq === undefined) throw amended(error, { mayBeApplied: false })
      else if (expectedSeq > 0) first = 1
    }
    const epochs = first < CLOCK ? EPOCHS : EPOCHS_OF_CLOCK
    this.#epoch = Math.min(first + Math.floor(Math.random() * epochs), NUMBER_MAX)
  }
}

const READY = Promise.resolve()

export function writerFull(): UrsulaError {
  return new UrsulaError("writer_full", "too many messages wait to be stored: await `ready` before each append")
}
