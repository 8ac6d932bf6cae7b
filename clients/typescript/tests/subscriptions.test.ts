// Workers that share subscriptions.
import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { once } from "node:events"
import { readFileSync, writeFileSync } from "node:fs"
import { before, suite, test } from "node:test"
import { fileURLToPath } from "node:url"

import type { Task, Ursula, WorkOptions } from "ursula-client"

import { Clock } from "./lib/clock.js"
import { Proxy, Server, clientOf, eventually, freshName, keepLog, subscribe, suiteOwner } from "./lib/processes.js"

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
    await subscription.work((task) => seen.push(task.data, task.kind === "data" && task.afterTrim), { untilIdle: true })
    assert.deepEqual(seen, [2, true, 3, undefined])
  })

  test("nothing comes again after a snapshot that is newer than the claim", async () => {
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
    assert.deepEqual(seen, [0, "up to 2", 3])
  })

  test("a handler that hangs on one stream delays no other", async () => {
    const { folder, subscription } = await prepare({ leases: "stream" })
    const [stop, seen] = [new AbortController(), [] as unknown[]]
    const handle = async ({ data }: Task<number>) => seen.push(data) === 1 && (await once(stop.signal, "abort"))
    const working = subscription.work(handle, { concurrency: 2, signal: stop.signal })
    for (let n = 0; n < 6; n += 1) {
      await u.stream<number>(`${folder}/${Math.min(n, 2)}`).append(n)
      await eventually(() => seen.includes(n), `message ${n}`)
    }
    stop.abort()
    await working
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
      { fault: "drop-before", method: "POST", path: "/ack$" },
      { fault: "drop-after", method: "POST", path: "/ack$", skip: 1 },
      { fault: "status", status: 503, method: "POST", path: "/ack$", body: "<html>" },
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
    // Without a wake-up, a worker would claim after a time.
    t.mock.method(AbortSignal, "timeout", () => new AbortController().signal)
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

  const renewals = async ({ id }: { id: string }) => (await proxy.report()).requests.filter(({ path }) => path.endsWith(`${id}/ack`)).length

  test("a slow worker keeps its lease", async (t) => {
    const { folder, subscription } = await prepare()
    await u.stream<number>(`${folder}/a`).append(1)
    const clock = new Clock(t, LEASE_MS / 4)
    const seen: string[] = []
    const slow = subscription.work(
      async (_, lost) => {
        seen.push("slow")
        for (let n = 1; n <= 5; n++) {
          const timer = clock.last
          clock.advance(LEASE_MS / 3)
          await eventually(() => clock.last !== timer, "a later end of the lease")
          assert.equal(await renewals(subscription), n)
        }
        assert.equal(lost.aborted, false)
      },
      { untilIdle: true },
    )
    await eventually(() => seen.length === 1, "a claim")
    await subscription.work(() => seen.push("other"), { untilIdle: true })
    await slow
    await subscription.work(() => seen.push("late"), { untilIdle: true })
    assert.deepEqual(seen, ["slow"])
  })

  test("a worker learns that its lease was lost, and the message comes again", async () => {
    const { folder, subscription } = await prepare(EXPIRES)
    await u.stream<number>(`${folder}/a`).append(1)
    const body = { error: { code: "FENCED", message: "the wake has ended", retry: "no" } }
    await proxy.fail({ fault: "status", status: 409, path: `${subscription.id}/ack$`, body })
    const stop = new AbortController()
    let count = 0
    await subscription.work(
      async (_, lost) => {
        count += 1
        if (count === 1) await new Promise((resolve) => lost.addEventListener("abort", resolve))
        else stop.abort()
      },
      { signal: stop.signal },
    )
    assert.equal(count, 2)
  })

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

  test("the worker of the documentation handles new messages", async (t) => {
    const document = readFileSync(new URL("../../../docs/subscriptions.md", import.meta.url), "utf8")
    const [, block = ""] = /^```js\n([^]*?)^```$/m.exec(document) ?? []
    const program = fileURLToPath(new URL("worker.mjs", import.meta.url))
    writeFileSync(program, block.replace("http://127.0.0.1:4437", server.url))
    await u.stream("wakes/mail").create()
    await subscribe(server, "mail", { type: "pull-wake", wake_stream: "wakes/mail", pattern: "mail/*" })
    const child = spawn(process.execPath, [program], { stdio: ["ignore", "pipe", "pipe"] })
    keepLog(t, child)
    t.after(() => child.kill("SIGKILL"))
    let output = ""
    child.stdout.setEncoding("utf8").on("data", (text) => (output += text))
    await u.stream("mail/7").append({ to: "ada@example.com" })
    await eventually(() => output === "mail/7 ada@example.com\n", "the output of the worker")
  })
})
