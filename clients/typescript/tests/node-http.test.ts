// In Node, appends and workers use `node:http` unless the program or a proxy needs `fetch`. Small servers stand for proxies.
import assert from "node:assert/strict"
import type { IncomingMessage, ServerResponse } from "node:http"
import { buffer } from "node:stream/consumers"
import { test } from "node:test"
import type { TestContext } from "node:test"
import { gzipSync } from "node:zlib"

import { ursula } from "ursula-client"

import { Clock } from "./lib/clock.js"
import { eventually, runProgram, serve as serveScripted } from "./lib/processes.js"

const TAIL = "0000000000000000_0000000000000009"

function accept(response: ServerResponse): void {
  response.writeHead(200, { "stream-next-offset": TAIL }).end()
}

/** `answer` gets each response with the number of its request, from 1. */
async function serve(t: TestContext, answer: (response: ServerResponse, number: number) => unknown = accept) {
  const requests: IncomingMessage[] = []
  const url = await serveScripted(t, async (request, response) => {
    await buffer(request)
    answer(response, requests.push(request))
  })
  const senders = () => requests.map(({ headers }) => (headers["sec-fetch-mode"] ? "fetch" : "http"))
  return { url, requests, senders }
}

test("appends use one connection, which does not keep the process alive", async (t) => {
  const { url, requests, senders } = await serve(t)
  const { stdout } = await runProgram(`
    new Headers()
    for (const n of [1, 2]) await ursula("${url}", { token: "t" }).stream("a").append(n)
    setImmediate(() => console.log(process.getActiveResourcesInfo().filter((name) => /TCP|Timeout/.test(name))))`)
  assert.equal(stdout, "[]\n")
  assert.deepEqual(senders(), ["http", "http"])
  assert.equal(requests[0]!.socket, requests[1]!.socket)
  assert.equal(requests[0]!.headers.authorization, "Bearer t")
})

test("the claims and waits of a worker hold no request of `fetch`, which needs twice the memory", async (t) => {
  const noWork = JSON.stringify({ error: { code: "NO_PENDING_WORK", retry: "no" } })
  const { url, requests, senders } = await serve(t, (response, number) => number === 1 && response.writeHead(409).end(noWork))
  const stop = new AbortController()
  const working = ursula(url).subscription("a").work(() => {}, { signal: stop.signal })

  await eventually(() => requests.some((request) => request.url!.endsWith("/wait")))
  stop.abort()
  await working
  assert.deepEqual(new Set(senders()), new Set(["http"]))
  await eventually(() => requests.at(-1)!.socket.destroyed)
})

const CHANGES = {
  "another fetch": "const plain = fetch; globalThis.fetch = (...args) => plain(...args)",
  "a dispatcher with settings": "globalThis[KEY] = new Agent({ connect: { timeout: 60_000 } })",
  "a dispatcher of another class": "globalThis[KEY] = new (class ProxyAgent extends Agent {})()",
  "an interceptor": "globalThis[KEY] = new Agent().compose((dispatch) => (options, to) => dispatch(options, to))",
}
for (const [name, change] of Object.entries(CHANGES)) {
  test(`${name} gets the appends of earlier and later clients`, async (t) => {
    const { url, senders } = await serve(t)
    const { stderr } = await runProgram(`
      new Headers()
      const KEY = Symbol.for("undici.globalDispatcher.2")
      const Agent = globalThis[KEY].constructor
      const earlier = ursula("${url}").stream("a")
      await earlier.append(1)
      ${change}
      await earlier.append(2)
      await ursula("${url}").stream("a").append(3)`)
    assert.deepEqual(senders(), ["http", "fetch", "fetch"], stderr)
  })
}

test("after a 502, appends and other requests use new connections", async (t) => {
  const { url, requests, senders } = await serve(t, (response, number) => (number % 2 ? response.writeHead(502).end() : accept(response)))
  const { stderr } = await runProgram(`
    new Headers()
    const stream = ursula("${url}").stream("a")
    await stream.create()
    await stream.append(1)`)
  assert.deepEqual(senders(), ["fetch", "fetch", "http", "http"], stderr)
  assert.notEqual(requests[0]!.socket, requests[1]!.socket)
  assert.notEqual(requests[2]!.socket, requests[3]!.socket)
})

test("follows a redirect, and keeps the token from another origin", async (t) => {
  const target = await serve(t)
  const { url, senders } = await serve(t, (response) => response.writeHead(307, { location: target.url }).end())
  const stream = ursula(url, { token: "t" }).stream("a")
  for (const n of [1, 2]) assert.equal(await stream.append(n), TAIL)
  assert.deepEqual(senders(), ["http", "fetch", "fetch"])
  assert.equal(target.requests[0]!.headers.authorization, undefined)
})

test("reads a response that a proxy has compressed unasked", async (t) => {
  const body = gzipSync(JSON.stringify({ error: { code: "forbidden", message: "m", retry: "no" } }))
  const { url } = await serve(t, (response) => response.writeHead(403, { "content-encoding": "gzip" }).end(body))
  await assert.rejects(ursula(url).stream("a").append(1), { code: "forbidden" })
})

test("repeats an append whose idle connection was closed", async (t) => {
  const { url, requests } = await serve(t)
  const stream = ursula(url).stream("a")
  await stream.append(1)
  requests[0]!.socket.destroy()
  assert.equal(await stream.append(2), TAIL)
})

test("a signal and the time limit end the connection", async (t) => {
  const { url, requests } = await serve(t, () => {})
  const clock = new Clock(t, 5000)
  const stop = new AbortController()
  const stored = ursula(url).stream("a").writer(undefined, { signal: stop.signal }).append(1)
  await eventually(() => requests.length === 1)
  clock.advance(10_000)
  clock.advance(51_000)
  await eventually(() => requests.length === 2 && requests[0]!.socket.destroyed)
  stop.abort(new Error("enough"))
  await assert.rejects(stored, /enough/)
  await eventually(() => requests[1]!.socket.destroyed)
})

for (const [name, options] of Object.entries({ "node:http": {}, fetch: { fetch } })) {
  test(`names the body limit of a proxy, and a port without TLS: ${name}`, async (t) => {
    const { url } = await serve(t, (response) => response.writeHead(413).end("<html>"))
    const tooLarge = { code: "foreign_response", status: 413, message: /proxy.* 7 bytes.*body limit/ }
    await assert.rejects(ursula(url, options).stream("a").append("熊"), tooLarge)
    await assert.rejects(ursula(url.replace("http", "https"), options).stream("a").append(1), { code: "tls" })
  })
}
