// Content that breaks viewers. It is shown as it is stored, and none of it runs.

import assert from "node:assert/strict"
import { readFile } from "node:fs/promises"
import { test } from "node:test"

import { overflow } from "../lib/browser.js"
import { encode, numbered } from "../lib/server.js"

const NARROW = { viewport: { width: 900, height: 700 } }
const MARKUP = "<img src=x onerror=alert(1)><script>alert(2)</script>"
/** A name has no slash within a segment. */
const NAME = `<u id=made>"'&amp;/<img src=x onerror=alert(3)> ?#%é`

/** The bytes that the button "Save" downloads. */
async function saved(tab) {
  const [download] = await Promise.all([tab.page.waitForEvent("download"), tab.button("Save").click()])
  return readFile(await download.path())
}

export function contentTests(stage) {
  test("markup in values, keys, names and attributes stays text on every screen", async (t) => {
    const { dev, tab, page } = await stage(t).start({}, NARROW)
    const events = [
      { role: MARKUP, content: `${MARKUP} [link](javascript:alert(4))` },
      { type: "TOOL_CALL_START", toolCallId: "c", toolCallName: MARKUP },
      { type: "<u id=made>", [MARKUP]: MARKUP, ["__proto__"]: { href: "javascript:alert(5)" }, reversed: "a\u202eb" },
    ]
    await dev.create(NAME, events, { "Stream-Attributes": JSON.stringify({ title: MARKUP, "<u id=made>": "<u id=made>" }) })
    await dev.create("other", [{ [MARKUP]: 1 }])
    await dev.send("PUT", "page", MARKUP, { "Content-Type": "text/html" })
    await dev.create("wakes")
    await dev.send("PUT", "__ds/folds/all?prefix=%3Cu", "merge")
    const subscription = { type: "pull-wake", streams: [NAME], wake_stream: "wakes", description: MARKUP }
    await dev.send("PUT", "__ds/subscriptions/work", JSON.stringify(subscription))
    await dev.append(NAME, events.slice(-1))
    const showsText = async (text, within) => {
      await tab.sees(text, within)
      assert.equal(await page.locator("#made, main img, dialog img, body script, iframe, a:not([href^='#/'])").count(), 0)
      assert.ok((await overflow(page)) <= 0)
    }

    await tab.go()
    await showsText(MARKUP)
    await tab.link(NAME).click()
    await showsText(MARKUP, page.locator(".conversation"))
    await tab.button("Timeline").click()
    await showsText(MARKUP, page.locator(".lane"))
    await tab.button("Events").click()
    await showsText(MARKUP, tab.details)
    await showsText("a\\u202eb", tab.details)
    await showsText(MARKUP, page.locator(".stream-head"))
    assert.equal(await page.title(), `${NAME} · Ursula`)
    await tab.button("Raw").click()
    await showsText(JSON.stringify(events[2]).replace("\u202e", "\\u202e"), tab.details)
    await tab.button("Tree").click()
    await tab.button("State").click()
    await tab.button('"c"', tab.details).click()
    await showsText("set /toolCallId", tab.details)
    await tab.button("Conversation").click()
    await showsText(`${MARKUP} [link](javascript:alert(4))`, page.locator(".conversation"))
    await tab.button("Fork here").click()
    await tab.button("Create fork").click()
    await showsText(`Created ${NAME}-fork`, tab.dialog)
    await tab.link("Open the fork").click()
    await showsText(`fork of ${NAME}`)

    await tab.go(`/compare?${new URLSearchParams({ left: `default/${encode(NAME)}`, right: "default/other", fold: "merge" })}`)
    await showsText(/Difference of the states[^]*<script>[^]*Events from the first difference[^]*<img/)
    await tab.go(`?${new URLSearchParams({ contains: "<script>" })}`)
    await showsText(NAME)
    await tab.go("/workers")
    await showsText(MARKUP)
    await showsText(NAME)
    await tab.open("page")
    await showsText(MARKUP, tab.details)
    await tab.open(NAME, { where: `x${MARKUP}` })
    await page.getByRole("alert").waitFor()
    await showsText("x<img src=x")
  })

  test("integers beyond 2^53 keep their digits in rows, states, filters and forks", async (t) => {
    const { dev, tab } = await stage(t).start()
    const texts = ['{"id":9007199254740992}', '{"id":9007199254740993,"2":1.50,"1":-18446744073709551617}']
    await dev.create("large", texts)
    const records = await dev.records("large")
    await tab.open("large", { fold: "merge" })
    await tab.sees(/9007199254740992[^]*9007199254740993.*1\.50.*-18446744073709551617/s, tab.rows)
    await tab.button("Change").click()
    await tab.sees(/\/id\s*9007199254740992\s*9007199254740993/, tab.details)
    await tab.button("Event").click()
    await tab.button("9007199254740993", tab.details).click()
    await tab.hasRows([records[1]])
    await tab.button("Fork here").click()
    await tab.dialog.getByLabel("Replace it").check()
    await tab.button("Create fork").click()
    await tab.sees("Created large-fork", tab.dialog)
    assert.equal((await dev.send("GET", "large-fork?offset=-1")).text.replace(/\s/g, ""), `[${texts.join(",")}]`)
  })

  test("a message of 16 MiB is cut on the screen, and saved whole", async (t) => {
    const { dev, tab, page } = await stage(t).start({}, NARROW)
    // The stored form has a comma after the message.
    const text = `{"type":"large","text":"${"x".repeat((16 << 20) - 27)}"}`
    await dev.create("large", numbered(0, 2))
    await tab.open("large")
    await tab.hasRows(await dev.records("large"))
    const next = await dev.write("large", "application/json", text)
    await tab.isAt({ next })
    await page.reload()
    await tab.isAt({ next })
    for (const form of ["Tree", "Raw", "Hex"]) {
      await tab.button(form).click()
      await tab.sees(
        form === "Hex" ? "7b 22 74 79 70 65" : form === "Raw" ? '{"type":"large"' : "Show more of 16,777,191 characters",
        tab.details,
      )
      assert.ok((await page.evaluate(() => document.body.textContent.length)) < 100_000)
      assert.ok((await overflow(page)) <= 0)
    }
    assert.ok((await saved(tab)).equals(Buffer.from(text)))
    await tab.button("Tree").click()
    await page.keyboard.press("ArrowLeft")
    await tab.sees(/tick"\s*n\s*1\b/, tab.details)
  })

  test("JSON as deep as a JSON stream takes, and 1,000 deep as text, opens level by level", async (t) => {
    const { dev, tab, page } = await stage(t).start({}, NARROW)
    const nested = (depth) => `${'{"a":'.repeat(depth)}"bottom"${"}".repeat(depth)}`
    await dev.create("deep", [nested(126)])
    await assert.rejects(dev.append("deep", [nested(1000)]), /400 .*nested deeper than 126/)
    await dev.send("PUT", "deeper", `${nested(1000)}\n`, { "Content-Type": "application/x-ndjson" })
    for (const [name, depth] of [
      ["deeper", 1000],
      ["deep", 126],
    ]) {
      await tab.open(name)
      const closed = tab.details.getByRole("button", { expanded: false })
      await closed.waitFor()
      const levels = await page.locator(".node").count()
      for (let level = 1; level <= 15; level++) {
        await closed.click()
        await page
          .locator(".node")
          .nth(levels + level - 1)
          .waitFor()
      }
      assert.ok((await overflow(page)) <= 0)
      await tab.button("Raw").click()
      await tab.sees(nested(depth), tab.details)
    }
    await tab.open("deep", { fold: "latest", tab: "state" })
    await tab.details.getByRole("button", { expanded: false }).waitFor()
  })

  test("binary data and invalid UTF-8 are shown and saved as their bytes", async (t) => {
    const { dev, tab } = await stage(t).start()
    const cases = [
      ["binary", "application/octet-stream", Buffer.from(Array.from({ length: 256 }, (_, index) => 255 - index)), "ff fe fd fc"],
      ["invalid", "text/plain", Buffer.from([0x68, 0x69, 0xc3, 0x28, 0xff, 0xed, 0xa0, 0x80]), "68 69 c3 28 ff ed a0 80"],
      ["lines", "application/x-ndjson", Buffer.from([0x7b, 0xff, 0x7d, 0x0a]), "7b ff 7d 0a"],
      ["control", "text/plain", Buffer.from("\ufeffa\0b\r\n\u001b[31m"), "\\ufeffa\\u0000b\\r"],
    ]
    for (const [name, type, bytes, shown] of cases) {
      await dev.send("PUT", name, bytes, { "Content-Type": type })
      await tab.open(name)
      await tab.sees(shown, tab.rows)
      // The second copy arrives live.
      await tab.isAt({ next: await dev.write(name, type, bytes) })
      await tab.sees(shown, tab.rows.last())
      await tab.sees(shown, tab.details)
      assert.deepEqual(await saved(tab), bytes)
    }
  })
}
