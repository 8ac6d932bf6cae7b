// Timers of streams, of writers and of handlers. The shared scenarios of workers test keys and fences.
import assert from "node:assert/strict"
import { suite, test } from "node:test"

import { Retry, ursula } from "ursula-client"
import type { LeasedTask, Stream } from "ursula-client"
import { attributes, streams } from "ursula-client/find"

import { Clock } from "./lib/clock.js"
import { Proxy, Server, eventually, freshName, runProgram, suiteOwner } from "./lib/processes.js"
import { Wire, serverThatRefusesTimers } from "./lib/timers.js"

const server = await Server.start(suiteOwner())
const u = ursula(server.url)
const HOUR_MS = 3_600_000
const ABANDONED = { type: "abandoned" }
const MARK = { status: "failed", error: "abandoned" }
const RUNNING = { status: "running" }

const dataOf = async (stream: Stream<any>) => (await stream.read()).map(({ data }) => data)
const idsOf = async (stream: Stream<any>) => (await stream.timers()).timers.map(({ id }) => id)
const fired = (stream: Stream<any>) => eventually(async () => (await idsOf(stream)).length === 0)

async function created(type?: string): Promise<Stream> {
  const stream = u.stream(`${freshName()}/é ?`, { type })
  await stream.create()
  return stream
}

suite("timers", () => {
  test("are listed, renewed and cancelled", async () => {
    const stream = await created()
    const at = new Date(Date.now() + HOUR_MS)
    const effects = { data: null, attributes: { a: 1 }, close: true, while: { a: null } }
    await stream.setTimer("a&b é", { at, ...effects })
    await stream.setTimer("idle", { idleMs: 2 * HOUR_MS - 0.5, data: 1 })
    const { timers, now } = await stream.timers()
    assert.deepEqual(timers[0], { id: "a&b é", dueAt: at, ...effects })
    assert.equal(timers[1]?.idleMs, 2 * HOUR_MS)
    assert.ok(now < at)
    assert.equal((await streams(u, { prefix: stream.name }))[0]?.timers, 2)
    assert.equal(await stream.renewTimer("idle"), true)
    await stream.cancelTimer("idle")
    assert.equal(await stream.renewTimer("idle"), false)
    assert.deepEqual(await idsOf(stream), ["a&b é"])
  })

  test("fire once after a lost response, and for a repeated key", async (t) => {
    const stream = await created()
    const proxy = await Proxy.start(t, server.url)
    await proxy.fail({ fault: "drop-after", method: "PUT", times: 4 })
    await ursula(proxy.url).stream(stream.name).setTimer("a", { afterMs: 0, data: [1, 2] })
    for (const data of [3, 4]) {
      await stream.setTimer("b", { afterMs: 0, data, key: "k" })
      await fired(stream)
    }
    assert.deepEqual(await dataOf(stream), [[1, 2], 3])
  })

  test("refuse invalid input", async () => {
    const stream = await created("text/plain")
    const mistakes = [{}, { afterMs: 1, idleMs: 100 }, { after: 5 }, { at: 5 }, { afterMs: 1, data: new Uint8Array(1) }]
    for (const timer of mistakes) await assert.rejects(stream.setTimer("a", timer as never), TypeError)
    for (const timer of [{ afterMs: -1 }, { afterMs: NaN }, { afterMs: "5" }, { idleMs: 30 }, { at: new Date(NaN) }]) {
      await assert.rejects(stream.setTimer("a", timer as never), RangeError)
    }
    assert.throws(() => stream.writer({ abandonAfterMs: 30 }), RangeError)
    await assert.rejects(stream.setTimer("a", { afterMs: 1, data: {} }), { status: 400 })
    await assert.rejects(u.stream(freshName()).setTimer("a", { afterMs: 1, data: 1 }), { code: "stream_not_found" })
    assert.deepEqual(await idsOf(stream), [])
  })

  test("are an error without a retry if the server refuses them", async (t) => {
    const refusing = await serverThatRefusesTimers(t, server)
    const stream = ursula(refusing.url, { onRetry: () => assert.fail("a retry") }).stream(freshName())
    await stream.create()
    const refusal = { code: "forbidden" }
    await Promise.all([
      assert.rejects(stream.setTimer("a", { afterMs: 1, data: 1 }), refusal),
      assert.rejects(stream.writer({ abandonAfterMs: HOUR_MS }).append(1), refusal),
      assert.rejects(stream.writer({ abandonAfterMs: HOUR_MS }).flush(), refusal),
    ])
    assert.deepEqual(await dataOf(stream), [])
  })
})

