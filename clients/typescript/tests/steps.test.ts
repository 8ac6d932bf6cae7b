// What only TypeScript has in steps, interrupts and reasons. `clients/testing/workers` has the shared scenarios.
import assert from "node:assert/strict"
import { once } from "node:events"
import { before, suite, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"

import { Retry, ursula } from "ursula-client"
import type { LeasedTask, Ursula, Writer } from "ursula-client"

import { Server, clientOf, freshName, suiteOwner } from "./lib/processes.js"

const JOB = { type: "job" }
const STOP = { type: "stop" }
const OPTIONS = { where: JOB, interrupt: STOP, untilIdle: true }

suite("steps, interrupts and reasons", () => {
  const owner = suiteOwner()
  let server: Server
  let u: Ursula

  before(async () => {
    server = await Server.start(owner)
    u = clientOf(server)
  })

  /** A subscription with one job. */
  async function prepare() {
    const folder = freshName("steps")
    const jobs = u.subscription(folder.replace("/", "-"))
    await jobs.create({ pattern: `${folder}/*`, leases: "stream", leaseTtlMs: 600_000 })

    const source = u.stream<any>(`${folder}/a`)
    await source.append(JOB)
    const stored = async () => (await source.read()).map(({ data }) => data)
    return { jobs, source, stored }
  }

  test("without `where`, the records of a step are no work", async () => {
    const { jobs } = await prepare()
    let mails = 0
    const send = () => assert.equal((mails += 1), 1)

    for (const _ of [1, 2]) await jobs.work(({ step }) => step("send", send), { untilIdle: true })
    assert.deepEqual([mails, (await jobs.info()).pending], [1, []])
  })

  test("a result that cannot be recorded never repeats its action", async () => {
    for (const result of [new Map([[1, 2]]), "x".repeat(16 << 20)]) {
      const { jobs } = await prepare()
      let [actions, attempts] = [0, 0]
      const send = () => (actions += 1) && result

      await jobs.work(async ({ step, attempt }) => {
        await assert.rejects(step("send", send), { code: "invalid_result", message: /Map|16 MiB/ })
        attempts = attempt
        if (attempt === 1) throw new Retry({ afterMs: 0 })
      }, OPTIONS)
      assert.deepEqual([actions, attempts], [1, 2])
    }
  })

  test("each attempt gets the same results, and undefined is one", async () => {
    const { jobs } = await prepare()
    const results: unknown[] = []
    let calls = 0
    const send = () => {
      calls += 1
    }

    await jobs.work(async ({ step, attempt }) => {
      results.push([await step("plan", () => new Date(0)), await step("send", send)])
      if (attempt === 1) throw new Retry({ afterMs: 0 })
    }, OPTIONS)

    const expected = ["1970-01-01T00:00:00.000Z", undefined]
    assert.deepEqual([calls, results], [1, [expected, expected]])
  })

  test("a message is done only after a step that its handler has not awaited", async () => {
    const { jobs, stored } = await prepare()
    await jobs.work(({ step }) => void step("send", () => sleep(50, "sent")), OPTIONS)
    assert.equal((await stored()).at(-1).result, "sent")
  })

  test("an action that returns after the stop is recorded, and the writer of its handler stays refused", async () => {
    const { jobs, source, stored } = await prepare()
    let kept: Writer<unknown>

    async function handle({ step, writer, stream }: LeasedTask, signal: AbortSignal) {
      kept = writer(stream)
      await step("send", async () => {
        await Promise.all([once(signal, "abort"), source.append(STOP)])
        return signal.reason.code
      })
    }
    function onInterrupt({ writer, stream }: LeasedTask, signal: AbortSignal) {
      void writer(stream).append({ result: signal.aborted })
      assert.throws(() => kept.append("late"), { code: "interrupted" })
    }
    await jobs.work(handle, { ...OPTIONS, onInterrupt })

    const results = (await stored()).slice(-2).map(({ result }) => result)
    assert.deepEqual(results, ["interrupted", false])
  })

  test("`onInterrupt` needs `interrupt`", async () => {
    const { jobs } = await prepare()
    await assert.rejects(jobs.work(() => {}, { onInterrupt() {}, untilIdle: true }), /needs `interrupt`/)
  })

  test("whatever a handler throws, its failure is reported with a valid reason or none", async (t) => {
    t.mock.method(console, "warn", () => {})
    class MailError extends Error {}
    const broken = {
      get message() {
        throw new Error("no message")
      },
    }
    const cases: [unknown, string | undefined][] = [
      [new MailError("away"), "MailError: away"],
      [new DOMException("late", "TimeoutError"), "TimeoutError: late"],
      [new RangeError(), "RangeError"],
      [new Error(`a\ud800${"🐻".repeat(200)}`), `Error: a?${"🐻".repeat(123)}?`],
      ["text", "text"],
      [null, "null"],
      [Symbol("odd"), "Symbol(odd)"],
      [Object.create(null), undefined],
      [broken, undefined],
      [new Retry(), undefined],
    ]

    for (const [thrown, reason] of cases) {
      const failures: { reason?: string }[] = []
      const recording: typeof fetch = async (url, request) => {
        const leases = String(url).endsWith("/renew") ? JSON.parse(await new Response(request?.body).text()).leases : []
        failures.push(...leases.flatMap((lease: any) => lease.failed ?? []))
        return fetch(url, request)
      }

      const { jobs } = await prepare()
      const worker = ursula(server.url, { fetch: recording }).subscription(jobs.id)
      await worker.work(({ attempt }) => attempt === 1 && Promise.reject(thrown), { retry: true, untilIdle: true })
      assert.ok(failures.length > 0)
      assert.equal(failures[0]?.reason, reason)
    }
  })
})
