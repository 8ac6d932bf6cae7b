// The writers of one client share requests. The model has hundreds of them behind a proxy with faults: URSULA_SEEDS sets the number
// of seeds, URSULA_SEED picks one.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"

import { UrsulaError } from "ursula-client"
import type { Stream, Ursula } from "ursula-client"

import { FAULTS, TRANSIENT, generator, seedsOf } from "./lib/chance.js"
import { Proxy, Server, clientOf, freshName, suiteOwner } from "./lib/processes.js"
import type { Fault } from "./lib/processes.js"

const LINES = "/__ds/append"
/** What proxies answer. */
const REFUSALS: Fault[] = [
  { fault: "status", status: 404, body: { error: { code: "not_found", message: "m", retry: "no" } } },
  { fault: "status", status: 501, body: { error: { code: "not_implemented", message: "m", retry: "no" } } },
  { fault: "status", status: 413, body: "<h1>Request Entity Too Large</h1>" },
].map((fault) => ({ ...fault, path: LINES }))
const CANCELLED = new Error("cancelled")

/** By stream: what another writer does between two copies of a request for it. */
type Rivals = Map<string, () => Promise<unknown>>

const range = (length: number) => Array.from({ length }, (_, n) => n)
const dataOf = async <T>(stream: Stream<T>) => (await stream.read()).map(({ data }) => data)

