// Random questions to `ursula-client/find`, behind a proxy with faults, have the answers of a full scan. Scans have a small budget and
// lists have short pages, between which streams get appends. URSULA_SEEDS sets the number of seeds, URSULA_SEED picks one.
import assert from "node:assert/strict"
import { test } from "node:test"

import type { Message, Stream, Ursula } from "ursula-client"
import { attributes, folders, follow, last, read, search, streams, updateAttributes } from "ursula-client/find"
import type { Filter } from "ursula-client/find"

import { TRANSIENT, generator, seedsOf } from "./lib/chance.js"
import { Proxy, Server, clientOf, freshName } from "./lib/processes.js"

const STEPS = 60
const SCAN_BYTES = 65_536
const NAMES = ["a", "b", "c/a", "c/b", "c/d/a", "e/a", "f"]
const WORDS = ["Grüße", "grÜße", "timeout", "a&b=c"]

interface Item {
  n: number
  word: string
  padding: string
}

/** Changes a stream without matching any filter. */
const NOISE: Item = { n: -1, word: "", padding: "" }

type Test = (item: Item) => boolean

/** What identifies messages, and is short enough for a failure. */
const brief = (events: Message<Item>[]) => events.map(({ data, offset, next, time }) => [data.n, offset, next, time])

class World {
  readonly #random: (limit: number) => number
  readonly #prefix = `${freshName("find")}/`
  readonly #direct: Ursula
  readonly #client: Ursula
  /** The streams that exist, with their attributes. */
  readonly #streams = new Map<string, { user?: string }>()
  /** Whether streams get appends between the pages of a list or a search. */
  #isBusy = false
  #count = 0

  constructor(
    seed: number,
    server: Server,
    private readonly proxy: Proxy,
  ) {
    this.#random = generator(seed)
    this.#direct = clientOf(server)
    this.#client = clientOf(proxy, { fetch: (url, init) => this.#fetch(new URL(String(url)), init) })
  }

  async run(): Promise<void> {
    const changes = [this.#append, this.#append, this.#append, this.#fork, this.#trim, this.#patch, this.#addFaults]
    const questions = [this.#last, this.#pageBackwards, this.#read, this.#follow, this.#search, this.#list, this.#folders]
    for (let n = 0; n < 5; n += 1) await this.#append()
    for (let n = 0; n < STEPS; n += 1) await this.#pick([...changes, ...questions]).call(this)
  }

  #pick<V>(values: readonly V[]): V {
    return values[this.#random(values.length)]!
  }

  #maybe<V>(value: V): V | undefined {
    return this.#random(2) === 0 ? value : undefined
  }

  /** One of the streams, behind the proxy. */
  #any(): Stream<Item> {
    return this.#client.stream(this.#pick([...this.#streams.keys()]))
  }

