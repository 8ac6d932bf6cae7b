// The screen of the workers: backlogs, retries and dead letters, and that its commands work as they are shown.

import assert from "node:assert/strict"
import { test } from "node:test"

import { overflow, violations } from "../lib/browser.js"
import { Key, eventually, run } from "../lib/server.js"

const JOBS = "__ds/subscriptions/jobs"
const PROCESSED = "Workers have processed every event"
const MARKUP = `<img src=x onerror="alert(1)"> ${"long".repeat(50)}`
const QUESTION = { role: "user", content: "Where is my parcel?" }
const NARROW = { viewport: { width: 390, height: 800 } }

async function subscribe(dev, settings = {}) {
  await dev.create("wakes")
  await dev.create("dead")
  await dev.send("PUT", JOBS, JSON.stringify({ type: "pull-wake", pattern: "jobs/*", wake_stream: "wakes", leases: "stream", ...settings }))
}

/** Claims the next stream, and reports that its event has failed. */
async function fail(dev, pauseMs, reason) {
  const response = await eventually(() => dev.send("POST", `${JOBS}/claim`, JSON.stringify({ worker: "a", pending_only: true })))
  const { token, wake_id, generation, streams } = JSON.parse(response.text)
  const failed = [{ stream: streams[0].path, retry_after_ms: pauseMs, reason }]
  await dev.send("POST", `${JOBS}/renew`, JSON.stringify({ leases: [{ token, wake_id, generation, done: true, failed }] }))
}

/** Runs the command on the page that contains a text. */
async function runShown(page, text) {
  const command = await page.locator("pre", { hasText: text }).innerText()
  await run(...command.replace("STREAM", "dead").split(" ").slice(1))
}

/** Answers for the description of `jobs`, with the fields that `added` has at that time. */
function amendDescription(dev, page, added) {
  return page.route(/subscriptions\/jobs\?/, async (route) => {
    const response = await dev.send("GET", `${JOBS}?pending_only=true`)
    await route.fulfill({ json: { ...JSON.parse(response.text), ...added } })
  })
}

