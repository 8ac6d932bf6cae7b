// What the console is for: find the event that broke a field, fork there, compare, and move through a stream.

import assert from "node:assert/strict"
import { test } from "node:test"

import { ORDER, RUN, eventsOf, writeSamples } from "../lib/samples.js"
import { eventually, numbered } from "../lib/server.js"

export function workflowTests(stage) {
  test("a second fork gets a free name, and a fork outside the prefix of its fold says so", async (t) => {
    const { dev, tab } = await stage(t).start()
    await writeSamples(dev)
    await dev.create(`${ORDER}-fork`)

    await tab.open(ORDER)
    await tab.button("Fork here").click()
    assert.equal(await tab.dialog.getByLabel("Name").inputValue(), `${ORDER}-fork-2`)

    await tab.dialog.getByLabel("Name").fill("mine")
    await tab.button("Create fork").click()
    await tab.sees("outside the prefix of the fold demo-orders, so it has no state", tab.dialog)
  })

  test("a fork during a search waits for the match", async (t) => {
    const { dev, tab, page } = await stage(t).start({ env: { URSULA_GATEWAY_SCAN_BYTES_MAX: "1000" } })
    await dev.create("long")
    for (let first = 0; first < 500; first += 50) await dev.append("long", numbered(first, 50))

    const searched = Promise.withResolvers()
    await page.route(/before=.*where=/, (route) => searched.promise.then(() => route.fallback()))

    await tab.open("long", { where: "/n=7" })
    await tab.button("Fork here").click()
    searched.resolve()
    await tab.button("Create fork").click()

    await tab.sees("Created", tab.dialog)
    assert.equal((await dev.records("long-fork")).length, 8)
  })

  test("a new bucket appears by itself, an arrow key does not choose it, and Failed has the status error", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    for (const status of ["error", "done"]) await dev.create(`run-${status}`, [], { "Stream-Attributes": JSON.stringify({ status }) })

    await tab.go("?status=failed")
    await tab.link("run-error").waitFor()
    assert.equal(await tab.link("run-done").count(), 0)

    await dev.send("PUT", "../shop")
    await page.getByRole("option", { name: "shop" }).waitFor({ state: "attached" })
    await page.getByLabel("Bucket", { exact: true }).press("ArrowDown")
    assert.match(page.url(), /#\/default/)
  })

  test("a user finds the event that broke the demo order, forks with a correction, and compares", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    await tab.enter()
    await tab.button("Write sample streams").click()
    await page.getByRole("region", { name: "Conversation" }).waitFor()
    await tab.link("Streams").click()
    await tab.link(ORDER).click()
    const records = await dev.records(ORDER)
    await tab.isAt(records.at(-1))

    await tab.button("State").click()
    await tab.sees("undeliverable", tab.details)
    await tab.button('"AU"', tab.details).click()
    await tab.sees('address_normalized changed /shipping/country from "AT" to "AU"', tab.details)
    const culprit = records.findIndex(({ data }) => data.type === "address_normalized")
    await tab.isAt(records[culprit])
    await tab.button("Change").click()
    await tab.sees(/^\/shipping\/country\s*"AT"\s*"AU"$/, tab.details.locator(".changes"))

    await tab.button("Fork here").click()
    await tab.dialog.getByLabel("Replace it").check()
    const editor = tab.dialog.locator("textarea")
    const corrected = (await editor.inputValue()).replace('"AU"', '"AT"')
    await editor.fill(corrected.slice(1))
    await tab.button("Create fork").click()
    await tab.sees("The event is not valid JSON", tab.dialog)
    await editor.fill(corrected)
    await tab.dialog.getByLabel("Name").fill("demo/orders/1041")
    await tab.button("Create fork").click()
    await eventually(async () => assert.doesNotMatch(await tab.dialog.getByRole("alert").innerText(), /not valid JSON/))
    await tab.dialog.getByLabel("Name").fill(`${ORDER}-fixed`)
    await tab.dialog.getByLabel("Append a copy").check()
    await tab.button("Create fork").click()
    await tab.link("Compare both").click()

    await tab.sees(/Difference of the states\s*\/shipping\/country\s*"AU"\s*"AT"\s*Events from the first difference/)
    await tab.sees(/^\/set\/shipping\/country\s*"AU"\s*"AT"$/, page.locator(".sides .across"))
    await tab.sees("address_normalized", page.locator(".sides .row").first())
    assert.equal(await page.locator(".sides .row").count(), 2 * (records.length - culprit))
    assert.deepEqual(
      (await dev.records(`${ORDER}-fixed`)).map(({ data }) => data),
      eventsOf(ORDER).with(culprit, JSON.parse(corrected)),
    )
    assert.deepEqual(await dev.records(ORDER), records)
  })

  test("keys move the playhead, and a link opens the same position", async (t) => {
    const { start, openTab } = stage(t)
    const { dev, tab, page } = await start()
    await dev.create("long", numbered(0, 1000).with(700, { type: "failure", error: "no room" }))
    const records = await dev.records("long")
    await tab.open("long")
    await tab.isAt(records[999])
    const moves = { ArrowLeft: 998, ArrowUp: 997, PageUp: 977, ArrowRight: 978, Home: 0, ArrowDown: 1, PageDown: 21, e: 700, End: 999 }
    for (const [key, index] of Object.entries(moves)) {
      await page.keyboard.press(key)
      await tab.isAt(records[index])
      await tab.hasInUrl("at", key === "End" ? null : records[index].next)
    }

    await page.keyboard.press("e")
    await tab.isAt(records[700])
    await page.keyboard.press("2")
    await tab.button("count by /type").click()
    await tab.hasInUrl("fold", "count by /type")
    await tab.hasInUrl("at", records[700].next)
    const other = await openTab(dev.url)
    await other.page.goto(page.url())
    await other.isAt(records[700])
    await other.sees(/tick\s*700\b/, other.details)

    await other.open("long", { at: records[996].next })
    await other.isAt(records[996])
    await other.page.keyboard.press(" ")
    await other.isAt(records[999])
    await other.hasInUrl("at", null)
    for (const [key, name] of [
      ["f", "Fork here"],
      ["?", "Keyboard shortcuts"],
    ]) {
      await other.page.keyboard.press(key)
      await other.page.getByRole("dialog", { name }).waitFor()
      await other.page.keyboard.press("Escape")
      await other.page.locator("dialog").waitFor({ state: "detached" })
    }
  })

  test("a link to a place that does not exist says so", async (t) => {
    const { dev, tab } = await stage(t).start()
    await dev.create("short", numbered(0, 3))
    const records = await dev.records("short")
    for (const at of [
      "nonsense",
      `${records[0].next.slice(0, -2)}03`,
      `${records[0].next.slice(0, -4)}9999`,
      `${"9".repeat(16)}_${"0".repeat(16)}`,
    ]) {
      await tab.open("short", { at })
      await tab.sees("The position in the link is not")
      await tab.isAt(records[2])
    }
    for (const [place, text] of [
      ["/nothing", "No such page"],
      ["/stream/a/../b", "A name cannot be empty"],
      ["/stream/%zz", "There is no such stream"],
    ]) {
      await tab.go(place)
      await tab.sees(text)
    }
  })

  test("filters, the search, the conversation and deletion work on the samples", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    await writeSamples(dev)
    const records = await dev.records(ORDER)
    await tab.open(ORDER, { at: records[16].next })
    await tab.button('"parcel_scanned"', tab.details).click()
    await tab.hasRows(records.slice(16, 19))
    await page.keyboard.press("/")
    await page.keyboard.type("SYDNEY\n")
    await tab.hasRows([records[18]])

    await tab.go()
    await page.getByLabel("Search all events").fill("singapore")
    await page.keyboard.press("Enter")
    await page.locator("a.row").click()
    await tab.isAt(records[17])

    await tab.open(RUN, { view: "conversation" })
    await tab.sees("The parcel is in Sydney. Its label says Vienna")
    await tab.button("Next error").click()
    await tab.sees(/track_parcel\s*failed[^]*did not answer/, page.locator(".turn.current"))
    await tab.open("demo/chats/stock", { view: "conversation" })
    await tab.sees(/Is the desk lamp in stock\?[^]*check_stock[^]*Yes, 14 are in stock\./)

    await tab.button("Delete the stream").click()
    await tab.sees("that cannot be undone", tab.dialog)
    assert.equal(await tab.button("Delete").isDisabled(), true)
    await tab.dialog.getByLabel("Type the name").fill("demo/chats/stock")
    await tab.button("Delete").click()
    await tab.link(ORDER).waitFor()
    await tab.link("demo/chats/stock").waitFor({ state: "detached" })
  })
}