suite("a writer with abandonAfterMs", () => {
  const ends = {
    "is killed": `process.kill(process.pid, "SIGKILL")`,
    "ends without a release": "",
    "drops the writer": `writer = undefined
      ;(await import("node:v8")).setFlagsFromString("--expose-gc")
      setInterval((await import("node:vm")).runInNewContext("gc"), 50).unref()
      for await (const event of stream.follow()) break`,
  }
  for (const [name, end] of Object.entries(ends)) {
    test(`is reported if its process ${name}`, async () => {
      const stream = u.stream(freshName())
      const { status, stderr } = await runProgram(`const stream = ursula("${server.url}").stream("${stream.name}")
        let writer = stream.writer({ abandonAfterMs: 1000 })
        await writer.flush()
        ${end}`)
      assert.equal(status, name === "is killed" ? "SIGKILL" : 0, stderr)
      await fired(stream)
      assert.deepEqual(await dataOf(stream), [ABANDONED])
      assert.deepEqual((await attributes(stream)).attributes, { status: "failed", error: "abandoned" })
    })
  }

  test("marks a text stream without a message when it is aborted", async () => {
    const stream = await created("text/plain")
    const stop = new AbortController()
    const writer = stream.writer({ abandonAfterMs: 500, signal: stop.signal })
    await writer.append("a")
    stop.abort()
    await fired(stream)
    assert.ok(writer.hasFailed)
    assert.equal((await attributes(stream)).attributes["status"], "failed")
    assert.deepEqual(await dataOf(stream), ["a"])
  })

  for (const end of ["finish", "release"] as const) {
    test(`outlasts an outage, sets a missing timer again, and is silent after ${end}`, async (t) => {
      const clock = new Clock(t, 200_000)
      const wire = new Wire(server)
      const stream = await created()
      const writer = wire.client.stream(stream.name).writer("w", { abandonAfterMs: 900_000 })
      await writer.append(1)
      assert.deepEqual(await idsOf(stream), ["alive"])
      await stream.cancelTimer("alive")
      wire.isDown = true
      const appended = writer.append(2)
      await eventually(() => wire.retries > 0)
      clock.advance(330_000)
      const { retries } = wire
      await eventually(() => wire.retries > retries && wire.timerRequests.includes("POST"))
      wire.isDown = false
      await appended
      await eventually(async () => (await idsOf(stream)).length === 1)
      await writer[end]()
      const { length } = wire.timerRequests
      clock.advance(HOUR_MS)
      assert.deepEqual(await idsOf(stream), [])
      assert.equal((await stream.info()).isClosed, end === "finish")
      assert.equal(wire.timerRequests.length, length)
    })
  }

  test("spares a final status although it lives on", async () => {
    const wire = new Wire(server)
    const stream = u.stream(freshName())
    await stream.create({ attributes: RUNNING })
    const writer = wire.client.stream(stream.name).writer({ abandonAfterMs: 900 })
    await writer.flush()
    const final = { status: "failed", error: "own" }
    await stream.setTimer("end", { afterMs: 0, attributes: final })
    const { length } = wire.timerRequests
    await eventually(() => wire.timerRequests.length > length + 5)
    assert.deepEqual(await idsOf(stream), [])
    assert.deepEqual((await attributes(stream)).attributes, final)
    await writer.release()
  })

  for (const [name, before, after] of [["marked", MARK, {}], ["running", RUNNING, RUNNING]] as const) {
    test(`takes back the marks of a run that it found ${name}`, async (t) => {
      const clock = new Clock(t, 200_000)
      const stream = new Wire(server).client.stream(freshName())
      await stream.create({ attributes: before })
      const writer = stream.writer({ abandonAfterMs: 900_000 })
      await writer.flush()
      assert.deepEqual((await attributes(stream)).attributes, after)
      await stream.setTimer("alive", { afterMs: 0, attributes: MARK })
      clock.advance(330_000)
      await eventually(async () => (await idsOf(stream)).length === 1)
      assert.deepEqual((await attributes(stream)).attributes, after)
      const [timer] = (await stream.timers()).timers
      assert.equal("status" in timer!.while!, "status" in after)
      await writer.release()
    })
  }

  test("takes back its mark as soon as its machine wakes", async (t) => {
    const clock = new Clock(t, 200_000)
    const stream = u.stream(freshName())
    const writer = stream.writer({ abandonAfterMs: 900_000 })
    await writer.flush()
    await stream.setTimer("alive", { afterMs: 0, attributes: MARK })

    clock.suspend(HOUR_MS)
    await eventually(async () => (await idsOf(stream)).length === 1)
    assert.deepEqual((await attributes(stream)).attributes, {})
    await writer.release()
  })

  test("warns once each time that its renewals are refused, and not of an outage", async (t) => {
    const warn = t.mock.method(console, "warn", () => {})
    const statuses = [503, 503, 503, 503, 204, 401, 401, 401, 401, 401, 204, 401, 401, 401, 204, 204]
    const send: typeof fetch = async (input, init) => {
      // Only renewals are a `POST`. None of them reaches the server, so the test does not depend on the timer.
      if (init?.method !== "POST") return fetch(input, init)
      const status = statuses.shift() ?? 204
      if (status === 204) return new Response(null, { status })
      const error = status === 401 ? { code: "token_expired", retry: "no" } : { code: "overloaded", retry: "later" }
      return Response.json({ error }, { status })
    }
    const { name } = await created()
    const writer = ursula(server.url, { fetch: send }).stream(name).writer({ abandonAfterMs: 300 })
    await eventually(() => statuses.length === 0)
    await writer.release()
    const warning = `ursula: cannot renew the timer of ${name}, so its run may be marked as abandoned: token_expired`
    assert.deepEqual(warn.mock.calls.flatMap((call) => call.arguments), [warning, warning])
  })

  for (const before of [{}, RUNNING]) {
    test(`cancels only its own timer in a stream with the attributes ${JSON.stringify(before)}`, async () => {
      const stream = u.stream(freshName())
      await stream.create({ attributes: before })
      const first = stream.writer({ abandonAfterMs: HOUR_MS })
      await first.flush()
      const second = stream.writer({ abandonAfterMs: 2 * HOUR_MS })
      await second.flush()

      await first.release()
      const { timers } = await stream.timers()
      assert.deepEqual(timers.map(({ id, idleMs }) => [id, idleMs]), [["alive", 2 * HOUR_MS]])

      await second.release()
      assert.deepEqual(await idsOf(stream), [])
      assert.deepEqual((await attributes(stream)).attributes, before)
    })
  }

  test("needs no room for another timer at its end", async () => {
    const stream = await created()
    const writer = stream.writer({ abandonAfterMs: HOUR_MS })
    await writer.flush()
    for (let number = 0; number < 15; number++) await stream.setTimer(`${number}`, { afterMs: HOUR_MS, close: true })

    await writer.release()

    assert.equal((await idsOf(stream)).includes("alive"), false)
  })

  test("leaves the status to a later turn, which ends as done", async () => {
    const chat = u.stream(freshName())
    const state = async () => [(await attributes(chat)).attributes["status"], await idsOf(chat)]
    const first = chat.writer({ abandonAfterMs: HOUR_MS, setsStatus: true })
    await first.flush()
    const second = chat.writer({ abandonAfterMs: HOUR_MS, setsStatus: true })
    await second.flush()

    await first.release()
    assert.deepEqual(await state(), ["running", ["alive"]])

    await second.finish("last")
    assert.deepEqual(await state(), ["done", []])
    assert.deepEqual(await dataOf(chat), ["last"])
    assert.ok((await chat.info()).isClosed)
    assert.throws(() => chat.writer({ setsStatus: true }), /needs `abandonAfterMs`/)
  })

  for (const [error, status] of [["abandoned", "done"], ["own", "failed"]]) {
    test(`ends a turn that has failed with the error ${error} as ${status}`, async () => {
      const chat = u.stream(freshName())
      const writer = chat.writer({ abandonAfterMs: HOUR_MS, setsStatus: true })
      await writer.flush()
      await chat.setTimer("fail", { afterMs: 0, attributes: { status: "failed", error } })

      await writer.release()

      assert.equal((await attributes(chat)).attributes["status"], status)
    })
  }

  test("leaves the timer to a writer that has taken over", async () => {
    const stream = await created()
    const first = stream.writer("w", { abandonAfterMs: HOUR_MS })
    await first.append(1)
    await stream.writer("w", { abandonAfterMs: HOUR_MS }).append(2)
    await first.release()
    assert.deepEqual(await idsOf(stream), ["alive"])
  })
})