  async #scan(name: string): Promise<Message<Item>[]> {
    return this.#direct.stream<Item>(name).read()
  }

  async #fetch(url: URL, init?: RequestInit): Promise<Response> {
    const { pathname, searchParams } = url
    if (pathname === "/default") {
      searchParams.set("limit", String(Math.min(Number(searchParams.get("limit") ?? Infinity), searchParams.has("list") ? 2 : 7)))
      url.search = url.search.replaceAll("+", "%20")
      if (this.#isBusy && searchParams.has("after") && this.#random(3) === 0) await this.#direct.stream(this.#any().name).append(NOISE)
    }
    return fetch(url, init)
  }

  #filter(): [Filter, Test] {
    const [word, n] = [this.#pick(WORDS), this.#random(this.#count)]
    return this.#pick<[Filter, Test]>([
      [{ where: { "/word": word } }, (item) => item.word === word],
      [{ where: `/n=${n}` }, (item) => item.n === n],
      [{ where: [`/n>=${n}`, `/word!=${word}`] }, (item) => item.n >= n && item.word !== word],
      [{ contains: word }, (item) => item.word === word],
      [{ contains: [word], ignoreCase: true }, (item) => item.word.toLowerCase() === word.toLowerCase()],
    ])
  }

  /** A stream with all its messages, a filter or none, and the messages that match. */
  async #question(): Promise<{ stream: Stream<Item>; all: Message<Item>[]; filter: Filter; matches: Message<Item>[] }> {
    const stream = this.#any()
    const [filter, holds] = this.#random(4) === 0 ? [{}, () => true] : this.#filter()
    const all = await this.#scan(stream.name)
    return { stream, all, filter, matches: all.filter(({ data }) => holds(data)) }
  }

  /** An end at a message or its time, or none, and whether a message lies before it. */
  #end(all: Message<Item>[]): [Message<Item> | Date | undefined, (message: Message<Item>) => boolean] {
    const end = this.#maybe(this.#pick(all))
    if (!end) return [undefined, () => true]
    return this.#random(2) === 0 ? [end, ({ offset }) => offset < end.offset] : [end.time, ({ time }) => time! < end.time!]
  }

  async #append(): Promise<void> {
    const name = this.#prefix + this.#pick(NAMES)
    const item = () => ({ n: this.#count++, word: this.#pick(WORDS), padding: ".".repeat(this.#random(SCAN_BYTES / 3)) })
    const attributes = this.#streams.get(name) ?? { user: this.#pick(WORDS) }
    await this.#direct.stream(name, { attributes }).appendMany(Array.from({ length: 1 + this.#random(12) }, item))
    this.#streams.set(name, attributes)
  }

  async #fork(): Promise<void> {
    const [source, name] = [this.#any().name, `${this.#prefix}forks/${this.#streams.size}`]
    const fork = await this.#direct.stream<Item>(source).fork(name, this.#pick(await this.#scan(source)).next)
    await fork.append({ ...NOISE, n: this.#count++ })
    this.#streams.set(name, {})
  }

  /** Leaves at least one message. */
  async #trim(): Promise<void> {
    const { name } = this.#any()
    await this.#direct.stream(name).trim(this.#pick((await this.#scan(name)).slice(0, 4)))
  }

  async #patch(): Promise<void> {
    const [stream, user] = [this.#any(), this.#maybe(this.#pick(WORDS))]
    const etag = await updateAttributes(stream, { user: user ?? null })
    this.#streams.set(stream.name, user ? { user } : {})
    assert.deepEqual(await attributes(stream), { attributes: this.#streams.get(stream.name), etag })
  }

  #addFaults(): Promise<void> {
    const fault = () => ({ ...this.#pick(TRANSIENT), skip: this.#random(4) })
    return this.proxy.fail(fault(), fault(), { fault: "cut", bytes: this.#random(SCAN_BYTES / 2), times: 2 })
  }

  async #last(): Promise<void> {
    const { stream, all, filter, matches } = await this.#question()
    const [count, [until, isBefore]] = [1 + this.#random(12), this.#end(all)]
    const found = this.#random(2) === 0 ? last(stream, count, { ...filter, until }) : read(stream, { ...filter, last: count, until })
    assert.deepEqual(brief(await found), brief(matches.filter(isBefore).slice(-count)), JSON.stringify(["last", count, filter]))
  }

  async #pageBackwards(): Promise<void> {
    const { stream, filter, matches } = await this.#question()
    const [count, found] = [1 + this.#random(9), [] as Message<Item>[]]
    for (let page: Message<Item>[] | undefined; page?.length !== 0; found.unshift(...page)) page = await last(stream, count, { ...filter, before: found[0] })
    assert.deepEqual(brief(found), brief(matches), JSON.stringify(["pages", count, filter]))
  }

  async #read(): Promise<void> {
    const { stream, all, filter, matches } = await this.#question()
    const [from, limit, [until, isBefore]] = [this.#maybe(this.#pick(all)), this.#maybe(this.#random(6)), this.#end(all)]
    const expected = matches.filter((message) => isBefore(message) && message.offset >= (from?.next ?? "")).slice(0, limit)
    assert.deepEqual(brief(await read(stream, { ...filter, from, until, limit })), brief(expected), JSON.stringify(["read", filter]))
  }

  /** Follows a closed fork, so that the reader ends. */
  async #follow(): Promise<void> {
    const { stream, filter, matches } = await this.#question()
    const { name } = await this.#direct.stream(stream.name).fork(freshName("closed"), undefined, { closed: true })
    const [count, found] = [this.#maybe(1 + this.#random(9)), [] as Message<Item>[]]
    for await (const event of follow(this.#client.stream<Item>(name), { ...filter, last: count })) found.push(event)
    assert.deepEqual(brief(found), brief(count ? matches.slice(-count) : matches), JSON.stringify(["follow", count, filter]))
  }

  /** The result of a call, during which streams may get appends. */
  async #during<R>(isBusy: boolean, call: PromiseLike<R>): Promise<R> {
    this.#isBusy = isBusy
    const result = await call
    this.#isBusy = false
    return result
  }

  async #assertRecentFirst(names: string[]): Promise<void> {
    const times = await Promise.all(names.map(async (name) => (await this.#scan(name)).at(-1)!.time!.getTime()))
    assert.deepEqual(times, times.toSorted((a, b) => b - a), `the order of ${names}`)
  }

  async #search(): Promise<void> {
    const [[filter, holds], prefix] = [this.#filter(), this.#prefix + this.#pick(["", "", "c/"])]
    const all = await this.#scan(this.#any().name)
    const [at, until, count] = [this.#maybe(this.#pick(all).time), this.#maybe(all.at(-1)!.time), this.#maybe(1 + this.#random(3))]
    const [options, isBusy] = [{ ...filter, prefix, at, until, last: count }, this.#random(2) === 0]
    const found = await this.#during(isBusy, search<Item>(this.#client, options))
    for (const name of this.#streams.keys()) {
      const isWithin = (time: Date) => (!at || time >= at) && (!until || time < until)
      const matches = (await this.#scan(name)).filter(({ data, time }) => name.startsWith(prefix) && holds(data) && isWithin(time!))
      const expected = count ? matches.toReversed().slice(0, count) : matches
      assert.deepEqual(brief(found.filter(({ stream }) => stream === name)), brief(expected), JSON.stringify([name, options]))
    }
    if (isBusy) return
    await this.#assertRecentFirst([...new Set(found.map(({ stream }) => stream))])
    const limit = this.#random(12)
    assert.deepEqual(brief(await search<Item>(this.#client, { ...options, limit })), brief(found.slice(0, limit)))
  }

  async #list(): Promise<void> {
    const [order, user, isBusy] = [this.#pick(["name", "recent"] as const), this.#maybe(this.#pick(WORDS)), this.#random(2) === 0]
    const options = { prefix: this.#prefix, order, where: user && { "/user": user } }
    const found = await this.#during(isBusy, streams(this.#client, options))
    const names = found.map(({ name }) => name)
    const expected = [...this.#streams].filter(([, attributes]) => !user || attributes.user === user).map(([name]) => name)
    assert.deepEqual(order === "name" ? names : names.toSorted(), expected.toSorted(), JSON.stringify(options))
    for (const { name, attributes } of found) assert.deepEqual(attributes, this.#streams.get(name))
    if (isBusy) return
    if (order === "recent") await this.#assertRecentFirst(names)
    const limit = this.#random(6)
    assert.deepEqual(await streams(this.#client, { ...options, limit }), found.slice(0, limit))
  }

  async #folders(): Promise<void> {
    const prefix = this.#prefix + this.#pick(["", "c", "c/"])
    const below = [...this.#streams.keys()].filter((name) => name.startsWith(prefix))
    const cut = [...new Set(below.map((name) => prefix + name.slice(prefix.length).replace(/\/.*/, "/")))].sort()
    const found = await this.#during(true, folders(this.#client, prefix))
    assert.deepEqual(found.folders, cut.filter((name) => name.endsWith("/")))
    assert.deepEqual(found.streams.map(({ name }) => name), cut.filter((name) => !name.endsWith("/")))
  }
}

test("the last messages, filters, searches and lists agree with a full scan", async (t) => {
  const server = await Server.start(t, { URSULA_DEV_GATEWAY: `{scan_bytes_max=${SCAN_BYTES}}` })
  const proxy = await Proxy.start(t, server.url)
  for (const seed of seedsOf(6)) {
    await new World(seed, server, proxy).run().catch((cause) => {
      throw new Error(`URSULA_SEED=${seed}: ${cause}`, { cause })
    })
  }
})
