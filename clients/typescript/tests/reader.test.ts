// Readers return every message once and in order, whatever happens to their connections.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"

import type { Stream, Ursula } from "ursula-client"

import { Proxy, Server, clientOf, eventually, forward, freshName, serve, suiteOwner } from "./lib/processes.js"

const range = (length: number) => Array.from({ length }, (_, n) => n)
const dataOf = <T>(events: readonly { data: T }[]) => events.map(({ data }) => data)
const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))

async function write<T>(stream: Pick<Stream<T>, "append">, messages: T[]): Promise<string[]> {
  const offsets: string[] = []
  for (const message of messages) offsets.push(await stream.append(message))
  return offsets
}

suite("reader", () => {
  const owner = suiteOwner()
  let server: Server
  let proxy: Proxy
  let u: Ursula

  before(async () => {
    server = await Server.start(owner)
    proxy = await Proxy.start(owner, server.url)
    u = clientOf(proxy)
  })

  test("reads from and to any position", async () => {
    const run = u.stream<number>(freshName())
    const writer = run.writer()
    for (const n of range(5)) writer.append(n)
    await writer.flush()
    await write(run, [5, 6, 7])
    const events = await run.read()
    assert.deepEqual(dataOf(events), range(8))
    for (const [n, event] of events.entries()) {
      assert.deepEqual(dataOf(await run.read({ from: event })), range(8).slice(n + 1))
      assert.deepEqual(dataOf(await run.read({ from: event.offset })), range(8).slice(n))
      assert.deepEqual(dataOf(await run.read({ to: event })), range(8).slice(0, n))
      assert.deepEqual(dataOf(await run.read({ from: event.offset, limit: 2 })), range(8).slice(n, n + 2))
    }
    assert.deepEqual(dataOf(await run.read({ from: "now" })), [])
    await assert.rejects(async () => run.read({ from: "25:00" }), RangeError)
  })

  test("follows a stream from before its creation to its end", async () => {
    const run = u.stream<number>(freshName())
    const seen: number[] = []
    const reading = (async () => {
      for await (const { data } of run.follow()) seen.push(data)
    })()
    await sleep(50)
    await write(run, range(10))
    await eventually(() => seen.length === 10, "ten messages")
    await run.writer().finish(10)
    await reading
    assert.deepEqual(seen, range(11))
  })

  test("returns text and bytes as they were appended", async () => {
    const text = u.stream<string>(freshName(), { type: "text/plain" })
    await write(text, ["one\n", "  two", "\r\n", "dr\u00e9i \u{1f600}"])
    assert.equal(dataOf(await text.read()).join(""), "one\n  two\r\ndr\u00e9i \u{1f600}")
    const bytes = u.stream<Uint8Array>(freshName(), { type: "application/octet-stream" })
    const records = range(20).map((n) => Uint8Array.from(range(n * 13 + 1), (m) => m * 7 + n))
    const following = (async () => {
      const seen: Uint8Array[] = []
      for await (const { data } of bytes.follow()) seen.push(data)
      return seen
    })()
    const writer = bytes.writer()
    for (const record of records) writer.append(record)
    await writer.finish()
    assert.deepEqual(dataOf(await bytes.read()), records)
    assert.deepEqual(await following, records)
  })

  test("asks the server for an end from before a restore", async () => {
    const stream = clientOf(proxy).stream<number>(freshName())
    const [, second = ""] = await write(stream, [1, 2, 3])
    const to = `${String(Number(second.slice(0, 16)) + 1).padStart(16, "0")}${second.slice(16)}`
    await assert.rejects(async () => stream.read({ to }), { code: "offset_gone" })
    const headers = { "content-type": "application/x-ndjson", "stream-next-offset": second }
    await proxy.fail({ fault: "status", path: `offset=${to}`, status: 200, headers, body: "" })
    assert.deepEqual(dataOf(await stream.read({ to })), [1, 2])
  })

  test("follows through lost connections, errors and restarts", async (t) => {
    const server = await Server.durable(t)
    const proxy = await Proxy.start(t, server.url)
    const run = clientOf(proxy).stream<number>(freshName())
    const seen: number[] = []
    const reading = (async () => {
      for await (const { data } of run.follow()) seen.push(data)
    })()
    const get = { method: "GET", path: "live=sse" }
    await proxy.fail(
      { ...get, fault: "drop-before", times: 2 },
      { ...get, fault: "cut", bytes: 700 },
      { ...get, fault: "cut", bytes: 1000 },
      { ...get, fault: "status", status: 502, body: "<html>" },
      { ...get, fault: "cut", bytes: 501 },
      { ...get, fault: "slow", bytes: 7, delay_ms: 0 },
    )
    const writer = run.writer("w")
    for (const n of range(150)) {
      await writer.append(n)
      if (n === 50 || n === 100) await server.restart()
    }
    await writer.finish()
    await reading
    assert.deepEqual(seen, range(150))
  })

  test("reads a response that breaks off to its end", async () => {
    const run = u.stream<number>(freshName())
    const writer = run.writer()
    for (const n of range(10_000)) writer.append(n)
    await writer.flush()
    await proxy.fail({ fault: "cut", method: "GET", bytes: 100_000, times: 2 }, { fault: "drop-after", method: "GET" })
    const seen: number[] = []
    for await (const { data } of run.read()) seen.push(data)
    assert.deepEqual(seen, range(10_000))
  })

  test("on request, continues with a snapshot if the messages were trimmed", async () => {
    const run = u.stream<{ add: number }, { sum: number }>(freshName())
    const offsets = await write(run, [{ add: 1 }, { add: 2 }, { add: 4 }, { add: 8 }])
    const [first] = await run.read()
    assert.ok(first)
    await run.publish(offsets[2] ?? "", { sum: 7 })
    await run.trim(offsets[2] ?? "")
    await assert.rejects(async () => run.read({ from: first }), { code: "offset_gone" })
    const options = { from: first, snapshots: true }
    for (const events of [run.read(options), run.follow(options)]) {
      const { value: snapshot } = await events.next()
      assert.deepEqual(snapshot && [snapshot.kind, snapshot.data], ["snapshot", { sum: 7 }])
      const { value: message } = await events.next()
      assert.deepEqual(message?.data, { add: 8 })
      await events.return()
    }
    const bare = u.stream<number>(freshName())
    const [, second = ""] = await write(bare, [1, 2, 3])
    const [lost] = await bare.read()
    await bare.trim(second)
    await assert.rejects(async () => bare.read({ from: lost ?? "" }), { code: "offset_gone", status: 410 })
  })

  test("ends when its caller leaves or a signal says so, also while it waits", async () => {
    const run = u.stream<number>(freshName())
    await run.append(1)
    for await (const { data } of run.follow()) {
      assert.equal(data, 1)
      break
    }
    const events = run.follow({ from: "now" })
    const waiting = events.next()
    await sleep(20)
    await events.return()
    assert.deepEqual(await waiting, { done: true, value: undefined })
    const stop = new AbortController()
    const next = run.follow({ from: "now", signal: stop.signal }).next()
    await sleep(20)
    stop.abort(new Error("left"))
    await assert.rejects(next, /left/)
  })

  test("follows a stream that is missing now from its start", async () => {
    const run = u.stream<number>(freshName())
    await run.append(1)
    // The stream appears right after the first request.
    const error = { code: "stream_not_found", message: "no such stream", retry: "no" }
    await proxy.fail({ fault: "status", status: 404, body: { error }, method: "GET", path: "offset=now" })
    for await (const { data } of run.follow({ from: "now" })) {
      assert.equal(data, 1)
      break
    }
  })

  test("reports a stream that does not exist, and one that is deleted while it is read", async () => {
    const run = u.stream<number>(freshName())
    await assert.rejects(async () => run.read(), { code: "stream_not_found" })
    await assert.rejects(run.info(), { code: "stream_not_found" })
    await run.append(1)
    const events = run.follow()
    await events.next()
    const ended = assert.rejects(events.next(), { code: "stream_not_found" })
    await run.delete()
    await ended
  })

  test("uses a new token when the last one is refused or expires", async (t) => {
    const name = freshName()
    await clientOf(server).stream<number>(name).append(1)
    const seen: string[] = []
    // Accepts each token for one request, and ends the event stream of the second.
    const url = await serve(t, async (request, response) => {
      const token = request.headers.authorization ?? ""
      const isNew = !seen.includes(token)
      seen.push(token)
      if (!isNew) {
        response.writeHead(401, { "content-type": "application/json" })
        response.end('{"error":{"code":"token_expired","message":"expired","retry":"no"}}')
        return
      }
      if (!request.url?.includes("live") || seen.length > 4) {
        forward(`${server.url}${request.url}`, request, response)
        return
      }
      response.writeHead(200, { "content-type": "text/event-stream" })
      response.end('event: error\ndata: {"error":{"code":"token_expired","message":"expired","retry":"no"}}\n\n')
    })
    let tokens = 0
    const client = clientOf({ url }, { token: async () => `token-${(tokens += 1)}\n` })
    const run = client.stream<number>(name)
    assert.deepEqual(dataOf(await run.read()), [1])
    assert.deepEqual(dataOf(await run.read()), [1])
    const events = run.follow()
    assert.equal((await events.next()).value?.data, 1)
    await events.return()
    assert.ok(tokens >= 3)
    const fixed = clientOf({ url }, { token: "token-1" })
    await assert.rejects(async () => fixed.stream(name).read(), { code: "token_expired", status: 401 })
  })
})
