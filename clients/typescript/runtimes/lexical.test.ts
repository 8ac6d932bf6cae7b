// The page for Lexical in the editor guide works as it is written, in a real browser.
import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { test } from "node:test"

import { buildSync } from "esbuild"
import { chromium } from "playwright-core"
import type { Page } from "playwright-core"

import { launchBrowser } from "../../testing/node/kit.mts"
import { PATIENCE_MS } from "../../testing/node/processes.mts"
import { serve } from "../../testing/node/proxies.mts"
import { Server } from "../../testing/node/servers.mts"

const HTML = `<!doctype html><meta charset="utf-8"><main></main><script type="module" src="lexical.js"></script>`
const guide = readFileSync("../../../docs/guides/editor.md", "utf8")
const written = /^\/\/ lexical\.jsx\n([^]*?)^```$/m.exec(guide)?.[1] ?? assert.fail("the guide lacks lexical.jsx")
const wrapped = written.replace(/<LexicalCollaboration>[^]*<\/LexicalCollaboration>/, "<StrictMode>$&</StrictMode>")
const forms = { "as in the guide": written, "in strict mode": `import { StrictMode } from "react"\n${wrapped}` }

for (const [form, code] of Object.entries(forms)) {
  test(`pages with Lexical share their text and cursors, ${form}`, async (t) => {
    const server = await Server.start(t)
    const script = bundle(code.replace("http://127.0.0.1:4437", server.url))
    const url = await serve(t, (request, response) => {
      const [type, body] = request.url === "/lexical.js" ? ["text/javascript", script] : ["text/html", HTML]
      response.writeHead(200, { "content-type": type }).end(body)
    })
    const browser = await launchBrowser(t, chromium)
    const errors: Error[] = []
    async function open(): Promise<Page> {
      const page: Page = await browser.newPage()
      page.setDefaultTimeout(PATIENCE_MS)
      page.on("pageerror", (error) => errors.push(error))
      await page.goto(url)
      return page
    }

    const a = await open()
    const stored = a.waitForResponse((response) => response.ok() && /"update"/.test(`${response.request().postData()}`))
    await write(a, "one")
    await stored
    const b = await open()
    await shows(b, "one")
    // Undo takes back only the edits of its own page.
    await write(b, "")
    await b.keyboard.press("Control+z")
    await write(b, " two")
    await shows(a, "one two")
    for (let n = 0; n < 3; n += 1) await b.keyboard.press("Control+z")
    await shows(a, "one")
    await write(b, " two")
    await shows(a, "one two")
    // Lexical draws the cursors of others outside the editor, each with a name.
    const cursor = a.locator("body > div span", { hasText: /\w/ }).first()
    await cursor.waitFor({ state: "attached" })
    await b.goto("about:blank")
    await cursor.waitFor({ state: "detached" })
    await a.reload()
    await shows(a, "one two")
    assert.deepEqual(await a.locator("main p").allTextContents(), ["one two"])
    // Another name in the address opens another document.
    await Promise.all([a.waitForEvent("load"), a.goto(`${url}#another`)])
    await write(a, "three")
    assert.deepEqual(await a.locator("main p").allTextContents(), ["three"])
    assert.deepEqual(errors, [])
  })
}

function bundle(contents: string): string {
  const stdin = { contents, loader: "jsx" as const, resolveDir: "." }
  const { outputFiles } = buildSync({ stdin, bundle: true, format: "esm", jsx: "automatic", write: false })
  return outputFiles.map(({ text }) => text).join("")
}

async function write(page: Page, words: string): Promise<void> {
  await page.locator("main p").click()
  await page.keyboard.press("End")
  await page.keyboard.type(words)
}

function shows(page: Page, text: string): Promise<void> {
  return page.getByText(text, { exact: true }).waitFor()
}
