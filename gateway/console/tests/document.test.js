// Documents of Yjs in the console, in Chromium against a real server.

import assert from "node:assert/strict"
import { after, before, describe, test } from "node:test"

import * as Y from "yjs"

import { CHROMIUM, launch, newPage, overflow, violations } from "./lib/browser.js"
import { eventOf, openEditor, type, writer } from "./lib/documents.js"
import { Dev, Owner, eventually, run } from "./lib/server.js"
import { Tab } from "./lib/tab.js"

/** The tab of the console, with what a person does and sees in a document. */
class DocumentTab extends Tab {
  text = this.page.getByRole("region", { name: "Text of the document" })
  head = this.page.locator(".document-head")
  matches = this.page.getByRole("region", { name: "Matches" })

  /** Waits until the lines are these. `[-a-]` stands for a deletion, and `{+a+}` for an insertion. */
  shows(...lines) {
    const read = (text) =>
      [...text.children].map((line) => {
        const spans = [...line.children].map(({ localName, textContent }) => {
          if (localName === "del") return `[-${textContent}-]`
          return localName === "ins" ? `{+${textContent}+}` : textContent
        })
        return (line.dataset.marker ? `${line.dataset.marker} ` : "") + spans.join("")
      })
    return eventually(async () => assert.deepEqual(await this.text.evaluate(read), lines))
  }

  /** Searches the history for a word with one match, and goes to one of its edits. */
  async find(word, edit) {
    await this.page.getByLabel("Find text, also deleted text").fill(word)
    await eventually(async () => assert.deepEqual(await this.matches.locator("del, mark").allInnerTexts(), [word]))
    await this.matches.getByRole("button", { name: edit }).click()
  }

  /** Waits until the list has these events, in words. */
  lists(...summaries) {
    return eventually(async () => assert.deepEqual(await this.rows.locator(".summary").allTextContents(), summaries))
  }
}

const reaches = (editor, text) => eventually(async () => assert.ok((await editor.element.textContent()).includes(text)))

/** Selects the last letters of a paragraph in Tiptap, which takes over a selection of the browser in a later task. */
async function selectEnd(editor, paragraph, length) {
  await editor.element.locator("p", { hasText: paragraph }).click()
  await editor.press("End")
  await editor.press("Shift+ArrowLeft", length)

  const selection = (element) => {
    const { $from, $to } = element.editor.state.selection
    return [$to.parent.textContent, $from.parentOffset, $to.parentOffset]
  }
  const wanted = [paragraph, paragraph.length - length, paragraph.length]
  await eventually(async () => assert.deepEqual(await editor.element.evaluate(selection), wanted))
}

/** A writer that has typed a text, and its events. */
function typed(letters) {
  const { doc, updates } = writer(1)
  const text = doc.getText("body")
  type(text, letters)
  return { doc, text, take: () => updates.splice(0).map(eventOf) }
}

