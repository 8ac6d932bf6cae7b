// Deleted streams and erasures, against a real server.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"

import type { Ursula } from "ursula-client"

import { Proxy, Server, clientOf, suiteOwner } from "./lib/processes.js"

/** Has everything that means something in a path or a query. */
const ODD = "ü/a b+c%2F?id=1&all=true#/state"

const contents = async (u: Ursula, name: string) => (await u.stream(name).read()).map(({ data }) => data)

/** Creates a stream with one message, and deletes it. Returns its tail. */
async function deleteWith(u: Ursula, name: string, message: number): Promise<string> {
  const tail = await u.stream(name).append(message)
  await u.stream(name).delete()
  return tail
}

function refused(method: string, status: number, code: string) {
  return { method, fault: "status", status, body: { error: { code, message: code, retry: "no" } } }
}

function piece(path: string, fields: object) {
  const time = "2030-01-31T12:00:00Z"
  const body = { id: "early", status: "pending", requested_at: time, deadline: time, ...fields }
  return { path, fault: "status", status: 202, body }
}

suite("deletion", () => {
  const owner = suiteOwner()
  let server: Server
  let proxy: Proxy

  before(async () => {
    server = await Server.start(owner)
    proxy = await Proxy.start(owner, server.url)
  })

  async function keeping(bucket: string, { url }: { url: string } = server): Promise<Ursula> {
    const u = clientOf({ url: `${url}/${bucket}` })
    await u.createBucket({ keepDeletedSeconds: 3600 })
    return u
  }

  test("keeps deleted streams until the setting is removed", async () => {
    const u = await keeping("settings")
    const settings = { name: "settings", ack: "quorum", public: false }
    assert.deepEqual(await u.bucketSettings(), { ...settings, keepDeletedSeconds: 3600 })
    await deleteWith(u, "a", 1)
    const found = (await u.listDeleted()).map((one) => [one.name, one.type, one.bytes, +one.keptUntil - +one.deletedAt])
    assert.deepEqual(found, [["a", "application/json", 2, 3_600_000]])
    assert.deepEqual(await u.updateBucket({ keepDeletedSeconds: null }), settings)
  })

  test("undeletes by name or id, and under another name", async () => {
    const u = await keeping("undelete")
    await deleteWith(u, "other", 0)
    await deleteWith(u, ODD, 1)
    const { id } = (await u.listDeleted(ODD))[0]!
    const tail = await deleteWith(u, ODD, 2)
    await assert.rejects(u.undelete(ODD, { id: "" }), { code: "invalid_query" })
    assert.equal(await u.undelete(ODD), tail)
    await assert.rejects(u.undelete(ODD, { id }), { code: "stream_exists" })
    await u.undelete(ODD, { id, asName: `${ODD}2` })
    assert.deepEqual([await contents(u, ODD), await contents(u, `${ODD}2`)], [[2], [1]])
    await assert.rejects(u.undelete("never"), { code: "deleted_stream_not_found" })
    await assert.rejects(u.undelete("a/../other"), RangeError)
  })

  test("lists all pages, in the default bucket too", async () => {
    const u = clientOf({ url: `${server.url}/v1/stream` })
    await u.updateBucket({ keepDeletedSeconds: 3600 })
    const names = Array.from({ length: 1001 }, (_, n) => `${ODD}${1000 + n}`)
    for (let first = 0; first < names.length; first += 50) {
      const streams = names.slice(first, first + 50).map((name) => u.stream(name))
      await Promise.all(streams.map((stream) => stream.create().then(() => stream.delete())))
    }
    assert.deepEqual((await u.listDeleted(ODD)).map(({ name }) => name), names)
  })

  test("retries an undelete only with an id, and an erasure always", async () => {
    const u = await keeping("retries", proxy)
    const loseResponse = () => proxy.fail({ method: "POST", fault: "drop-after" })
    await deleteWith(u, "a", 1)
    const tail = await deleteWith(u, "b", 2)
    await loseResponse()
    await assert.rejects(u.undelete("a"), { code: "connection_lost", mayBeApplied: true })
    const { id } = (await u.listDeleted("b"))[0]!
    await loseResponse()
    assert.equal(await u.undelete("b", { id }), tail)
    await loseResponse()
    assert.equal((await u.erase({ stream: "a" })).streams, 0)
    assert.deepEqual(await u.list(), ["b"])
  })

  test("erases a stream, a prefix or all, and waits", async (t) => {
    const own = await Server.start(t)
    const lossy = await Proxy.start(t, own.url)
    const u = await keeping("erase", lossy)
    for (const name of [ODD, `${ODD}/1`, `${ODD}/2`, "other"]) await u.stream(name).append(1)
    await u.stream(ODD).fork("fork")
    const refusal = { code: "stream_has_forks", forks: ["erase/fork"] }
    await assert.rejects(u.erase({ stream: ODD }), { ...refusal, mayBeApplied: false })
    await lossy.fail({ method: "POST", fault: "drop-after" })
    await assert.rejects(u.erase({ stream: ODD, forks: false }), { ...refusal, mayBeApplied: true })
    const erasure = await u.erase({ stream: ODD, forks: true })
    assert.deepEqual([erasure.streams, erasure.isDone, +erasure.deadline - +erasure.requestedAt], [2, false, 86_400_000])
    assert.equal((await u.erase({ prefix: ODD, openEnded: true })).streams, 2)
    assert.deepEqual(await u.list(), ["other"])
    assert.equal((await u.erase({ all: true })).streams, 1)
    const done = { ...erasure, isDone: true, streams: undefined }
    assert.deepEqual([await u.waitForErasure(erasure.id), await u.erasure(erasure.id)], [done, done])
    await assert.rejects(u.waitForErasure(`${erasure.id}?`), { code: "erasure_not_found" })
  })

  test("erases nothing without a clear selection", async () => {
    const u = await keeping("unclear")
    for (const name of ["null", "undefined"]) await u.stream(name).append(1)
    for (const options of [{}, { prefix: "" }, { stream: "" }, { prefix: undefined }, { prefix: null }, { all: false }, "null"]) {
      await assert.rejects(u.erase(options as never), TypeError)
    }
    for (const options of [{ prefix: "", all: true }, { all: "false" }, { stream: "null", prefix: "u/" }]) {
      await assert.rejects(u.erase(options as never), { code: "invalid_query" })
    }
    assert.deepEqual(await u.list(), ["null", "undefined"])
  })

  test("a prefix that does not end a folder erases only on request", async () => {
    const u = await keeping("folders")
    for (const name of ["user/1/chat", "user/10/chat", "user/11/chat"]) await u.stream(name).append(1)
    const before = new Date(Date.now() + 3_600_000)

    for (const options of [{ prefix: "user/1" }, { within: "user/1", before }]) {
      await assert.rejects(u.erase(options), /^TypeError: .*"user\/10".*"user\/1\/".*`openEnded: true`/)
      assert.equal((await u.previewErasure(options)).length, 3)
    }
    assert.equal((await u.erase({ prefix: "user/1/" })).streams, 1)
    assert.equal((await u.erase({ within: "user/1", before, openEnded: true })).streams, 2)
  })

  test("previews and erases by attributes and age", async () => {
    const u = await keeping("conditions")
    for (const [name, user] of Object.entries({ "a/1": ODD, "a/2": "alan", b: ODD })) {
      await u.stream(name, { attributes: { user } }).append(1)
    }
    const valid = { where: { "/user": ODD }, before: new Date(Date.now() + 3_600_000), within: "a/" }
    const empty = Object.keys(valid).flatMap((name) => [undefined, null, "", [], {}].map((it) => ({ [name]: it })))
    const unset = [undefined, null, ""].map((user) => ({ where: { "/user": user } }))
    for (const change of [...empty, ...unset, { all: true }, { prefix: undefined }, { wehre: "/a" }]) {
      await assert.rejects(u.erase({ ...valid, ...change } as never), TypeError)
    }
    await assert.rejects(u.erase({ prefix: "a/", dryRun: true } as never), /no option `dryRun`/)
    for (const options of [{ where: "user" }, { within: "a/" }, { before: new Date(NaN) }]) {
      await assert.rejects(u.erase(options as never), { code: "invalid_query" })
    }
    assert.equal((await u.erase({ before: new Date(Date.now() - 3_600_000) })).streams, 0)
    assert.deepEqual(await u.previewErasure(valid), [{ name: "a/1", isDeleted: false, bucket: undefined }])
    assert.equal((await u.erase(valid)).streams, 1)
    assert.deepEqual(await u.list(), ["a/2", "b"])
  })

  test("erases in pieces, and retries one", async () => {
    const u = await keeping("pieces", proxy)
    const first = piece("limit=", { streams: 3, next: "a" })
    const rest = [piece("after=a", { streams: 0, next: "b" }), piece("after=b", { streams: 2, id: "last" })]
    await proxy.fail(first, { path: "after=a", fault: "drop-before" }, ...rest)
    const counts: number[] = []
    const { id, streams } = await u.erase({ all: true, onProgress: (count) => counts.push(count) })
    assert.deepEqual([id, streams, counts], ["last", 5, [3, 3]])
    await proxy.fail(first, refused("POST", 403, "forbidden"))
    await assert.rejects(u.erase({ all: true }), { code: "forbidden", mayBeApplied: true })
  })

  test("a default lifetime spares the streams of subscriptions", async () => {
    const u = await keeping("lifetime")
    assert.equal((await u.updateBucket({ defaultTtlSeconds: 600 })).defaultTtlSeconds, 600)
    await u.stream("run").append(1)
    await u.stream("chat", { ttlSeconds: "none" }).append(1)
    await u.subscription("jobs").create({ pattern: "jobs/*", deadLetter: "failed" })
    assert.equal((await u.stream("run").info()).ttlSeconds, 600)
    for (const name of ["chat", "wakes", "failed"]) assert.equal((await u.stream(name).info()).ttlSeconds, undefined)
    assert.equal((await u.updateBucket({ defaultTtlSeconds: null })).defaultTtlSeconds, undefined)
  })

  test("a signal ends a wait", async () => {
    const time = "2030-01-31T12:00:00Z"
    const body = { id: "a-1", status: "pending", requested_at: time, deadline: time }
    for (const fault of [{ fault: "status", status: 200, body }, { fault: "hang" }]) {
      await proxy.fail({ path: "/erasures/", times: 1000, ...fault })
      await assert.rejects(clientOf(proxy).waitForErasure("a-1", { signal: AbortSignal.timeout(300) }), { name: "TimeoutError" })
    }
  })
})
