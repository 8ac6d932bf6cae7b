// Settings, forks, snapshots, buckets and values, against a real server.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"

import type { Stream, Ursula } from "ursula-client"

import { Proxy, Server, clientOf, eventually, freshName, pushFold, suiteOwner } from "./lib/processes.js"

const contents = async <T>(stream: Stream<T>) => (await stream.read()).map(({ data }) => data)

suite("operations", () => {
  const owner = suiteOwner()
  let server: Server
  let u: Ursula

  before(async () => {
    server = await Server.start(owner)
    u = clientOf(server)
  })

  test("creates a stream with all options, and returns them", async () => {
    await pushFold(server, "test/all", "sum /n")
    const retention = { maxAgeSeconds: 500, maxBytes: 90_000, maxSnapshots: 3, trimsAtSnapshot: true, fold: "test-all" }
    const run = u.stream<object>("test/all", { ttlSeconds: 600 })
    const options = { ...retention, messages: [{ n: 1 }, { n: 2 }], closed: true }
    assert.deepEqual([await run.create(options), await run.create(options)], [true, false])
    const next = (await run.read())[1]?.next
    const basics = { type: "application/json", next, isClosed: true, earliest: undefined, snapshot: undefined }
    const { createdAt, appendedAt, ...settings } = await run.info()
    assert.deepEqual(settings, { ...basics, ...retention, ttlSeconds: 600 })
    const time = (await run.read())[1]?.time
    assert.deepEqual([createdAt, appendedAt], [time, time])
    await assert.rejects(run.create({ maxBytes: 1 }), { code: "stream_exists" })
    await run.create()
    const expiresAt = new Date(Math.ceil(Date.now() / 1000) * 1000 + 600_000)
    const fork = await run.fork("test/all-fork", undefined, { expiresAt, messages: [{ n: 3 }], closed: true })
    assert.deepEqual(await contents(fork), [{ n: 1 }, { n: 2 }, { n: 3 }])
    const info = await fork.info()
    assert.deepEqual([info.expiresAt, info.isClosed, info.maxBytes], [expiresAt, true, 90_000])
  })

  test("says that a deleted stream with forks cannot be created", async () => {
    const run = u.stream(freshName())
    await run.append(1)
    await run.fork(freshName())
    await run.delete()
    await assert.rejects(run.create(), { code: "stream_gone", message: /forks/ })
  })

  test("forks and trims at a time", async () => {
    const run = u.stream<number>(freshName())
    await run.append(1)
    const time = (await run.read())[0]!.time!
    await eventually(() => Date.now() > time.getTime() + 1, "a later time")
    await run.append(2)
    assert.deepEqual(await contents(await run.fork(freshName(), time)), [1])
    assert.deepEqual(await contents(await run.fork(freshName(), new Date(Date.now() + 1000))), [1, 2])
    for (const [at, kept] of [["start", []], ["now", [1, 2]]] as const) {
      assert.deepEqual(await contents(await run.fork(freshName(), at)), kept)
    }
    await run.trim("start")
    await run.trim(time)
    assert.deepEqual(await contents(run), [2])
    await run.trim("now")
    assert.deepEqual(await contents(run), [])
  })

  test("publishes, replaces, lists and deletes snapshots", async () => {
    const run = u.stream<number, unknown>(freshName(), { maxSnapshots: 2 })
    const [first, second] = [await run.append(1), await run.append(2)]
    await run.publish(first, "one", "text/plain")
    await run.publish(second, { sum: 0 })
    const { etag: wrong, data } = (await run.snapshot(first))!
    const { etag } = (await run.snapshot())!
    assert.equal(data, "one")
    await assert.rejects(run.publish(second, { sum: 3 }), { code: "snapshot_differs" })
    await assert.rejects(run.publish(second, { sum: 3 }, { ifMatch: wrong }), { code: "snapshot_mismatch" })
    await run.publish(second, { sum: 3 }, { ifMatch: etag })
    const listed = await run.snapshots()
    const shown = listed.map(({ offset, type, bytes, time }) => [offset, type, bytes, time instanceof Date])
    assert.deepEqual(shown, [[first, "text/plain", 3, true], [second, "application/json", 9, true]])
    await assert.rejects(run.deleteSnapshot(second, { ifMatch: etag }), { code: "snapshot_mismatch" })
    await assert.rejects(run.deleteSnapshot(".."), RangeError)
    // As streams, these would delete a snapshot or a subscription.
    for (const name of ["a/snapshot/0", "a/snapshot", "a/bootstrap", "__ds/subscriptions/a", "", "a/../b"]) {
      assert.throws(() => clientOf(server).stream(name), RangeError)
    }
    await run.deleteSnapshot(second, { ifMatch: listed[1]!.etag })
    await run.deleteSnapshot(second)
    assert.equal((await run.snapshot())?.next, first)
  })

  test("manages a bucket behind the prefix of a proxy", async (t) => {
    const proxy = await Proxy.start(t, server.url, "/api")
    const shop = clientOf({ url: `${proxy.url}/api/shop` })
    const quotas = { maxStreams: 5, maxBytes: 1e6, maxRequestsPerSecond: 900, maxBytesPerSecond: 1e7 }
    const settings = { name: "shop", ack: "quorum", public: false, ...quotas }
    assert.deepEqual(await shop.createBucket({ ack: "quorum", maxReaders: 7, ...quotas }), { ...settings, maxReaders: 7 })
    assert.deepEqual(await shop.updateBucket({ public: true, maxReaders: null }), { ...settings, public: true })
    assert.deepEqual(await shop.bucketSettings(), { ...settings, public: true })
    await shop.stream("orders").append(1)
    const fork = await shop.stream("orders").fork("copy")
    assert.deepEqual(await clientOf({ url: `${server.url}/shop` }).list(), ["copy", "orders"])
    await assert.rejects(shop.deleteBucket(), { code: "bucket_not_empty" })
    await fork.delete()
    await shop.stream("orders").delete()
    await shop.deleteBucket()
    await assert.rejects(shop.bucketSettings(), { code: "bucket_not_found" })
    const run = clientOf({ url: `${proxy.url}/api` }).stream(freshName())
    await run.append(1)
    assert.deepEqual(await contents(u.stream(run.name)), [1])
  })

  test("refuses a checkpoint that JSON would change", async () => {
    const run = u.stream(freshName())
    await run.append(1)
    for (const state of [[undefined], { f: () => 1 }, { small: 1n }, new Date()]) {
      const options = { checkpoint: "c", checkpointEvery: 1 }
      await assert.rejects(run.state<unknown>(() => state, null, options).now(), /a checkpoint must be JSON/)
    }
  })

  test("a delete comes after the earlier appends of its handle, and before later ones", async () => {
    const chat = u.stream(freshName())
    await Promise.all([chat.append(1), chat.append(2), chat.delete()])
    assert.deepEqual(await u.list(chat.name), [])

    await Promise.all([chat.append(3), chat.delete(), chat.append(4)])
    assert.deepEqual(await contents(chat), [4])
  })

  test("a delete and an erasure come after the earlier appends of other handles and of writers", async () => {
    const folder = `${freshName()}/`
    const chat = () => u.stream(`${folder}chat`)

    for (const remove of [() => Promise.all([chat().delete(), chat().delete()]), () => u.erase({ prefix: folder })]) {
      const [writer, handle] = [chat().writer("agent"), chat()]
      await Promise.all([writer.append(1), handle.append(2), handle.appendMany([]), handle.append(3), remove()])
      assert.deepEqual(await u.list(folder), [])
    }
  })

  test("stores what an error says", async () => {
    const run = u.stream(freshName())
    await run.append(new Error("boom"))
    await run.append({ error: Object.assign(new TypeError("outer", { cause: new Error("inner") }), { code: 7 }) })
    const error = { name: "TypeError", message: "outer", code: 7, cause: { name: "Error", message: "inner" } }
    assert.deepEqual(await contents(run), [{ name: "Error", message: "boom" }, { error }])
  })

  test("names the cause if the name of a writer cannot be sent", async () => {
    await assert.rejects(u.stream(freshName()).writer("a\nb").append(1), { code: "invalid_header", message: /producer-id/ })
  })
})
