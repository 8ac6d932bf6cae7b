// Runs that wait for a timer, and runs whose writer has died.

import assert from "node:assert/strict"
import { test } from "node:test"

import { overflow, violations } from "../lib/browser.js"
import { eventually } from "../lib/server.js"

const HOUR_MS = 3_600_000
const RUNNING = { "Stream-Attributes": '{"status":"running"}' }
const ALIVE = { idle_ms: HOUR_MS, data: { type: "abandoned" }, attributes: { status: "failed", error: "abandoned" } }
const QUESTION = { role: "user", content: "Refund my kettle." }
const TIMERS = /__ds\/timers\//

function setTimer(dev, name, id, timer) {
  const body = typeof timer === "string" ? timer : JSON.stringify(timer)
  const path = `__ds/timers/${name}?id=${encodeURIComponent(id)}`
  return dev.send("PUT", path, body, { "Content-Type": "application/json" })
}

export function timerTests(stage) {
  async function startRun(t, events = [QUESTION]) {
    const scene = await stage(t).start({}, { timezoneId: "UTC" })
    await scene.dev.create("run", events, RUNNING)
    return { ...scene, panel: scene.page.getByRole("region", { name: "Timers" }) }
  }

  test("an open page follows timers that are set and cancelled, by the clock of the server", async (t) => {
    const { dev, tab, page, panel } = await startRun(t)
    await page.addInitScript(() => (Date.now = () => 0))
    await setTimer(dev, "run", "alive", ALIVE)
    await tab.open("run")
    await tab.sees("Liveness check alive fires after 1 h", panel)
    assert.doesNotMatch(await panel.innerText(), /Waiting/)

    const at = new Date(Date.now() + 5.5 * HOUR_MS).toISOString()
    const effects = { data: { type: "timeout" }, attributes: { status: "stopped", step: null }, close: true }
    await setTimer(dev, "run", "approval", { at, ...effects, while: { status: "running" } })
    await tab.sees(`Waiting for approval until ${at.slice(0, 10)} ${at.slice(11, 19)} (in 5 h 2`, panel)
    await tab.sees('appends {"type":"timeout"}, sets status to "stopped", removes step and closes the stream.', panel)
    await tab.sees('Only while status is "running".', panel)
    assert.deepEqual(await violations(page), [])

    await dev.send("DELETE", "__ds/timers/run?id=approval")
    await eventually(async () => assert.doesNotMatch(await panel.innerText(), /approval/))
    await dev.close("run")
    await panel.waitFor({ state: "hidden" })
  })

  test("the texts of timers stay text, and 16 of them fit a phone", async (t) => {
    const { dev, tab, page, panel } = await startRun(t)
    await page.setViewportSize({ width: 390, height: 800 })
    const timer = `{"after_ms":${HOUR_MS},"data":[12345678901234567890,"<img>"],"attributes":{"<img>":1}}`
    await setTimer(dev, "run", "<img>\u202e", timer)
    for (let n = 1; n < 16; n++) await setTimer(dev, "run", "x".repeat(100 + n), { after_ms: HOUR_MS, data: null })
    await tab.open("run")
    await tab.sees("Waiting for <img>\\u202e until", panel)
    await tab.sees('appends [12345678901234567890,"<img>"] and sets <img> to 1.', panel)
    await tab.sees("appends null.", panel)
    assert.equal(await panel.locator("img").count(), 0)
    assert.equal(await overflow(page), 0)
    assert.ok((await panel.boundingBox()).height <= 200)
  })

  test("an open page shows that its run was abandoned", async (t) => {
    const call = { type: "TOOL_CALL_START", toolCallId: "1", toolCallName: "refund" }
    const { dev, tab, page, panel } = await startRun(t, [QUESTION, call])
    await setTimer(dev, "run", "alive", ALIVE)
    await tab.open("run")
    await tab.sees(/refund\s*running/)
    await panel.waitFor()
    await setTimer(dev, "run", "alive", { ...ALIVE, idle_ms: 100 })
    await tab.sees(/This run failed:\s*abandoned\. The writer gave no sign of life/, page.locator(".cause"))
    await tab.sees(/refund\s*no result[^]*abandoned[^]*no sign of life/, page.locator(".conversation"))
    await panel.waitFor({ state: "hidden" })
  })

  test("the next error of a run that has failed without an event is its unanswered call", async (t) => {
    const begun = (id, name) => ({ type: "span_start", id, span_data: { type: "function", name } })
    const items = [
      { type: "function_call", call_id: "2", name: "weather", arguments: "{}" },
      { type: "function_call_output", call_id: "2", output: "sun" },
    ]
    const ended = { ...begun("b", "weather"), type: "span_end", items }
    const { dev, tab, page } = await startRun(t, [{ type: "trace_start" }, QUESTION, begun("a", "refund"), begun("b", "weather"), ended])
    await tab.open("run")
    await tab.sees(/refund\s*running/, page.locator(".conversation"))
    await setTimer(dev, "run", "alive", { after_ms: 0, attributes: ALIVE.attributes })
    await tab.sees("This run failed")
    await tab.sees(/2 tool calls\s*1 result/)
    await tab.button("Next error").click()
    await tab.sees("No event names the cause")
    await tab.sees(/refund\s*no result/, page.locator(".turn.current"))
    assert.equal(await page.locator(".turn", { hasText: "weather" }).count(), 1)
  })

  test("the next error of a plain stream can be its abandonment", async (t) => {
    const events = [{ cart: "abandoned" }, ALIVE.data, { type: "error" }, ALIVE.data, { n: 1 }]
    const { dev, tab } = await startRun(t, events)
    const records = await dev.records("run")
    await tab.open("run")
    await tab.hasRows(records)
    for (const index of [1, 2, 3, 1]) {
      await tab.button("Next error").click()
      await tab.isAt(records[index])
    }
  })

  test("the table does not call a run with a timer silent, and needs no request for that", async (t) => {
    const { dev, tab, page } = await startRun(t)
    await dev.create("stuck", [QUESTION], RUNNING)
    await setTimer(dev, "run", "sleep", { after_ms: HOUR_MS, data: 1 })
    const urls = []
    page.on("request", (request) => urls.push(request.url()))
    await page.route(/\?list/, async (route) => {
      const { text } = await dev.send("GET", `../default${new URL(route.request().url()).search}`)
      await route.fulfill({ body: text.replace(/"appended_at":"\d{4}/g, '"appended_at":"2020') })
    })
    await tab.go()
    const status = (name) => page.getByRole("row").filter({ has: tab.link(name) }).locator(".of-status")
    await tab.sees(/^running\s*silent$/, status("stuck"))
    await tab.sees(/^running\s*1 timer$/, status("run"))
    assert.ok(!urls.some((url) => TIMERS.test(url)))
  })

  test("a page shows overdue, incomplete and outdated timers as such, and works when they are refused", async (t) => {
    const { tab, page, panel } = await startRun(t)
    const timers = [{ id: "sleep", due_at: "2030-01-01T00:00:00.000Z" }]
    let answer = { json: { now: "2030-01-01T00:00:42.000Z", timers, incomplete: "retry" } }
    await page.route(TIMERS, (route) => route.fulfill(answer))
    await tab.open("run")
    await tab.sees(/overdue by 42 s[^]*Timer retry skipped a change/, panel)
    answer = { status: 503 }
    await tab.sees("cannot be read. As of 2030-01-01 00:00:42", panel)
    answer = { status: 401 }
    await panel.waitFor({ state: "hidden" })
    await tab.sees("my kettle")
    assert.doesNotMatch(await page.locator("body").innerText(), /needs a token|Reconnecting|status \d/)
  })
}