suite("batching", () => {
  const owner = suiteOwner()
  let server: Server
  let proxy: Proxy
  before(async () => {
    server = await Server.start(owner)
    proxy = await Proxy.start(owner, server.url)
  })

  const created = async <T>(u: Ursula, count: number) => {
    const streams = range(count).map(() => u.stream<T>(freshName("ü %")))
    for (const { name } of streams) await clientOf(server).stream(name).create()
    return streams
  }
  /** A client, and its appends. */
  const watched = (answer = (url: string, init: RequestInit) => fetch(url, init)) => {
    const posts: { url: string; body: string }[] = []
    const watch: typeof fetch = (url, init = {}) => {
      if (init.method === "POST") posts.push({ url: String(url), body: String(init.body) })
      return answer(String(url), init)
    }
    return { u: clientOf(proxy, { fetch: watch, patienceMs: 0 }), posts }
  }

  test("appends that are due together share a request, and a lone one is plain", async () => {
    const { u, posts } = watched()
    const streams = await created<number>(u, 30)
    const ends = await Promise.all(streams.map((stream, n) => stream.append(n)))
    await Promise.all(streams.map((stream, n) => stream.append(-1, { ifMatch: ends[n]! })))
    await streams[0]!.append(-2)
    assert.deepEqual(posts.map(({ url }) => url.includes(LINES)), [true, true, false])
    assert.deepEqual(await dataOf(streams[29]!), [29, -1])
  })

  test("binary messages share requests, and each stays a record with its offset", async () => {
    const { u, posts } = watched()
    const stream = u.stream<Uint8Array>(freshName(), { type: "audio/ogg" })
    const messages = range(1500).map((n) => Uint8Array.of(10, n >> 8, n & 255))
    await stream.create()

    const offsets = await Promise.all(messages.map((message) => stream.append(message)))

    const stored = await stream.read()
    assert.deepEqual(stored.map(({ data }) => data), messages)
    assert.ok(stored.every(({ next }, n) => offsets[n]! >= next))
    assert.ok(posts.length < 10, `${posts.length} requests`)
  })

  test("binary messages are stored once and in order, whatever a proxy does", async () => {
    for (const seed of seedsOf(6)) {
      const random = generator(seed)
      const faults = range(5).map(() => ({ ...TRANSIENT[random(TRANSIENT.length)]!, method: "POST", skip: random(2) }))
      await proxy.fail(...faults, ...(seed % 3 === 2 ? [{ ...REFUSALS[0]!, skip: 3 }] : []))
      const messages = range(150).map((n) => new Uint8Array([3, 50_000, 70_000][Math.max(0, random(50) - 47)]!).fill(n))
      const stream = clientOf(proxy).stream<Uint8Array>(freshName(), { type: "application/octet-stream" })

      const writer = stream.writer()
      await Promise.all(messages.map((message) => writer.append(message)))

      await proxy.fail()
      assert.deepEqual(await dataOf(stream), messages, `URSULA_SEED=${seed}`)
    }
  })

  test("a line has the error of a plain append, and the others are stored", async () => {
    const { u } = watched()
    const [good, closed, moved] = await created<number>(u, 3)
    await closed!.close()
    const tail = await moved!.append(1)
    const attempts = [
      () => closed!.append(2),
      () => moved!.append(2, { ifMatch: "start" }),
      () => u.stream("missing").writer(undefined, { creates: false }).append(2),
    ]
    const summary = (error: any) => [error.constructor, error.code, error.status, error.mayBeApplied, error.tail]
    const [, ...together] = await Promise.all([good!.append(2), ...attempts.map((attempt) => attempt().catch(summary))])
    for (const [n, attempt] of attempts.entries()) assert.deepEqual(together[n], await attempt().catch(summary))
    assert.deepEqual([await dataOf(good!), (together[1] as unknown[])[4]], [[2], tail])
  })

  test("a shared request has at most 512 KiB", async () => {
    const { u, posts } = watched()
    const streams = await created<string>(u, 20)
    await Promise.all(streams.map((stream) => stream.append("€".repeat(60_000))))
    assert.ok(posts.length < 20 && posts.every(({ body }) => Buffer.byteLength(body) <= 512 << 10))
    assert.equal((await dataOf(streams[19]!)).length, 1)
  })

  test("a batch has at most 512 KiB, with its commas and brackets", async () => {
    const { u, posts } = watched()
    const [stream] = await created<string>(u, 1)
    const writer = stream!.writer()
    // With quotes and a comma, each has 64 bytes.
    for (const _ of range(8192)) writer.append(`ü😀x${"熊".repeat(18)}`)
    await writer.flush()
    assert.deepEqual(posts.map(({ body }) => Buffer.byteLength(body)), [8191 * 64 + 1, 65])
  })

  test("on workerd, no append waits for the request, the token or the address of another", async (t) => {
    const streams = await created<number>(clientOf(server), 3)
    class WebSocketPair {
      0 = { readyState: 1 }
    }
    Reflect.set(globalThis, "WebSocketPair", WebSocketPair)
    t.after(() => Reflect.deleteProperty(globalThis, "WebSocketPair"))
    let release!: (token: string) => void
    let calls = 0
    const token = () => (calls++ === 0 ? new Promise<string>((resolve) => (release = resolve)) : "token")
    const plainOnly: typeof fetch = (url, init) => (String(url).includes(LINES) ? assert.fail() : fetch(url, init))
    const u = clientOf({ url: `${server.url}/default` }, { token, fetch: plainOnly, patienceMs: 0 })
    const [first, ...others] = streams.map(({ name }) => u.stream(name).append(1))
    await Promise.all(others)
    release("token")
    await first
    assert.equal(calls, 3)
  })

  for (const refusal of REFUSALS) {
    test(`after ${refusal.status}, appends are plain, and a lost response stores nothing twice`, async () => {
      const streams = await created<number>(clientOf(proxy), 5)
      await proxy.fail({ fault: "drop-after", path: LINES }, { ...refusal, times: 1000 })
      for (const n of [1, 2]) await Promise.all(streams.map((stream) => stream.append(n)))
      await proxy.fail()
      for (const stream of streams) assert.deepEqual(await dataOf(stream), [1, 2])
    })
  }

  test("streams without an answer hold up no others, and use few connections", async () => {
    let [release, open, most] = [() => {}, 0, 0]
    const released = new Promise<void>((resolve) => (release = resolve))
    let isStuck = true
    // As the server does, a request with a time limit leaves out the results of the slow streams.
    const { u } = watched(async (url, init) => {
      const slow = String(init.body).split("\n").map((line) => isStuck && line.includes("slow"))
      most = Math.max(most, (open += 1))
      if (slow.includes(true) && !url.includes("?wait")) await released
      const response = await fetch(url, init).finally(() => (open -= 1))
      if (!url.includes("?wait")) return response
      const results = (await response.text()).split("\n").filter((line) => line && !slow[JSON.parse(line).line - 1])
      return new Response(results.join("\n"), response)
    })
    const streams = await created<string>(u, 40)
    const stuck = streams.slice(20).map((stream) => stream.append("slow"))
    await Promise.all(streams.slice(0, 20).map(async (stream) => {
      for (const _ of range(10)) await stream.append("fast")
    }))
    isStuck = false
    release()
    await Promise.all(stuck)
    assert.ok(most <= 4, `${most} connections`)
    assert.deepEqual([await dataOf(streams[39]!), (await dataOf(streams[0]!)).length], [["slow"], 10])
  })

  /** One writer of a random kind. What it was told must agree with its stream. */
  async function write(u: Ursula, direct: Ursula, rivals: Rivals, random: (limit: number) => number) {
    // Fate 0 is a close, 1 a takeover, 2 a cancellation.
    const [name, kind, count, fate] = [freshName("crowd"), random(4), 1 + random(6), random(12)]
    const [pauses, stop] = [range(count).map(() => random(3) * random(20)), new AbortController()]
    const messages = range(count).map((n) => `${n}${random(400) === 0 ? "x".repeat(70_000) : ""}`)
    const stream = u.stream<string>(name)
    const writer = stream.writer(kind === 0 ? "named" : undefined, { signal: stop.signal })
    const outcomes: Promise<string>[] = []
    let tail = "start"
    const send = async (message: string) => {
      if (kind === 3) return void (tail = await stream.append(message, { ifMatch: tail }))
      await (kind === 2 ? stream.append(message) : writer.append(message))
    }
    const expected = ["token_expired"]
    if (fate === 0) expected.push("stream_closed")
    if (fate < 2) expected.push("producer_epoch_stale")
    if (fate === 1) expected.push("offset_mismatch")
    const failed = (error: unknown) => {
      assert.ok(error === CANCELLED || (error instanceof UrsulaError && expected.includes(error.code)), error as Error)
      return error === CANCELLED || (error as UrsulaError).mayBeApplied ? "unknown" : "refused"
    }
    const fateAt = random(3)
    const isBetweenCopies = random(3) > 0
    const interfere = () => direct.stream(name).writer("named")[fate === 0 ? "finish" : "append"]("other").catch(failed)
    for (const [n, message] of messages.entries()) {
      if (n === fateAt && fate < 2) {
        if (isBetweenCopies) rivals.set(name, interfere)
        else await interfere()
      }
      if (n === fateAt && fate === 2) stop.abort(CANCELLED)
      outcomes.push(send(message).then(() => "stored", failed))
      // After a failure, the next condition is unknown.
      if (kind !== 3) await sleep(pauses[n])
      else if ((await outcomes.at(-1)) !== "stored") break
    }
    const told = await Promise.all(outcomes)
    return async () => {
      const all = await dataOf(direct.stream<string>(name)).catch((error) => (assert.equal(error.code, "stream_not_found"), []))
      const stored = all.filter((message) => message !== "other")
      const allowed = messages.filter((message, n) => told[n] === "stored" || (told[n] === "unknown" && stored.includes(message)))
      assert.deepEqual(stored, allowed, `${name} of kind ${kind} and fate ${fate} was told ${told}`)
    }
  }

  test("runs that begin together create their streams with their lines", async () => {
    const requests: string[] = []
    const note: typeof fetch = (url, init) => {
      if (init?.method === "PUT" || init?.method === "POST") requests.push(`${init.method} ${url}`)
      return fetch(url, init)
    }
    const u = clientOf(server, { fetch: note })
    const settings = { ttlSeconds: 600, maxBytes: 100_000, attributes: { title: 'Zoë "1"' } }
    const streams = range(300).map(() => u.stream<number>(freshName(), settings))

    await Promise.all(streams.map((stream, n) => stream.writer(n % 2 ? "agent" : undefined).finish(n)))

    assert.deepEqual(requests.filter((request) => request.startsWith("PUT")), [])
    assert.ok(requests.length < 20, `${requests.length} requests`)
    const alone = u.stream<number>(freshName(), settings)
    await alone.writer().finish(0)
    for (const stream of [streams[0]!, streams[1]!, alone]) {
      const { headers } = await fetch(stream.url, { method: "HEAD" })
      const values = ["content-type", "stream-ttl", "stream-retention-max-bytes"].map((name) => headers.get(name))
      assert.deepEqual(values, ["application/json", "600", "100000"])
      const attributes = await fetch(stream.url.replace(stream.name, "__ds/attributes/$&"))
      assert.deepEqual(await attributes.json(), settings.attributes)
    }
    assert.deepEqual(await Promise.all(streams.map((stream) => dataOf(stream))), range(300).map((n) => [n]))
  })

  test("runs that end together close their streams with lines", async () => {
    const { u, posts } = watched()
    const streams = [...(await created<number>(u, 30)), u.stream<number>(freshName())]
    const writers = streams.map((stream) => stream.writer())
    await Promise.all(writers.slice(0, 20).map((writer) => writer.append(1)))
    posts.length = 0

    await Promise.all(writers.map((writer) => writer.finish()))

    assert.deepEqual(posts.filter(({ url }) => !url.includes(LINES)), [])
    for (const [n, stream] of streams.entries()) {
      const { headers } = await fetch(stream.url, { method: "HEAD" })
      assert.equal(headers.get("stream-closed"), "true")
      assert.deepEqual(await dataOf(stream), n < 20 ? [1] : [])
    }
  })

  const alone: Record<string, [string, (u: Ursula) => Promise<unknown>]> = {
    "runs with timers": ["PUT", (u) => u.stream(freshName()).writer({ abandonAfterMs: 60_000 }).finish(1)],
    "writers of long texts": ["POST", (u) => u.stream(freshName(), { type: "text/plain" }).writer().finish("a".repeat(70_000))],
  }
  for (const [what, [method, run]] of Object.entries(alone)) {
    test(`${what} that begin together take turns, also if the first requests hang`, async () => {
      const hanging: (() => void)[] = []
      let begun = 0
      let begunAtOnce = 0
      const holdFirst: typeof fetch = async (url, init) => {
        if (init?.method !== method) return fetch(url, init)
        begun += 1
        if (begun === 32) process.nextTick(() => (begunAtOnce = begun))
        if (begun <= 40) await new Promise<void>((resolve) => hanging.push(resolve))
        else for (const resume of hanging) resume()
        return fetch(url, init)
      }
      const u = clientOf(server, { fetch: holdFirst })

      await Promise.all(range(100).map(() => run(u)))

      assert.equal(begunAtOnce, 32)
    })
  }

  test("hundreds of writers lose nothing without saying so", async () => {
    for (const seed of seedsOf(3)) {
      const random = generator(seed)
      let requests = 0
      // With the shortest time limit, the server leaves out results.
      const hurry: typeof fetch = (url, init) => fetch(String(url).replace(/wait=100$/, (requests += 1) % 3 ? "$&" : "wait=1"), init)
      const rivals: Rivals = new Map()
      const repeat: typeof fetch = async (url, init) => {
        const response = await hurry(url, init)
        const concerns = (name: string) => String(url).endsWith(name) || String(init?.body).includes(`"${name}"`)
        const due = [...rivals].filter(([name]) => concerns(name) && random(2) === 0)
        if (due.length === 0) return response
        for (const [name] of due) rivals.delete(name)
        await Promise.all([response.arrayBuffer(), ...due.map(([, interfere]) => interfere())])
        return hurry(url, init)
      }
      // Every third client uses `node:http`, and only the proxy repeats its requests.
      const u = clientOf(proxy, { token: () => "token", fetch: seed % 3 === 0 ? undefined : repeat })
      const faults = range(6).map(() => ({ ...FAULTS[random(FAULTS.length)]!, path: random(3) ? LINES : "", skip: random(3) }))
      await proxy.fail(...faults, ...(random(4) === 0 ? [{ ...REFUSALS[random(3)]!, skip: random(5) }] : []))
      try {
        const direct = clientOf(server)
        const writers = range(200 + random(100)).map((n) => write(u, direct, rivals, generator(seed * 1000 + n)))
        const checks = await Promise.all(writers)
        for (const check of checks) await check()
      } catch (cause) {
        throw new Error(`URSULA_SEED=${seed}: ${cause}`, { cause })
      }
    }
  })
})
