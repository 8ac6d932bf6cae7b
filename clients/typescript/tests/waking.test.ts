// What sleep and idleness do to patience and connections. Responses are scripted, and only the test advances the clock.
import assert from "node:assert/strict"
import { beforeEach, test } from "node:test"
import type { TestContext } from "node:test"

import { follow, updateAttributes } from "ursula-client/find"

import { refusal } from "./lib/chance.js"
import { TAIL, eventStream, stage, success } from "./lib/stage.js"

const SLEEP_MS = 600_000
const IDLE = ":heartbeat=15000\n"

let warnings: string[]
beforeEach((t) => {
  warnings = []
  ;(t as TestContext).mock.method(console, "warn", (text: string) => warnings.push(text))
})

/** A `fetch` that fails while the server is down, as in a browser. */
function switched(answer: () => Response) {
  const server = {
    isDown: false,
    fetch: async () => (server.isDown ? Promise.reject(new TypeError("no network")) : answer()),
  }
  return server
}

/** The outcome of an operation, once it has one. */
function watched(operation: PromiseLike<unknown>): { outcome(): any } {
  let outcome: unknown
  void operation.then((value) => (outcome = value), (error) => (outcome = error))
  return { outcome: () => outcome }
}

for (const sleep of ["freeze", "suspend"] as const) {
  test(`after a ${sleep}, a writer tries at once, and has its whole patience again`, async (t) => {
    const server = switched(success)
    const { run, pauses, clock, pass } = stage(t, { fetch: server.fetch, patienceMs: 30_000 })
    const writer = run.writer()
    await writer.append(1)
    server.isDown = true
    const stored = watched(writer.append(2))
    await pass(20_000)
    // An attempt that is due now fails first, so that the sleep begins in a pause.
    for (let turn = 0; turn < 5; turn += 1) await pass(0)

    const before = pauses.length
    clock[sleep](SLEEP_MS)
    await pass(800)
    assert.ok(pauses.length > before)
    await pass(24_000)
    assert.equal(stored.outcome(), undefined)
    await pass(7000)
    assert.equal(stored.outcome().code, "connection_lost")
  })

  test(`after a ${sleep}, a quiet reader has a new connection within a second`, async (t) => {
    const { run, requests, clock, pass } = stage(t)
    const events = run.follow()
    void events.next()
    await pass(25)
    requests[0]!.answer(eventStream(IDLE))
    await pass(1000)

    clock[sleep](SLEEP_MS)
    await pass(800)
    assert.ok(requests[0]!.signal.aborted)
    const probes = requests.slice(1)
    probes.at(-1)!.answer(new Response("ok"))
    await pass(25)

    assert.ok(probes.every(({ url, signal }) => url.endsWith("/health") && signal.aborted))
    assert.match(requests.at(-1)!.url, /live=sse/)
    await events.return()
  })

  test(`after a ${sleep}, a request that is unsafe to repeat ends soon, and says that it may be applied`, async (t) => {
    const { client, requests, clock, pass } = stage(t)
    const undeleted = watched(client.undelete("a"))
    await pass(100)

    clock[sleep](SLEEP_MS)
    await pass(2000)
    assert.equal(undeleted.outcome(), undefined)
    await pass(1200)
    assert.deepEqual([undeleted.outcome().code, undeleted.outcome().mayBeApplied, requests.length], ["connection_lost", true, 1])
  })
}

test("short pauses of the process use up no patience, and do not renew it", async (t) => {
  const server = switched(success)
  const { run, clock, pass } = stage(t, { fetch: server.fetch, patienceMs: 10_000 })
  await run.append(1)
  server.isDown = true
  const stored = watched(run.append(2))

  for (let n = 1; n <= 40; n += 1) {
    await pass(500)
    clock.freeze(3000)
    if (n === 8) assert.equal(stored.outcome(), undefined)
  }
  assert.equal(stored.outcome().code, "connection_lost")
})

