// Measures how long a browser needs to open a document with 100,000 keystrokes that only the server compacts. Needs
// URSULA_PROGRAM, Chromium and the packages of the guides.
import assert from "node:assert/strict"
import { test } from "node:test"
import { fileURLToPath } from "node:url"

import * as Y from "yjs"

import { Browser } from "./lib/browser.js"
import { bundle } from "./lib/guides.js"
import { Server, clientOf, eventually, pushFold } from "./lib/processes.js"

const KEYSTROKES = 100_000
const ROUNDS = 5
const SCRIPT = fileURLToPath(new URL("lib/open-document.js", import.meta.url))

/** One update for each keystroke. Every 20th deletes a character, and the cursor jumps after every 100. */
function type(): { updates: Uint8Array[]; text: string } {
  const [doc, updates] = [new Y.Doc(), [] as Uint8Array[]]
  doc.on("update", (update) => updates.push(update))
  const text = doc.getText("body")
  for (let n = 0, cursor = 0; n < KEYSTROKES; n += 1) {
    if (n % 100 === 0) cursor = (n * 7919) % (text.length + 1)
    if (n % 20 === 19) text.delete(--cursor, 1)
    else text.insert(cursor++, String.fromCharCode(97 + (n % 26)))
  }
  return { updates, text: text.toString() }
}

await test("opens a long document", async (t) => {
  const server = await Server.durable(t)
  const browser = await Browser.start(t)
  const url = `${server.url}/v1/stream/page`
  const body = `<script type="module">${bundle(SCRIPT)}</script>`
  await fetch(url, { method: "PUT", headers: { "content-type": "text/html" }, body })
  await pushFold(server, "folded/", "yjs")
  const { updates, text } = type()
  for (const prefix of ["folded/typed", "folded/imported", "plain"]) {
    const times: number[] = []
    for (let round = 0; round < ROUNDS; round += 1) {
      // A new stream, of which no cache has anything.
      const name = `${prefix}/${round}`
      const stream = clientOf(server).stream(name)
      const writer = stream.writer()
      for (const [n, update] of updates.entries()) {
        // People type for hours, so the server has a snapshot without the last keystrokes. An import is read before the first one.
        if (prefix === "folded/typed" && n === KEYSTROKES * 0.9) {
          await writer.flush()
          await eventually(async () => (await stream.info()).snapshot !== undefined, "a snapshot")
        }
        await writer.ready
        writer.append({ update: Buffer.from(update).toString("base64") })
      }
      await writer.flush()
      const page = await browser.open(url)
      await page.until("window.load")
      const opened = await page.evaluate(`load("${name}")`)
      assert.equal(opened.text, text)
      times.push(Math.round(opened.ms))
      await page.leave()
    }
    console.log(`${prefix}: median ${times.toSorted((a, b) => a - b)[ROUNDS >> 1]} ms of ${times.join(", ")}`)
  }
})
