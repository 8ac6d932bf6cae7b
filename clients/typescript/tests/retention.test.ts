// Changes of the retention, the usage of a bucket, and the backlog of a subscription, against a real server.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"

import type { RetentionChange, Ursula } from "ursula-client"

import { Server, clientOf, suiteOwner } from "./lib/processes.js"

/** Has everything that means something in a path or a query. */
const ODD = "ü/a b+c%2F?id=1&all=true#/state"

suite("retention", () => {
  const owner = suiteOwner()
  let server: Server

  before(async () => {
    server = await Server.start(owner)
  })

  async function newBucket(bucket: string): Promise<Ursula> {
    const u = clientOf({ url: `${server.url}/${bucket}` })
    await u.createBucket()
    return u
  }

  test("removes what the preview says, only after a confirmation", async () => {
    const u = await newBucket("preview")
    const stream = u.stream(`${ODD}/1`)
    for (let number = 1000; number < 1005; number++) await stream.append(number)
    const change = { prefix: `${ODD}/`, maxBytes: 10 }

    assert.deepEqual(await u.previewRetention(change), [{ name: `${ODD}/1`, stricter: true, expires: false, removedBytes: 15 }])
    await assert.rejects(u.changeRetention(change), { code: "confirmation_required", mayBeApplied: false })
    assert.partialDeepStrictEqual(await u.bucketUsage(), { streams: 1, bytes: 25 })

    assert.equal(await u.changeRetention({ ...change, confirm: true }), 1)
    assert.deepEqual((await stream.read()).map(({ data }) => data), [1003, 1004])
  })

  test("removes a limit and keeps the others", async () => {
    const u = await newBucket("removal")
    const stream = u.stream(ODD, { ttlSeconds: 600, maxAgeSeconds: 600, maxBytes: 600 })
    await stream.create()
    const end = new Date("2100-01-01T00:00:00Z")

    await u.changeRetention({ stream: ODD, expiresAt: end, maxAgeSeconds: null, confirm: true })
    const { ttlSeconds, expiresAt, maxAgeSeconds, maxBytes } = (await stream.info())!
    assert.deepEqual([ttlSeconds, expiresAt, maxAgeSeconds, maxBytes], [undefined, end, undefined, 600])

    await u.changeRetention({ stream: ODD, expiresAt: null })
    assert.equal((await stream.info())?.expiresAt, undefined)
  })

  test("changes all pages, with the streams of earlier appends", async () => {
    const u = await newBucket("pages")
    const appends = Array.from({ length: 1002 }, (_, number) => u.stream(`s/${number}`).append(1))

    assert.equal(await u.changeRetention({ all: true, ttlSeconds: 600, confirm: true }), 1002)
    assert.equal((await u.previewRetention({ all: true, ttlSeconds: null })).length, 1002)
    await Promise.all(appends)
  })

  test("refuses an unclear selection", async () => {
    const u = await newBucket("unclear")
    await u.stream("user/10").create()

    for (const selection of [{}, { prefix: undefined }, { prefix: "" }, { prefix: "user/1" }, { all: true, where: "/a=1" }]) {
      await assert.rejects(u.changeRetention({ ...selection, ttlSeconds: 60, confirm: true } as RetentionChange))
    }
    assert.equal((await u.stream("user/10").info())?.ttlSeconds, undefined)
  })

  test("counts pending streams", async () => {
    const u = await newBucket("backlog")
    const subscription = u.subscription("jobs")
    await subscription.create({ pattern: "jobs/*" })
    await u.stream("jobs/1").append(1)

    assert.partialDeepStrictEqual((await subscription.info())?.backlog, { streams: 1, isEstimate: false })
  })
})
