// Sends and repeats the appends of a client. Those that are due together share a request, with one append for each stream.
//
// The server answers within a time limit, and leaves out the lines that are not finished. These are sent again in a
// queue with a longer limit, so a slow stream does not hold up the others.

import { byteLength } from "../transport/content.js"
import { shared } from "../transport/copies.js"
import { amended, lost } from "../transport/errors.js"
import type { Http } from "../transport/http.js"
import { Pacer } from "../transport/pacer.js"
import type { Retries } from "../transport/retries.js"
import { afterReadyEvents, isolatesRequests } from "../transport/runtime.js"
import {
  LINES_MAX,
  isShareable,
  lineError,
  lineResults,
  linesOf,
  mayFollowCopy,
  outcomeOf,
  plainRequest,
  plainResult,
  tailsOf,
} from "./append.js"
import type { Append, Appended, LineResult } from "./append.js"
import { REQUEST_BYTES_MAX } from "./encode.js"

/** How long a line waits for the end of the request before it. */
const LINGER_MS = 5
/** The time until the next try, after a proxy has refused a shared request. */
const REFUSED_MS = 60_000

/** The sender of a client. */
export function senderOf(http: Http): Sender {
  const senders = shared("senders", () => new WeakMap<Http, Sender>())
  if (!senders.has(http)) senders.set(http, new Sender(http))
  return senders.get(http)!
}

export class Sender {
  /** What writers cannot send in a shared request. No kind waits for another. */
  readonly pacers: Record<"beginnings" | "appends" | "timers", Pacer> = {
    beginnings: new Pacer(),
    appends: new Pacer(),
    timers: new Pacer(),
  }
  /** The first queue, if appends can share requests. */
  readonly #queue: Queue | undefined
  /** The paths of the streams that have a line. */
  readonly streams = new Set<string>()

  constructor(readonly http: Http) {
    if (isolatesRequests()) return
    // Together they leave two of the six connections of a browser free.
    const unlimited = new Queue(http, undefined, 1)
    const slow = new Queue(http, 1000, 1, unlimited)
    this.#queue = new Queue(http, 100, 2, slow)
  }

  /** Whether an append can be lines. */
  get hasLines(): boolean {
    return this.#queue?.isRefused === false
  }

  /** Whether this stream shares requests now. Then its writer gains more by waiting than by a request of its own. */
  isSharing(path: string): boolean {
    return this.streams.size > 1 && this.streams.has(path)
  }

  /** Resolves when the append is stored. */
  send(append: Append): Promise<Appended> {
    return new Promise((resolve, reject) => this.submit(append, resolve, reject))
  }

  /** The same without the cost of a promise. Calls one of the functions once. @throws if the signal is aborted */
  submit(append: Append, resolve: (appended: Appended) => void, reject: (reason: unknown) => void): void {
    append.signal?.throwIfAborted()
    const isLine = isShareable(append) && !this.streams.has(append.author.stream.path)
    new Delivery(this, append, isLine ? this.#queue : undefined, resolve, reject).attempt()
  }
}

/** One append from its first attempt to its outcome. Without a queue, each attempt is a plain request. */
class Delivery {
  isSettled = false
  /** Whether the server may apply an attempt whose result is unknown: one that was late, or had a copy. */
  isUncertain = false
  #mayHideCopy = false
  #retries: Retries | undefined

  constructor(
    private readonly sender: Sender,
    readonly append: Append,
    private queue: Queue | undefined,
    private readonly resolve: (appended: Appended) => void,
    private readonly reject: (reason: unknown) => void,
  ) {
    if (queue) sender.streams.add(append.author.stream.path)
    append.signal?.addEventListener("abort", this)
  }

  attempt(): void {
    if (this.queue) this.queue.add(this)
    else void this.attemptPlain()
  }

  async attemptPlain(): Promise<void> {
    const { sender, append } = this
    append.author.wasLine = false
    try {
      const reply = await sender.pacers.appends.run(() => sender.http.post(append.author.stream.path, plainRequest(append)))
      this.#succeed(plainResult(reply))
    } catch (error) {
      void this.retry(error)
    }
  }

  /** The number of its lines. */
  get lines(): number {
    return 1 + (this.append.more?.length ?? 0)
  }

  /** Takes what a shared request says about this append, whose first line has this index. */
  onResult(results: (LineResult | undefined)[], index: number): void {
    const result = results[index]
    this.append.author.wasLine = true
    if (!result) {
      this.#onLate()
    } else if (result.error || result.next_offset === undefined) {
      void this.retry(lineError(result, this.append.author.stream))
    } else if (!this.append.more) {
      this.#succeed({ tail: result.next_offset, isDuplicate: result.status === 204 })
    } else {
      const others = this.append.more.map((_, later) => results[index + 1 + later])
      const more = tailsOf(others)
      this.isUncertain ||= others.slice(more.length).some((other) => other?.error?.retry !== "no")
      this.#succeed({ tail: result.next_offset, isDuplicate: result.status === 204, more })
    }
  }

  #onLate(): void {
    this.isUncertain = true
    if (this.queue?.slower) {
      this.queue = this.queue.slower
      this.attempt()
    } else {
      void this.retry(new Error("a result is missing"))
    }
  }

