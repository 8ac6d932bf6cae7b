// The appends of a client to one stream: in the order of their calls, with or without a condition.
//
// Each handle has an appender. While one of them has calls, it also takes those of the client's other handles for that stream.
// On workerd it takes only those of the same incoming request, because a request cannot wait for another.

import { shared } from "../transport/copies.js"
import { UrsulaError, isOneOf, withOutcome } from "../transport/errors.js"
import type { Http } from "../transport/http.js"
import { START, isComparable, place } from "../transport/position.js"
import { randomName, sameRequest } from "../transport/runtime.js"
import { checkStream, describe, nextOffset, query } from "../transport/sources.js"
import { Author } from "./append.js"
import type { Append, Appended } from "./append.js"
import type { Part } from "./encode.js"
import { BUFFER_BYTES, Producer, writerFull } from "./producer.js"
import type { Target } from "./target.js"
import { earlierAppends, hold, release } from "./unstored.js"

export interface AppendOptions {
  /**
   * Appends only if the stream ends here, and fails with a `ConflictError` otherwise: an offset, `"start"` for an empty or
   * missing stream, or something with the offset in `next`, such as the last event or the result of `info`.
   */
  ifMatch?: string | { next: string }
}

/** Producer ids that no conditional append uses now. A stream remembers only so many ids, so they are used again. */
const idle: { id: string; epoch: number }[] = []
const IDLE_MAX = 64
const LINE_FEED = 0x0a
const NOTHING: Part = { content: "", count: 0 }

/** The appenders that have calls now, by the name of their stream. Each has a test for the callers that may use it. */
type Busy = Map<string, Map<Appender, () => boolean>>

export class Appender {
  /** That of the last call. */
  target: Target
  /** Shared by all handles of the client. */
  readonly #busy: Busy
  #calls = 0
  #producer: Producer | undefined
  /** Resolves when the next call may begin. */
  #turn: Promise<unknown> = Promise.resolve()
  /** The calls that have not passed on their turn, with the number and the length of their messages. */
  readonly #queued = { calls: 0, count: 0, length: 0 }

