// Writers and readers act in random order behind a proxy with faults, while their stream is trimmed, deleted and expires.
// `lib/history.ts` has the rules. URSULA_SEEDS sets the number of seeds, URSULA_SEED picks one. A seed fixes the steps and the
// faults, but not the timing.
import assert from "node:assert/strict"
import { test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"

import type { Stream, Ursula, UrsulaError, Writer } from "ursula-client"
import * as find from "ursula-client/find"

import { FAULTS, generator, seedsOf } from "./lib/chance.js"
import { copy } from "./lib/copy.js"
import { History } from "./lib/history.js"
import type { Call, Trace } from "./lib/history.js"
import { Proxy, Server, clientOf, eventually, freshName } from "./lib/processes.js"

const STEPS = 60
/** Seeds that run at the same time, each behind a proxy of its own. */
const LANES = 4
const CANCELLED = new Error("cancelled")
/** The stream expired before its content was captured, so the seed runs again with a longer life. */
const TOO_SLOW = new Error("too slow")

/** The codes with which each kind of operation may fail. */
const CODES = {
  handle: ["token_expired"],
  conditional: ["token_expired", "offset_mismatch", "stream_not_found"],
  writer: ["token_expired", "stream_not_found", "producer_gap", "producer_epoch_start", "producer_epoch_stale"],
  reader: ["token_expired", "stream_not_found", "offset_gone"],
}

interface Reader {
  trace: Trace
  /** The filter. The last message of the stream, -1, must pass it. */
  contains?: string
  stop: AbortController
  running?: Promise<boolean>
}

class World {
  readonly #random: (limit: number) => number
  readonly #client: Ursula
  readonly #otherClient: Ursula
  /** With every second seed, from another copy of the package than the client. The classes of errors always are. */
  readonly #find: typeof find
  readonly #stream: Stream<number, string>
  readonly #direct: Stream<number, string>
  readonly #history: History
  readonly #calls: Call[] = []
  readonly #pending: Promise<unknown>[] = []
  readonly #unexpected: unknown[] = []
  readonly #writers = new Map<number, { source: string; writer: Writer<number>; stop: AbortController }>()
  readonly #readers: Reader[] = [undefined, undefined, undefined, "1"].map((contains) => ({ contains, trace: [], stop: new AbortController() }))
  /** Requests that can change the stream, and what holds back further ones. */
  readonly #changes = new Set<Promise<unknown>>()
  #gate: Promise<unknown> | undefined
  /** What the connections of the next changes swallow. */
  readonly #silences: ("request" | "response")[] = []
  #tokenFailures = 0
  #count = 0

  constructor(
    seed: number,
    server: Server,
    private readonly proxy: Proxy,
    private readonly lifeMs: number,
  ) {
    this.#random = generator(seed)
    this.#find = seed % 2 ? find : copy
    const token = () => {
      if (this.#tokenFailures === 0) return "token"
      this.#tokenFailures -= 1
      return this.#tokenFailures % 2 ? "<html>\n502" : Promise.reject(new Error("away"))
    }
    this.#client = clientOf(proxy, { token, fetch: (url, init) => this.#fetch(url, init) })
    this.#otherClient = copy.ursula(proxy.url, { token, fetch: (url, init) => this.#fetch(url, init) })
    this.#stream = this.#client.stream(freshName("model"))
    this.#direct = clientOf(server).stream(this.#stream.name)
    this.#history = new History(this.#direct.url)
  }

  async run(): Promise<void> {
    const steps: [weight: number, step: () => unknown][] = [
      [10, () => this.#append()],
      [8, () => this.#appendIf()],
      [14, () => this.#write()],
      [10, () => void this.#read(this.#readers[this.#random(4)]!, this.#random(2) === 0, 1 + this.#random(9))],
      [4, () => this.#readers[this.#random(4)]!.stop.abort(CANCELLED)],
      [3, () => this.#last(1 + this.#random(9), ["", "1", "2"][this.#random(3)]!)],
      [1, () => this.#writers.get(this.#random(2))?.stop.abort(CANCELLED)],
      [10, () => this.#addFaults()],
      [1, () => this.#silences.push(this.#random(2) === 0 ? "request" : "response")],
      [1, () => (this.#tokenFailures = 2)],
      [3, () => this.#trim(this.#random(3), this.#random(3))],
      [2, () => this.#delete(this.#random(2) === 0)],
      [1, () => this.#random(2) === 0 && this.#expire()],
    ]
    const weighted = steps.flatMap(([weight, step]) => Array.from({ length: weight }, () => step))
    try {
      for (let n = 0; n < STEPS; n += 1) {
        await weighted[this.#random(weighted.length)]!()
        await sleep(this.#random(12))
      }
    } finally {
      await this.proxy.fail()
      await Promise.all(this.#pending)
      await this.#direct.writer().finish(-1)
      await Promise.all(this.#readers.map(({ running }) => running))
    }
    await this.#history.capture()
    for (const reader of this.#readers) await eventually(() => this.#read(reader, true, 0), "the end of a reader")
    assert.deepEqual(this.#unexpected, [])
    this.#history.checkCalls(this.#calls)
    for (const { trace, contains } of this.#readers) this.#history.checkReader(trace, contains)
  }

  async #fetch(url: Parameters<typeof fetch>[0], init: RequestInit = {}): Promise<Response> {
    if (init.method !== "POST" && init.method !== "PUT") return fetch(url, init)
    while (this.#gate) await this.#gate
    const silence = this.#silences.shift()
    if (silence === "request") return new Promise(() => {})
    // A request that is under way arrives also if its caller has left.
    const response = fetch(url, { ...init, signal: null })
    this.#changes.add(response)
    await response.finally(() => this.#changes.delete(response))
    return silence ? new Promise(() => {}) : response
  }

  /** Captures the stream, and changes it before any other request does. Operations are between their attempts then. */
  async #alone(change: () => Promise<unknown>): Promise<void> {
    const done = Promise.allSettled(this.#changes).then(() => this.#history.capture()).then(change)
    const isOver = done.finally(() => (this.#gate = undefined))
    this.#gate = isOver.catch(() => {})
    await isOver
  }

  #call(kind: keyof typeof CODES, source: string, send: (messages: number[]) => Promise<string>, ifMatch?: string): void {
    const messages = Array.from({ length: 1 + this.#random(3) }, () => (this.#count += 1))
    const call: Call = { source, messages, ifMatch }
    this.#calls.push(call)
    let isAccepted = false
    const watch = async () => {
      try {
        const stored = send(messages)
        isAccepted = true
        call.next = await stored
        call.outcome = "stored"
      } catch (error) {
        this.#expect(kind, error)
        if (error instanceof copy.ConflictError) call.tail = error.tail
        call.outcome = isAccepted && (error === CANCELLED || (error as UrsulaError).mayBeApplied) ? "unknown" : "refused"
      }
    }
    this.#pending.push(watch())
  }

  #expect(kind: keyof typeof CODES, error: unknown): void {
    if (error !== CANCELLED && !(error instanceof copy.UrsulaError && CODES[kind].includes(error.code))) {
      this.#unexpected.push([kind, error])
    }
  }

  #append(): void {
    const stream = this.#random(2) === 0 ? this.#stream : this.#client.stream<number, string>(this.#stream.name)
    this.#call("handle", "handle", (all) => (all.length > 1 ? stream.appendMany(all) : stream.append(all[0]!)))
  }

  async #appendIf(): Promise<void> {
    const ifMatch = await this.#direct.info().then(({ next }) => next, () => "start")
    // Half of them do not queue behind other appends, so that their conditions hold more often.
    const isQueued = this.#random(2) === 0
    const source = isQueued ? "handle" : `handle ${this.#count}`
    const stream = isQueued ? this.#stream : this.#otherClient.stream<number, string>(this.#stream.name)
    this.#call("conditional", source, (messages) => stream.appendMany(messages, { ifMatch }), ifMatch)
  }

  /** Writer 0 has a name, so each new one takes over from the last. */
  #write(): void {
    const slot = this.#random(2)
    if (this.#random(10) === 0 || (this.#writers.get(slot)?.writer.hasFailed ?? true)) {
      const stop = new AbortController()
      const writer = this.#stream.writer(slot === 0 ? "named" : undefined, { signal: stop.signal })
      this.#writers.set(slot, { source: `writer ${this.#count}`, writer, stop })
    }
    const { source, writer } = this.#writers.get(slot)!
    this.#call("writer", source, (all) => (all.length > 1 ? writer.appendMany(all) : writer.append(all[0]!)))
  }

  /** Continues a reader after its last event, unless it runs. The result says whether it has ended without an error. */
  #read(reader: Reader, isLive: boolean, limit: number): Promise<boolean> {
    const { trace, contains } = reader
    const consume = async () => {
      const last = trace.at(-1)
      reader.stop = new AbortController()
      const options = { from: last === "restart" ? undefined : last, snapshots: this.#random(2) === 0, signal: reader.stop.signal }
      try {
        const stream = this.#stream
        const all = () => (isLive ? stream.follow(options) : stream.read({ ...options, limit }))
        const matches = () => (isLive ? this.#find.follow(stream, { ...options, contains }) : this.#find.read(stream, { ...options, contains, limit }))
        for await (const event of contains ? matches() : all()) trace.push(event)
        return true
      } catch (error) {
        this.#expect("reader", error)
        if (error instanceof copy.UrsulaError && error.code !== "token_expired") trace.push("restart")
        return false
      }
    }
    return (reader.running ??= consume().finally(() => (reader.running = undefined)))
  }

  /** Compares the last messages with the history, while nothing changes. */
  #last(count: number, text: string): Promise<void> {
    return this.#alone(async () => {
      const { earliest = "" } = await this.#direct.info().catch(() => ({ earliest: undefined }))
      const kept = this.#history.current.filter(({ offset, data }) => offset >= earliest && `${data}`.includes(text))
      const found = await this.#find.last(this.#stream, count, { contains: text || undefined }).catch((error) => {
        if (error.code === "stream_not_found") return []
        return this.#expect("handle", error)
      })
      const places = (messages: { offset: string; data: number }[]) => messages.map(({ offset, data }) => [offset, data])
      if (found) assert.deepEqual(places(found), places(kept.slice(-count)), `the last ${count} with "${text}"`)
    })
  }

  #addFaults(): Promise<void> {
    const fault = () => ({
      ...FAULTS[this.#random(FAULTS.length)]!,
      method: ["POST", "POST", "POST", "GET", "PUT"][this.#random(5)],
      times: 1 + this.#random(2),
    })
    return this.proxy.fail(fault(), fault(), fault())
  }

  /** Trims all but some messages. Of the three kinds, one has a snapshot at the trim and one at the tail. */
  #trim(kept: number, kind: number): Promise<void> {
    return this.#alone(async () => {
      const { current } = this.#history
      // A snapshot lies between appends, and the tail is one such place.
      const tail = current.at(-1)?.next
      if (!tail) return
      if (kind > 0) await this.#direct.publish(tail, tail)
      await this.#direct.trim(kind === 1 ? tail : (current.at(-1 - kept)?.next ?? tail))
    })
  }

  #delete(createsAgain: boolean, expiresAt?: () => Date): Promise<void> {
    return this.#alone(async () => {
      await this.#direct.delete()
      this.#history.end()
      if (createsAgain) await this.#direct.create({ expiresAt: expiresAt?.() })
    })
  }

  async #expire(): Promise<void> {
    let end = 0
    await this.#delete(true, () => new Date((end = Date.now() + this.lifeMs))).catch((error) => {
      // The server refuses a time that has passed before the request arrives.
      throw error.code === "invalid_header" && end > 0 && Date.now() >= end ? TOO_SLOW : error
    })

    this.#append()
    this.#write()
    await sleep(30)
    await this.#alone(async () => {
      if (Date.now() >= end) throw TOO_SLOW
      await eventually(() => this.#direct.info().then(() => false, () => true), "the expiry")
      this.#history.end()
    }).catch((error) => {
      // The capture fails if another incarnation has begun.
      throw Date.now() >= end && error instanceof assert.AssertionError ? TOO_SLOW : error
    })
  }
}

test("writers and readers lose nothing without saying so", async (t) => {
  const seeds = seedsOf(12)
  const server = await Server.start(t)
  const lane = async () => {
    const proxy = await Proxy.start(t, server.url)
    for (let seed = seeds.shift(), lifeMs = 600; seed !== undefined; ) {
      try {
        await new World(seed, server, proxy, lifeMs).run()
        ;[seed, lifeMs] = [seeds.shift(), 600]
      } catch (cause) {
        lifeMs *= 2
        if (cause === TOO_SLOW && lifeMs < 20_000) continue
        seeds.length = 0
        throw new Error(`URSULA_SEED=${seed}: ${cause}`, { cause })
      }
    }
  }
  for (const result of await Promise.allSettled(Array.from({ length: LANES }, lane))) {
    if (result.status === "rejected") throw result.reason
  }
})
