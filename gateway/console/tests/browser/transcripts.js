// Transcript files: they are stored, counted, shown and downloaded. TRANSCRIPTS names a folder with further files to count.

import assert from "node:assert/strict"
import { readFileSync, readdirSync } from "node:fs"
import { join } from "node:path"
import { test } from "node:test"
import { gzipSync } from "node:zlib"

import { overflow } from "../lib/browser.js"
import { countsIn } from "../lib/count.js"
import { eventually } from "../lib/server.js"
import { PIXEL, TRANSCRIPTS, span } from "../lib/transcripts.js"

const { TRANSCRIPTS: FOLDER } = process.env
const FURTHER = FOLDER ? readdirSync(FOLDER).map((name) => [`further-${name}`, readFileSync(join(FOLDER, name), "utf8")]) : []
const WORDS = { messages: "message", calls: "tool call", results: "result", failed: "failed", tokens: "token" }

/** Drops a file on the page. */
async function drop(page, name, content) {
  const send = ([name, base64]) => {
    const dataTransfer = new DataTransfer()
    dataTransfer.items.add(new File([Uint8Array.from(atob(base64), (letter) => letter.charCodeAt(0))], name))
    document.body.dispatchEvent(new DragEvent("drop", { dataTransfer, bubbles: true, cancelable: true }))
  }
  await page.evaluate(send, [name, Buffer.from(content).toString("base64")])
}