  constructor(target: Target) {
    this.target = target

    const clients = shared("appenders", () => new WeakMap<Http, Busy>())
    this.#busy = clients.get(target.http) ?? new Map()
    clients.set(target.http, this.#busy)
  }

  /** Calls `operation` with the appender that keeps the order of this stream. */
  async use<R>(operation: (appender: Appender) => Promise<R>): Promise<R> {
    const { name } = this.target
    const busy = this.#busy.get(name) ?? new Map<Appender, () => boolean>()
    for (const [other, isUsable] of busy) {
      if (other !== this && isUsable()) return other.use(operation)
    }

    if (this.#calls === 0) busy.set(this, sameRequest())
    this.#busy.set(name, busy)
    this.#calls += 1
    try {
      return await operation(this)
    } finally {
      this.#calls -= 1
      if (this.#calls === 0) busy.delete(this)
      if (busy.size === 0) this.#busy.delete(name)
    }
  }

  append(target: Target, part: Part, { ifMatch }: AppendOptions): Promise<string> {
    const isEmpty = part.content.length === 0
    if (ifMatch !== undefined) {
      const offset = conditionOf(ifMatch)
      if (isEmpty) throw new RangeError("a conditional append needs a message that is not empty")
      return this.#inTurn(part, true, () => appendIf(target, part, offset))
    }
    if (isEmpty) return this.#inTurn(part, true, () => tailOf(target))

    // A producer has one type, and creates a missing stream with one set of settings.
    const needsOtherProducer = !target.hasSettingsOf(this.target)
    this.target = target
    if (this.#queued.calls === 0 && !needsOtherProducer) return this.#send(target, part)
    return this.#inTurn(part, needsOtherProducer, () => this.#send(target, part))
  }

  /** Closes the stream after the earlier appends. */
  close(): Promise<string> {
    const { http, path } = this.target
    const request = { method: "POST", headers: { "stream-closed": "true" }, isHedged: true }
    return this.#inTurn(NOTHING, true, async () => nextOffset(await http.send(path, request)))
  }

  /** Deletes the stream after the earlier appends of all handles and writers of the client. */
  delete(): Promise<void> {
    const { http, path, name } = this.target
    const earlier = earlierAppends(http, (other) => other === name)
    return this.#inTurn(NOTHING, true, () => earlier.then(() => http.remove(path)))
  }

  /** Resolves when the calls so far have ended. */
  async drained(): Promise<void> {
    await this.#turn
    await this.#producer?.drained()
  }

  get url(): string {
    return this.target.url
  }

  unreported(): { count: number } {
    return this.#queued
  }

  /** Begins `work` after that of earlier calls. If it `isAlone`, they have ended before, and later ones wait for its end. */
  async #inTurn<R>({ content, count }: Part, isAlone: boolean, work: () => Promise<R>): Promise<R> {
    const queued = this.#queued
    if (queued.length > 0 && queued.length + content.length > BUFFER_BYTES) throw writerFull()
    const change = (sign: number) => {
      queued.calls += sign
      queued.count += sign * count
      queued.length += sign * content.length
      if (queued.calls > 0) hold(this)
      else release(this)
    }
    const earlier = this.#turn
    let pass!: () => void
    this.#turn = new Promise<void>((resolve) => (pass = resolve))
    change(1)
    try {
      await earlier
      if (!isAlone) return work()
      await this.#producer?.drained()
      return await work()
    } finally {
      change(-1)
      pass()
    }
  }

  #send(target: Target, part: Part): Promise<string> {
    // A producer stops after an error; the next message gets another one.
    if (!this.#producer || this.#producer.hasFailed || !target.hasSettingsOf(this.#producer.target)) {
      this.#producer = new Producer(target, undefined, {}, true)
    }
    return this.#producer.append(part)
  }
}

async function tailOf(target: Target): Promise<string> {
  await target.create()
  return nextOffset(await describe(target))
}

/** The server recognises a repeated append before it looks at the condition, so a retry never conflicts with itself. */
async function appendIf(target: Target, part: Part, offset: string): Promise<string> {
  const { encoder, sender } = target
  const producer = idle.pop() ?? { id: randomName(), epoch: -1 }
  producer.epoch += 1
  const append: Append = {
    author: new Author(target, producer.id),
    epoch: producer.epoch,
    seq: 0,
    body: encoder.body([part.content]),
    ifMatch: offset,
    patienceMs: target.patienceMs,
  }
  const post = () => sender.send(append)
  let appended: Appended
  try {
    appended = await post()
  } catch (error) {
    if (offset !== START || !isOneOf(error, ["stream_not_found"])) throw error
    await target.create().catch(withOutcome(error.mayBeApplied))
    appended = await (error.mayBeApplied ? post().catch(withOutcome(true)) : post())
  } finally {
    if (idle.length < IDLE_MAX) idle.push(producer)
  }
  if (!appended.isDuplicate) return appended.tail
  // The response to a repeated append has the tail. As the next condition, it would hide the appends of others.
  const end = await offsetAfter(target, offset, encoder.isJson ? part.count : 1)
  // The start is also that of a new stream with this name.
  return isComparable(place(end), appended.tail) ? end : offset
}

/** The offset after so many messages, or `from` if they cannot be read. As a condition, `from` never matches again. */
async function offsetAfter({ http, path }: Target, from: string, count: number): Promise<string> {
  let next = from
  try {
    for (let left = count; left > 0; ) {
      const page = await http.send(`${path}?${query({ offset: next, format: "records", limit: left })}`)
      const found = page.body.filter((byte) => byte === LINE_FEED).length
      if (found === 0) return from

      next = checkStream(page)
      left -= found
    }
    return next
  } catch (error) {
    // The append is stored, so it must not fail.
    if (error instanceof UrsulaError) return from
    throw error
  }
}

function conditionOf(ifMatch: string | { next: string }): string {
  const offset: unknown = typeof ifMatch === "object" ? ifMatch?.next : ifMatch
  if (offset === "start" || offset === "-1") return START
  if (typeof offset === "string" && offset !== "now" && /^[\w+]+$/.test(offset)) return offset
  throw new RangeError(`\`ifMatch\` is an offset or "start", not ${JSON.stringify(ifMatch)}`)
}
