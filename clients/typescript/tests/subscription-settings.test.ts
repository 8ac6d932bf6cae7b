// Settings of subscriptions that exist already, and what their descriptions say about failures.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"

import { Retry } from "ursula-client"
import type { Ursula } from "ursula-client"

import { Server, clientOf, eventually, suiteOwner } from "./lib/processes.js"

const HOUR_MS = 3_600_000

suite("settings of subscriptions", () => {
  const owner = suiteOwner()
  let server: Server
  let u: Ursula

  before(async () => {
    server = await Server.start(owner)
    u = clientOf(server)
  })

  test("create with update changes the named settings and keeps pauses", async () => {
    const jobs = u.subscription("jobs")
    const pattern = "jobs/*"
    assert.equal(await jobs.create({ pattern, description: "mail", deadLetter: "dead", update: true }), true)
    await u.stream("jobs/1").append(1)
    await jobs.work(() => new Retry({ afterMs: HOUR_MS }), { untilIdle: true })
    const { pending: paused } = await jobs.info()

    const changed = { pattern, leaseTtlMs: 90_000, deadLetter: null, authorization: null }
    await assert.rejects(jobs.create(changed), { code: "SUBSCRIPTION_ALREADY_EXISTS", message: /`update: true`/ })
    assert.equal(await jobs.create({ ...changed, update: true }), false)

    const { leaseTtlMs, description, deadLetter, pending } = await jobs.info()
    assert.deepEqual([leaseTtlMs, description, deadLetter], [90_000, "mail", undefined])
    assert.ok(paused[0]?.retryAt)
    assert.deepEqual(pending, paused)
  })

  test("create with update refuses what cannot change", async () => {
    const fixed = u.subscription("fixed")
    const both = { pattern: "a/*", streams: ["b"] }
    await fixed.create(both)

    const changes = { leaseTtlMs: 90_000, update: true }
    await assert.rejects(fixed.create({ ...changes, streams: ["b"] }), /pattern cannot be changed/)
    await assert.rejects(fixed.create({ ...changes, pattern: "a/*" }), /streams cannot be changed/)
    await assert.rejects(fixed.create({ ...changes, ...both, from: "now" }), /from cannot be changed/)
    assert.equal((await fixed.info()).leaseTtlMs, 30_000)
  })

  test("existing messages need a choice of the start, which later calls need not repeat", async () => {
    await u.stream("early/1").append(1)
    for (const [from, expected] of [["start", [1]], ["now", []]] as const) {
      const early = u.subscription(`early-${from}`)
      await assert.rejects(early.create({ pattern: "early/*" }), { code: "START_REQUIRED", message: /`from: "start"`.*`from: "now"`/ })
      assert.equal(await early.create({ pattern: "early/*", from }), true)
      assert.equal(await early.create({ pattern: "early/*" }), false)
      assert.equal(await early.create({ pattern: "early/*", leaseTtlMs: 90_000, update: true }), false)

      const seen: unknown[] = []
      await early.work(({ data }) => seen.push(data), { untilIdle: true })
      assert.deepEqual(seen, expected)
    }
  })

  test("work that a retention has removed is counted until that is cleared", async () => {
    const late = u.subscription("late")
    await late.create({ pattern: "late/*" })
    await u.stream("late/1", { maxAgeSeconds: 1 }).append(1)
    const state = () => late.info().then(({ status, missed }) => [status, missed])

    await eventually(async () => (await late.info()).missed > 0)
    assert.deepEqual(await state(), ["failed", 1])

    await late.update({ clearMissed: true })
    assert.deepEqual(await state(), ["active", 0])
  })

  test("dead letters outlast the default lifetime of their bucket", async () => {
    const brief = clientOf(server, { bucket: "brief" })
    await brief.createBucket({ defaultTtlSeconds: 60 })
    await brief.subscription("jobs").create({ pattern: "jobs/*", deadLetter: "dead" })
    await brief.subscription("jobs").update({ deadLetter: "failed" })

    for (const name of ["dead", "failed"]) assert.equal((await brief.stream(name).info()).ttlSeconds, undefined)
  })

  test("a description has reasons and counts dead letters", async () => {
    const mail = u.subscription<string>("mail")
    await mail.create({ pattern: "mail/*" })
    assert.equal((await mail.info()).deadLetters, undefined)

    await mail.update({ deadLetter: "failed", maxAttempts: 2 })
    await u.stream<string>("mail/1").appendMany(["dies", "waits"])

    const stop = new AbortController()
    const retry = (reason: string) => {
      if (reason === "waits") stop.abort()
      return new Retry({ afterMs: stop.signal.aborted ? HOUR_MS : 0, reason })
    }
    await mail.work(({ data }) => retry(data), { signal: stop.signal })

    const { retryReason, pending, deadLetters } = await mail.info()
    assert.deepEqual([retryReason, pending[0]?.reason], ["waits", "waits"])
    assert.deepEqual(deadLetters, { count: 1, isPartial: false, last: { stream: "mail/1", reason: "dies" } })
  })
})