export function transcriptTests(stage) {
  async function begin(t) {
    const scene = await stage(t).start()
    await scene.tab.go()
    await scene.tab.sees("No streams yet")
    return scene
  }

  test("the totals of each transcript are those that a separate script counts", async (t) => {
    const { tab, page } = await begin(t)
    for (const [file, text] of [...Object.entries(TRANSCRIPTS), ...FURTHER]) {
      const [name, expected] = [`imports/${file.replace(/\.\w+$/, "").replace(/\W|_/g, "-")}`, countsIn(text)]
      await tab.go()
      await drop(page, file, text)
      await page.waitForURL(/imports/)
      for (const [index, counts] of expected.entries()) {
        await tab.open(expected.length > 1 ? `${name}/${index + 1}` : name)
        await eventually(async () => {
          const totals = (await page.locator(".totals").innerText()).replaceAll(",", "")
          const shown = Object.entries(WORDS).map(([key, word]) => [key, Number(new RegExp(`(\\d+) ${word}`).exec(totals)?.[1] ?? 0)])
          assert.deepEqual(Object.fromEntries(shown), counts, `${file}, run ${index + 1}`)
        })
      }
      await tab.button("Next error").click()
      if (expected.at(-1).failed > 0) await page.locator(".turn.failed.current").waitFor()
      else await tab.sees("Nothing in this run has failed")
    }
  })

  test("a file in another encoding, with other line ends or compressed gives the same run, and so does its download", async (t) => {
    const { dev, tab, page } = await begin(t)
    const text = TRANSCRIPTS["claude.jsonl"]
    const windows = `\ufeff${text.replaceAll("\n", "\r\n")}`
    const variants = [text, windows, Buffer.from(windows, "utf16le"), Buffer.from(text, "utf16le").swap16(), Buffer.from(text, "latin1")]
    for (const [index, content] of [...variants, text.replaceAll("\n", "\r"), gzipSync(text)].entries()) {
      const name = `imports/run${index ? `-${index + 1}` : ""}`
      await drop(page, "run.jsonl", content)
      await page.waitForURL(new RegExp(`${name}$`))
      assert.equal((await dev.records(name)).map(({ data }) => `${JSON.stringify(data)}\n`).join(""), text)
    }
    const [download] = await Promise.all([page.waitForEvent("download"), tab.button("Download the stream").click()])
    assert.equal(readFileSync(await download.path(), "utf8"), text)
  })

  test("a file that is no transcript is refused with its cause, and nothing is stored", async (t) => {
    const { dev, tab, page } = await begin(t)
    for (const [content, cause] of [
      [Buffer.from(PIXEL, "base64"), "it is not JSON"],
      [`${TRANSCRIPTS["pi.jsonl"]}{"cut\n{}`, "its line 7"],
      ['{"name":"a package"}', "it has no messages"],
      ["", "it has no messages"],
    ]) {
      await drop(page, "file.json", content)
      await tab.sees(new RegExp(`file.json is no transcript.*${cause}`), tab.dialog)
      await tab.button("Close").click()
    }
    assert.deepEqual(JSON.parse((await dev.send("GET", "../default?list")).text).streams, [])
  })

  test("a session shows its sub-agent, its images and its own times", async (t) => {
    const { tab, page } = await begin(t)
    await drop(page, "claude.jsonl", TRANSCRIPTS["claude.jsonl"])
    await tab.sees(/Task\s*Find a flight\s*sub-agent: 2 steps[^]*6\.0 s[^]*book\s*failed[^]*3\.0 s/)
    await tab.sees("19 s", page.locator(".totals"))
    assert.deepEqual(await page.locator(".turn.user .prose, .prose strong").allInnerTexts(), ["Book a seat to Köln.", "full"])
    await page.getByRole("button", { name: "Task" }).click()
    await tab.sees(/flight\s*Köln 7/, page.locator(".turn.current"))
    await page.getByRole("button", { name: "Read" }).click()
    await tab.sees("After the image")
    await eventually(async () => assert.equal(await page.locator(".turn img").evaluate((image) => image.naturalWidth), 1))
    await tab.button("Raw text").click()
    await tab.sees("The flight is **full**.", page.locator(".conversation"))
    await tab.button("Timeline").click()
    await tab.sees("Search flights.", page.locator(".lane"))
    const depths = await page
      .locator(".lane:not(.axis)")
      .evaluateAll((lanes) => lanes.map((lane) => lane.style.getPropertyValue("--depth")))
    assert.equal(depths.join(""), "00112211")
  })

  test("odd content is shown as text, nothing is hidden, and no other host is contacted", async (t) => {
    const { dev, tab, page } = await stage(t).start([], { viewport: { width: 390, height: 800 } })
    const markup = "<img src=x onerror=alert(1)> [a](javascript:alert(2)) ![b](https://example.com/b.png) **open `code"
    const blocks = [
      { type: "hologram", depth: 3 },
      { type: "image_url", image_url: { url: "https://example.com/a.png" } },
      { type: "image_url", image_url: { url: `data:image/png;base64,${PIXEL.slice(0, -4)}${"A".repeat(14_000_000)}` } },
    ]
    await dev.create("odd", [
      { role: "user", content: blocks },
      { role: "assistant", content: `${markup}\n\n\`\`\`\n${"long ".repeat(6000)}THE END` },
      { role: "assistant", content: null, refusal: "I will not.", tool_calls: [{ id: "a", function: { name: "wait", arguments: "{" } }] },
      ...["first", "second"].map((content) => ({ role: "tool", tool_call_id: "unknown", content })),
      { type: "weather", sky: "grey" },
    ])
    await dev.close("odd")
    await tab.open("odd")
    const view = page.locator(".conversation")
    await tab.sees(/hologram[^]*not loaded:\s*https:\/\/example.com\/a.png[^]*Show the image of 10\.0 MiB/, view)
    await tab.sees("<img src=x onerror=alert(1)> [a](javascript:alert(2)) b **open `code", view)
    await tab.sees(/I will not\.[^]*wait\s*no result[^]*without a call\s*first[^]*without a call\s*second[^]*weather[^]*grey/, view)
    assert.deepEqual(await view.locator("a, img").evaluateAll((all) => all.map(({ href }) => href)), ["https://example.com/b.png"])
    await page.getByRole("button", { name: "Show all" }).click()
    await tab.sees("long THE END", view)
    await page.getByRole("button", { name: "Show the image" }).click()
    await view.locator("img").waitFor({ state: "attached" })
    assert.ok((await overflow(page)) <= 0)

    await dev.create("cycle", [span("a", "b", [0, 1], "hen", {}), span("b", "a", [0, 1], "egg", {}), span("c", "c", [1, 2], "self", {})])
    await tab.open("cycle", { view: "timeline" })
    await eventually(async () =>
      assert.deepEqual((await page.locator(".lane .turn-title").allInnerTexts()).toSorted(), ["egg", "hen", "self"]),
    )
  })
}
