// Transcript files: they are stored, counted, shown and downloaded. TRANSCRIPTS names a folder with further files to count.

import assert from "node:assert/strict"
import { readFileSync, readdirSync } from "node:fs"
import { join } from "node:path"
import { test } from "node:test"
import { gzipSync } from "node:zlib"

import { overflow } from "../lib/browser.js"
import { countsIn } from "../lib/count.js"
import { eventually } from "../lib/server.js"
import { ANSWER, OPENHANDS, SESSIONS, lines } from "../lib/sessions.js"
import { PIXEL, TRANSCRIPTS, span } from "../lib/transcripts.js"

const { TRANSCRIPTS: FOLDER } = process.env
const FURTHER = FOLDER ? readdirSync(FOLDER).map((name) => [`further-${name}`, readFileSync(join(FOLDER, name), "utf8")]) : []
const WORDS = { messages: "message", calls: "tool call", results: "result", failed: "failed", tokens: "token" }

/** Drops files on the page. Each is a name and a content. */
async function dropAll(page, files) {
  const send = (files) => {
    const dataTransfer = new DataTransfer()
    for (const [name, base64] of files) {
      dataTransfer.items.add(new File([Uint8Array.from(atob(base64), (letter) => letter.charCodeAt(0))], name))
    }
    document.body.dispatchEvent(new DragEvent("drop", { dataTransfer, bubbles: true, cancelable: true }))
  }
  const encoded = files.map(([name, content]) => [name, Buffer.from(content).toString("base64")])
  await page.evaluate(send, encoded)
}

const drop = (page, name, content) => dropAll(page, [[name, content]])

/** The samples have ids of one character, which the endpoint would reject. */
function withValidIds(text) {
  const widen = (_, key, id) => `"${key}":"${Buffer.from(id).toString("hex").repeat(key === "traceId" ? 16 : 8)}"`
  return text.replace(/"(traceId|spanId|parentSpanId)":"(\w)"/g, widen)
}

/** A request with a call of a model in each of these traces. */
function otlpRequest(id, traces) {
  const attributes = {
    "gen_ai.operation.name": "chat",
    "gen_ai.input.messages": JSON.stringify([{ role: "user", parts: [{ type: "text", content: "Where is Köln?" }] }]),
  }
  const spans = traces.map((traceId) => span(id, id === "1" ? "" : "1", [0, 1], "chat", attributes, { traceId }))
  const resource = { attributes: [{ key: "service.name", value: { stringValue: "shop" } }] }
  return withValidIds(lines([{ resourceSpans: [{ resource, scopeSpans: [{ scope: { name: "sdk" }, spans }] }] }]))
}

