// Subscriptions and their workers, beyond the scenarios in `clients/testing/workers` that all libraries share.
import assert from "node:assert/strict"
import { readFileSync, writeFileSync } from "node:fs"
import { before, suite, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { fileURLToPath } from "node:url"

import { Retry } from "ursula-client"
import type { Handler, LeasedTask, Task, Ursula, Where, WorkOptions, Writer } from "ursula-client"

import { Clock } from "./lib/clock.js"
import { Process, Proxy, Server, clientOf, eventually, freshName, subscribe, suiteOwner } from "./lib/processes.js"

/** The longest lease, which no test outlasts, and the shortest. */
const LEASE_MS = 600_000
const EXPIRES = { lease_ttl_ms: 1000 }

suite("subscriptions", () => {
  const owner = suiteOwner()
  let server: Server
  let proxy: Proxy
  let u: Ursula

  before(async () => {
    server = await Server.start(owner)
    proxy = await Proxy.start(owner, server.url)
    u = clientOf(proxy)
  })

  /** A subscription of all streams in a folder. */
  const prepare = async (settings = {}) => {
    const folder = freshName("work")
    const id = folder.replace("/", "-")
    await u.stream(`wakes/${id}`).create()
    const wakes = { type: "pull-wake", wake_stream: `wakes/${id}` }
    await subscribe(server, id, { ...wakes, pattern: `${folder}/*`, lease_ttl_ms: LEASE_MS, ...settings })
    return { folder, subscription: u.subscription<number>(id) }
  }

  for (const leases of ["stream", "subscription"]) {
    test(`with leases of the kind ${leases}, a worker handles as many streams at a time as it may`, async () => {
      const { folder, subscription } = await prepare({ leases })
      for (let n = 0; n < 7; n += 1) await u.stream<number>(`${folder}/${n}`).appendMany([1, 2])
      const [busy, seen] = [new Set<string>(), new Map<string, unknown[]>()]
      let most = 0
      const handle = async ({ stream, data }: Task<number>) => {
        assert.ok(!busy.has(stream))
        most = Math.max(most, busy.add(stream).size)
        await eventually(() => most >= 3, "three streams at a time")
        seen.set(stream, [...(seen.get(stream) ?? []), data])
        busy.delete(stream)
      }
      await subscription.work(handle, { concurrency: 3, untilIdle: true })
      assert.deepEqual([most, [...seen.values()]], [3, Array.from({ length: 7 }, () => [1, 2])])
    })

    test(`with leases of the kind ${leases}, an error ends the worker after the other handlers`, async () => {
      const { folder, subscription } = await prepare({ leases })
      for (const n of [1, 2]) await u.stream<number>(`${folder}/${n}`).append(n)
      const seen: unknown[] = []
      const handle = async ({ data }: Task<number>) => {
        seen.push(data)
        await eventually(() => seen.length === 2, "both handlers")
        if (data === 1) throw new Error("bad")
      }
      await assert.rejects(subscription.work(handle, { concurrency: 2 }), /bad/)
      await subscription.work(({ data }) => seen.push(data), { untilIdle: true })
      assert.deepEqual(seen.slice(2), [1])
      await assert.rejects(subscription.work(handle, { concurrency: 0 }), RangeError)
    })
  }

  test("the first message after trimmed ones says so", async () => {
    const { folder, subscription } = await prepare()
    const stream = u.stream<number>(`${folder}/1`)
    for (const n of [1, 2, 3]) await stream.append(n)
    await stream.trim((await stream.read())[1]!.offset)
    const seen: unknown[] = []
    await subscription.work((task) => seen.push(task.data, task.afterTrim), { untilIdle: true })
    assert.deepEqual(seen, [2, true, 3, undefined])
  })

  test("a snapshot that is newer than the claim replaces no stored message", async () => {
    const { folder, subscription } = await prepare()
    await u.stream<number>(`${folder}/a`).append(0)
    const stream = u.stream<number, string>(`${folder}/b`)
    await stream.append(1)
    const seen: unknown[] = []
    const handle = async ({ data }: Task<number>) => {
      if (seen.push(data) > 1) return
      await stream.append(2)
      const second = (await stream.read())[1]!
      await stream.publish(second.next, "up to 2")
      await stream.trim(second.offset)
      await stream.append(3)
    }
    await subscription.work(handle, { untilIdle: true })
    assert.deepEqual(seen, [0, 2, 3])
  })

  test("a stream that is replaced repeats no message of another", async () => {
    const { folder, subscription } = await prepare()
    for (const n of [1, 2, 3]) await u.stream<number>(`${folder}/${n}`).append(n)
    const seen: unknown[] = []
    const replace = async () => {
      await clientOf(server).stream(`${folder}/2`).delete()
      await clientOf(server).stream<number>(`${folder}/2`).append(4)
    }
    await subscription.work(({ data }) => seen.push(data) === 2 && replace(), { untilIdle: true })
    assert.deepEqual(seen, [1, 2, 3, 4])
  })

  test("workers get every message, in spite of lost requests", async () => {
    const { folder, subscription } = await prepare(EXPIRES)
    const [seen, stop] = [new Set<string>(), new AbortController()]
    const work = (options: WorkOptions) =>
      subscription.work(({ stream, data }) => seen.add(`${stream} ${data}`), { signal: stop.signal, ...options })
    const workers = ["a", "b", "c"].map((worker) => work({ worker }))
    await proxy.fail(
      { fault: "drop-after", method: "POST", path: "/claim$", skip: 2 },
      { fault: "drop-before", method: "POST", path: "/renew$" },
      { fault: "drop-after", method: "POST", path: "/renew$", skip: 1 },
      { fault: "status", status: 503, method: "POST", path: "/renew$", body: "<html>" },
    )
    const sent = new Set<string>()
    // A worker can acknowledge many messages at once, so the number of requests varies.
    while (sent.size < 40 || (await proxy.report()).left.length > 0) {
      const [n, stream] = [sent.size, `${folder}/${sent.size % 4}`]
      await u.stream<number>(stream).append(n)
      sent.add(`${stream} ${n}`)
      if (sent.size >= 40) await eventually(() => seen.size === sent.size, "all messages")
    }
    stop.abort()
    await Promise.all(workers)
    assert.deepEqual(seen, sent)
  })

  test("a waiting worker is woken by a subscription that was created again", async (t) => {
    // Without a wake-up, a worker would claim after a minute.
    void new Clock(t, 60_000)
    const { folder, subscription } = await prepare()
    const [seen, stop] = [new Set<number>(), new AbortController()]
    await u.stream<number>(`${folder}/a`).append(1)
    const worker = subscription.work(({ data }) => seen.add(data), { signal: stop.signal })
    const url = `${server.url}/default/__ds/subscriptions/${subscription.id}`
    const about = async () => (await (await fetch(`${url}?pending_only=true`)).json()) as { streams: unknown[] }
    await eventually(async () => (await about()).streams.length === 0, "the acknowledgement")
    await fetch(url, { method: "DELETE" })
    const settings = { type: "pull-wake", wake_stream: `wakes/${subscription.id}`, pattern: `${folder}/*` }
    await subscribe(server, subscription.id, settings)
    await u.stream<number>(`${folder}/a`).append(2)
    await eventually(() => seen.has(2), "the message of the new subscription")
    stop.abort()
    await worker
  })

  test("a message of a failed handler comes again, and those before it do not", async () => {
    const { folder, subscription } = await prepare()
    for (const n of [1, 2, 3]) await u.stream<number>(`${folder}/a`).append(n)
    const seen: number[] = []
    const work = (bad?: number) =>
      subscription.work(
        async ({ data }) => {
          seen.push(data)
          if (data === bad) throw new Error("bad")
        },
        { untilIdle: true },
      )
    await assert.rejects(work(2), /^Error: bad$/)
    await work()
    assert.deepEqual(seen, [1, 2, 2, 3])
  })

  const renewals = async ({ id }: { id: string }) => (await proxy.report()).requests.filter(({ path }) => path.endsWith(`${id}/renew`)).length

  /** Blocks the thread, as a handler does that computes. */
  const block = (ms: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)

  test("a worker warns when a handler has outlasted its lease", async (t) => {
    const { folder, subscription } = await prepare(EXPIRES)
    await u.stream<number>(`${folder}/a`).append(1)
    const warn = t.mock.method(console, "warn", () => {})
    const stop = new AbortController()
    let count = 0
    await subscription.work(() => ((count += 1) === 1 ? block(2500) : stop.abort()), { signal: stop.signal })
    assert.match(String(warn.mock.calls[0]?.arguments[0]), /the lease ended before the work was acknowledged/)
  })

  test("handlers that outlast the lease only together keep it", async (t) => {
    const { folder, subscription } = await prepare()
    const clock = new Clock(t, LEASE_MS / 4)
    const messages = Array.from({ length: 40 }, (_, n) => n)
    await u.stream<number>(`${folder}/a`).appendMany(messages)
    const seen: number[] = []
    const handle = (data: number) => {
      assert.equal(data, seen.push(data) - 1, "no message comes again")
      clock.block(LEASE_MS / 30)
    }
    await subscription.work(({ data }) => handle(data), { untilIdle: true })
    await subscription.work(({ data }) => handle(data), { untilIdle: true })
    assert.deepEqual(seen, messages)
    assert.ok((await renewals(subscription)) >= 5, "a renewal after each third of the lease, and the end")
  })

  test("a copy of a task has only the event and its stream", async () => {
    const { folder, subscription } = await prepare()
    const stream = u.stream<number>(`${folder}/a`)
    await stream.append(1)
    const copies: Task<number>[] = []
    const handle: Handler<number> = (task) => copies.push(structuredClone(task))
    await subscription.work(handle, { untilIdle: true })
    const [event] = await stream.read()
    await handle({ ...event!, stream: stream.name }, new AbortController().signal)
    assert.deepEqual(copies[0], copies[1])
  })

  test("`where` compares whole values, awaits a predicate, and refuses other forms", async () => {
    const messages = [null, "a", { a: 1 }, { a: "1" }, { a: null }, { a: { b: [1] }, c: 2 }, { a: { b: [1], c: 2 } }]
    const select = async (where: Where) => {
      const { folder, subscription } = await prepare()
      await u.stream(`${folder}/a`).appendMany(messages)
      const seen: unknown[] = []
      await subscription.work(({ data }) => seen.push(data), { where, untilIdle: true })
      return seen
    }
    assert.deepEqual(await select({ a: 1 }), [{ a: 1 }])
    assert.deepEqual(await select({ a: null }), [{ a: null }])
    assert.deepEqual(await select({ a: { b: [1] } }), [{ a: { b: [1] }, c: 2 }])
    assert.deepEqual(await select(async ({ data }) => data === "a"), ["a"])
    for (const where of ["/a=1", ["/a=1"], { "/a": 1 }, { a: undefined }, { a: /b/ }, new Map(), null]) {
      await assert.rejects(u.subscription("none").work(() => {}, { where: where as never }), /`where` of a worker/)
    }
  })

  test("an error of `where` is an attempt on its message", async () => {
    const { folder, subscription } = await prepare()
    await u.stream<number>(`${folder}/a`).appendMany([1, 2, 3])
    await assert.rejects(subscription.work(() => {}, { where: ({ data }) => data > 1 && assert.fail("bad") }), /bad/)
    const seen: string[] = []
    await subscription.work(({ data, attempt }) => seen.push(`${data} in ${attempt}`), { untilIdle: true })
    assert.deepEqual(seen, ["2 in 2", "3 in 1"])
  })

  test("a handler can return a `Retry`, and `info` has its pause", async () => {
    const { folder, subscription } = await prepare()
    await u.stream<number>(`${folder}/a`).append(1)
    await subscription.work(({ attempt }) => new Retry(attempt === 1 ? {} : { afterMs: 3_600_000.5 }), { untilIdle: true })
    const { pending, retryingStreams } = await subscription.info()
    assert.deepEqual([retryingStreams, pending[0]?.name, pending[0]?.attempts], [1, `${folder}/a`, 2])
    assert.ok(Number(pending[0]?.retryAt) > Date.now() + 3_000_000)
    for (const afterMs of [-1, NaN, 86_400_001]) assert.throws(() => new Retry({ afterMs }), RangeError)
    for (const options of [5, { after: 5 }]) assert.throws(() => new Retry(options as never), TypeError)
  })

  test("after a stop, only an error with another cause is an attempt", async () => {
    const { folder, subscription } = await prepare()
    await u.stream<number>(`${folder}/a`).append(1)
    const stopIn = (step: (signal: AbortSignal) => unknown) => {
      const stop = new AbortController()
      const handle = () => {
        stop.abort("redeploy")
        return step(stop.signal)
      }
      return subscription.work(handle, { signal: stop.signal })
    }
    await stopIn((signal) => sleep(LEASE_MS, undefined, { signal }))
    await stopIn((signal) => Promise.reject(new Error("no answer", { cause: signal.reason })))
    await assert.rejects(stopIn(() => assert.fail("bad")), /bad/)
    assert.equal((await subscription.info()).pending[0]?.attempts, 1)
  })

  test("the writer of a lease takes settings, closes its stream, and ends with the lease", async () => {
    const { folder, subscription } = await prepare()
    await u.stream<number>(`${folder}/a`).append(1)
    const name = freshName()
    let kept: Writer<number> | undefined
    const handle = ({ writer }: LeasedTask<number>) => {
      kept = writer(freshName())
      return writer(name, { type: "text/plain" }).finish("end")
    }
    await subscription.work(handle, { untilIdle: true })
    const { type, isClosed } = await u.stream(name).info()
    assert.deepEqual([type, isClosed], ["text/plain", true])
    assert.throws(() => kept?.append(1), { code: "lease_lost" })
  })

  test("the writer of a handler that has blocked beyond its lease sends nothing", async (t) => {
    const { folder, subscription } = await prepare()
    await u.stream<number>(`${folder}/a`).append(1)
    t.mock.method(console, "warn", () => {})
    const clock = new Clock(t, LEASE_MS / 4)
    const output = u.stream(freshName())
    let calls = 0
    const handle = ({ writer }: LeasedTask<number>) => {
      calls += 1
      if (calls === 1) clock.block(LEASE_MS)
      return writer(output.name).append(calls)
    }
    await subscription.work(handle, { untilIdle: true })
    assert.deepEqual((await output.read()).map(({ data }) => data), [2])
  })

  test("a worker fills more slots than one claim can, without a warning", async (t) => {
    const { folder, subscription } = await prepare({ leases: "stream" })
    const direct = clientOf(server)
    const concurrency = 260
    await Promise.all(Array.from({ length: concurrency }, (_, n) => direct.stream(`${folder}/${n}`).create({ messages: [n] })))
    const warning = t.mock.method(process, "emitWarning")
    const running: (() => void)[] = []
    const handle = () => new Promise<void>((resolve) => running.push(resolve))
    const working = direct.subscription(subscription.id).work(handle, { concurrency, untilIdle: true })
    await eventually(() => running.length === concurrency)
    for (const finish of running) finish()
    await working
    assert.equal(warning.mock.callCount(), 0)
  })

  test("a worker warns of failing claims long before its patience ends", async (t) => {
    const { folder, subscription } = await prepare()
    await u.stream<number>(`${folder}/a`).append(1)
    const warn = t.mock.method(console, "warn", () => {})
    await proxy.fail({ fault: "status", status: 502, path: "/claim$", body: "<html>", times: 10 })
    await subscription.work(() => {}, { retry: true, untilIdle: true })
    assert.equal(warn.mock.callCount(), 1)
    assert.match(String(warn.mock.calls[0]?.arguments[0]), /a claim has failed, and is repeated: .*502/)
  })

  test("an end that is refused for good ends the worker", async (t) => {
    const { folder, subscription } = await prepare()
    await u.stream<number>(`${folder}/a`).append(1)
    t.mock.method(console, "warn", () => {})
    await proxy.fail({ fault: "status", status: 403, path: "/renew$", body: "<html>" })
    await assert.rejects(subscription.work(() => {}, { retry: true }), { status: 403 })
  })

  test("a webhook is created and updated, and has no workers", async (t) => {
    const own = await Server.start(t, { URSULA_DEV_GATEWAY: "{ webhook_loopback = true }" })
    const hook = clientOf(own).subscription("hook")
    const settings = { streams: ["a"], webhook: `${own.url}/first`, deadLetter: "dead", description: "mail" }
    assert.deepEqual([await hook.create(settings), await hook.create(settings)], [true, false])
    await assert.rejects(hook.create({ ...settings, pendingOnly: false }), /update: true/)
    await hook.update({ authorization: "Bearer madeup" })
    assert.equal(await hook.create({ ...settings, authorization: "Bearer madeup" }), false)
    await assert.rejects(hook.update({ webhook: `${own.url}/second` }), /needs webhook.authorization/)
    await hook.update({ authorization: null })
    await hook.update({ webhook: `${own.url}/second`, maxAttempts: 7, description: null })
    const { webhook, deadLetter, maxAttempts, description } = await hook.info()
    assert.deepEqual([webhook, deadLetter, maxAttempts, description], [`${own.url}/second`, "dead", 7, undefined])
    await assert.rejects(hook.work(() => {}), { code: "wrong_type" })
    await hook.delete()
    await hook.delete()
  })

  test("invalid settings are refused before any request", async () => {
    const send = () => assert.fail("a request")
    const subscription = clientOf(server, { fetch: send, patienceMs: 0 }).subscription("a")
    await assert.rejects(subscription.create({}), /needs `pattern` or `streams`/)
    await assert.rejects(subscription.create({ pattern: "a", lease: 1 } as never), /`lease` is no setting/)
    await assert.rejects(subscription.create({ pattern: "a", maxAttempts: 3 }), /needs `deadLetter`/)
    await assert.rejects(subscription.create({ pattern: "a", authorization: "Bearer madeup" }), /needs `webhook`/)
    await assert.rejects(subscription.create({ pattern: "a", from: "end" as never }), RangeError)
    await assert.rejects(subscription.update({ pattern: "a" } as never), /cannot be changed in place/)
    await assert.rejects(subscription.update({ leaseTtlMs: NaN }), /no whole number/)
  })

  test("the worker of the documentation handles new messages", async (t) => {
    const document = readFileSync(new URL("../../../docs/guides/subscriptions.md", import.meta.url), "utf8")
    const [, block = ""] = /^```js\n([^]*?)^```$/m.exec(document) ?? []
    const program = fileURLToPath(new URL("worker.mjs", import.meta.url))
    writeFileSync(program, block.replace("http://127.0.0.1:4437", server.url))
    await u.subscription("mail").create({ pattern: "mail/*" })
    const worker = new Process(t, process.execPath, [program])
    await u.stream("mail/7").append({ to: "ada@example.com" })
    await eventually(() => worker.stdout === "mail/7 ada@example.com\n", "the output of the worker")
  })
})
