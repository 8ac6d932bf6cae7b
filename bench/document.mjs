// How long the console takes to show a version of a document of 100,000 keystrokes. Needs `npm ci` in gateway/console, and Chromium:
// URSULA_PROGRAM=target/release/ursula node bench/document.mjs

import { launch, newPage } from "../gateway/console/tests/lib/browser.js"
import { Chance } from "../gateway/console/tests/lib/chance.js"
import { eventOf, writer } from "../gateway/console/tests/lib/documents.js"
import { Dev, Owner } from "../gateway/console/tests/lib/server.js"

const KEYSTROKES = 100_000
const ROUNDS = 5

/** Two editors type in turns. One key in ten is a backspace, and one in a hundred moves the cursor. */
function keystrokes(count) {
  const chance = new Chance(1)
  const { doc, updates } = writer(1)
  const text = doc.getText("body")

  let cursor = 0
  while (updates.length < count) {
    if (chance.below(100) === 0) {
      cursor = chance.below(text.length + 1)
      doc.clientID = chance.pick([3_000_000_001, 3_000_000_002])
    }
    if (cursor > 0 && chance.below(10) === 0) text.delete(--cursor, 1)
    else text.insert(cursor++, chance.below(200) ? chance.pick("etaoinshrdlu  ") : "\n")
  }
  return updates.map(eventOf)
}

/** Runs in the page. Acts, and returns the milliseconds until a frame with a text is drawn: since the navigation if there is no action. */
async function timeUntil({ selector, pattern, input, value, hash }) {
  const startedAt = input || hash ? performance.now() : 0
  if (hash) location.hash = hash
  if (input) Object.assign(document.querySelector(input), { value }).dispatchEvent(new Event("input"))

  const isShown = () => new RegExp(pattern).test(document.querySelector(selector)?.textContent ?? "")
  while (!isShown()) await new Promise(requestAnimationFrame)
  await new Promise((resolve) => setTimeout(resolve))
  return performance.now() - startedAt
}

/** The processor time that the main thread of a page has used. It depends little on other work of the machine. */
async function threadMs(session) {
  const { metrics } = await session.send("Performance.getMetrics")
  return 1000 * metrics.find(({ name }) => name === "ThreadTime").value
}

function spread(values) {
  const sorted = values.map(Math.round).toSorted((a, b) => a - b)
  return `${sorted[sorted.length >> 1]} ms (${sorted[0]} to ${sorted.at(-1)})`
}

const owner = new Owner()
const dev = await Dev.start(owner)
const browser = await launch(owner)

for (const count of [100, KEYSTROKES]) {
  await dev.create(`of-${count}`, keystrokes(count))
  const records = await dev.records(`of-${count}`)
  const results = {}

  for (let round = 1; round <= ROUNDS; round++) {
    const visit = new Owner()
    const page = await newPage(visit, browser, dev.url)
    const version = count - round
    const head = `Edit ${version.toLocaleString("en-US")} of`
    await page.goto(`${dev.url}/console/#/default/stream/of-${count}?at=${records[version - 1].next}`, { waitUntil: "commit" })

    const session = await page.context().newCDPSession(page)
    await session.send("Performance.enable")
    let usedMs = 0
    const measure = async (name, step) => {
      const elapsed = await page.evaluate(timeUntil, step)
      const before = usedMs
      usedMs = await threadMs(session)
      results[name] ??= []
      results[name].push({ elapsed, thread: usedMs - before })
    }

    const selector = ".document-head"
    await measure("open with an empty cache", { selector, pattern: head })
    await measure("move the playhead", { selector, pattern: `^(?!${head})`, input: ".track input", value: 990 - 130 * round })
    await measure("search the history", { selector: ".matches", pattern: "place|No version", input: "[name=find]", value: "the" })

    await page.getByRole("link", { name: "Streams", exact: true }).click()
    await page.locator(selector).waitFor({ state: "detached" })
    await measure("open from the table", { selector, pattern: "^Edit", hash: `#/default/stream/of-${count}` })
    await visit.end()
  }

  for (const [name, all] of Object.entries(results)) {
    const [elapsed, thread] = ["elapsed", "thread"].map((key) => spread(all.map((result) => result[key])))
    console.log(`${count} keystrokes, ${name}: ${elapsed}; main thread ${thread}`)
  }
}
await owner.end()