/** The names, attributes and events of the streams in a folder. */
async function streamsIn(dev, prefix) {
  const { streams } = JSON.parse((await dev.send("GET", `../default?list&prefix=${prefix}`)).text)
  const read = async ({ name }) => [
    name.slice(prefix.length),
    JSON.parse((await dev.send("GET", `__ds/attributes/${name}`)).text),
    (await dev.send("GET", name)).text,
  ]
  return Promise.all(streams.map(read))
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
      await drop(page, file, withValidIds(text))
      await page.waitForURL(new RegExp(name))
      for (const [index, counts] of expected.entries()) {
        if (expected.length > 1) await tab.open(`${name}/${index + 1}`)
        await eventually(async () => {
          const totals = (await page.locator(".totals").innerText()).replaceAll(",", "")
          const shown = Object.entries(WORDS).map(([key, word]) => [key, Number(new RegExp(`(\\d+) ${word}`).exec(totals)?.[1] ?? 0)])
          assert.deepEqual(Object.fromEntries(shown), counts, `${file}, run ${index + 1}`)
        })
      }
      await tab.button("Next error").click()
      if (expected.at(-1).failed > 0) await page.locator(".turn.failed.current").waitFor()
      else await tab.sees("No event of this run reports an error")
    }
  })

  test("a file in another encoding, with other line ends or compressed gives the same run, and so does its download", async (t) => {
    const { dev, tab, page } = await begin(t)
    const text = TRANSCRIPTS["claude.jsonl"]
    const windows = `\ufeff${text.replaceAll("\n", "\r\n")}`
    const variants = [text, windows, Buffer.from(windows, "utf16le"), Buffer.from(windows, "utf16le").swap16()]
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
      [Buffer.from(PIXEL, "base64"), "its line 1 is not UTF-8"],
      ["Dear Ada,", "it is not JSON"],
      [`${TRANSCRIPTS["pi.jsonl"]}{"cut\n{}`, "its line 7"],
      [`${TRANSCRIPTS["pi.jsonl"]}{"a":1,}`, "its line 7 has a trailing comma"],
      [`[\n${" 1,\n".repeat(300)} NaN\n]`, "its line 302 has an unexpected “NaN”"],
      ["", "it has no messages"],
    ]) {
      await drop(page, "file.json", content)
      await tab.sees(new RegExp(`file.json is no transcript.*${cause}`), tab.dialog)
      await tab.button("Close").click()
    }
    assert.deepEqual(JSON.parse((await dev.send("GET", "../default?list")).text).streams, [])
  })

  test("the file of each agent opens with its calls, and leads to the one that failed", async (t) => {
    const { tab, page } = await begin(t)
    const drops = Object.entries(SESSIONS).map(([name, { text }]) => [name, [[`${name}.json`, text]]])
    const eventFiles = OPENHANDS.map((event, index) => [`event-0000${index}-ab.json`, JSON.stringify(event)])
    for (const [name, files] of [...drops, ["events", eventFiles.toReversed()]]) {
      await tab.go()
      await dropAll(page, files)
      await page.waitForURL(new RegExp(`imports/${name}$`))
      await tab.sees(/2 tool calls[^]*1 failed/, page.locator(".totals"))
      await tab.sees(ANSWER, page.locator(".conversation"))
      await tab.button("Next error").click()
      await tab.sees(/7 ran[^]*make test/, page.locator(".turn.failed.current"))
    }
  })

  test("a file of OTLP gives the streams, events and attributes that the endpoint gives", async (t) => {
    const { dev, tab, page } = await begin(t)
    const record = { timeUnixNano: "1790000000000000001", body: { stringValue: "Hello" } }
    const logs = lines([{ resourceLogs: [{ scopeLogs: [{ logRecords: [record, { ...record, traceId: "a" }] }] }] }])
    const requests = [
      ["traces", otlpRequest("2", ["a", "b", "c"])],
      ["logs", withValidIds(logs)],
      ["traces", otlpRequest("1", ["b", "a"])],
    ]
    for (const [signal, body] of requests) {
      await dev.send("POST", `__ds/otlp/v1/${signal}`, body, { "Content-Type": "application/json" })
    }
    const expected = await streamsIn(dev, "traces/")
    assert.equal(expected.length, 4)
    assert.equal(expected[0][1].title, "Where is Köln?")
    const text = requests.map(([, body]) => body).join("")
    for (const [folder, content] of [
      ["imports/spans/", text],
      ["imports/spans-2/", Buffer.from(`\ufeff${text.replaceAll("\n", "\r\n")}`, "utf16le")],
    ]) {
      await drop(page, "spans.jsonl", content)
      await tab.hasInUrl("prefix", folder)
      assert.deepEqual(await streamsIn(dev, folder), expected)
    }
    await drop(page, "download.jsonl", expected[1][2])
    await page.waitForURL(/imports\/download$/)
    assert.deepEqual(await streamsIn(dev, "imports/download"), [["", ...expected[1].slice(1)]])
  })

  test("a file of OTLP says which spans the endpoint has rejected", async (t) => {
    const { tab, page } = await begin(t)
    await drop(page, "none.json", otlpRequest("1", ["abcd"]))
    await tab.sees(/rejected 1 span or log record: .*\bids?\b/, tab.dialog)
    await tab.button("Close").click()
    await drop(page, "some.json", otlpRequest("1", ["a", "abcd"]))
    await tab.sees(/rejected 1 span.* has 1 span/, tab.dialog)
    await tab.button("Open what was stored").click()
    await tab.sees("Where is Köln?", page.locator(".conversation"))
  })

  test("a file of unknown JSON names the known formats, and opens as events on request", async (t) => {
    const { dev, tab, page } = await begin(t)
    await drop(page, "orders.json", '[{"n":9007199254740993},[2]]')
    await tab.sees(/orders.json has no messages[^]*ATIF, Claude Code, Codex/, tab.dialog)
    assert.deepEqual(await streamsIn(dev, "imports/"), [])
    await tab.button("Open as events").click()
    await page.waitForURL(/imports\/orders$/)
    await tab.hasRows(await dev.records("imports/orders"))
    assert.equal((await dev.send("GET", "imports/orders")).text, '[{"n":9007199254740993},[2]]')

    const large = Array.from({ length: 120 }, (_, n) => ({ n, text: "x".repeat(10_000) }))
    await drop(page, "large.jsonl", lines(large))
    await tab.button("Open as events").click()
    await page.waitForURL(/imports\/large$/)
    assert.deepEqual((await dev.records("imports/large")).map(({ data }) => data), large)
    assert.equal((await dev.send("GET", "__ds/attributes/imports/large")).text, "{}")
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
    const { dev, tab, page } = await stage(t).start({}, { viewport: { width: 390, height: 800 } })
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