export function workerTests(stage) {
  test("workers: a failing stream has its attempts, its reason and its next retry, and does not wait for a worker", async (t) => {
    const { dev, tab, page } = await stage(t).start({}, NARROW)
    await subscribe(dev, { dead_letter: { stream: "dead", max_attempts: 5 } })
    await dev.create("jobs/bad", [{ n: 1 }])
    await fail(dev, 0)
    await fail(dev, 9_000_000, MARKUP)
    await tab.go("/workers")
    await tab.sees(/1 failing stream[^]*jobs\/bad[^]*2 of 5\s+in 2 h/)
    await tab.sees(MARKUP, page.getByRole("region", { name: "Streams with work" }))
    await tab.sees(MARKUP, page.getByRole("region", { name: "Subscriptions" }))
    assert.equal(await page.getByText("work waits for a worker").count(), 0)
    await eventually(async () => assert.deepEqual(await violations(page), []))
    assert.ok((await overflow(page)) <= 0)

    for (let n = 0; n < 21; n++) await dev.create(`jobs/a${n}`, [{ n }])
    await tab.sees(/22 streams with work, the oldest event has waited .+\s+work waits for a worker[^]*jobs\/bad[^]*jobs\/a[^]*The first 20 are shown/)
  })

  test("workers: the commands update a subscription and replay its dead letters", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    await subscribe(dev)
    await dev.create("jobs/bad", [{ n: 1 }])
    await tab.go("/workers")
    await tab.sees("an event that fails is retried for ever")
    assert.equal(await page.locator("pre:visible").count(), 0)
    await page.getByText("Change the settings").click()
    await runShown(page, "--lease")
    await runShown(page, "--dead-letter")
    await tab.sees("after 5 attempts, an event becomes a dead letter in dead")
    for (let attempt = 0; attempt < 5; attempt++) await fail(dev, 0)
    await tab.sees(/1 dead letter\s+No stream has work, but the dead letters below were not processed/)
    await runShown(page, "replay")
    await tab.sees("1 dead letter to handle again")
    assert.equal(await page.getByText(PROCESSED).count(), 0)
    await tab.link("dead").click()
    await tab.sees("jobs/bad", tab.rows)
  })

  test("workers: a replay that skips a deleted stream does not count as processing", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    await subscribe(dev, { dead_letter: { stream: "dead", max_attempts: 1 } })
    await dev.create("jobs/gone", [{ n: 1 }])
    await fail(dev, 0, "refused")
    await tab.go("/workers")
    await tab.sees("1 dead letter")

    await dev.delete("jobs/gone")
    await assert.rejects(runShown(page, "replay"), /their events are gone or unlinked: 1/)

    await tab.sees("Earlier dead letters were replayed, except those whose events were deleted or trimmed")
    assert.equal(await page.getByText(PROCESSED).count(), 0)
  })

  test("workers: missed work is shown until its command clears it", async (t) => {
    const { dev, tab, page } = await stage(t).start({}, NARROW)
    await subscribe(dev)
    await dev.send("PUT", "jobs/late", "[1]", { "content-type": "application/json", "stream-retention-max-age": "1" })
    await tab.go("/workers")
    await tab.sees(/work missed 1 time[^]*Trimmed last: jobs\/late/)
    assert.equal(await page.getByText(PROCESSED).count(), 0)
    await eventually(async () => assert.deepEqual(await violations(page), []))
    assert.ok((await overflow(page)) <= 0)

    await runShown(page, "--clear-missed")
    await eventually(async () => assert.equal(await page.getByText("work missed").count(), 0))
  })

  test("workers: the list has the backlog of each subscription, and follows it", async (t) => {
    const { dev, tab, page } = await stage(t).start({}, NARROW)
    const backlogOf = (id) => page.getByRole("row", { name: new RegExp(`^${id}`) }).getByRole("cell").first()
    await subscribe(dev)
    for (const id of ["mail", "quiet", "refused"]) {
      await dev.send("PUT", `__ds/subscriptions/${id}`, JSON.stringify({ type: "pull-wake", pattern: `${id}/*`, wake_stream: "wakes" }))
    }
    for (const name of ["jobs/1", "mail/1", "mail/2"]) await dev.create(name, [1])
    await page.route(/subscriptions\/refused/, (route) => route.fulfill({ status: 500 }))

    await tab.go("/workers")
    await tab.sees(/^1 stream\s+oldest event: \d+ s$/, backlogOf("jobs"))
    await tab.sees(/^2 streams\s+oldest event: \d+ s$/, backlogOf("mail"))
    await tab.sees(/^none$/, backlogOf("quiet"))

    await dev.delete("mail/1")
    await tab.sees(/^1 stream\s+oldest event: [1-9]\d* s$/, backlogOf("mail"))
    await tab.sees(/^Show$/, backlogOf("refused"))
    assert.equal(await page.getByRole("alert").count(), 0)
    assert.ok((await overflow(page)) <= 0)
  })

  test("workers: a part of a backlog is not shown as the total", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    await subscribe(dev, { dead_letter: { stream: "dead" } })
    await dev.create("jobs/1", [{ n: 1 }])
    const added = { has_backlog: true, retrying_streams: 3, backlog: { streams: 200_000, age_seconds: 95, is_estimate: true } }
    await amendDescription(dev, page, added)
    await tab.go("/workers")
    await tab.sees(/about 200,000 streams\s+oldest event: 1 min 35 s/, page.getByRole("region", { name: "Subscriptions" }))
    await tab.sees(/about 200,000 streams with work, the oldest event has waited 1 min 35 s[^]*Not shown: 3 failing streams[^]*only a part/)
    Object.assign(added, { streams: [], retrying_streams: undefined })
    await tab.sees("Streams that are not listed yet may have work")
    await page.unrouteAll({ behavior: "wait" })
  })

  test("workers: the dead letters of a subscription are counted and have their reasons", async (t) => {
    const { dev, tab, page } = await stage(t).start({}, NARROW)
    await subscribe(dev, { dead_letter: { stream: "dead", max_attempts: 1 } })
    await tab.go("/workers")
    await tab.sees(PROCESSED)

    for (let n = 0; n < 12; n++) {
      await dev.create(`jobs/${n}`, [{ n }])
      await fail(dev, 0, n === 11 ? MARKUP : `refused ${n}`)
    }
    await eventually(async () => assert.equal((await dev.records("dead")).length, 12))
    await dev.append("dead", [{ subscription_id: "other", stream: "foreign" }])

    await tab.sees(/12 dead letters[^]*jobs\/11\s+<img src=x[^]*jobs\/10\s+refused 10[^]*The newest 10 of 12/)
    assert.equal(await page.getByText(PROCESSED).or(page.getByText("foreign")).count(), 0)
    await eventually(async () => assert.deepEqual(await violations(page), []))
    assert.ok((await overflow(page)) <= 0)
  })

  test("workers: an unknown or partial number of dead letters is not shown as the total", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    await subscribe(dev, { dead_letter: { stream: "dead" } })
    const added = { dead_letters: undefined }
    await amendDescription(dev, page, added)
    const unknown = /events may have become dead letters[^]*The number of dead letters is unknown/

    await tab.go("/workers")
    await tab.sees(unknown)

    added.dead_letters = { count: 17, is_partial: true, last: { stream: "jobs/q", reason: "refused" } }
    await tab.sees(/at least 17 dead letters[^]*jobs\/q\s+refused/)

    added.dead_letters = { count: 0, is_partial: true }
    await tab.sees(unknown)
    await page.unrouteAll({ behavior: "wait" })
  })

  test("workers: a run shows that its next event fails, and Next error finds that and its dead letter", async (t) => {
    const { dev, tab, page } = await stage(t).start({}, NARROW)
    await subscribe(dev, { dead_letter: { stream: "dead", max_attempts: 2 } })
    await dev.create("jobs/run", [QUESTION])
    await fail(dev, 9_000_000, MARKUP)
    const queries = []
    page.on("request", (request) => queries.push(...(/subscriptions\/jobs(.*)/.exec(request.url())?.slice(1) ?? [])))
    const panel = page.locator(".retries")

    await tab.open("jobs/run")
    await tab.sees(/Workers of jobs fail on an event. Failed attempts: 1 of 2. Next attempt: in 2 h[^]*<img src=x/, panel)
    await tab.button("Next error").click()
    await tab.sees(`After 1 failed attempt by workers of jobs, an event is being retried: ${MARKUP}`)
    assert.deepEqual(new Set(queries), new Set(["?stream=jobs%2Frun"]))
    await eventually(async () => assert.deepEqual(await violations(page), []))
    assert.ok((await overflow(page)) <= 0)

    // A repeated creation ends the pause.
    await subscribe(dev, { dead_letter: { stream: "dead", max_attempts: 2 } })
    await fail(dev, 0, "refused")
    await eventually(async () => assert.equal((await dev.records("dead")).length, 1))
    await tab.sees(/^Workers of jobs gave up on an event after 2 attempts. It became a dead letter.\s+refused$/, panel)
    await tab.button("Next error").click()
    await tab.sees("After 2 failed attempts by workers of jobs, an event became a dead letter: refused")
  })

  test("workers: a token that cannot see subscriptions gets a run without their failures or an error", async (t) => {
    const { owner, start } = stage(t)
    const key = new Key(owner)
    const { dev, tab, page } = await start({ flags: key.flags })
    dev.token = key.token("--allow", "read,append,create,subscribe")
    await subscribe(dev)
    await dev.create("jobs/run", [QUESTION])
    await fail(dev, 9_000_000, "secret")

    await tab.open("jobs/run")
    await tab.useToken(key.token("--allow", "read", "--prefix", "jobs/"))
    await tab.sees(QUESTION.content)
    await tab.button("Next error").click()

    await tab.sees("No event of this run reports an error")
    assert.equal(await page.getByRole("alert").or(page.getByText("secret")).count(), 0)
  })
}
