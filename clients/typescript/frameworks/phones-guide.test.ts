// The guide to phones works as it is written, in a real browser whose page is stopped, offline, and discarded.
import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { test } from "node:test"

import { ursula } from "ursula-client"

import { Browser, CHROMIUM, serve } from "../tests/lib/browser.js"
import type { Page } from "../tests/lib/browser.js"
import { ask } from "./ai-sdk-page.js"
import { Guide, Relay, Server, eventually } from "./harness.js"

const STATUS = `document.querySelector("output").value`

test("phones: the guide in a browser", { skip: CHROMIUM ? false : "there is no Chromium on PATH" }, async (t) => {
  const server = await Server.start(t)
  const requests: string[] = []
  let isDown = false
  const refuses = (path: string) => {
    requests.push(path)
    return isDown
  }
  const relay = await Relay.start(t, server, { refuses })

  const guide = new Guide("phones", { "http://127.0.0.1:4437": relay.url })
  // The `tsconfig.json` of the tests would lead esbuild to the sources instead of the installed package.
  writeFileSync(join(guide.folder, "tsconfig.json"), "{}")
  execFileSync("bash", ["-c", /^npx .*$/m.exec(guide.text)![0]], { cwd: guide.folder, stdio: "pipe" })

  const browser = await Browser.start(t)
  const url = `${await serve(t, guide.folder)}/room.html`
  const room = ursula(server.url).stream<string>("room")
  const shows = (page: Page, texts: string) => page.until(`document.querySelector("pre").innerText.split("\\n").join() === "${texts}"`)

  await room.append("a")
  let page = await browser.open(url)
  await shows(page, "a")

  await t.test("a phone that is locked for ten minutes stores its message once, and reads on", async () => {
    isDown = true
    requests.length = 0
    await ask(page, "c")
    await eventually(() => requests.some((path) => !path.includes("live=sse")), "an attempt of the append")

    // The debugger stops the page, whose clock is then ten minutes later.
    await page.command("Debugger.enable")
    const sleep = "{ const now = Date.now; Date.now = () => now() + 600_000 }; debugger"
    const asleep = page.command("Runtime.evaluate", { expression: sleep })
    await page.command("Runtime.evaluate", { expression: "0" })
    relay.silence()
    await room.append("b")
    isDown = false

    await page.command("Debugger.resume")
    await asleep
    await page.until(`${STATUS} === "sent"`)
    await shows(page, "a,b,c")
  })

  await t.test("a message waits for the network", async () => {
    await page["page"].context().setOffline(true)
    relay.silence()
    await ask(page, "e")
    await page.until(`${STATUS} === "sending"`)
    await room.append("d")

    await page["page"].context().setOffline(false)
    await page.until(`${STATUS} === "sent"`)
    await shows(page, "a,b,c,d,e")
  })

  await t.test("after a discarded tab, the page shows what it has without a server, and reads only the rest", async () => {
    await page["page"].close()
    const { next } = await room.info()
    await room.append("f")

    isDown = true
    requests.length = 0
    page = await browser.open(url)
    await shows(page, "a,b,c,d,e")

    isDown = false
    await shows(page, "a,b,c,d,e,f")
    assert.ok(requests.find((path) => path.includes("offset="))?.includes(`offset=${next}`), requests.join("\n"))
  })

  await t.test("a position that was trimmed, or whose stream was replaced, is given up", async () => {
    await page["page"].close()
    await room.trim(await room.append("g"))
    await room.append("h")
    page = await browser.open(url)
    await shows(page, "h")

    await page["page"].close()
    await room.delete()
    await room.append("new")
    await shows(await browser.open(url), "new")
  })
})
