// The table of streams with the traces of a web service: what it shows, how it sorts, and what its search box finds.

import assert from "node:assert/strict"
import { test } from "node:test"

import { overflow, violations } from "../lib/browser.js"
import { eventually } from "../lib/server.js"

const LAPTOP = { viewport: { width: 1360, height: 820 } }
const CRASHED = [11, 27, 44]
/** These are too old for the first page. */
const COSTLIEST = 3
const SLOWEST = 5
const CAUSE = "the order database refused the connection"

const range = (length) => Array.from({ length }, (_, index) => index)
const question = (run) => `Where is my order ${1000 + run}?`
const said = (role, content) => JSON.stringify([{ role, parts: [{ type: "text", content }] }])
const withAttributes = (attributes) => ({ "Stream-Attributes": JSON.stringify(attributes) })

function span(trace, id, parent, name, ms, attributes, error) {
  const hex = (number, length) => number.toString(16).padStart(length, "0")
  const start = 1_790_000_000_000 + trace * 10_000 + id
  return {
    traceId: hex(trace + 1, 32),
    spanId: hex(id, 16),
    parentSpanId: parent ? hex(parent, 16) : "",
    name,
    startTimeUnixNano: `${start}000000`,
    endTimeUnixNano: `${start + ms}000000`,
    attributes: Object.entries(attributes).map(([key, value]) => ({
      key,
      value: typeof value === "number" ? { intValue: value } : { stringValue: value },
    })),
    status: error ? { code: 2, message: error } : {},
  }
}

/** A request whose handler runs an agent, and catches its error. */
function chat(run) {
  const ms = run === SLOWEST ? 9000 : 100 + run
  const agent = { "gen_ai.operation.name": "invoke_agent" }
  const model = {
    "gen_ai.operation.name": "chat",
    "gen_ai.request.model": "small-model",
    "gen_ai.input.messages": said("user", question(run)),
    "gen_ai.output.messages": said("assistant", "It has left the warehouse."),
    "gen_ai.usage.input_tokens": run === COSTLIEST ? 48_000 : 900 + run,
    "gen_ai.usage.output_tokens": 50,
  }
  return [
    span(run, 3, 2, "chat", 50, model),
    span(run, 2, 1, "invoke_agent support", ms, agent, CRASHED.includes(run) && CAUSE),
    span(run, 1, 0, "POST /chat", ms + 10, { "user.id": `user${run % 20}`, "shop.order": 1000 + run }),
  ]
}

const health = (number, error) => span(1000 + number, 1, 0, "GET /health", 2, {}, error)

function send(dev, spans) {
  const body = JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans }] }] })
  return dev.send("POST", "__ds/otlp/v1/traces", body, { "Content-Type": "application/json" })
}

/** What a user does with the table. */
function tableOf(tab) {
  const { page } = tab
  const titles = page.locator("tbody .name")
  return {
    titles,
    has: (wanted) => eventually(async () => assert.deepEqual((await titles.allInnerTexts()).toSorted(), wanted)),
    beginsWith: (...wanted) =>
      eventually(async () => assert.deepEqual((await titles.allInnerTexts()).slice(0, wanted.length), wanted)),
    async search(text) {
      await tab.go()
      await titles.first().waitFor()
      await page.getByLabel("Search all events").fill(text)
      await page.keyboard.press("Enter")
    },
  }
}

