// Uses the page of the guide to FastAPI in Chromium: `node fastapi_page.mjs URL`, with the URL of `fastapi_server.py`.
// It asks, reloads and closes the page in the middle of the answer, and prints the texts that it has seen.

import { launch } from "../../../gateway/console/tests/lib/browser.js"
import { PATIENCE_MS, Scope } from "../../testing/node/processes.mts"

const [base] = process.argv.slice(2)
const owner = new Scope()
const seen = []

/** Lets the model go on, and notes the text of the page when that has the last of these words. */
async function hear(page, count, last) {
  await fetch(`${base}/test/words?count=${count}`, { method: "POST" })
  seen.push(await page.locator("#answer", { hasText: last }).textContent())
}

try {
  const context = await (await launch(owner)).newContext()
  context.setDefaultTimeout(PATIENCE_MS)
  const page = await context.newPage()
  await page.goto(base)
  await page.getByLabel("Question").fill("one two three four five")
  await page.getByRole("button").click()
  await hear(page, 2, "two")

  await page.reload()
  await hear(page, 1, "three")

  const address = page.url()
  await page.close()
  const later = await context.newPage()
  await later.goto(address)
  await hear(later, 2, "five")
  seen.push(await later.locator("#end:not(:empty)").textContent())

  console.log(JSON.stringify(seen))
} finally {
  await owner.end()
}
