// Measures the console: how soon the end of a long stream and a long run are visible, and how a page bears a fast stream. It is not a test.
//
//     URSULA_PROGRAM=../../target/release/ursula node bench.js [SECONDS]

import { setTimeout as sleep } from "node:timers/promises"

import { launch } from "./tests/lib/browser.js"
import { BUCKET, Dev, Owner, PATIENCE_MS } from "./tests/lib/server.js"

const EVENTS = 1_000_000
const EVENTS_IN_APPEND = 1000
const DELTAS = 100_000
const LOADS = 5
const EVENTS_PER_SECOND = 5000
const APPENDS_PER_SECOND = 50
const SAMPLES = 10

const eventsFrom = (first, count) =>
  Array.from(
    { length: count },
    (_, index) => `{"type":"measured","n":${first + index},"sensor":"hall-${index % 7}","value":${(index * 37) % 1000}}`,
  )

/** A page with an empty cache. It has none of the checks of the tests, which would slow it. */
async function coldPage(browser) {
  const page = await browser.newPage({ viewport: { width: 1440, height: 900 } })
  page.setDefaultTimeout(PATIENCE_MS)
  page.on("pageerror", (error) => console.error(error))
  return page
}

/** Runs in the page: notes the time from the navigation until the frame with a row has been drawn. */
function timeRow(id) {
  globalThis.visibleAt = new Promise((resolve) => {
    const observer = new MutationObserver(() => {
      if (!document.getElementById(id)) return
      observer.disconnect()
      requestAnimationFrame(() => setTimeout(() => resolve(performance.now())))
    })
    observer.observe(document, { subtree: true, childList: true })
  })
}

async function measureOpening(dev, browser) {
  await dev.create("long")
  let tail
  for (let count = 0; count < EVENTS; count += EVENTS_IN_APPEND) tail = await dev.append("long", eventsFrom(count, EVENTS_IN_APPEND))
  const times = { "a new page with an empty cache": [], "an open console": [] }
  const [cold, open] = Object.values(times)
  for (let load = 0; load < LOADS; load++) {
    const page = await coldPage(browser)
    await page.addInitScript(timeRow, `event-${tail}`)
    await page.goto(`${dev.url}/console/#/${BUCKET}/stream/long`)
    cold.push(Math.round(await page.evaluate(() => globalThis.visibleAt)))
    await page.getByRole("link", { name: "Streams" }).click()
    await page.getByRole("link", { name: "long" }).waitFor()
    await page.evaluate(timeRow, `event-${tail}`)
    const click = async () => {
      const began = performance.now()
      document.querySelector("a.name").click()
      return (await globalThis.visibleAt) - began
    }
    open.push(Math.round(await page.evaluate(click)))
    await page.close()
  }
  for (const [place, all] of Object.entries(times)) {
    const median = all.toSorted((a, b) => a - b)[LOADS >> 1]
    console.log(`in ${place}, the end of ${EVENTS.toLocaleString("en-US")} events is visible after ${median} ms (of ${all.join(", ")})`)
  }
}

/** A run of ten answers, each in a tenth of the deltas. */
async function measureRun(dev, browser) {
  await dev.create("run")
  for (let answer = 0; answer < 10; answer++) {
    const event = (phase, more) => ({ type: `TEXT_MESSAGE_${phase}`, messageId: `m${answer}`, ...more })
    await dev.append("run", [event("START", { role: "assistant" })])
    const deltas = Array.from({ length: EVENTS_IN_APPEND }, (_, index) => event("CONTENT", { delta: index % 50 ? "word " : "end.\n\n" }))
    for (let count = 0; count < DELTAS / 10; count += EVENTS_IN_APPEND) await dev.append("run", deltas)
    await dev.append("run", [event("END")])
  }
  const times = []
  for (let load = 0; load < LOADS; load++) {
    const page = await coldPage(browser)
    await page.goto(`${dev.url}/console/#/${BUCKET}`)
    await page.getByRole("link", { name: "run", exact: true }).waitFor()
    const open = async () => {
      const began = performance.now()
      const until = async (isShown) => {
        while (!isShown()) await new Promise(requestAnimationFrame)
        return Math.round(performance.now() - began)
      }
      document.querySelector("a.name").click()
      const hasTotals = () => document.querySelector(".totals")?.textContent.includes("10 messages")
      return [await until(() => document.querySelector(".turn.message")), await until(hasTotals)]
    }
    times.push(await page.evaluate(open))
    await page.close()
  }
  for (const [index, what] of ["the last whole answer", "all answers with their totals"].entries()) {
    const all = times.map((time) => time[index])
    console.log(`of ${DELTAS} deltas, ${what} after ${all.toSorted((a, b) => a - b)[LOADS >> 1]} ms (of ${all.join(", ")})`)
  }
}