test("a response that has arrived during the sleep is taken, and does not raise the hedge delay", async (t) => {
  const { run, requests, clock, pass } = stage(t)
  const stored = run.append(1)
  await pass(100)

  clock.freeze(SLEEP_MS)
  requests[0]!.answer(success())
  await pass(1000)
  assert.deepEqual([await stored, requests.length], [TAIL, 1])

  void run.info()
  await pass(100)
  for (const probe of requests.slice(1)) probe.answer(new Response("ok"))
  await pass(2500)
  assert.equal(requests.filter(({ url }) => url.endsWith("/a")).length, 1 + 2)
})

/** A reader whose server sends a heartbeat after each gap. Returns the number of its connections. */
async function connectionsWithGaps(t: TestContext, gapsMs: number[]): Promise<number> {
  const bodies: ReadableStreamDefaultController[] = []
  const beat = () => bodies.at(-1)!.enqueue(new TextEncoder().encode(IDLE))
  const fetch = async (url: unknown) => {
    if (String(url).endsWith("/health")) return new Response("ok")
    const body = new ReadableStream({ start: (controller) => (bodies.push(controller), beat()) })
    return new Response(body, { headers: { "content-type": "text/event-stream" } })
  }
  const { run, clock, pass } = stage(t, { fetch })
  const events = run.follow()
  void events.next()
  await pass(100)
  // The gaps of earlier tests are forgotten.
  for (let n = 0; n < 7; n += 1) {
    beat()
    await pass(10_000)
  }

  for (const ms of gapsMs) {
    clock.freeze(ms)
    beat()
    await pass(200)
  }
  await events.return()
  return bodies.length
}

test("a process that is slow reconnects three times at most, and again after a long sleep", async (t) => {
  assert.equal(await connectionsWithGaps(t, [...Array(20).fill(8000), SLEEP_MS]), 1 + 3 + 1)
})

test("a background tab whose bytes flow reconnects only after a long sleep", async (t) => {
  Object.assign(globalThis, { document: { hidden: true } })
  t.after(() => Reflect.deleteProperty(globalThis, "document"))

  assert.equal(await connectionsWithGaps(t, [...Array(20).fill(15_000), 60_000, SLEEP_MS]), 1 + 1)
})

test("after idleness, a request without copies follows the probe that is answered, and is sent once", async (t) => {
  const { run, requests, clock, pass } = stage(t)
  void run.append(1)
  await pass(25)
  requests[0]!.answer(success())
  await pass(25)
  clock.advance(60_000)

  const etag = updateAttributes(run, { a: 1 })
  await pass(1600)
  assert.equal(requests.length, 1 + 1 + 8 + 32)
  requests.at(-1)!.answer(new Response("ok"))
  await pass(25)
  requests.at(-1)!.answer(new Response(null, { status: 204, headers: { etag: "e" } }))

  assert.equal(await etag, "e")
  assert.equal(requests.filter(({ url }) => url.includes("/attributes/")).length, 1)
})

/** A client that has slept, and whose probes will be answered. */
async function thawed(t: TestContext) {
  const staged = stage(t)
  const { run, requests, clock, pass } = staged
  void run.append(1)
  await pass(25)
  requests[0]!.answer(success())
  await pass(25)
  clock.suspend(SLEEP_MS)

  const answerProbe = async () => {
    await pass(25)
    requests.at(-1)!.answer(new Response("ok"))
    await pass(25)
  }
  const patches = () => requests.filter(({ url }) => url.includes("/attributes/"))
  return { ...staged, answerProbe, patches }
}

test("a patch on a dead connection that the probes have missed is closed, and then sent again", async (t) => {
  const { run, pass, answerProbe, patches } = await thawed(t)
  const patched = watched(updateAttributes(run, { a: 1 }, { ifMatch: "e" }))
  await answerProbe()

  await pass(2700)
  assert.deepEqual(patches().map(({ signal }) => signal.aborted), [true, false])

  patches()[1]!.answer(Response.json(refusal("attributes_mismatch", "no"), { status: 412 }))
  await pass(25)
  assert.deepEqual([patched.outcome().code, patched.outcome().mayBeApplied], ["attributes_mismatch", true])
})