describe("documents in Chromium", { skip: !CHROMIUM && "there is no Chromium on PATH" }, () => {
  const shared = new Owner()
  let browser
  let dev
  before(async () => {
    browser = await launch(shared)
    dev = await Dev.start(shared)
    run("fold", "push", "yjs", "--name", "folded", "--prefix", "folded/", "--url", dev.url)
  })
  after(() => shared.end())

  async function stage(t, options) {
    const owner = Owner.of(t)
    const tab = new DocumentTab(await newPage(owner, browser, dev.url, options), dev.url)
    return { tab, page: tab.page, edit: (editor, stream, user) => openEditor(owner, browser, dev.url, { editor, stream, user }) }
  }

  test("finds the keystroke that deleted a word of a plain text that two pages typed", async (t) => {
    const { tab, page, edit } = await stage(t)
    const ada = await edit("plain", "notes/plain", "Ada")
    const bob = await edit("plain", "notes/plain", "Bob")
    await ada.type("Buy milk and ")
    await reaches(bob, "Buy milk and ")
    await bob.press("Control+End")
    await bob.type("bread")
    await reaches(ada, "bread")

    await tab.open("notes/plain")
    await tab.shows("Buy milk and brea{+d+}")

    await ada.press("Home")
    await ada.press("ArrowRight", 4)
    await ada.press("Shift+ArrowRight", 4)
    await ada.press("Delete")
    await tab.shows("Buy [-milk-] and bread")
    await bob.press("Backspace", 5)
    await bob.type("tea")
    await tab.shows("Buy  and te{+a+}")

    await tab.find("milk", "Deleted in")
    await tab.shows("Buy [-milk-] and bread")
    await tab.sees(/Edit 19 of 27\s+deleted "milk"/, tab.head)

    await tab.find("bread", "Deleted in")
    await tab.shows("Buy  and brea[-d-]")
    await tab.find("bread", "Last letter gone in")
    await tab.shows("Buy  and [-b-]")

    // A step passes over cursors, and the address has the place and the search.
    await page.keyboard.press("ArrowLeft")
    await tab.shows("Buy  and b[-r-]")
    const updates = (await dev.records("notes/plain")).filter(({ data }) => data.update)
    await tab.hasInUrl("at", updates[22].next)
    await page.reload()
    await tab.shows("Buy  and b[-r-]")
    await tab.sees("Last letter gone in edit 24", tab.matches)

    await tab.button("Events").click()
    await tab.sees('deleted "milk"', tab.rows)
    assert.doesNotMatch((await tab.rows.allInnerTexts()).join(), /cursor|presence|update/)
    await tab.button("Show cursors").click()
    await tab.sees(/cursor Ada/, tab.rows)
  })

  test("finds the keystroke that deleted a word in Tiptap, and shows headings, lists and marks", async (t) => {
    const { tab, page, edit } = await stage(t)
    const ada = await edit("tiptap", "notes/rich", "Ada")
    await ada.type("# Picnic\nBring **cold** lemonade\n- milk\nbread")
    await ada.flush()
    const bob = await edit("tiptap", "notes/rich", "Bob")
    await reaches(bob, "bread")

    await selectEnd(bob, "Bring cold lemonade", 8)
    await bob.type("tea")
    await reaches(ada, "tea")
    await selectEnd(ada, "bread", 0)
    await ada.press("Backspace", 5)
    await ada.type("figs")
    await Promise.all([ada.flush(), bob.flush()])

    await tab.open("notes/rich")
    await tab.shows("Picnic", "Bring cold tea", "• milk", "• fig{+s+}", "")
    await tab.sees(/^Picnic$/, tab.text.locator(".heading.level-1"))
    await tab.sees(/^cold$/, tab.text.locator(".bold"))

    await tab.find("lemonade", "Deleted in")
    await tab.shows("Picnic", "Bring cold [-lemonade-]{+t+}", "• milk", "• bread", "")
    await tab.find("bread", "Deleted in")
    await tab.shows("Picnic", "Bring cold tea", "• milk", "• brea[-d-]", "")

    for (const colorScheme of ["light", "dark"]) {
      await page.emulateMedia({ colorScheme })
      assert.deepEqual(await violations(page), [])
    }
    await page.setViewportSize({ width: 390, height: 800 })
    await eventually(async () => assert.equal(await overflow(page), 0))
  })

  test("shows a document of Lexical", async (t) => {
    const { tab, edit } = await stage(t)
    const ada = await edit("lexical", "notes/lexical", "Ada")
    await ada.element.getByText("early").click()
    await ada.press("End")
    await ada.type("!")
    await ada.flush()

    await tab.open("notes/lexical")
    await tab.shows("Plan", "1. pack", "2. leave", "Go early{+!+}")
    await tab.sees(/^Plan$/, tab.text.locator(".heading.level-2"))
    await tab.sees(/^early\n!$/, tab.text.locator(".bold"))
    await tab.find("Go early", "Written in")
    await tab.shows("{+Plan+}", "1. {+pack+}", "2. {+leave+}", "{+Go +}{+early+}")
  })

  test("State has the text, with and without the fold", async (t) => {
    const { tab } = await stage(t)
    for (const [name, source] of [["folded/a", "Fold folded"], ["unfolded/a", "The text of the document"]]) {
      await dev.create(name, typed("Buy milk").take())
      await tab.open(name, { tab: "state" })
      await tab.sees(source, tab.details)
      await tab.sees("Buy milk", tab.details)
      await tab.button("Previous event").click()
      await tab.sees(/Buy mil$/, tab.details)
    }
  })

  test("a damaged document says so, and opens as events", async (t) => {
    const { tab } = await stage(t)
    const [a, b, , d] = typed("abcd").take()
    await dev.create("damaged", [a, { note: "é" }, '{ "update" : 7 }', b, { update: "AQID" }, d])

    await tab.open("damaged")
    await tab.sees("This document is damaged. The text lacks 2 updates that cannot be read.")
    await tab.sees("Some edits are not shown")
    await tab.shows("ab")

    await tab.button("Open as events").click()
    const damaged = "damaged not an update of Yjs"
    await tab.lists('inserted "a"', 'note"é"', damaged, 'inserted "b"', damaged, "waits for an edit that it builds on")
    await tab.isAt((await dev.records("damaged"))[2])
  })

  test("a stream that only looks like a document opens as events, also if it replaces one", async (t) => {
    const { tab } = await stage(t)
    await dev.create("orders", typed("a").take())
    await tab.open("orders")
    await tab.shows("{+a+}")

    await dev.delete("orders")
    await dev.create("orders", [{ update: "Approved" }, { presence: "away" }])
    await tab.lists('update"Approved"', 'presence"away"')
    assert.equal(await tab.button("Document").count(), 0)
  })

  test("markup and links stay text", async (t) => {
    const { tab, page } = await stage(t)
    const { doc, updates } = writer(1)
    const markup = '<img src=x onerror="alert(1)">'
    const [text, script] = [new Y.XmlText(), new Y.XmlElement("script")]
    script.setAttribute("onclick", "alert(1)")
    script.insert(0, [text])
    doc.getXmlFragment("default").insert(0, [script])
    text.insert(0, `${markup}\u202e`, { link: { href: "javascript:alert(1)" }, dropping: true })
    await dev.create("markup", updates.map(eventOf))

    await tab.open("markup", { find: "img" })
    await tab.shows(`{+${markup}\\u202e+}`)
    await tab.sees("<img src", tab.matches)
    assert.equal(await page.locator(".document :is(a, img, script, [href], [onclick], .dropping)").count(), 0)
  })

  test("a trimmed document begins with its snapshot, and a fork with its source", async (t) => {
    const { tab } = await stage(t)
    const { doc, text, take } = typed("ab")
    await dev.create("trimmed", take())
    const [first, second] = await dev.records("trimmed")
    const snapshot = Y.encodeStateAsUpdate(doc)

    await dev.create("fork", [], { "Stream-Forked-From": "/default/trimmed", "Stream-Fork-Offset": first.next })
    const other = typed("a")
    other.take()
    type(other.text, "x")
    await dev.append("fork", other.take())
    await tab.open("fork")
    await tab.shows("a{+x+}")

    await dev.send("PUT", `trimmed/snapshot/${second.next}`, snapshot, { "Content-Type": "application/x-yjs-update" })
    await dev.trim("trimmed", second.next)
    await tab.open("trimmed")
    await tab.shows("ab")
    type(text, "c")
    await dev.append("trimmed", take())
    await tab.shows("ab{+c+}")
    await tab.find("ab", "Written in")
    await tab.sees("of the edits that were trimmed", tab.head)

    type(text, "d")
    await dev.append("trimmed", take())
    await dev.trim("trimmed", (await dev.records("trimmed", second.next))[0].next)
    await tab.go()
    await tab.open("trimmed")
    await tab.sees("The beginning of this document was trimmed, and no snapshot has it.")
    await tab.button("Open as events").click()
    await tab.lists("update ")
  })

  test("a document opens from the snapshot of its fold when all events are trimmed", async (t) => {
    const { tab } = await stage(t)
    await dev.create("folded/trimmed", typed("Buy milk").take())
    await dev.trim("folded/trimmed", (await dev.records("folded/trimmed")).at(-1).next)

    await tab.open("folded/trimmed")
    await tab.shows("Buy milk")
  })

  test("a long document turns to the page of each edit", async (t) => {
    const { tab, page } = await stage(t)
    const { text, take } = typed("")
    text.insert(0, "A line of a long text.\n".repeat(2500))
    text.insert(0, "first")
    type(text, "x".repeat(21_000))
    text.insert(text.length, "last")
    await dev.create("long", take())

    const isInView = (word) => async () => {
      const [box, frame] = await Promise.all([tab.text.locator("ins", { hasText: word }).boundingBox(), tab.text.boundingBox()])
      assert.ok(box.y >= frame.y && box.y + box.height <= frame.y + frame.height)
    }
    await tab.open("long")
    await tab.sees(/Edit 21,003 of 21,003.*Page 3 of 3/s, tab.head)
    await eventually(isInView("last"))

    await tab.find("first", "Written in")
    await tab.sees("Page 1 of 3", tab.head)
    await eventually(isInView("first"))
    await page.getByRole("button", { name: "Next page" }).click()
    await tab.sees("Page 2 of 3", tab.head)
    await tab.find("first", "Written in")
    await tab.sees("Page 1 of 3", tab.head)
  })
})