/** Runs in the page: keeps the longest task. Browsers report only those of 50 ms or more. */
function timeTasks() {
  globalThis.longestMs = 0
  const note = (list) => (globalThis.longestMs = Math.max(globalThis.longestMs, ...list.getEntries().map((task) => task.duration)))
  new PerformanceObserver(note).observe({ type: "longtask" })
}

async function measureFollowing(dev, browser, seconds) {
  await dev.create("fast", eventsFrom(0, 1))
  const page = await coldPage(browser)
  await page.goto(`${dev.url}/console/#/${BUCKET}/stream/fast`)
  await page.locator(".rows .row").waitFor()
  await page.evaluate(timeTasks)
  const inspector = await page.context().newCDPSession(page)
  const began = performance.now()
  const elapsed = () => (performance.now() - began) / 1000
  let [written, tail] = [1, undefined]

  const write = async () => {
    while (elapsed() < seconds) {
      // An append that is late carries more events, so the rate holds.
      const due = Math.max(1, Math.floor(elapsed() * EVENTS_PER_SECOND) - written)
      const pause = sleep(1000 / APPENDS_PER_SECOND)
      tail = await dev.append("fast", eventsFrom(written, due))
      written += due
      await pause
    }
  }
  const watch = async () => {
    const columns = ["seconds", "events", "behind", "heap after GC", "elements", "longest task"]
    const print = (cells) => console.log(cells.map((cell) => String(cell).padStart(15)).join(""))
    print(columns)
    for (let sample = 1; sample <= SAMPLES; sample++) {
      await sleep(Math.max(0, (sample * seconds) / SAMPLES - elapsed()) * 1000)
      const { shown, elements, longestMs } = await page.evaluate(() => ({
        shown: Number(document.querySelector(".rows [aria-selected=true] [data-key=n]")?.textContent),
        elements: document.querySelectorAll("*").length,
        longestMs: globalThis.longestMs,
      }))
      const cells = [Math.round(elapsed()), written, Math.max(0, written - 1 - shown)]
      await inspector.send("HeapProfiler.collectGarbage")
      const { usedSize } = await inspector.send("Runtime.getHeapUsage")
      // The forced collection is no task of the page.
      await page.evaluate(() => (globalThis.longestMs = 0))
      print([...cells, `${(usedSize / 2 ** 20).toFixed(1)} MiB`, elements, longestMs > 0 ? `${Math.round(longestMs)} ms` : "< 50 ms"])
    }
  }
  await Promise.all([write(), watch()])
  await page.locator(`#event-${tail}`).waitFor()
  console.log(`the page followed ${Math.round(written / seconds)} events a second for ${seconds} s, and shows the last one`)
}

const seconds = Number(process.argv[2] ?? 300)
if (!(seconds > 0)) throw new Error("usage: node bench.js [SECONDS]")
const owner = new Owner()
try {
  const [dev, browser] = [await Dev.start(owner), await launch(owner)]
  await measureOpening(dev, browser)
  await measureRun(dev, browser)
  await measureFollowing(dev, browser, seconds)
} finally {
  await owner.end()
}