export function tableTests(stage) {
  test("among 600 traces, three clicks reach the crashes, the costliest run, a model's input and a user", async (t) => {
    const { dev, tab, page } = await stage(t).start({}, LAPTOP)
    const table = tableOf(tab)
    for (const batch of range(6)) {
      const runs = range(10).flatMap((index) => chat(batch * 10 + index))
      const others = range(90).map((index) => health(batch * 90 + index))
      await send(dev, [...runs, ...others])
    }
    const fromStart = async (...targets) => {
      assert.ok(targets.length <= 3)
      await tab.go()
      await tab.sees("The latest 50 streams")
      for (const target of targets) await target.click()
    }

    await fromStart()
    const bottoms = await table.titles.evaluateAll((all) => all.map((title) => title.getBoundingClientRect().bottom))
    assert.ok(bottoms.filter((bottom) => bottom <= LAPTOP.viewport.height).length >= 15)
    await tab.sees(/order 1059\?\s+done\s+user19\s+1,009\s+159 ms/)
    assert.doesNotMatch(await page.locator("tbody").innerText(), /[\da-f]{16}|GET|POST|order 1003/)

    await fromStart(tab.link("Failed"))
    await table.has(CRASHED.map(question))
    await tab.sees(CAUSE, page.locator("tbody"))
    for (const width of [390, 900, LAPTOP.viewport.width]) {
      await page.setViewportSize({ ...LAPTOP.viewport, width })
      await tab.sees(/refused the connection\s+failed\s+user11\s+961/)
      await eventually(async () => assert.deepEqual(await violations(page), []))
      assert.equal(await overflow(page), 0)
    }

    await fromStart(tab.link("Tokens"), page.locator(".runs:has(.of-tokens[aria-sort]) .name").first())
    await tab.sees(question(COSTLIEST), page.locator("h1"))
    await tab.sees("48,050 tokens")

    await fromStart(tab.link(question(59)), tab.button("Input and output"))
    await tab.sees(question(59), page.getByRole("region", { name: "Input", exact: true }))

    await fromStart(tab.link("user1").first())
    await table.has([1, 21, 41].map(question))

    await fromStart(tab.link("Older"))
    await table.has(range(10).map(question))
    await fromStart(tab.link("Duration"))
    await table.beginsWith(question(SLOWEST), question(59))
    await tab.sees("Sorted: all 60 streams")
    await tab.link("Show traces without a model").click()
    await tab.sees("Sorted: all 600 streams")
    await tab.link("Duration").click()
    await table.beginsWith("GET /health")
  })

  test("traces without a model appear when there are no others, and the box finds what the server finds", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    const table = tableOf(tab)
    await send(dev, [health(0, "the disk is full")])
    await tab.go()
    await table.has(["GET /health"])
    await tab.sees("All are traces without a model")
    await send(dev, [...chat(1), ...chat(2)])
    await table.has([1, 2].map(question))
    for (const typed of ["health", "status=failed", "/error=the disk is full"]) {
      await table.search(typed)
      await table.has(["GET /health"])
    }
    for (const typed of ["user.id=user2", "user:user2", "tokens>951", "/tokens>951", "user!=user1"]) {
      await table.search(typed)
      await table.has([question(2)])
    }
    await table.search("/status/code=error")
    await tab.sees(/matches of 1 stream[^]*GET \/health[^]*the disk is full/)
    await table.search("/status/code!=error")
    await tab.sees("matches of 2 streams")
    await table.search("shop.order=1001")
    await tab.sees(/matches of 1 stream[^]*order 1001\?/)

    await dev.create("jobs", [{ status: "failed", line: "at main.py:12, a==[" }, { status: "late" }])
    for (const typed of ["/status=late", "main.py:12", "a==[", "has:/line"]) {
      await table.search(typed)
      await tab.sees(/matches of 1 stream[^]*jobs/)
    }
    await table.search("/status=failed")
    await table.has(["GET /health"])
    await page.getByRole("link", { name: "events with /status=failed" }).click()
    await tab.sees(/matches of 1 stream[^]*jobs/)
  })

  test("a run behind more traces without a model than one request reads is one click away", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    const table = tableOf(tab)
    await send(dev, [...chat(1), health(0)])
    await page.route(/gen_ai!/, (route) => {
      const url = route.request().url()
      if (url.includes("&after=far")) return route.continue({ url: url.replace("&after=far", "") })
      return route.fulfill({ json: { streams: [], next: "far" } })
    })
    await tab.go()
    await tab.link("GET /health").waitFor()
    await tab.link("Look for older runs with a model").click()
    await table.has([question(1)])
  })

  test("a search shows its progress within a long stream", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    await dev.create("chat", Array(5).fill('"needle"'))
    let requests = 0
    await page.route(/last=5/, async (route) => {
      requests += 1
      if (requests < 3) await route.continue({ url: route.request().url().replace(/limit=\d+/, "limit=1") })
    })
    await tab.go("?contains=needle")
    await tab.sees("Searching… 2 parts of a long stream read.")
  })

  test("a search shows how far it has come, stops and continues", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    for (const run of range(6)) await dev.create(`run-${run}`, ['"needle"'])
    // Short pages stand for a large bucket. The third request gets no response.
    let requests = 0
    await page.route(/last=5/, async (route) => {
      requests += 1
      if (requests !== 3) await route.continue({ url: route.request().url().replace(/limit=\d+/, "limit=2") })
    })
    await tab.go("?contains=needle")
    await eventually(() => assert.equal(requests, 3))
    await tab.sees(/Searching… [34] streams searched, back to \d{4}-/)
    await tab.button("Stop").click()
    await tab.sees("Stopped before the end.")
    assert.deepEqual(await violations(page), [])
    assert.equal(requests, 3)
    await tab.button("Continue").click()
    await tab.sees("The last matches of 6 streams, newest first. 6 streams searched.")
    assert.equal(await page.locator("mark").count(), 6)
  })

  test("a sorted table says that it covers only the latest streams, and sorts all on request", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    const table = tableOf(tab)
    await dev.create("old", [1], withAttributes({ tokens: 5000 }))
    await dev.create("odd", [1], withAttributes({ tokens: "many", user: null, title: "" }))
    for (const run of range(25)) await dev.create(`run-${run}`, [1], withAttributes({ tokens: run }))
    // Short pages stand for a large bucket.
    await page.route(/order=recent/, (route) =>
      route.continue({ url: route.request().url().replace("limit=1000", "limit=2") }),
    )
    await tab.go("?sort=-tokens")
    await tab.sees("Sorted: only the latest 20 streams")
    await table.beginsWith("run-24", "run-23")
    await tab.link("Sort all").click()
    await tab.sees("Sorted: all 27 streams, as of")
    await table.beginsWith("old", "run-24")
    assert.equal(await table.titles.last().innerText(), "odd")

    await tab.link("old").click()
    await tab.rows.first().waitFor()
    await dev.create("new", [1], withAttributes({ tokens: 6000 }))
    await page.goBack()
    await tab.sees("Sorted: all 27 streams, as of")
    await tab.button("Refresh").click()
    await table.beginsWith("new", "old")
    await tab.go("?sort=unknown")
    await tab.sees(/^28 streams/, page.locator(".coverage"))
  })
}