test("a slow patch is restarted twice after a sleep, and not at all a minute later", async (t) => {
  const { run, pass, answerProbe, patches } = await thawed(t)

  for (const sent of [3, 3 + 1]) {
    const etag = updateAttributes(run, { a: 1 })
    await answerProbe()
    await pass(50_000)
    assert.equal(patches().length, sent)

    patches().at(-1)!.answer(new Response(null, { status: 204, headers: { etag: "e" } }))
    assert.equal(await etag, "e")
    await pass(11_000)
  }
})

test("the long poll of an idle worker is restarted twice after a sleep", async (t) => {
  const { client, requests, pass, answerProbe } = await thawed(t)
  const stop = new AbortController()
  const working = client.subscription("jobs").work(() => {}, { signal: stop.signal })
  await answerProbe()
  requests.at(-1)!.answer(Response.json(refusal("NO_PENDING_WORK", "no"), { status: 409 }))

  await pass(20_000)
  const polls = requests.filter(({ url }) => url.endsWith("/wait"))
  assert.deepEqual(polls.map(({ signal }) => signal.aborted), [true, true, false])

  stop.abort()
  await working
})

test("a request that is unsafe to repeat is not restarted after a sleep", async (t) => {
  const { client, requests, pass, answerProbe } = await thawed(t)
  watched(client.undelete("a"))
  await answerProbe()
  const sent = requests.length

  await pass(20_000)
  assert.deepEqual([requests.length, requests.at(-1)!.signal.aborted], [sent, false])
})

test("after idleness, an append that is answered needs no probe", async (t) => {
  const { run, requests, clock, pass } = stage(t)
  for (const n of [0, 1, 2]) {
    void run.append(n)
    await pass(25)
    requests[n]!.answer(success())
    await pass(25)
    clock.advance(60_000)
  }
  assert.equal(requests.length, 3)
})

type Stage = ReturnType<typeof stage>
const READERS: Record<string, (stage: Stage) => AsyncIterator<unknown>> = {
  "one stream": ({ run }) => run.follow(),
  "a time": ({ run }) => run.follow({ from: new Date(0) }),
  "the last messages": ({ run }) => follow(run, { last: 1 }),
  "many streams": ({ client }) => client.follow(),
}

for (const [name, open] of Object.entries(READERS)) {
  test(`a live reader of ${name} waits for a server that is down at its start, with one warning`, async (t) => {
    const staged = stage(t, { fetch: () => Promise.reject(new TypeError("no network")), patienceMs: 40_000 })
    const first = watched(open(staged).next())

    await staged.pass(4900)
    assert.deepEqual(warnings, [])
    await staged.pass(200)
    assert.match(warnings[0]!, /^ursula: .* http:\/\/127.0.0.1: .*no network$/)
    await staged.pass(29_000)
    assert.equal(first.outcome(), undefined)
    await staged.pass(7000)
    assert.deepEqual([first.outcome().code, warnings.length], ["connection_lost", 1])
  })

  test(`a live reader of ${name} ends at once at an error that lasts`, async (t) => {
    const staged = stage(t, { fetch: async () => new Response("<html>", { status: 404 }) })
    await assert.rejects(open(staged).next(), { code: "foreign_response" })
  })
}

test("a live reader warns of a server that has never said anything", async (t) => {
  const { run, pass } = stage(t)
  const events = run.follow()
  void events.next()

  await pass(12_000)
  assert.deepEqual(warnings, ["ursula: a live reader is still waiting for the server at http://127.0.0.1: there is no response yet"])
  await events.return()
})

test("a live reader warns neither of a slow server, nor of an outage after it has begun", async (t) => {
  const { run, requests, pass } = stage(t)
  const [slow, begun] = [run.follow(), run.follow()]
  void slow.next()
  void begun.next()
  await pass(25)
  requests[1]!.answer(eventStream(":heartbeat=500\n"))

  await pass(18_000)
  assert.ok(requests[1]!.signal.aborted)
  assert.deepEqual(warnings, [])
  await Promise.all([slow.return(), begun.return()])
})
