// Workflows as steps, attempts and waits. A worker of the Python library writes them.

import assert from "node:assert/strict"
import { test } from "node:test"
import { fileURLToPath } from "node:url"

import { overflow, violations } from "../lib/browser.js"
import { Process, eventually } from "../lib/server.js"

const WORKER = fileURLToPath(new URL("../lib/worker.py", import.meta.url))
const LIBRARY = fileURLToPath(new URL("../../../../clients/python", import.meta.url))
const RUNNING = { "Stream-Attributes": '{"status":"running"}' }
const CHATS = "__ds/subscriptions/chats"

export function stepTests(stage) {
  async function startOrder(t, order, options) {
    const { owner, start } = stage(t)
    const scene = await start({}, options)
    await scene.dev.create("orders/7", [{ type: "placed", ...order }], RUNNING)

    const env = { PYTHONPATH: LIBRARY, PYTHONDONTWRITEBYTECODE: "1" }
    const startWorker = () => new Process(owner, "python3", [WORKER, scene.dev.url], { env }).reached("working for")
    return { ...scene, startWorker, timeline: scene.page.getByRole("region", { name: "Timeline" }) }
  }

  test("steps: two clicks from the first screen find the step, the error and the next attempt of a failing run", async (t) => {
    const { tab, page, startWorker, timeline } = await startOrder(t, { sleep: 0, failures: 1000 })
    await startWorker()

    await tab.enter()
    await tab.link("orders/7").click()

    await tab.sees(/charge\s+attempt 1\s+ConnectionError: the bank refused call 1\b/, timeline)
    await tab.sees(/charge\s+attempt (\d+)\s+ConnectionError: the bank refused call \1\b[^]{0,20}next attempt\s+at \d{4}-/, timeline)

    await timeline.getByRole("button", { name: /attempt 2\b/ }).click()
    await tab.sees(/charge\s+attempt 2\s+failed[^]*the bank refused call 2/, page.locator(".turn"))
  })

  test("steps: a page that was open before the first step shows the whole run with its wait as a bar", async (t) => {
    const { tab, page, startWorker, timeline } = await startOrder(t, { sleep: 1, failures: 1 })
    await tab.open("orders/7", { view: "timeline" })
    await tab.sees("No conversation in these events")

    await startWorker()

    await tab.sees(/placed\s+sleep: 1\s+failures: 1[^]*reserve\s+warehouse: Linz[^]*wait\s+until woke[^]*attempt 2\s+paid[^]*status: done/, timeline)
    await tab.sees(/2 steps\s+1 failed attempt/, page.locator(".totals"))
    assert.doesNotMatch(await timeline.innerText(), /[{}]/)
    await page.locator(".lane", { hasText: "until woke" }).locator(".extent.hatched").waitFor()
  })

  test("steps: a sleeping run has one status, a bar for its timer and a legend, also on a phone", async (t) => {
    const { tab, page, startWorker, timeline } = await startOrder(t, { sleep: 3600, failures: 0 }, { viewport: { width: 390, height: 800 } })
    await startWorker()
    await tab.open("orders/7")

    await tab.sees(/waiting\s+for sleep, until \d{4}-/, timeline)
    await tab.sees("running", page.locator(".stream-head"))
    assert.deepEqual(await page.locator(".stream .badge").allInnerTexts(), ["running"])
    assert.doesNotMatch(await page.locator(".stream").innerText(), /\b(open|Live)\b/)

    await page.setViewportSize({ width: 1280, height: 800 })
    await tab.sees(/placed[^]*STEP…/, page.getByRole("list", { name: "Colours of the bar" }))

    await page.setViewportSize({ width: 390, height: 800 })
    for (const colorScheme of ["light", "dark"]) {
      await page.emulateMedia({ colorScheme })
      await eventually(async () => assert.deepEqual(await violations(page), []))
    }
    assert.ok((await overflow(page)) <= 0)
  })

  test("steps: a long run that has ended opens at its start, and End leads to its last step", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    const records = Array.from({ length: 400 }, (_, index) => [
      { type: "STEP_STARTED", stepName: `step-${index}`, event: "runs@0" },
      { type: "STEP_FINISHED", stepName: `step-${index}`, event: "runs@0" },
    ])
    await dev.create("runs/long", records.flat())
    await dev.close("runs/long")
    const timeline = page.getByRole("region", { name: "Timeline" })

    await tab.open("runs/long")
    await tab.sees(/step-0\b/, timeline)

    await page.getByRole("button", { name: "End" }).click()
    await tab.sees(/step-399\b/, timeline)
  })

  test("steps: a chat shows its dead letter until that is replayed", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    await dev.create("wakes")
    await dev.create("dead")
    const deadLetter = { stream: "dead", max_attempts: 1 }
    await dev.send("PUT", CHATS, JSON.stringify({ type: "pull-wake", pattern: "chats/*", wake_stream: "wakes", dead_letter: deadLetter }))
    await dev.create("chats/1", [{ role: "user", content: "Sing" }])

    const claim = await eventually(() => dev.send("POST", `${CHATS}/claim`, JSON.stringify({ worker: "a", pending_only: true })))
    const { token, wake_id, generation } = JSON.parse(claim.text)
    await dev.append("chats/1", [{ type: "STEP_STARTED", stepName: "answer", event: "chats@0" }])
    const failed = [{ stream: "chats/1", reason: "<b>no voice</b>" }]
    await dev.send("POST", `${CHATS}/renew`, JSON.stringify({ leases: [{ token, wake_id, generation, done: true, failed }] }))

    await tab.open("chats/1")
    await tab.sees("It became a dead letter.", page.locator(".retries"))
    await tab.sees(/answer\s+attempt 1\s+<b>no voice<\/b>[^]*dead letter/, page.locator(".timeline"))

    await dev.send("POST", `${CHATS}/replay`, "{}")
    await eventually(async () => assert.equal(await page.getByText("dead letter").count(), 0))
  })
}
