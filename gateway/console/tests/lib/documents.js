// Documents for tests: updates of the real Yjs, and pages with real editors.

import { fileURLToPath } from "node:url"

import { build } from "esbuild"
import * as Y from "yjs"

import { PATIENCE_MS } from "./server.js"

/** A document, and the updates that its own edits have made. */
export function writer(clientID, options) {
  const doc = new Y.Doc(options)
  doc.clientID = clientID

  const updates = []
  doc.on("update", (update, origin) => origin !== "remote" && updates.push(update))
  return { doc, updates, receive: (update) => Y.applyUpdate(doc, update, "remote") }
}

/** One update for each letter. */
export function type(text, letters, index = text.length) {
  for (const letter of letters) {
    text.insert(index, letter)
    index += letter.length
  }
}

/** An update as `YjsProvider` stores it. */
export const eventOf = (update) => ({ update: Buffer.from(update).toString("base64") })

let bundling

/** The client is bundled from its sources, with the one copy of Yjs that the editors use. */
async function bundleEditors() {
  const { outputFiles } = await build({
    absWorkingDir: fileURLToPath(new URL("../..", import.meta.url)),
    entryPoints: ["tests/lib/editors.js"],
    alias: { yjs: "yjs", "y-protocols": "y-protocols" },
    bundle: true,
    write: false,
  })
  return outputFiles[0].text
}

/** Opens a page of `editors.js`, and puts the cursor into its editor. */
export async function openEditor(owner, browser, base, query) {
  const context = await browser.newContext()
  owner.after(() => context.close())
  context.setDefaultTimeout(PATIENCE_MS)

  const page = await context.newPage()
  await page.route(`${base}/editor?*`, (route) => route.fulfill({ contentType: "text/html", body: "<!doctype html><main></main>" }))
  await page.goto(`${base}/editor?${new URLSearchParams(query)}`)
  await page.addScriptTag({ content: await (bundling ??= bundleEditors()) })

  const element = page.locator("[contenteditable=true]")
  await element.focus()
  const press = async (key, times = 1) => {
    for (let left = times; left > 0; left--) await page.keyboard.press(key)
  }
  return { page, element, press, type: (text) => page.keyboard.type(text), flush: () => page.evaluate(() => globalThis.provider.flush()) }
}
