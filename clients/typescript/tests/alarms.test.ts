// When copies, reconnects and retries are sent. Responses are scripted, and only the test advances the clock.
import assert from "node:assert/strict"
import { test } from "node:test"

import { TAIL, eventStream, refused, stage, success } from "./lib/stage.js"

test("two copies are in flight at most, and the original wins after the failure of a copy", async (t) => {
  const { run, requests, pauses, pass } = stage(t)
  const stored = run.append(1)
  await pass(5500)
  assert.deepEqual(requests.map(({ signal }) => signal.aborted), [false, true, false])
  requests[2]!.answer(refused("overloaded"))
  await pass(100)
  requests[0]!.answer(success())
  assert.equal(await stored, TAIL)
  assert.deepEqual(pauses, [])
})

test("a creation is reported although its copy finds the stream first", async (t) => {
  const { run, requests, pass } = stage(t)
  const isNew = run.create({})
  await pass(2200)
  requests[1]!.answer(success())
  await pass(100)
  requests[0]!.answer(success(201))
  assert.equal(await isNew, true)
})

test("a blocked event loop causes no copy, but timers that are always late do", async (t) => {
  const { run, requests, clock, pass } = stage(t)
  void run.info()
  await pass(100)
  clock.freeze(5000)
  await pass(500)
  assert.equal(requests.length, 1)
  for (let n = 0; n < 3; n += 1) clock.freeze(5000)
  assert.equal(requests.length, 2)
})

test("a delete gets no copy", async (t) => {
  const { run, requests, pass } = stage(t)
  void run.delete()
  await pass(10_000)
  assert.equal(requests.length, 1)
})

for (const [text, limitsMs, wanted] of [
  [":heartbeat=500\n", [1500, 3000, 6000], "active"],
  [":heartbeat=500\n:heartbeat=15000\n", [20_000, 40_000], "idle"],
  [":heartbeat=0\n:\n", [45_000], "active"],
] as const) {
  test(`a reader reconnects ${limitsMs[0]} ms after ${JSON.stringify(text)}`, async (t) => {
    const { run, requests, pass } = stage(t)
    void run.follow()[Symbol.asyncIterator]().next()
    await pass(25)
    for (const [n, limitMs] of limitsMs.entries()) {
      requests[n]!.answer(eventStream(text))
      await pass(limitMs - 100)
      assert.equal(requests.length, n + 1)
      await pass(200)
      assert.ok(requests[n + 1]!.url.endsWith(`&heartbeat=${wanted}`))
    }
  })
}

test("the time of a slow consumer is no silence", async (t) => {
  const { run, requests, pass } = stage(t)
  const first = run.follow()[Symbol.asyncIterator]().next()
  await pass(25)
  const record = JSON.stringify({ offset: TAIL, next: TAIL, data: 1 })
  requests[0]!.answer(eventStream(`:heartbeat=500\nevent: data\nid: ${TAIL}\ndata: ${record}\n\n`))
  await first
  await pass(5000)
  assert.equal(requests[0]!.signal.aborted, false)
})

for (const [name, respond, quick] of [
  ["502", () => new Response("<html>", { status: 502 }), 12],
  ["unavailable", () => refused("unavailable"), 1],
  ["overloaded", () => refused("overloaded"), 0],
] as const) {
  test(`${quick} retries of a live reader are quick after ${name}`, async (t) => {
    const { run, requests, pauses, pass } = stage(t)
    t.mock.method(Math, "random", () => 0.5)
    void run.follow()[Symbol.asyncIterator]().next()
    await pass(25)
    for (let n = 0; n <= quick; n += 1) {
      requests[n]!.answer(respond())
      await pass(1100)
    }
    assert.equal(pauses.findIndex((ms) => ms > 50), quick)
  })
}

test("a refused reader retries quickly while other requests succeed", async (t) => {
  const { run, requests, pauses, pass } = stage(t)
  void run.append(1)
  await pass(50)
  requests[0]!.answer(success())
  void run.follow()[Symbol.asyncIterator]().next()
  for (let n = 1; n <= 4; n += 1) {
    await pass(100)
    requests[n]!.answer(refused("unavailable"))
  }
  await pass(100)
  assert.ok(pauses.every((ms) => ms < 100))
})
