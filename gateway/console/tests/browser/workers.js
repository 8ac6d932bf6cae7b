// The screen of the workers: backlogs, retries and dead letters, and that its commands work as they are shown.

import assert from "node:assert/strict"
import { test } from "node:test"

import { overflow, violations } from "../lib/browser.js"
import { eventually, run } from "../lib/server.js"

const JOBS = "__ds/subscriptions/jobs"

async function subscribe(dev, settings = {}) {
  await dev.create("wakes")
  await dev.create("dead")
  await dev.send("PUT", JOBS, JSON.stringify({ type: "pull-wake", pattern: "jobs/*", wake_stream: "wakes", leases: "stream", ...settings }))
}

/** Claims the next stream, and reports that its event has failed. */
async function fail(dev, pauseMs) {
  const response = await eventually(() => dev.send("POST", `${JOBS}/claim`, JSON.stringify({ worker: "a", pending_only: true })))
  const { token, wake_id, generation, streams } = JSON.parse(response.text)
  const failed = [{ stream: streams[0].path, retry_after_ms: pauseMs }]
  await dev.send("POST", `${JOBS}/renew`, JSON.stringify({ leases: [{ token, wake_id, generation, done: true, failed }] }))
}

/** Runs the command on the page that contains a text. */
async function runShown(page, text) {
  const command = await page.locator("pre", { hasText: text }).innerText()
  await run(...command.replace("STREAM", "dead").split(" ").slice(1))
}

export function workerTests(stage) {
  test("workers: a failing stream has its attempts and its next retry, and does not wait for a worker", async (t) => {
    const { dev, tab, page } = await stage(t).start([], { viewport: { width: 390, height: 800 } })
    await subscribe(dev, { dead_letter: { stream: "dead", max_attempts: 5 } })
    await dev.create("jobs/bad", [{ n: 1 }])
    await fail(dev, 0)
    await fail(dev, 9_000_000)
    await tab.go("/workers")
    await tab.sees(/1 failing stream[^]*jobs\/bad[^]*2 of 5\s+in 2 h/)
    assert.equal(await page.getByText("work waits for a worker").count(), 0)
    await eventually(async () => assert.deepEqual(await violations(page), []))
    assert.ok((await overflow(page)) <= 0)

    for (let n = 0; n < 21; n++) await dev.create(`jobs/a${n}`, [{ n }])
    await tab.sees(/22 streams with work\s+work waits for a worker[^]*jobs\/bad[^]*jobs\/a[^]*The first 20 are shown/)
  })

  test("workers: the commands update a subscription and replay its dead letters", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    await subscribe(dev)
    await dev.create("jobs/bad", [{ n: 1 }])
    await tab.go("/workers")
    await runShown(page, "--lease")
    await runShown(page, "--dead-letter")
    await tab.sees("After 5 attempts, an event becomes a dead letter in dead")
    for (let attempt = 0; attempt < 5; attempt++) await fail(dev, 0)
    await tab.sees("Workers have processed every event")
    await runShown(page, "replay")
    await tab.sees("1 dead letter to handle again")
    assert.equal(await page.getByText("Workers have processed every event").count(), 0)
    await tab.link("dead").click()
    await tab.sees("jobs/bad", tab.rows)
  })

  test("workers: a part of a backlog is not shown as the total", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    await subscribe(dev, { dead_letter: { stream: "dead" } })
    await dev.create("jobs/1", [{ n: 1 }])
    const added = { has_backlog: true, retrying_streams: 3 }
    await page.route(/subscriptions\/jobs\?/, async (route) => {
      const response = await dev.send("GET", `${JOBS}?pending_only=true`)
      await route.fulfill({ json: { ...JSON.parse(response.text), ...added } })
    })
    await tab.go("/workers")
    await tab.sees(/at least 1 stream with work[^]*Not shown: 3 failing streams[^]*the total is unknown/)
    Object.assign(added, { streams: [], retrying_streams: undefined })
    await tab.sees("Streams that are not listed yet may have work")
    await page.unrouteAll({ behavior: "wait" })
  })
}
