// The guide of the AI SDK works as it is written, in a real browser.
import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { test } from "node:test"

import { ursula } from "ursula-client"
import { attributes } from "ursula-client/find"

import { Browser, CHROMIUM, serve } from "../tests/lib/browser.js"
import type { Page } from "../tests/lib/browser.js"
import { TEXT, ask, gatedModel } from "./ai-sdk-page.js"
import { Guide, Server, eventually, freePort } from "./harness.js"

test("ai-sdk: the guide in a browser", { skip: CHROMIUM ? false : "there is no Chromium on PATH" }, async (t) => {
  const server = await Server.start(t)
  const port = await freePort()
  const guide = new Guide("ai-sdk", {
    "http://127.0.0.1:4437": server.url,
    "http://127.0.0.1:3000": `http://127.0.0.1:${port}`,
    'listen(3000, "127.0.0.1"': `listen(${port}, "127.0.0.1", () => console.log("listening")`,
    ...gatedModel(server.url),
    // Strict mode runs each effect twice.
    "import { useEffect }": "import { StrictMode, useEffect }",
    'createRoot(document.querySelector("main"))': '(globalThis.root = createRoot(document.querySelector("main")))',
    "<Page id={location.hash.slice(1)} />": "<StrictMode><Page id={location.hash.slice(1)} /></StrictMode>",
  })
  const backend = guide.start(t, "server.mjs")
  // The `tsconfig.json` of the tests would lead esbuild to the sources instead of the installed package.
  writeFileSync(join(guide.folder, "tsconfig.json"), "{}")
  execFileSync("bash", ["-c", /^npx .*$/m.exec(guide.text)![0]], { cwd: guide.folder, stdio: "pipe" })
  const browser = await Browser.start(t)
  const url = `${await serve(t, guide.folder)}/page.html#first`
  const [a, b] = [await browser.open(url), await browser.open(url)]
  await backend.reached("listening")

  const client = ursula(server.url)
  const finish = (n: number) => client.stream(`gate/${n}`).create({ closed: true })
  const chat = client.stream("chats/first")
  const status = (wanted: string) => eventually(async () => (await attributes(chat)).attributes["status"] === wanted)
  const whole = guide.outputs[0]!
  const partial = whole.replace(" order.", "")
  const show = async (pages: Page[], text: string, isStreaming: boolean) => {
    const condition = `${TEXT} === ${JSON.stringify(text)} && Boolean(document.querySelector("button")) === ${isStreaming}`
    for (const page of pages) await page.until(condition)
  }

  await t.test("an answer appears in a second tab, and continues after a reload", async () => {
    await b.until(`document.querySelector("input")`)
    await ask(a, "Why?")
    await show([a, b], partial, true)
    await a.evaluate("globalThis.isOld = true")
    await a.reload()
    await a.until("!globalThis.isOld")
    await show([a], partial, true)
    await finish(1)
    await show([a, b], whole, false)
  })

  await t.test("the other tab stops the model", async () => {
    await ask(a, "Why?")
    await show([a, b], whole + partial, true)
    await b.evaluate(`document.querySelector("button").click()`)
    await backend.reached("aborted 2")
    await show([a, b], whole + partial, false)
    await status("stopped")
  })

  await t.test("an answer is completed after one page has unmounted and the other has left", async () => {
    await ask(a, "Why?")
    await show([a, b], whole + partial + partial, true)
    await a.evaluate("root.unmount()")
    await b.leave()
    const late = await browser.open(url)
    await show([late], whole + partial + partial, true)
    await late.leave()
    await finish(3)
    await status("done")
    await show([await browser.open(url)], whole + partial + whole, false)
    assert.deepEqual([backend.stdout, backend.stderr], ["listening\naborted 2\n", ""])
  })
})
