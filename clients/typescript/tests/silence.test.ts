// Writers, readers and workers leave silent connections. The long timeouts never fire here, so they cannot help.
import assert from "node:assert/strict"
import dns from "node:dns"
import { once } from "node:events"
import { before, suite, test } from "node:test"
import type { TestContext } from "node:test"

import { ursula } from "ursula-client"
import { follow } from "ursula-client/find"

import { Clock } from "./lib/clock.js"
import { PATIENCE_MS, Proxy, Relay, Server, eventually, freshName, subscribe, suiteOwner } from "./lib/processes.js"

suite("silent connections", { timeout: 3 * PATIENCE_MS }, () => {
  const owner = suiteOwner()
  let server: Server
  before(async () => (server = await Server.start(owner)))

  const stored = async (name: string) => (await ursula(server.url).stream(name).read()).map(({ data }) => data)
  const start = (t: TestContext) => {
    void new Clock(t, 44_000)
    return Relay.start(t, server)
  }

  for (const [transport, options] of Object.entries({ "node:http": {}, fetch: { fetch } })) {
    test(`writers go on, although the first copy is silent too: ${transport}`, async (t) => {
      const relay = await start(t)
      const client = ursula(relay.url, options)
      const names = Array.from({ length: 3 }, () => freshName())
      const writers = names.map((name) => client.stream(name).writer("agent"))
      for (const writer of writers) await writer.append(1)
      relay.silence()
      relay.doomed = 1
      await Promise.all(writers.map((writer) => writer.finish(2)))
      for (const name of names) assert.deepEqual(await stored(name), [1, 2])
    })
  }

  test("a new run begins, and uses no idle connection from before", async (t) => {
    const relay = await start(t)
    const client = ursula(relay.url)
    await Promise.all(Array.from({ length: 30 }, () => client.stream(freshName()).append(0)))
    relay.silence()
    const run = client.stream(freshName())
    assert.equal(await run.create({}), true)
    await run.writer("agent").append(1)
    assert.equal((await run.read()).length, 1)
  })

  test("a copy prefers another address, and the client stays there", async (t) => {
    const dead = await start(t)
    const port = Number(new URL(dead.url).port)
    await Relay.start(t, server, { host: "127.0.0.2", port })
    const found = ["127.0.0.1", "127.0.0.2"].map((address) => ({ address, family: 4 }))
    t.mock.method(dns, "lookup", (_host: string, _options: object, done: Function) => {
      setImmediate(() => done(null, found))
    })
    const run = ursula(`http://localhost:${port}`).stream(freshName())
    await run.append(1)
    dead.silence()
    dead.doomed = Infinity
    await run.append(2)
    await Promise.all(Array.from({ length: 10 }, () => run.info()))
    assert.deepEqual(await stored(run.name), [1, 2])
  })

  test("live readers of all kinds, far more than the budget, get each event once", async (t) => {
    const relay = await start(t)
    const client = ursula(relay.url)
    const source = ursula(server.url).stream(freshName())
    const run = client.stream(source.name)
    await source.append(10)
    const readers: AsyncIterable<{ data?: unknown }>[] = Array.from({ length: 30 }, () => run.follow())
    readers.push(client.follow({ streams: [run.name], from: "start" }), follow(run, { contains: "1" }))
    const iterators = readers.map((reader) => reader[Symbol.asyncIterator]())
    const next = async () => Promise.all(iterators.map(async (events) => (await events.next()).value.data))
    assert.deepEqual(new Set(await next()), new Set([10]))
    relay.silence()
    await source.append(11)
    assert.deepEqual(new Set(await next()), new Set([11]))
    for (const events of iterators) await events.return?.()
  })

  for (const count of [1, 2]) {
    test(`a refusal after a copy may be applied: ${count} appends in the request`, async (t) => {
      const proxy = await Proxy.start(t, server.url)
      let gate: Promise<void> | undefined
      const send: typeof fetch = async (url, init) => {
        if (init?.cache === "no-store") await gate
        return fetch(url, init)
      }
      const client = ursula(proxy.url, { fetch: send })
      const names = Array.from({ length: count }, () => freshName())
      const writers = names.map((name) => client.stream(name).writer())
      for (const writer of writers) await writer.append(1)
      await proxy.fail({ fault: "hang", method: "POST" })
      const deleteWhenStored = async () => {
        for (const name of names) {
          await eventually(async () => (await stored(name)).length === 2)
          await ursula(server.url).stream(name).delete()
        }
      }
      gate = deleteWhenStored()
      const expected = { code: "stream_not_found", mayBeApplied: true }
      await Promise.all(writers.map((writer) => assert.rejects(writer.append(2), expected)))
    })
  }

  test("writers leave a gateway without nodes, which keeps the time limits of shared requests", async (t) => {
    let isCutOff = false
    const send: typeof fetch = async (url, init) => {
      if (!isCutOff || init?.cache === "no-store") return fetch(url, init)
      if (!String(url).includes("?wait=")) return new Promise(() => {})
      return new Response("", { headers: { "content-type": "application/x-ndjson" } })
    }
    const client = ursula(server.url, { fetch: send })
    // Without latency, the hedge delay is the least one on any machine.
    const frozen = t.mock.method(performance, "now", () => 0)
    const writers = [freshName(), freshName()].map((name) => client.stream(name).writer())
    for (const writer of writers) await writer.append(1)
    frozen.mock.restore()
    void new Clock(t, 2500)
    isCutOff = true
    await Promise.all(writers.map((writer) => writer.append(2)))
  })

  for (const isBusy of [false, true]) {
    const title = isBusy ? "a busy worker leaves a silent wait and an overdue claim" : "evidence moves an idle worker"
    test(title, async (t) => {
      const name = freshName()
      const jobs = ursula(server.url).stream(name)
      await ursula(server.url).subscription(`busy-${isBusy}`).create({ pattern: name })
      if (isBusy) await jobs.append(1)
      void new Clock(t, 29_000)
      const stop = new AbortController()
      const stopped = once(stop.signal, "abort")
      const silent = isBusy ? ["/wait", "/claim"] : ["/wait"]
      const send: typeof fetch = async (url, init) => {
        if (silent[0] && String(url).endsWith(silent[0])) {
          silent.shift()
          await stopped
        }
        return fetch(url, init)
      }
      const client = ursula(server.url, { fetch: send })
      const subscription = client.subscription(`busy-${isBusy}`)
      const working = subscription.work(() => stop.abort(), { where: ({ data }) => data === 2, signal: stop.signal })
      await eventually(async () => silent.length === 0)
      await jobs.append(2)
      // On a slow machine, a copy may be too late to be evidence.
      const needsEvidence = () => !isBusy && !stop.signal.aborted
      while (needsEvidence()) {
        silent.push(name)
        await client.stream(name).info()
      }
      await working
    })
  }

  test("a worker whose last report gets no answer has not lost its lease", async (t) => {
    const proxy = await Proxy.start(t, server.url)
    const warn = t.mock.method(console, "warn")
    const name = freshName()
    await ursula(server.url).stream("wakes").create()
    await subscribe(server, "silent", { type: "pull-wake", pattern: name, wake_stream: "wakes" })
    await ursula(server.url).stream(name).append(1)
    await proxy.fail({ fault: "hang", path: "renew" })
    const handler = t.mock.fn()
    await ursula(proxy.url).subscription("silent").work(handler, { untilIdle: true })
    assert.deepEqual((await proxy.report()).left, [])
    assert.equal(handler.mock.callCount(), 1)
    assert.equal(warn.mock.callCount(), 0)
  })
})
