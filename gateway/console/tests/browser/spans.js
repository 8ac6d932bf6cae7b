// The page of one trace: what a span got and gave, the filter, failures, times, and the room for the conversation.

import assert from "node:assert/strict"
import { test } from "node:test"

import { overflow, violations } from "../lib/browser.js"
import { eventually } from "../lib/server.js"
import { NAME, chat, requestOf, say, span, support } from "../lib/support.js"
import { PIXEL } from "../lib/transcripts.js"

const LAPTOP = { viewport: { width: 1360, height: 820 }, timezoneId: "UTC" }

export function spanTests(stage) {
  async function open(t, spans) {
    const scene = await stage(t).start({}, LAPTOP)
    await scene.dev.send("POST", "__ds/otlp/v1/traces", requestOf(spans), { "Content-Type": "application/json" })
    await scene.tab.open(NAME)
    return { ...scene, section: (name) => scene.page.getByRole("region", { name, exact: true }) }
  }

  test("one click shows what a span got and gave, and its link shows the same", async (t) => {
    const { tab, page, section } = await open(t, support())
    await tab.sees(/my kettle[^]*first call[^]*track[^]*second call[^]*It is near/, section("Conversation"))
    await tab.button("Input and output").last().click()
    await tab.sees(/system[^]*Be brief[^]*user[^]*my kettle[^]*track[^]*order\s*7[^]*in Köln/, section("Input"))
    await tab.sees("It is near.", section("Output"))
    await tab.button("Raw").click()
    await tab.sees("It is **near**.", section("Output"))
    await tab.button("Documents").click()
    await tab.sees(/terms.pdf\s*score 0.75[^]*Delivery takes \*two\* days/, section("Documents"))

    await tab.button("Timeline").click()
    await page.getByRole("button", { name: "first call" }).click()
    await tab.sees("first call", tab.details)
    await tab.button("Conversation").click()
    await tab.hasInUrl("view", "conversation")
    await page.reload()
    await tab.sees(/track\s*Finds a parcel/, section("Tools"))
    await tab.sees(/call of\s*track[^]*order\s*7/, section("Output"))
    await tab.sees(/tier\s*gold/, section("Attributes"))
    assert.doesNotMatch(await tab.details.innerText(), /Köln|gen_ai.input.messages/)

    await page.setViewportSize({ width: 390, height: 800 })
    for (const colorScheme of ["light", "dark"]) {
      await page.emulateMedia({ colorScheme })
      await eventually(async () => assert.deepEqual(await violations(page), []))
    }
    assert.ok((await overflow(page)) <= 0)
  })

  test("a span with 100 kB of context, a long history and a photo is short, and loses nothing", async (t) => {
    const context = `${"A line of the *handbook*. ".repeat(4000)}What is on this photo?`
    const bytes = Buffer.concat([Buffer.from(PIXEL, "base64"), Buffer.alloc(1 << 20)])
    const photo = { type: "blob", modality: "image", mime_type: "image/png", content: bytes.toString("base64") }
    const history = Array.from({ length: 40 }, (_, index) => say(index % 2 ? "assistant" : "user", `turn ${index}`))
    const call = chat([...history, say("user", context, photo)], [say("assistant", "A kettle.")])
    const { tab, section } = await open(t, [span(1, 0, "chat", [0, 1], call)])
    await tab.button("Input and output").click()
    for (const part of [section("Conversation"), tab.details]) {
      await tab.sees(/What is on this photo\?[^]*A kettle/, part)
      assert.ok((await part.innerText()).length < 3000)
      await eventually(async () => assert.equal(await part.locator("img").evaluate((image) => image.naturalWidth), 1))
    }
    await section("Input").getByRole("button", { name: "Show earlier messages" }).click()
    await section("Input").getByRole("button", { name: "Show all" }).click()
    const expected = [...history.map(({ parts }) => parts[0].content), context]
    await eventually(async () => assert.deepEqual(await section("Input").locator(".prose").allInnerTexts(), expected))
  })

  test("a failed trace names its cause, and leaves two thirds of the height to the conversation", async (t) => {
    const cause = `The database is down. ${"It refused us. ".repeat(30)}`
    const { tab, page, section } = await open(t, support(cause, "a-long-id-".repeat(4)))
    await tab.sees(/This run failed:\s*The database is down/, page.locator(".cause"))
    await tab.sees("12 s", page.locator(".totals"))
    await tab.link("Whole conversation").waitFor()
    const { y, height } = await section("Conversation").boundingBox()
    assert.ok(height >= (820 * 2) / 3 && y + height <= 820, `${height} pixels from ${y}`)
    await tab.button("Fork here").waitFor()
    assert.equal(await page.locator(".stream .primary").count(), 0)
  })

  test("the filter keeps each span that the server matches", async (t) => {
    const { dev, tab, page, section } = await open(t, support())
    const titles = page.locator(".turn .turn-title")
    for (const [filter, expected] of [
      [{ contains: "SHIPMENTS" }, ["look-up"]],
      [{ where: "/attributes/db.query.text" }, ["look-up"]],
      [{ contains: "0000000000000003" }, ["handbook"]],
      [{ contains: "execute_tool" }, ["track"]],
      [{ contains: "kettle" }, ["user", "second call"]],
      [{ where: "/name=look-up" }, ["look-up"]],
      [{ where: "/name=look-up", contains: "kettle" }, []],
    ]) {
      const query = new URLSearchParams(filter)
      if (filter.contains) query.set("ignore-case", "true")
      const { text } = await dev.send("GET", `${NAME}?${query}`)
      assert.equal(JSON.parse(text).length, expected.length)
      await tab.open(NAME, filter)
      await tab.sees(new RegExp(`^${expected.length} of \\d+ match\\n`), page.locator(".totals"))
      assert.deepEqual(await titles.allInnerTexts(), expected)
    }
    await tab.open(NAME, { contains: "shipments" })
    await tab.sees(/db.query.text\s*select shipments/, section("Conversation"))
    const hit = (await dev.records(NAME)).find(({ data }) => data.name === "look-up")
    await tab.open(NAME, { at: hit.next, mark: "shipments" })
    await tab.sees("select shipments", section("Attributes"))

    await dev.create("chat", [
      { type: "RUN_STARTED", runId: "r-17" },
      { role: "user", content: "Hello", run: "r-17" },
    ])
    await tab.open("chat", { contains: "r-17" })
    await tab.sees("1 of 1 match, and 1 event that only Events shows")
  })

  test("a trace without messages opens as a timeline, and says that content was not recorded", async (t) => {
    const call = span(2, 1, "silent call", [1, 2], { "gen_ai.operation.name": "chat" })
    const { tab, page, section } = await open(t, [call, span(1, 0, "POST /chat", [0, 3])])
    await tab.sees(/messages were not recorded[^]*POST \/chat/, section("Timeline"))
    await page.getByRole("button", { name: "silent call" }).click()
    await tab.sees("messages were not recorded", tab.details)
    await tab.button("Conversation").click()
    await tab.sees("content not recorded", page.locator(".turn.model"))
  })

  test("what a user typed keeps every character, also in the input of a span", async (t) => {
    const typed = "Delete C:\\Users\\_temp\\*.log\n\n- old  `line`\n+ **new** <b>&amp;\n    # [a](https://example.com)"
    const { tab, page } = await open(t, [span(1, 0, "chat", [0, 1], chat([say("user", typed)], []))])
    await tab.button("Input and output").click()
    await eventually(async () => assert.deepEqual(await page.locator(".user .prose").allInnerTexts(), [typed, typed]))
  })

  test("the bar shows and finds the times of the cards, in a trace and in a transcript", async (t) => {
    const { dev, tab, page } = await open(t, support())
    const box = page.getByLabel("Go to a time")
    const shows = (time) => eventually(async () => assert.equal(await box.getAttribute("placeholder"), time))
    const goTo = async (time, card) => {
      await box.fill(time)
      await box.press("Enter")
      await tab.sees(new RegExp(`${card}[^]*${time}`), page.locator(".turn.current"))
      await shows(`${time}.000`)
    }
    await tab.button("Input and output").last().click()
    await shows("10:00:09.000")
    await goTo("10:00:02", "handbook")
    await tab.button("Events").click()
    await shows(await page.locator(".row[aria-selected=true] .time").innerText())

    await dev.create("old", [
      { role: "user", content: "Hello", timestamp: "2024-05-06T08:00:00Z" },
      { role: "assistant", content: "Hi", timestamp: "2024-05-06T08:00:30Z" },
    ])
    await tab.open("old")
    await shows("08:00:30.000")
    await goTo("08:00:00", "user")
  })
}
