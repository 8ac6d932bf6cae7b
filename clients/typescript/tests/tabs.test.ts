// Pages share the six connections that a browser opens to a server over HTTP/1.1.
import assert from "node:assert/strict"
import { mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { suite, test } from "node:test"
import type { TestContext } from "node:test"
import { fileURLToPath } from "node:url"

import { Browser, CHROMIUM, serve } from "./lib/browser.js"
import type { Page } from "./lib/browser.js"
import { bundle } from "./lib/guides.js"
import { Proxy, Server, clientOf, freshName } from "./lib/processes.js"

/** Opens tabs that follow a stream and count their connections. Every second tab uses a reader of many streams. */
async function open(t: TestContext, url: string, name: string, count: number): Promise<Page[]> {
  const folder = mkdtempSync(join(tmpdir(), "ursula-tabs-"))
  t.after(() => rmSync(folder, { recursive: true, force: true }))
  writeFileSync(join(folder, "ursula.js"), bundle(fileURLToPath(new URL("../dist/index.js", import.meta.url))))
  writeFileSync(
    join(folder, "page.html"),
    `<script type="module">
      import { ursula } from "./ursula.js"
      Object.assign(window, { seen: [], connections: 0 })
      const u = ursula("${url}", { fetch: (url, init) => ((connections += url.includes("live=sse")), fetch(url, init)) })
      window.run = u.stream("${name}")
      const events = location.hash === "#1" ? u.follow({ streams: [run.name], from: "start" }) : run.follow()
      for await (const { data } of events) seen.push(data)
    </script>`,
  )
  const [browser, site] = [await Browser.start(t), await serve(t, folder)]
  const pages: Page[] = []
  for (let n = 0; n < count; n += 1) pages.push(await browser.open(`${site}/page.html#${n % 2}`))
  for (const page of pages) await page.until("seen.length === 1")
  return pages
}

suite("tabs", { skip: CHROMIUM ? false : "there is no Chromium on PATH" }, () => {
  for (const count of [6, 8]) {
    test(`${count} tabs write, and each gets every message once`, async (t) => {
      const server = await Server.start(t)
      const run = clientOf(server).stream(freshName())
      await run.append(0)
      const pages = await open(t, server.url, run.name, count)
      for (const [n, page] of [pages[0]!, pages.at(-1)!].entries()) {
        // The server ends live responses after a minute, which would let a write through too.
        await page.evaluate(`void run.append(${2 * n + 1}).then(() => (window.isStored = true))`)
        await page.until("isStored")
        await run.append(2 * n + 2)
      }
      for (const page of pages) {
        await page.until("seen.includes(4)")
        assert.deepEqual(await page.evaluate("seen"), [0, 1, 2, 3, 4])
      }
    })
  }

  test("a slow server makes readers reconnect once at most", async (t) => {
    const server = await Server.start(t)
    const proxy = await Proxy.start(t, server.url)
    const run = clientOf(server).stream(freshName())
    await run.append(0)
    const pages = await open(t, proxy.url, run.name, 2)
    await proxy.fail({ fault: "delay", method: "POST", delay_ms: 1800, times: 3 })
    await pages[0]!.evaluate("(async () => { for (const n of [1, 2, 3]) await run.append(n) })()")
    for (const page of pages) {
      await page.until("seen.length === 4")
      assert.ok((await page.evaluate("connections")) <= 2)
    }
  })
})