  /** Makes the next attempt after a pause, if the error allows one. */
  async retry(thrown: unknown): Promise<void> {
    const { append } = this
    const { http } = this.sender
    const error = this.isUncertain ? amended(lost(http.address.origin, thrown), { mayBeApplied: true }) : thrown
    // While the address is unknown, the error is that of the question for it.
    this.#mayHideCopy ||= http.address.known !== undefined && mayFollowCopy(thrown)
    this.#retries ??= http.retries(append.signal, append.patienceMs)
    try {
      await this.#retries.after(error, { method: "POST" })
      this.attempt()
    } catch (final) {
      this.#conclude(final)
    }
  }

  /** The signal of the append calls this. */
  handleEvent(): void {
    this.#fail(this.append.signal?.reason)
  }

  #conclude(final: unknown): void {
    try {
      this.#succeed(outcomeOf(this.append, final, this.#mayHideCopy))
    } catch (error) {
      this.#fail(error)
    }
  }

  #succeed(appended: Appended): void {
    if (this.isSettled) return
    this.#settle()

    if (this.append.more) appended.isRestUncertain = this.isUncertain || this.#retries !== undefined
    this.resolve(appended)
  }

  #fail(error: unknown): void {
    if (this.isSettled) return
    this.#settle()
    this.reject(error)
  }

  #settle(): void {
    this.isSettled = true
    if (this.queue) this.sender.streams.delete(this.append.author.stream.path)
    this.append.signal?.removeEventListener("abort", this)
  }
}

/** The appends with the same time limit. A stream has one at most, so the writers limit its length. */
class Queue {
  readonly #waiting: Delivery[] = []
  #inFlight = 0
  #isScheduled = false
  #timer: ReturnType<typeof setTimeout> | undefined
  #refusedUntil = 0

  constructor(
    private readonly http: Http,
    private readonly waitMs: number | undefined,
    private readonly inFlightMax: number,
    /** The queue for appends that miss the time limit. */
    readonly slower?: Queue,
  ) {}

  get isRefused(): boolean {
    return this.#refusedUntil > 0 && Date.now() < this.#refusedUntil
  }

  add(delivery: Delivery): void {
    if (this.isRefused) {
      void delivery.attemptPlain()
      return
    }
    this.#waiting.push(delivery)
    this.#pump()
  }

  #pump(): void {
    if (this.#isScheduled || this.#waiting.length === 0 || this.#inFlight === this.inFlightMax) return
    if (this.#inFlight === 0) this.#schedule()
    else this.#timer ??= setTimeout(() => this.#schedule(), LINGER_MS)
  }

  #schedule(): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
    this.#isScheduled = true
    afterReadyEvents(() => void this.#send())
  }

  async #send(): Promise<void> {
    const { deliveries, body } = this.#take()
    this.#isScheduled = false
    this.#inFlight += 1
    this.#pump()
    const isAlone = deliveries.length === 1 && deliveries[0]!.lines === 1 && !deliveries[0]!.append.creation
    // A plain append has no time limit, so it must leave room for another request.
    if (isAlone && this.#inFlight < this.inFlightMax) await deliveries[0]!.attemptPlain()
    else if (deliveries.length > 0) await this.#post(deliveries, body)
    this.#inFlight -= 1
    this.#pump()
  }

  /** Removes the appends that fit into one request. */
  #take(): { deliveries: Delivery[]; body: string } {
    const deliveries: Delivery[] = []
    let body = ""
    // A character has up to three bytes, so most requests need no count.
    let bytes: number | undefined
    let [taken, lines] = [0, 0]
    for (const delivery of this.#waiting) {
      if (!delivery.isSettled) {
        const line = linesOf(delivery.append)
        lines += delivery.lines
        if (bytes === undefined && (body.length + line.length) * 3 > REQUEST_BYTES_MAX) bytes = byteLength(body)
        if (bytes !== undefined) bytes += byteLength(line)
        const isTooLarge = bytes !== undefined && bytes > REQUEST_BYTES_MAX
        if (deliveries.length > 0 && (isTooLarge || lines > LINES_MAX)) break
        deliveries.push(delivery)
        body += line
      }
      taken += 1
    }
    this.#waiting.splice(0, taken)
    return { deliveries, body }
  }

  async #post(deliveries: Delivery[], body: string): Promise<void> {
    const headers = { "content-type": "application/x-ndjson" }
    const results: LineResult[] = []
    const query = this.waitMs === undefined ? "" : `?wait=${this.waitMs}`
    // A gateway without nodes keeps each time limit. Only the request without one reveals it, by being overdue.
    const extraMs = this.waitMs ?? 0
    const onCopy = () => {
      for (const delivery of deliveries) delivery.isUncertain = true
    }
    try {
      const reply = await this.http.post(`/__ds/append${query}`, { headers, body, extraMs, onCopy, isHedged: true })
      for (const result of lineResults(reply)) results[result.line - 1] = result
    } catch (error) {
      this.#onFailure(deliveries, error)
      return
    }

    let index = 0
    for (const delivery of deliveries) {
      delivery.onResult(results, index)
      index += delivery.lines
    }
  }

  #onFailure(deliveries: Delivery[], thrown: unknown): void {
    const error = lost(this.http.address.origin, thrown)
    const isRefused = error.status === 501 || (error.retry === "no" && error.status !== 401)
    if (isRefused) this.#refusedUntil = Date.now() + REFUSED_MS
    for (const delivery of deliveries) {
      if (isRefused) void delivery.attemptPlain()
      else void delivery.retry(error)
    }
  }
}
