// Writers store each message once and in order, or report an error.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"

import { UrsulaError } from "ursula-client"
import type { Stream, Ursula } from "ursula-client"

import { Proxy, Server, clientOf, eventually, freePort, freshName, suiteOwner } from "./lib/processes.js"
import type { Fault } from "./lib/processes.js"

const unavailable = { error: { code: "unavailable", message: "wait", retry: "later" } }
const unknown = { error: { code: "outcome_unknown", message: "look", retry: "if_idempotent" } }
const missing = { error: { code: "stream_not_found", message: "missing", retry: "no" } }
const forbidden = { error: { code: "forbidden", message: "forbidden", retry: "no" } }
const stale = { error: { code: "producer_epoch_stale", message: "stale", retry: "no" } }

async function contents<T>(stream: Stream<T>): Promise<T[]> {
  return (await stream.read()).map(({ data }) => data)
}

const range = (length: number) => Array.from({ length }, (_, n) => n)

suite("writer", () => {
  const owner = suiteOwner()
  let proxy: Proxy
  let u: Ursula

  before(async () => {
    proxy = await Proxy.start(owner, (await Server.start(owner)).url)
    u = clientOf(proxy)
  })

  test("creates the stream, keeps the order, and closes with a last message", async () => {
    const run = u.stream<{ text: string } | { end: string }>(freshName())
    const writer = run.writer("planner")
    const first = await writer.append({ text: "I" })
    writer.append({ text: "am" })
    const end = await writer.finish({ end: "done" })
    const events = await run.read()
    assert.deepEqual(
      events.map(({ data }) => data),
      [{ text: "I" }, { text: "am" }, { end: "done" }],
    )
    assert.deepEqual(
      (await run.read({ from: first })).map(({ data }) => data),
      [{ text: "am" }, { end: "done" }],
    )
    assert.equal(events[2]?.next, end)
    assert.equal((await run.info()).isClosed, true)
    assert.throws(() => writer.append({ text: "late" }), { code: "writer_finished" })
    await assert.rejects(run.append({ text: "late" }), { code: "stream_closed" })
  })

  test("stores 100,000 messages that are appended one by one", async () => {
    const run = u.stream<number>(freshName())
    const writer = run.writer()
    for (const n of range(100_000)) {
      await writer.ready
      writer.append(n)
    }
    await writer.flush()
    assert.deepEqual(await contents(run), range(100_000))
  })

  const faults: Fault[] = [
    { fault: "drop-before" },
    { fault: "drop-after" },
    { fault: "duplicate" },
    { fault: "status", status: 503, body: unavailable },
    { fault: "status-after", status: 504, body: unknown },
    { fault: "status-after", status: 502, body: "<html>Bad Gateway</html>" },
    { fault: "cut", bytes: 0 },
  ]
  for (const type of ["application/json", "text/plain", "application/octet-stream"]) {
    test(`stores each message once despite lost requests and responses: ${type}`, async () => {
      const run = u.stream<unknown>(freshName(), { type })
      const encode = (n: number) =>
        type === "application/json" ? { n } : type === "text/plain" ? `${n} ` : Uint8Array.of(n)
      // The first requests choose an epoch and create the stream.
      const script = faults.map((fault) => ({ ...fault, method: "POST", times: 2 }))
      await proxy.fail(...script)
      const writer = run.writer("w")
      for (const n of range(30)) writer.append(encode(n))
      await writer.flush()
      await proxy.fail(...script)
      for (const n of range(30)) writer.append(encode(n + 30))
      await writer.finish()
      assert.deepEqual((await proxy.report()).left.length < faults.length, true)
      await proxy.fail()
      const all = await contents(run)
      if (type === "text/plain") assert.equal(all.join(""), range(60).map(encode).join(""))
      else assert.deepEqual(all, range(60).map(encode))
    })
  }

  test("goes on when the server is killed and started again", async (t) => {
    const server = await Server.durable(t)
    const run = clientOf(server).stream<number>(freshName())
    const writer = run.writer("survivor")
    const writing = (async () => {
      for (const n of range(3000)) {
        writer.append(n)
        if (n % 10 === 0) await new Promise((resolve) => setTimeout(resolve, 1))
      }
      await writer.finish()
    })()
    for (const _ of range(2)) {
      await new Promise((resolve) => setTimeout(resolve, 100))
      await server.restart()
    }
    await writing
    assert.deepEqual(await contents(run), range(3000))
  })

  test("a second run of a writer continues, and fences the first", async () => {
    const run = u.stream<string>(freshName())
    const first = run.writer("job")
    await first.append("first run")
    const second = run.writer("job")
    await second.append("second run")
    first.append("too late")
    await assert.rejects(first.flush(), { code: "producer_epoch_stale", message: /^another writer has taken over/ })
    assert.throws(() => first.append("later"), { code: "producer_epoch_stale" })
    await assert.rejects(first.finish(), { code: "producer_epoch_stale" })
    await run.writer("job").append("third run")
    assert.deepEqual(await contents(run), ["first run", "second run", "third run"])
  })

  test("writers that start together lose nothing without an error", async () => {
    const run = u.stream<string>(freshName())
    const results = await Promise.allSettled(range(8).map((n) => run.writer("same").append(`${n}`)))
    const stored = results.flatMap(({ status }, n) => (status === "fulfilled" ? [`${n}`] : []))
    assert.ok(stored.length > 0)
    assert.deepEqual((await contents(run)).toSorted(), stored)
  })

  test("a writer that the server has forgotten begins a new epoch", async () => {
    const run = u.stream<number>(freshName())
    const writer = run.writer()
    await writer.append(0)
    await proxy.fail({ fault: "status", method: "POST", status: 403, headers: { "Producer-Epoch": "0" }, body: stale })
    writer.append(1)
    await writer.append(2)
    await writer.append(3)
    assert.deepEqual(await contents(run), [0, 1, 2, 3])
  })

  test("reports that a message may be stored if another writer took over before the answer", async () => {
    const writer = u.stream<number>(freshName()).writer()
    await writer.append(0)
    await proxy.fail(
      { fault: "drop-after", method: "POST" },
      { fault: "status", method: "POST", status: 403, headers: { "Producer-Epoch": "7" }, body: stale },
    )
    writer.append(1)
    await assert.rejects(writer.flush(), { code: "producer_epoch_stale", mayBeApplied: true })
  })

  test("reports that a message may be stored if its stream is gone and cannot be created again", async () => {
    const run = u.stream<number>(freshName())
    await run.create()
    await proxy.fail(
      { fault: "drop-after", method: "POST" },
      { fault: "status", method: "POST", status: 404, body: missing },
      { fault: "status", method: "PUT", status: 403, body: forbidden },
    )
    await assert.rejects(run.writer().append(1), { code: "forbidden", mayBeApplied: true })
    assert.deepEqual(await contents(run), [1])
  })

  test("does not report a cancelled message in flight with the refusal of a later one", async () => {
    const stop = new AbortController()
    const fetchOrHold: typeof fetch = (url, init) => {
      const sequence = new Headers(init?.headers).get("producer-seq")
      if (sequence === "1") return new Promise((_, reject) => stop.signal.addEventListener("abort", () => reject(stop.signal.reason)))
      return sequence === "2" ? Promise.resolve(Response.json(forbidden, { status: 403 })) : fetch(url, init)
    }
    const writer = clientOf(proxy, { fetch: fetchOrHold }).stream<number>(freshName()).writer(undefined, { signal: stop.signal })
    await writer.append(0)
    const inFlight = writer.append(1)
    await writer.ready
    await assert.rejects(writer.append(2), { code: "forbidden", mayBeApplied: false })
    stop.abort(new Error("cancelled"))
    await assert.rejects(inFlight, { message: "cancelled" })
  })

  test("a text can have the whole size of an append", async () => {
    const stream = u.stream<string>(freshName(), { type: "text/plain" })
    const writer = stream.writer()

    writer.append("x".repeat(16 << 20))
    assert.throws(() => writer.append("x".repeat((16 << 20) + 1)), { message: /16777217/ })
    await writer.flush()
    assert.equal((await contents(stream)).join("").length, 16 << 20)
  })

  test("refuses what cannot be stored, and goes on", async () => {
    const writer = u.stream<unknown>(freshName()).writer()
    let deep: unknown = 0
    for (const _ of range(127)) deep = [deep]
    assert.throws(() => writer.append("x".repeat(16 << 20)), { code: "body_too_large" })
    assert.throws(() => writer.append(undefined), TypeError)
    assert.throws(() => writer.append(NaN), TypeError)
    assert.throws(() => writer.append(deep), RangeError)
    await writer.append("x".repeat((16 << 20) - 4))
    await writer.append([[]])
    await writer.append("half \ud83d")
  })

  test("waits for room, and refuses messages without it", async () => {
    const run = u.stream<string>(freshName())
    const writer = run.writer(undefined, { bufferBytes: 1000 })
    await proxy.fail({ fault: "status", method: "POST", status: 503, body: unavailable, times: 3 })
    const message = "x".repeat(98)
    let isWaiting = false
    for (const n of range(30)) {
      const room = writer.ready.then(() => (isWaiting = false))
      isWaiting = true
      await Promise.resolve()
      if (n === 6) assert.ok(isWaiting, "a writer that is half full has no room")
      await room
      writer.append(message)
    }
    await writer.flush()
    for (const _ of range(10)) writer.append(message)
    assert.throws(() => writer.append(message), { code: "writer_full" })
    await writer.flush()
    assert.equal((await contents(run)).length, 40)
  })

  test("has room again when messages are stored, also if an answer is late", async () => {
    const stop = new AbortController()
    // Only large messages are in flight together.
    const large = 70_000
    const options = { bufferBytes: 2 * large, signal: stop.signal }
    const writer = u.stream<Uint8Array>(freshName(), { type: "image/png" }).writer(undefined, options)
    await writer.append(Uint8Array.of(1))
    await proxy.fail({ fault: "hang", method: "POST" })
    const unanswered = writer.append(new Uint8Array(large))
    await eventually(async () => (await proxy.report()).left.length === 0, "the request")
    const next = await writer.append(new Uint8Array(large))
    const last = writer.append(new Uint8Array(2 * large))
    assert.equal(await unanswered, next)
    await last
    stop.abort()
  })

  test("reports a stream that another client has closed or deleted", async () => {
    const [closed, deleted] = [u.stream<number>(freshName()), u.stream<number>(freshName())]
    const writers = [closed.writer("a"), deleted.writer("a")]
    await Promise.all(writers.map((writer) => writer.append(1)))
    await closed.writer("b").finish()
    await deleted.delete()
    await assert.rejects(async () => writers[0]?.append(2), { code: "stream_closed" })
    await assert.rejects(async () => writers[1]?.append(2), { code: "stream_not_found" })
    // There is nothing left to do.
    await closed.writer("c").finish()
  })

  test("reports an address without a server within seconds", async () => {
    const url = `http://127.0.0.1:${await freePort()}`
    const nobody = clientOf({ url })
    await assert.rejects(nobody.stream(freshName()).append(1), (error) => {
      assert.ok(error instanceof UrsulaError)
      assert.equal(error.code, "unreachable")
      assert.ok(error.message.startsWith(`cannot reach ${url}: `), error.message)
      return true
    })
  })

  test("waits as long as the server asks", async () => {
    const waits: number[] = []
    const patient = clientOf(proxy, { onRetry: (_, waitMs) => waits.push(waitMs) })
    await proxy.fail({ fault: "status", status: 429, headers: { "Retry-After": "1" }, body: unavailable })
    await patient.stream(freshName()).append(1)
    assert.deepEqual(waits, [1000])
  })

  test("stops at a signal", async () => {
    const stop = new AbortController()
    const writer = u.stream(freshName()).writer("w", { signal: stop.signal })
    await writer.append(1)
    await proxy.fail({ fault: "hang", method: "POST" })
    const stored = writer.append(2)
    await eventually(async () => (await proxy.report()).left.length === 0, "the request")
    stop.abort(new Error("enough"))
    await assert.rejects(async () => stored, /enough/)
    assert.throws(() => writer.append(3), /enough/)
  })

  test("stops at a signal while it creates the stream", async () => {
    const stop = new AbortController()
    await proxy.fail({ fault: "hang", method: "PUT" })
    const stored = u.stream(freshName()).writer(undefined, { signal: stop.signal }).append(1)
    await eventually(async () => (await proxy.report()).left.length === 0, "the request")
    stop.abort(new Error("enough"))
    await assert.rejects(async () => stored, /enough/)
  })
})
