// Appends of a stream handle: after its stream was replaced, with conditions, and several at once.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"

import { ConflictError, UrsulaError } from "ursula-client"
import type { Stream, Ursula, Writer } from "ursula-client"

import { refusal } from "./lib/chance.js"
import { Key, Proxy, Server, clientOf, eventually, freshName, runProgram, suiteOwner } from "./lib/processes.js"

const contents = async <T>(stream: Stream<T>) => (await stream.read()).map(({ data }) => data)
const range = (length: number) => Array.from({ length }, (_, n) => n)

suite("appends", () => {
  const owner = suiteOwner()
  let server: Server
  let proxy: Proxy
  let u: Ursula
  let direct: Ursula

  before(async () => {
    server = await Server.start(owner)
    proxy = await Proxy.start(owner, server.url)
    u = clientOf(proxy)
    direct = clientOf(server)
  })

  test("the calls of all handles of a client keep their order, and share requests", async () => {
    const name = freshName()
    let posts = 0
    const client = clientOf(server, { fetch: (url, init) => ((posts += Number(init?.method === "POST")), fetch(url, init)) })

    const stored = range(200).map((n) => client.stream(name, { attributes: { user: "ada" } }).append(n))
    await Promise.all([...stored, client.stream(name).close()])
    assert.deepEqual(await contents(direct.stream(name)), range(200))
    assert.ok(posts < 10, `${posts} requests`)
  })

  test("handles with other settings keep the order, and one with another type fails alone", async () => {
    const name = freshName()
    const stored = range(12).map((n) => direct.stream(name, { maxAgeSeconds: 1000 + (n % 3) }).append(n))
    const refused = direct.stream(name, { type: "text/plain" }).append("text")
    stored.push(direct.stream(name).append(12))

    await Promise.all([...stored, assert.rejects(refused, { code: "content_type_mismatch" })])
    assert.deepEqual(await contents(direct.stream(name)), range(13))
    assert.equal((await direct.stream(name).info()).maxAgeSeconds, 1000)
  })

  const type = "application/octet-stream"
  const isMissing = (name: string) => direct.stream(name).info().then(() => false, () => true)
  const changes: Record<string, (name: string) => Promise<unknown>> = {
    "was deleted": (name) => direct.stream(name).delete(),
    "has expired": (name) => eventually(() => isMissing(name), "the expiry"),
    "was created again": (name) => direct.stream(name).delete().then(() => direct.stream(name, { type }).create()),
  }
  for (const [what, change] of Object.entries(changes)) {
    test(`appends continue in order after the stream ${what}, and a writer advises a new one`, async () => {
      const options = { type, ttlSeconds: what === "has expired" ? 2 : 600 }
      const run = u.stream<Uint8Array>(freshName(), options)
      let writer!: Writer<Uint8Array>
      const begin = () => Promise.all([run.append(Uint8Array.of(99)), (writer = run.writer("w")).append(Uint8Array.of(99))])
      // The stream can expire before its first append. The one after it must not.
      await eventually(() => begin().then(() => true, (error) => error), "the first appends")
      options.ttlSeconds = 600
      await change(run.name)
      // Each of these is a request, so the later ones wait for the new stream.
      await Promise.all(range(10).map((n) => run.append(Uint8Array.of(n))))
      assert.deepEqual((await contents(run)).map(([n]) => n), range(10))
      await assert.rejects(writer.append(Uint8Array.of(1)), /use a new writer/)
    })
  }

  test("an append creates the stream again after a restart of a server in memory", async (t) => {
    const server = await Server.start(t)
    const run = clientOf(server).stream(freshName(), { maxBytes: 5000 })
    await run.append(1)
    await server.restart()
    await run.append(2)
    assert.deepEqual([await contents(run), (await run.info()).maxBytes], [[2], 5000])
  })

  test("a stream outside the scope of the token is forbidden, and an error names a missing one", async (t) => {
    const key = new Key(t)
    const server = await Server.start(t, {}, key.flags)
    const token = key.token("--prefix", "ann/", "--allow", "read,append,create,delete")
    const other = clientOf(server, { token }).stream("bob/chat")
    const calls = [
      () => other.append(1),
      () => other.append(1, { ifMatch: "start" }),
      () => other.writer("w").append(1),
      () => other.create(),
      () => other.read(),
      () => other.info(),
      () => other.follow().next(),
      () => other.delete(),
    ]
    for (const call of calls) await assert.rejects(async () => call(), { code: "forbidden" })
    await assert.rejects(direct.stream("bob/chat").info(), { message: /^the stream does not exist: .*bob\/chat; the client looked in the bucket default/ })
  })

  test("a conditional append is stored only at its offset", async () => {
    const run = u.stream<number>(freshName())
    await assert.rejects(run.append(0, { ifMatch: "0000000000000000_0000000000000009" }), { code: "stream_not_found" })
    const first = await run.append(1, { ifMatch: "start" })
    const tail = await run.appendMany([2, 3], { ifMatch: first })
    for (const ifMatch of ["start", first]) {
      const error = await run.append(4, { ifMatch }).catch((error) => error)
      assert.ok(error instanceof ConflictError && error instanceof UrsulaError)
      assert.deepEqual([error.code, error.tail, error.mayBeApplied], ["offset_mismatch", tail, false])
    }
    for (const ifMatch of ["now", "", "14:32", null as never]) await assert.rejects(run.append(4, { ifMatch }), RangeError)
    await run.append(5, { ifMatch: await run.info() })
    assert.deepEqual(await contents(run), [1, 2, 3, 5])
  })

  for (const isTrimmed of [false, true]) {
    test(`a repeated conditional append hides no append of others: ${isTrimmed ? "trimmed" : "kept"}`, async () => {
      const other = direct.stream<number>(freshName())
      const ifMatch = await other.append(0)
      let isLost = false
      const losing = clientOf(server, {
        fetch: async (...args) => {
          const response = await fetch(...args)
          if (isLost) return response
          isLost = true
          const tail = await other.append(3)
          if (isTrimmed) await other.trim(tail)
          throw new TypeError("the response is lost")
        },
      })
      const next = await losing.stream(other.name).appendMany([1, 2], { ifMatch })
      assert.equal(next, isTrimmed ? ifMatch : (await other.read())[2]?.next)
      assert.deepEqual(await contents(other), isTrimmed ? [] : [0, 1, 2, 3])
    })
  }

  test("concurrent calls keep their order, with conditions and with the close", async () => {
    const run = u.stream<number>(freshName())
    await proxy.fail({ fault: "delay", method: "POST", delay_ms: 100, times: 3 })
    const calls = [run.append(1, { ifMatch: "start" }), run.append(2), run.append(9, { ifMatch: "start" }), run.append(3)]
    const results = await Promise.allSettled([...calls, run.close(), run.append(9)])
    assert.deepEqual(results.map(({ status }) => status === "fulfilled"), [true, true, false, true, true, false])
    assert.deepEqual(await contents(run), [1, 2, 3])
    assert.equal(await run.close(), (await run.info()).next)
  })

  test("several messages are one append, also beyond the size of a batch", async () => {
    const run = u.stream<unknown>(freshName())
    await run.create()
    const large = range(3).map((n) => [String(n).repeat(400_000)])
    const writer = run.writer()
    await proxy.fail()
    await writer.appendMany(large)
    await run.appendMany(large)
    assert.equal((await proxy.report()).counts["requests"], 2)
    await assert.rejects(run.appendMany([1, undefined]), TypeError)
    assert.throws(() => writer.appendMany([1, "x".repeat(16 << 20)]), { code: "body_too_large" })
    assert.equal(await run.appendMany([]), (await run.info()).next)
    assert.deepEqual(await contents(run), [...large, ...large])
    const bytes = u.stream(freshName(), { type: "image/png" })
    await assert.rejects(bytes.appendMany([Uint8Array.of(1), Uint8Array.of(2)]), /holds one message/)
  })

  test("an append that runs out of patience says that an earlier attempt may be stored", async () => {
    const body = { error: { code: "unavailable", message: "wait", retry: "later" } }
    const run = clientOf(proxy, { patienceMs: 300 }).stream(freshName())
    await run.append(1)
    await proxy.fail({ fault: "drop-after" }, { fault: "status", status: 503, body, times: 100 })
    await assert.rejects(run.append(2), { code: "unavailable", mayBeApplied: true })
    await proxy.fail()
  })

  for (const method of ["PUT", "POST"]) {
    test(`a conditional append may be stored after a lost response, a missing stream and a refused ${method}`, async () => {
      const run = u.stream<number>(freshName())
      await run.create()
      await proxy.fail(
        { fault: "drop-after", method: "POST" },
        { fault: "status", method: "POST", status: 404, body: refusal("stream_not_found", "no") },
        { fault: "status", method, status: 403, body: refusal("forbidden", "no") },
      )
      await assert.rejects(run.append(1, { ifMatch: "start" }), { code: "forbidden", mayBeApplied: true })
      assert.deepEqual(await contents(run), [1])
    })
  }

  test("two processes that pop from one stream never get the same item", async () => {
    const queue = direct.stream<object>(freshName())
    await queue.appendMany(range(40).map((push) => ({ push })))
    const [lost, repeated] = [{ fault: "drop-after", method: "POST" }, { fault: "duplicate", method: "POST" }]
    await proxy.fail(...range(8).flatMap(() => [{ ...lost, skip: 1 }, repeated]))
    const gate = direct.stream(`${queue.name}-gate`)
    const code = `
      const u = ursula("${proxy.url}")
      const [queue, gate] = [u.stream("${queue.name}"), ursula("${server.url}").stream("${gate.name}")]
      await gate.append("ready")
      for await (const _ of gate.follow());
      const [items, mine] = [[], []]
      for (let from = "start"; ; ) {
        for await (const { data, next } of queue.read({ from })) {
          if ("push" in data) items.push(data.push)
          else items.shift()
          from = next
        }
        if (items.length === 0) break
        try {
          from = await queue.append({ pop: true }, { ifMatch: from })
          mine.push(items.shift())
        } catch (error) {
          if (!(error instanceof ConflictError)) throw error
        }
      }
      console.log(JSON.stringify(mine))`
    const running = Promise.all([runProgram(code), runProgram(code)])
    await eventually(async () => contents(gate).then(({ length }) => length === 2, (error) => error), "both processes")
    await gate.close()
    const popped = (await running).flatMap(({ stdout, stderr }): number[] => (assert.equal(stderr, ""), JSON.parse(stdout)))
    assert.deepEqual(popped.toSorted((a, b) => a - b), range(40))
    assert.equal((await contents(queue)).length, 80)
    assert.deepEqual((await proxy.report()).left, [])
  })
})
