// The time limits of the console, against a server that never answers. Only the test advances the clock.

import assert from "node:assert/strict"
import { test } from "node:test"
import { setImmediate as settle } from "node:timers/promises"

import { Server } from "../src/api/server.js"

function stage(t, text) {
  const urls = []
  const stop = new AbortController()
  t.mock.timers.enable({ apis: ["setTimeout"] })
  t.mock.method(performance, "now", () => 0)
  t.mock.method(globalThis, "fetch", (url, { signal }) => {
    urls.push(url)
    const aborted = new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)))
    if (text === undefined) return aborted
    const start = (body) => {
      body.enqueue(new TextEncoder().encode(text))
      return aborted
    }
    return Promise.resolve(new Response(new ReadableStream({ start })))
  })
  const advance = async (ms) => {
    for (const step of [0, ms, 1]) {
      t.mock.timers.tick(step)
      await settle()
    }
  }
  return { server: new Server(new URL("http://127.0.0.1/")), signal: stop.signal, urls, advance }
}

for (const [text, limitsMs, heartbeat] of [
  [":heartbeat=500\n", [1500, 3000], "active"],
  [":heartbeat=500\n:heartbeat=15000\n", [20_000, 40_000], "idle"],
  [":\n", [45_000, 45_000], "active"],
]) {
  test(`an event stream is silent ${limitsMs[0]} ms after ${JSON.stringify(text)}`, async (t) => {
    const { server, signal, urls, advance } = stage(t, text)
    for (const limitMs of limitsMs) {
      const failed = assert.rejects(server.listen({ path: "a" }, signal, () => {}))
      await advance(limitMs - 10)
      assert.equal(server.trouble, undefined)
      await advance(10)
      assert.match(server.trouble, /does not answer/)
      await failed
    }
    assert.deepEqual(urls.map((url) => url.split("heartbeat=")[1]), ["active", heartbeat])
  })
}

for (const [name, request, count] of [
  ["a read is", { path: "a" }, 3],
  ["a search is not", { path: "a", query: { contains: ["b"] } }, 1],
  ["a change is not", { path: "a", method: "DELETE" }, 1],
]) {
  test(`${name} sent again while it has no answer`, async (t) => {
    const { server, signal, urls, advance } = stage(t)
    void server.send(request, signal)
    await advance(2000)
    await advance(3000)
    assert.equal(urls.length, count)
    assert.equal(server.trouble !== undefined, count > 1)
  })
}

for (const [name, query] of [
  ["a read", {}],
  ["a search", { contains: ["b"] }],
]) {
  test(`${name} whose first byte takes 100 seconds succeeds`, async (t) => {
    const { server, signal, advance } = stage(t)
    const slowly = (_, init) =>
      new Promise((resolve, reject) => {
        init.signal.addEventListener("abort", () => reject(init.signal.reason))
        setTimeout(() => resolve(new Response("old")), 100_000)
      })
    fetch.mock.mockImplementation(slowly)
    const texts = []
    void server.send({ path: "a", query }, signal).then(({ text }) => texts.push(text))
    for (let second = 0; second < 200; second++) await advance(1000)
    assert.deepEqual(texts, ["old"])
  })
}