suite("a handler", () => {
  async function work(handler: (task: LeasedTask, lost: AbortSignal) => unknown): Promise<Stream> {
    const stream = u.stream(freshName())
    const subscription = u.subscription(stream.name.replace("/", "-"))
    await subscription.create({ streams: [stream.name], leaseTtlMs: 600_000 })
    await stream.append("job")
    await subscription.work(handler, { untilIdle: true, where: ({ data }) => data === "job" })
    return stream
  }

  test("need not await its timers, and sets none twice", async () => {
    const stream = await work(({ attempt, setTimer, cancelTimer }) => {
      void setTimer("a", { afterMs: HOUR_MS, data: 0 })
      void cancelTimer("a")
      void setTimer("a", { afterMs: HOUR_MS, data: attempt })
      if (attempt === 1) throw new Retry({ afterMs: 0 })
    })
    assert.deepEqual((await stream.timers()).timers.map(({ data }) => data), [1])
  })

  test("fails by a refused timer unless it handles the error", async () => {
    const timer = { afterMs: 0, data: 1, while: { a: 1 } }
    await work(({ setTimer }) => setTimer("a", timer).catch(() => {}))
    await assert.rejects(work(({ setTimer }) => void setTimer("a", timer)), { code: "timer_condition_unmet" })
  })

  test("sees the loss of its lease right after a freeze", async (t) => {
    const clock = new Clock(t, 100_000)
    t.mock.method(console, "warn", () => {})
    const seen: boolean[] = []
    await work((_, lost) => {
      if (seen.length > 0) return
      seen.push(lost.aborted)
      clock.block(600_000)
      seen.push(lost.aborted)
    })
    assert.deepEqual(seen, [false, true])
  })
})
