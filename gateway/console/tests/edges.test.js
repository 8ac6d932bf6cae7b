// The console in Chromium where it meets forks, trims, reused names and text: it must not show or write what is not stored.

import assert from "node:assert/strict"
import { after, before, describe, test } from "node:test"

import { CHROMIUM, launch, newPage } from "./lib/browser.js"
import { BUCKET, Dev, Owner, numbered } from "./lib/server.js"
import { Tab } from "./lib/tab.js"

describe("at the edges", { skip: !CHROMIUM && "there is no Chromium on PATH" }, () => {
  const shared = new Owner()
  let browser, dev
  before(async () => {
    browser = await launch(shared)
    dev = await Dev.start(shared)
  })
  after(() => shared.end())
  const newTab = async (t) => new Tab(await newPage(Owner.of(t), browser, dev.url), dev.url)

  test("Compare shows the own events of a fork whose source was trimmed, and reads again", async (t) => {
    const tab = await newTab(t)
    await dev.create("source")
    for (const event of numbered(0, 8)) await dev.append("source", [event])
    const records = await dev.records("source")
    await dev.create("fork", [{ own: "first" }], { "Stream-Forked-From": `/${BUCKET}/source`, "Stream-Fork-Offset": records[2].next })
    await dev.trim("source", records[6].offset)
    await tab.go(`/compare?left=${BUCKET}/source&right=${BUCKET}/fork`)
    await tab.sees("source was trimmed")
    await tab.sees('"first"', tab.page.locator(".sides"))
    await dev.append("fork", [{ own: "second" }])
    await tab.button("Compare").click()
    await tab.sees('"second"', tab.page.locator(".sides"))
    await dev.delete("source")
    await tab.open("fork")
    await tab.sees("fork of source, which was deleted")
  })

  test("an edited event keeps its line breaks", async (t) => {
    const tab = await newTab(t)
    await dev.send("PUT", "lines", "a\r\nb\r\n", { "Content-Type": "text/plain" })
    await tab.open("lines")
    await tab.button("Fork here").click()
    await tab.dialog.getByLabel("Replace it").check()
    await tab.dialog.locator("textarea").fill("x\nb\n")
    await tab.button("Create fork").click()
    await tab.link("Open the fork").waitFor()
    assert.equal((await dev.send("GET", "lines-fork")).text, "x\r\nb\r\n")
  })

  test("NDJSON is text, has errors, and is filtered by text", async (t) => {
    const tab = await newTab(t)
    const type = "application/x-ndjson"
    await dev.send("PUT", "log", '{"level":"error"}\n', { "Content-Type": type })
    await dev.write("log", type, '{"file":"/var/log"}\n')
    const records = await dev.records("log")
    await tab.open("log")
    await tab.sees('"/var/log"', tab.details)
    await tab.button("Next error").click()
    await tab.isAt(records[0])
    await tab.page.getByLabel("Filter: text").fill("/var/log")
    await tab.page.keyboard.press("Enter")
    await tab.hasRows([records[1]])
  })

  test("a dialog deletes only the stream for which it was opened", async (t) => {
    const tab = await newTab(t)
    await dev.create("reused", [{ first: true }])
    await tab.open("reused")
    await tab.button("Delete the stream").click()
    await tab.dialog.getByLabel("Type the name").fill("reused")
    await dev.delete("reused")
    await dev.create("reused", [{ second: true }])
    await tab.button("Delete", tab.dialog).click()
    await tab.sees("Nothing was deleted", tab.dialog)
    assert.equal((await dev.records("reused")).length, 1)
  })

  test("a paused list stays in its place when more events arrive than it holds", async (t) => {
    const tab = await newTab(t)
    await dev.create("burst", numbered(0, 3))
    const records = await dev.records("burst")
    await tab.open("burst")
    await tab.isAt(records[2])
    await tab.page.keyboard.press("ArrowUp")
    await tab.isAt(records[1])
    await dev.append("burst", numbered(3, 12_000))
    await tab.page.waitForFunction(() => document.querySelectorAll(".rows .row").length > 3)
    await tab.isAt(records[1])
  })

  test("a conversation shows neither a role nor a text that was not written", async (t) => {
    const tab = await newTab(t)
    await dev.create(
      "chat",
      ["do ", "NOT ", "do it"].map((delta) => ({ type: "TEXT_MESSAGE_CONTENT", messageId: "m", delta })),
    )
    await tab.open("chat", { view: "conversation" })
    await tab.sees(/^message\s+began earlier.*do NOT do it$/s, tab.page.locator(".turn"))
    await tab.open("chat", { view: "conversation", contains: "do" })
    await tab.sees(/do NOT do it$/, tab.page.locator(".turn"))
  })

  test("a stopped fold leads to the event that it refused", async (t) => {
    const tab = await newTab(t)
    await dev.create("sums", [{ i: 1 }, { i: "x" }, { i: 4 }])
    await tab.open("sums", { tab: "change", fold: "sum /i" })
    await tab.sees("The fold stopped at an earlier event", tab.details)
    await tab.button("Go there").click()
    await tab.isAt((await dev.records("sums"))[1])
    await tab.sees("The fold stops at this event", tab.details)
  })
})
