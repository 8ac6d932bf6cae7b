// Runs `lib/soak.ts` here, or in a headless Chromium: `soak.js [--browser] URL PREFIX`.
import { createInterface } from "node:readline"
import { fileURLToPath } from "node:url"

import { Browser, serve } from "./lib/browser.js"
import { Scope } from "./lib/processes.js"
import { soak } from "./lib/soak.js"

const [prefix = "", url = "", flag] = process.argv.slice(2).toReversed()

/** The lines of standard input. */
async function* allowed(): AsyncGenerator<number> {
  for await (const line of createInterface(process.stdin)) yield Number(line)
}

async function soakInBrowser(): Promise<string> {
  const owner = new Scope()
  try {
    const browser = await Browser.start(owner)
    const files = await serve(owner, fileURLToPath(new URL("..", import.meta.url)))
    const page = await browser.open(`${files}/tests/soak.html`)
    await page.until("window.allowed")
    await page.evaluate(`void (window.result = soak("${url}", "${prefix}", allowances))`)
    // The result comes first only if it is an error.
    for await (const count of allowed()) await page.evaluate(`Promise.race([result, allowed.write(${count})])`)
    return await page.evaluate("allowed.close(), result")
  } finally {
    await owner.end()
  }
}

console.log(flag === "--browser" ? await soakInBrowser() : await soak(url, prefix, allowed()))
