// The stream of one key, and the entries that wait for it.
//
// The SDK drops a batch after three failures and continues with the next. The session would then resume without those messages, and
// without an error. Therefore a failed batch stays in a backlog, and no later entry overtakes it.

import type { Stream } from "../../stream.js"
import { byteLength } from "../../transport/content.js"
import { UrsulaError } from "../../transport/errors.js"
import { toJson } from "../../transport/json.js"
import { REQUEST_BYTES_MAX } from "../../write/encode.js"
import { hold, release } from "../../write/unstored.js"
import { defaultsOf, label, runLabel } from "../labels.js"
import { VALUE_LENGTH_MAX, tooLarge } from "../parts.js"
import type { Status } from "../runs.js"
import { isLive, isMessage, isObject } from "./entries.js"
import { Liveness } from "./liveness.js"
import { Log } from "./log.js"
import type { Batch } from "./log.js"
import type { Entry, FoldSummary, SessionKey } from "./sdk.js"
import { patchOf } from "./summaries.js"

interface Chunk extends Batch {
  length: number
  /** Whether a message was recent when the store got it. */
  isLive?: boolean
  /** Set for an entry that cannot be stored. It keeps its place, so that no later entry follows a gap. */
  error?: UrsulaError
}

/** `drain`, `load` and `delete` run inside `exclusively`. */
export class Transcript {
  /** How many calls of `exclusively` run or wait. */
  users = 0
  readonly log: Log
  readonly liveness: Liveness
  backlog: Chunk[] = []
  /** The JSON of the batch of the last append, if that has failed. The SDK sends it again. */
  failedBatch: string | undefined
  /** Set if the backlog was dropped. Later entries would follow a gap. */
  loss: UrsulaError | undefined
  /** Whether a message is stored that the attributes do not show yet. */
  #hasNewMessage = false
  /** Whether the agent of the last turn works for this process. Its later messages may be old, as after an outage. */
  #isLive = false
  #hasWarned = false
  #last: Promise<unknown> = Promise.resolve()

  constructor(
    readonly stream: Stream<Entry, unknown>,
    readonly key: SessionKey,
    private readonly attributes: { maintained: Record<string, string>; own: object },
    fold: FoldSummary,
  ) {
    this.log = new Log(stream, key, fold)
    this.liveness = new Liveness(stream, this)
  }

  get url(): string {
    return this.stream.url
  }

  /** The SDK drops the errors of `append`, so only `flush` tells the program. */
  unreported(): { count: number } {
    return { count: this.backlog.reduce((sum, chunk) => sum + chunk.entries.length, 0) }
  }

  /** Runs work after the work of earlier calls. */
  exclusively<T>(work: () => Promise<T>): Promise<T> {
    this.users++
    const result = this.#last.then(work).finally(() => this.users--)
    this.#last = result.catch(() => {}).then(() => {})
    return result
  }

  /** Returns false for the retry of a batch, which the backlog has already. */
  enqueue(batch: Entry[]): boolean {
    if (this.loss) throw this.loss
    const isNew = this.failedBatch === undefined || this.failedBatch !== jsonOf(batch)
    if (isNew) this.backlog.push(...chunksOf(batch))
    this.failedBatch = undefined
    if (this.backlog.length > 0) hold(this)
    return isNew
  }

  async drain(): Promise<void> {
    if (this.loss) throw this.loss
    if (this.backlog.length === 0) return

    while (this.backlog.length > 0) {
      const chunk = this.backlog[0]!
      if (chunk.error) throw chunk.error

      const added = await this.log.store(chunk)
      this.#hasNewMessage ||= added.some(isMessage)
      this.#isLive ||= chunk.isLive === true
      this.backlog.shift()
    }
    release(this)

    const status = this.#status()
    await this.#label(status)
    if (status) this.#updateTimer(status)
  }

  /** Nothing after a rename or a repeated import, which must neither undo what a timer has set nor stop a live agent. */
  #status(): Status | undefined {
    const { status, finalStatus } = this.log.digest
    if (status === "running" && !this.#hasNewMessage) return undefined
    return this.#isLive ? status : finalStatus
  }

  #updateTimer(status: Status): void {
    const stored = this.log.labelled?.attributes
    if (status === "running") {
      if (stored) this.liveness.keep(stored["run"])
      return
    }

    this.#isLive = false
    if (stored && stored["status"] !== "running") this.liveness.stop()
    else void this.liveness.cancel()
  }

  async load(partial: boolean): Promise<Entry[] | null> {
    this.loss = undefined
    await this.drain()
    this.log.reset()
    const entries: Entry[] = []
    await this.log.catchUp(undefined, entries)
    if (this.log.isPartial && !partial) {
      const advice = "give the store `partial: true` to resume without its beginning"
      throw new UrsulaError("offset_gone", `${this.stream.name} was trimmed: ${advice}`, { status: 410 })
    }

    return entries.length > 0 ? entries : null
  }

  /** Also drops the chunks that were in the backlog when the caller asked. */
  async delete(earlier: Chunk[]): Promise<void> {
    await this.stream.delete()
    this.liveness.stop()
    this.backlog = this.backlog.filter((chunk) => !earlier.includes(chunk))
    if (this.backlog.length === 0) release(this)
    this.failedBatch = this.loss = undefined
    this.#isLive = false
    this.log.reset()
  }

  /** Updates the attributes. The entries are stored, so a failure is a warning, and the next append tries again. */
  async #label(status: Status | undefined): Promise<void> {
    const { log } = this
    const { title, run } = log.digest
    const maintained = { ...this.attributes.maintained, ...log.digest.outcome(), ...patchOf(log) }
    if (status) Object.assign(maintained, { status }, run && runLabel(this.attributes.own, run))
    else delete maintained["error"]

    try {
      log.labelled = await label(this.stream, { maintained, defaults: defaultsOf(this.attributes.own, title) }, log.labelled)
      this.#hasNewMessage = false
    } catch (error) {
      // The cause usually lasts, and each turn would repeat the warning.
      if (!this.#hasWarned) console.warn(`ursula: the entries of ${this.stream.name} are stored, but not its attributes: ${error}`)
      this.#hasWarned = true
    }
  }
}

/** `undefined` if the value has none. */
export function jsonOf(value: unknown): string | undefined {
  try {
    return toJson(value, false)
  } catch {
    return undefined
  }
}

/** Splits a batch into appends. An entry that exceeds a request has an append of its own, or parts. */
function chunksOf(batch: Entry[]): Chunk[] {
  const chunks: Chunk[] = []
  let room = 0
  for (const entry of batch) {
    const json = isObject(entry) ? jsonOf(entry) : undefined
    const length = json?.length ?? 0
    if (json === undefined || length > VALUE_LENGTH_MAX) {
      const invalid = "an entry cannot be stored: it must be an object that JSON keeps, without a cycle, a bigint, NaN or a Map"
      const error = json === undefined ? new UrsulaError("invalid_json", invalid) : tooLarge("an entry", length)
      return [...chunks, { entries: [{ type: "invalid" }], length: 0, error }]
    }
    // A bracket begins the body, and a comma or a bracket follows each entry.
    const bytes = byteLength(json) + 1
    if (bytes > room) {
      chunks.push({ entries: [], length: 0 })
      room = REQUEST_BYTES_MAX - 1
    }
    room -= bytes
    const chunk = chunks.at(-1)!
    chunk.entries.push(entry)
    chunk.length += length
    chunk.isLive ||= isLive(entry)
  }
  return chunks
}
