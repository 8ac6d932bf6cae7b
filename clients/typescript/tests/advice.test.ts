// What the client tells a program that has chosen the wrong bucket or the wrong type.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"
import type { TestContext } from "node:test"

import { ursula } from "ursula-client"
import type { ClientOptions } from "ursula-client"
import { follow } from "ursula-client/find"

import { Proxy, Server, clientOf, eventually, freshName, suiteOwner } from "./lib/processes.js"

const HINT_AFTER_MS = 3000

/** Holds back the timers of waiting readers until the test fires them, and records warnings. */
function watchHints(t: TestContext) {
  const [start, stop] = [setTimeout, clearTimeout]
  const pending = new Map<NodeJS.Timeout, () => Promise<void>>()

  t.mock.method(globalThis, "setTimeout", (callback: () => Promise<void>, ms?: number, ...more: []) => {
    // The limit for a silent connection can have the same time.
    if (ms !== HINT_AFTER_MS || callback.name !== "warn") return start(callback, ms, ...more)

    const handle = start(() => {}, 0)
    pending.set(handle, callback)
    return handle
  })
  t.mock.method(globalThis, "clearTimeout", (handle: NodeJS.Timeout) => {
    pending.delete(handle)
    stop(handle)
  })
  const warn = t.mock.method(console, "warn", () => {})

  return {
    pending,
    warnings: () => warn.mock.calls.map((call) => String(call.arguments[0])),
    /** Waits for a timer, fires it, and waits for its request. */
    async fire(): Promise<void> {
      await eventually(() => pending.size > 0)
      const callbacks = [...pending.values()]
      pending.clear()
      await Promise.all(callbacks.map((callback) => callback()))
    },
  }
}

suite("advice", () => {
  const owner = suiteOwner()
  let server: Server

  before(async () => {
    server = await Server.start(owner)
  })

  /** A new bucket with the stream `hello`. */
  async function bucketWithHello(): Promise<string> {
    const bucket = freshName("demo").replace("/", "-")
    await fetch(`${server.url}/${bucket}`, { method: "PUT" })
    await fetch(`${server.url}/${bucket}/hello`, { method: "PUT" })
    return bucket
  }

  async function pathsOf(proxy: Proxy, method: string): Promise<string[]> {
    const { requests } = await proxy.report()
    return requests.filter((request) => request.method === method).map(({ path }) => path)
  }

  test("a waiting reader names the bucket once, and keeps waiting", async (t) => {
    const bucket = await bucketWithHello()
    const proxy = await Proxy.start(t, server.url)
    await proxy.fail({ path: "live=sse", fault: "cut", bytes: 12, times: 2 })
    const hints = watchHints(t)
    const timers = t.mock.method(hints.pending, "set")
    const events = clientOf(proxy).stream(`${bucket}/hello`).follow()
    const first = events.next()
    await hints.fire()

    // The wait outlasts the two broken connections.
    await eventually(async () => (await pathsOf(proxy, "GET")).length >= 3)
    await clientOf(server).stream(`${bucket}/hello`).append("in the default bucket")

    assert.equal((await first).value?.data, "in the default bucket")
    assert.equal(timers.mock.callCount(), 1)
    assert.deepEqual(await pathsOf(proxy, "HEAD"), [`/${bucket}/hello`])
    assert.equal(hints.warnings().length, 1)
    assert.ok(hints.warnings()[0]?.endsWith(`ursula(url, { bucket: "${bucket}" }).stream("hello")`))
    await events.return()
  })

  test("a reader with a filter from now, behind a prefix, is warned too", async (t) => {
    const bucket = await bucketWithHello()
    const proxy = await Proxy.start(t, server.url, "/streams")
    const hints = watchHints(t)
    const events = follow(ursula(`${proxy.url}/streams`).stream(`${bucket}/hello`), { from: "now", contains: "x" })
    void events.next()

    await hints.fire()
    assert.equal(hints.warnings().length, 1)
    await events.return()
  })

  test("a missing stream or a refusal is ignored after one request", async (t) => {
    const bucket = await bucketWithHello()
    const hints = watchHints(t)

    for (const name of ["other", "hello"]) {
      const proxy = await Proxy.start(t, server.url)
      if (name === "hello") await proxy.fail({ method: "HEAD", fault: "status", status: 503 })
      const events = clientOf(proxy).stream(`${bucket}/${name}`).follow()
      void events.next()

      await hints.fire()
      assert.deepEqual(await pathsOf(proxy, "HEAD"), [`/${bucket}/${name}`])
      await events.return()
    }
    assert.deepEqual(hints.warnings(), [])
  })

  test("no wait begins if a bucket was chosen, or the name has none", async (t) => {
    const hints = watchHints(t)
    const timers = t.mock.method(hints.pending, "set")
    const cases: [string, ClientOptions, string][] = [
      [server.url, { bucket: "default" }, freshName()],
      [`${server.url}/default`, {}, freshName()],
      [server.url, {}, freshName().replace("/", "-")],
      [server.url, {}, freshName("v1/stream")],
    ]

    for (const [url, options, name] of cases) {
      const stream = ursula(url, options).stream(name)
      await stream.append(1)
      const events = stream.follow()
      await events.next()
      await events.return()
    }
    assert.equal(timers.mock.callCount(), 0)
  })

  test("the wait ends with the first event, and with the reader", async (t) => {
    const hints = watchHints(t)
    const empty = clientOf(server).stream(freshName())
    const events = empty.follow()
    void events.next()
    await eventually(() => hints.pending.size === 1)
    await empty.create()
    await eventually(() => hints.pending.size === 0)
    await events.return()

    const never = clientOf(server).stream(freshName()).follow()
    void never.next()
    await eventually(() => hints.pending.size === 1)
    await never.return()
    assert.equal(hints.pending.size, 0)
  })

  test("a read names the default bucket without another request", async (t) => {
    const bucket = await bucketWithHello()
    const proxy = await Proxy.start(t, server.url)
    const advice = /looked in the bucket default, and its option `bucket` chooses another$/

    await assert.rejects(async () => clientOf(proxy).stream(`${bucket}/hello`).read(), { code: "stream_not_found", message: advice })
    assert.equal((await proxy.report()).requests.length, 1)
    await assert.rejects(async () => ursula(server.url, { bucket }).stream("other").read(), { message: /\/other$/ })
  })

  test("the option `bucket` belongs to the client, and must be a name", async () => {
    const bucket = await bucketWithHello()
    assert.equal((await ursula(server.url, { bucket }).stream("hello").info()).type, "application/octet-stream")

    assert.throws(() => ursula(server.url).stream("hello", { bucket } as object), /option of the client/)
    assert.throws(() => ursula(`${server.url}/v1/stream`, { bucket }), { code: "invalid_address" })
    for (const name of ["", "..", "a/b", "a?b", null]) {
      assert.throws(() => ursula(server.url, { bucket: name as string }), { code: "invalid_address" })
    }
  })

  test("a mismatch of types names the option and its value", async () => {
    const name = freshName()
    await clientOf(server).stream(name, { type: "text/plain" }).create()
    const stream = clientOf(server).stream(name)
    const message = /^(?!.*send this).*pass \{ type: "text\/plain" \} to stream\(\)$/

    await assert.rejects(stream.append(1), { code: "content_type_mismatch", message })
    await assert.rejects(stream.writer().append(1), { code: "content_type_mismatch", message })
    await assert.rejects(stream.fork(freshName(), undefined, { messages: [1] }), { code: "fork_content_type_mismatch", message })
    await assert.rejects(stream.create({}), { code: "stream_exists", message })
  })
})
