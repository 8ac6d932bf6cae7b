// The example of an editor, and the page for Tiptap in its guide, work in a real browser.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"
import type { TestContext } from "node:test"

import { readHistory } from "ursula-client/yjs"
import type * as Y from "yjs"

import { Browser, CHROMIUM } from "./lib/browser.js"
import type { Page } from "./lib/browser.js"
import * as guides from "./lib/guides.js"
import { Server, clientOf, eventually, freshName, suiteOwner } from "./lib/processes.js"

const shows = (page: Page, status: string) => page.until(`document.querySelector("output").textContent === "${status}"`)

async function write(page: Page, words: string): Promise<void> {
  await page.evaluate(`document.querySelector("[contenteditable=true]").focus()`)
  for (const key of words) await page.type(key)
}

/** The text of CodeMirror, without the names at the cursors of others. */
function text(page: Page): Promise<string> {
  return page.evaluate(`(() => {
    const copy = document.querySelector(".cm-content").cloneNode(true)
    copy.querySelectorAll(".cm-ySelectionCaret").forEach((caret) => caret.remove())
    return copy.textContent
  })()`)
}

suite("editor", { skip: CHROMIUM ? false : "there is no Chromium on PATH" }, () => {
  const owner = suiteOwner()
  let server: Server

  before(async () => {
    guides.install()
    server = await (guides.isFresh ? Server.cluster(owner) : Server.durable(owner))
  })

  /** Builds the guide, with these changes of its code. */
  async function start(t: TestContext, changes: Record<string, string> = {}) {
    const place = guides.extract("editor", { "http://127.0.0.1:4437": server.url, ...changes })
    guides.buildScript(place, "editor.js")
    guides.build("editor", place)
    return { browser: await Browser.start(t), pages: await guides.pages(t, place) }
  }

  /** The newest version that the server has. */
  async function stored(name: string) {
    return (await readHistory(clientOf(server), name)).at(new Date(Date.now() + 60_000))
  }

  test("two pages edit the same text, also after a restart of the server", async (t) => {
    const { browser, pages } = await start(t)
    const url = `${pages}/index.html#${freshName()}`
    const [a, b] = [await browser.open(url), await browser.open(url)]
    for (const page of [a, b]) await shows(page, "saved")
    await write(a, "hello")
    await eventually(async () => (await text(b)).includes("hello"), "the text of the other page")
    await server.restart()
    await write(b, "world ")
    await eventually(async () => (await text(a)).includes("world "), "text after a restart")
    assert.equal(await text(a), await text(b))
    await a.until(`document.querySelector(".cm-ySelectionInfo").innerText.startsWith("Guest")`)
    const late = await browser.open(url)
    await late.until(`document.querySelector(".cm-content")?.innerText.includes("hello")`)
  })

  for (const [editor, folder, read] of [
    ["editor", "notes", (doc: Y.Doc) => doc.getText("body").toString()],
    ["tiptap", "articles", (doc: Y.Doc) => doc.getXmlFragment("default").toString().replace(/<.*?>/g, "")],
  ] as const) {
    const file = editor === "editor" ? "index.html" : `${editor}.html`

    test(`undo takes back only the edits of its own page: ${editor}`, async (t) => {
      const { browser, pages } = await start(t)
      const name = freshName()
      const isStored = (wanted: string) =>
        eventually(async () => {
          const found = read(await stored(`${folder}/${name}`))
          return found === wanted || new Error(found)
        }, wanted)
      const author = await browser.open(`${pages}/${file}#${name}`)
      await shows(author, "saved")
      await write(author, "theirs")
      await shows(author, "saved")

      const page = await browser.open(`${pages}/${file}#${name}`)
      await page.until(`document.querySelector("[contenteditable=true]").textContent.includes("theirs")`)
      await write(page, "")
      await page.press("Control+z")
      // In CodeMirror's own history, this key undoes changes, too.
      if (editor === "editor") await page.press("Control+u")
      await page.evaluate(`document.activeElement.dispatchEvent(new InputEvent("beforeinput", { inputType: "historyUndo" }))`)
      await page.press("Control+End")
      await write(page, "!")
      await isStored("theirs!")

      for (let n = 0; n < 3; n += 1) await page.press("Control+z")
      await isStored("theirs")
      await page.press("Control+y")
      await isStored("theirs!")
    })

    test(`another name in the address opens another document: ${editor}`, async (t) => {
      const { browser, pages } = await start(t)
      const [first, second] = [freshName(), freshName()]
      // The first edit creates the stream, so the first reads can fail.
      const textOf = (name: string) => stored(`${folder}/${name}`).then(read, String)
      const page = await browser.open(`${pages}/${file}#${first}`)
      await shows(page, "saved")
      await write(page, "old")
      await eventually(async () => (await textOf(first)) === "old", "the first text")
      await shows(page, "saved")

      await page.evaluate(`setTimeout(() => location.assign("#${second}"))`)
      await page.until(`!document.querySelector("[contenteditable=true]").textContent.includes("old")`)
      await shows(page, "saved")
      await write(page, "new")

      await eventually(async () => (await textOf(second)) === "new", "the second text")
      assert.equal(await textOf(first), "old")
    })
  }

  test("the last edits of a page that is closed without a question are sent", async (t) => {
    const { browser, pages } = await start(t, { '"beforeunload"': '"never"' })
    const name = freshName()
    const page = await browser.open(`${pages}/index.html#${name}`)
    await shows(page, "saved")
    // The first edit creates the stream. That takes several requests, and a page that closes can send only one.
    await write(page, "l")
    await shows(page, "saved")
    await write(page, "ast words")
    await page.leave()
    const isStored = async () => (await stored(`notes/${name}`)).getText("body").toString() === "last words"
    await eventually(isStored, "the last edits")
  })

  test("shows edits as unsaved while the server is away, and each keystroke on the slider", async (t) => {
    const { browser, pages } = await start(t)
    const page = await browser.open(`${pages}/index.html#${freshName()}`)
    await shows(page, "saved")
    await write(page, "ab")
    await shows(page, "saved")
    await server.stop()
    await page.press("ArrowLeft")
    await write(page, "<i>")
    await shows(page, "unsaved")
    await server.restart()
    await shows(page, "saved")
    await page.evaluate(`document.querySelector("summary").click()`)
    await page.until(`!document.querySelector("input").disabled`)
    await page.evaluate(`document.querySelector("input").focus()`)
    for (const version of ["a<i>b", "a<ib", "a<b", "ab", "a"]) {
      assert.equal(await page.evaluate(`document.querySelector("pre").textContent`), version)
      await page.press("ArrowLeft")
    }
    assert.match(await page.evaluate(`document.querySelector("time").textContent`), /\d:\d\d/)
  })

  test("edits of seven tabs get through six connections", async (t) => {
    const { browser, pages } = await start(t)
    const tabs: [string, Page][] = []
    for (let n = 0; n < 7; n += 1) {
      const name = freshName()
      const page = await browser.open(`${pages}/index.html#${name}`)
      await shows(page, "saved")
      tabs.push([name, page])
    }
    for (const [, page] of tabs) await write(page, "x")
    for (const [name, page] of tabs) {
      await shows(page, "saved")
      assert.equal((await stored(`notes/${name}`)).getText("body").toString(), "x")
    }
  })

  test("Tiptap in strict mode stores every edit, also those while it loads and while the server is away", async (t) => {
    const { browser, pages } = await start(t)
    const name = freshName()
    await server.stop()
    const page = await browser.open(`${pages}/tiptap.html#${name}`)
    await page.until(`document.querySelector("[contenteditable=true]")`)
    await write(page, "one")
    await shows(page, "loading")
    await server.restart()
    await shows(page, "saved")
    await server.stop()
    await write(page, " two")
    await shows(page, "unsaved")
    await server.restart()
    await shows(page, "saved")
    const content = (await stored(`articles/${name}`)).getXmlFragment("default").toString()
    assert.equal(content, "<paragraph>one two</paragraph>")
    const other = await browser.open(`${pages}/tiptap.html#${name}`)
    await other.until(`document.querySelector(".tiptap").textContent === "one two"`)
  })

  test("Tiptap in strict mode shows that a provider from useMemo has stopped", async (t) => {
    const created = "new YjsProvider(u, name, doc, { onStatus: setStatus })"
    // Strict mode calls the function twice. The provider that it discards goes on, and reports `saved` for its own document.
    const { browser, pages } = await start(t, {
      "useEffect, useState": "useEffect, useMemo, useState",
      "  const [doc] = useState(() => new Y.Doc())\n": "",
      [`useEffect(() => {\n    const provider = ${created}`]: `
        const provider = useMemo(() => ((doc) => ${created})(new Y.Doc()), [])
        const { doc } = provider
        useEffect(() => {`,
    })
    const page = await browser.open(`${pages}/tiptap.html#${freshName()}`)
    await shows(page, "saved")
    await write(page, "lost")
    await shows(page, "stopped")
  })
})
