// Compare: choosing its streams, and every change of long values.

import assert from "node:assert/strict"
import { test } from "node:test"
import * as Y from "yjs"

import { overflow, violations } from "../lib/browser.js"
import { writeSamples } from "../lib/samples.js"
import { eventually } from "../lib/server.js"

const BOTH = "/compare?left=default/a&right=default/b"

/** Rules with two changes that lie far apart. */
function rules(count, separator, day, limit) {
  const all = Array.from({ length: count }, (_, index) => `Rule ${index}: answer politely.`)
  all[0] = `Today is ${day}.`
  all[Math.floor((count * 2) / 3)] = `Return goods within ${limit} days.`
  return all.join(separator)
}

const hasMarks = (within, expected) => eventually(async () => assert.deepEqual(await within.locator("mark").allInnerTexts(), expected))

export function compareTests(stage) {
  test("compare: one click ignores ids and times, and each real difference is found after an inserted event", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    const runOf = (name) => Array.from({ length: 12_000 }, (_, n) => ({ type: "credit", id: `${name}${n}`, at: { ms: `${n}${name}` }, cents: n % 97 }))
    const right = runOf("b")
    right[11_000].cents = "nothing"
    right.splice(7000, 0, { type: "retry" })
    await dev.create("a", runOf("a"))
    await dev.create("b", right)

    await tab.go(BOTH)
    await tab.sees(/counters of each run:\s+\/at\/ms\s+\/id\s/)
    await tab.link("Ignore them").click()
    await tab.sees("retry", page.locator(".row.added"))
    assert.equal(await page.locator("a:is(.added, .removed)").count(), 1)

    await tab.link("Find the next difference").click()
    await tab.sees(/^\/cents\s+39\s+"nothing"$/, page.locator(".across"))
    await tab.link("Find the next difference").click()
    await tab.sees("The later events are the same")
  })

  test("compare: it finds the bug after a long insertion, and proposes no field of it", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    const lines = (word, length) => Array.from({ length }, (_, n) => ({ text: `${word} ${n}` }))
    await dev.create("a", lines("line", 2000))
    await dev.create("b", lines("line", 2000).with(1900, { text: "the bug" }).toSpliced(100, 0, ...lines("again", 1200)))

    await tab.go(BOTH)
    await tab.sees("Not shown: 900 further events on the right")
    assert.equal(await page.locator("a.removed").count(), 0)
    assert.equal(await tab.link("Ignore them").count(), 0)

    await tab.link("Find the next difference").click()
    await tab.sees(/"line 1900"\s+"the bug"/, page.locator(".across"))
  })

  test("compare: it proposes a counter that an inserted event has shifted", async (t) => {
    const { dev, tab } = await stage(t).start()
    const words = Array.from({ length: 100 }, (_, n) => `word ${n}`)
    const numbered = (all) => all.map((word, seq) => ({ seq, word }))
    await dev.create("a", numbered(words))
    await dev.create("b", numbered(words.toSpliced(50, 0, "again")))

    await tab.go(BOTH)
    await tab.sees(/counters of each run:\s+\/seq\s+Ignore them/)
  })

  test("compare: it ignores fields in states, and notices an append and a deletion", async (t) => {
    const { dev, tab } = await stage(t).start()
    for (const id of ["a", "b"]) await dev.create(id, [{ id, cents: 1 }])

    await tab.go(`${BOTH}&fold=merge&ignore=/id`)
    await tab.sees(/The states are equal[^]*The events are the same/)

    await dev.append("b", [{ cents: 2 }])
    await tab.sees("b has changed since this comparison")
    await tab.button("Compare again").click()
    await tab.sees(/\/cents\s+1\s+2/)

    await dev.delete("a")
    await tab.sees("There is no stream a")

    await dev.create("c", [{ cents: 3 }])
    await tab.go("/compare?left=default/c&right=default/b")
    await tab.sees("Events from the first difference")
    await dev.append("c", [{ cents: 4 }])
    await tab.sees("c has changed since this comparison")
    await dev.delete("b")
    await tab.sees("There is no stream b")
  })

  test("compare: documents with the same text differ in an attribute", async (t) => {
    const { dev, tab } = await stage(t).start()
    for (const name of ["a", "b"]) {
      const image = new Y.XmlElement("image")
      image.setAttribute("src", `${name}.png`)
      const doc = new Y.Doc()
      doc.getXmlFragment("body").insert(0, [new Y.XmlText("A picture"), image])
      await dev.create(name, [{ update: Buffer.from(Y.encodeStateAsUpdate(doc)).toString("base64") }])
    }

    await tab.go(BOTH)
    await tab.sees(/\/body\/1\/attributes\/src\s+"a.png"\s+"b.png"/)
    await tab.go("/compare?left=default/a&right=default/a")
    await tab.sees("The documents have the same text.")
  })

  test("compare: documents are texts, another name drops the offset, and bad input is named", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    await writeSamples(dev)
    await dev.send("PUT", "log", "text", { "Content-Type": "text/plain" })
    const document = "default/demo/documents/returns"
    const fourth = (await dev.records("demo/documents/returns"))[3]

    await tab.go(`/compare?left=${document}&leftAt=${fourth.next}&right=${document}`)
    await tab.sees(/Difference of the texts[^]*within 30 days[^]*within 14 days/)

    await page.getByLabel("Left stream").fill("log")
    assert.equal(await page.getByLabel("Up to").first().inputValue(), "")
    await tab.button("Compare").click()
    await tab.sees("log has text/plain, and demo/documents/returns has application/json")

    await page.getByLabel("Ignore fields").fill("id")
    await tab.button("Compare").click()
    await tab.sees("“id” is not a JSON pointer")
  })

  test("compare: two clicks choose the streams, and both changed lines of a prompt appear", async (t) => {
    const { dev, tab, page } = await stage(t).start({}, { viewport: { width: 390, height: 800 } })
    await dev.create("a", [{ role: "system", content: rules(60, "\n", "Monday", "thirty") }])
    await dev.create("b", [{ role: "system", content: rules(60, "\n", "Tuesday", "three") }])

    await tab.go("/compare")
    await tab.link("a").click()
    await tab.sees("Choose the stream on the right")
    await tab.link("b").click()

    await hasMarks(page.locator(".card-body"), ["Monday", "Tuesday", "thirty", "three"])
    await hasMarks(page.locator(".across"), ["Monday", "Tuesday", "thirty", "three"])
    await tab.sees("line 41")
    assert.deepEqual(await violations(page), [])
    assert.ok((await overflow(page)) <= 0)
  })

  test("compare: all changes appear in one long line, in huge texts, and in records of text", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    const versions = { a: ["Monday", "thirty"], b: ["Tuesday", "three"] }
    for (const [name, words] of Object.entries(versions)) {
      await dev.create(name, [{ line: rules(600, " ", ...words) }, { lines: rules(100_000, "\n", ...words) }])
      await dev.append(name, [{ hugeLine: rules(100_000, " ", ...words) }])
      await dev.send("PUT", `text-${name}`, rules(60, "\n", ...words), { "Content-Type": "text/plain" })
    }

    await tab.go(BOTH)
    await hasMarks(page.locator(".across").nth(0), ["Monday", "thirty", "Tuesday", "three"])
    await hasMarks(page.locator(".across").nth(1), ["Monday", "Tuesday", "thirty", "three"])
    await tab.sees(/Monday[^]*thirty[^]*Tuesday[^]*three/, page.locator(".across").nth(2))

    await tab.go("/compare?left=default/text-a&right=default/text-b")
    await hasMarks(page.locator(".across"), ["Monday", "Tuesday", "thirty", "three"])
  })

  test("compare: it says what it leaves out, and a click shows the difference of a later event", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    for (const name of ["a", "b"]) {
      const lines = Array.from({ length: 50_000 }, (_, index) => `${name}${index}`)
      const later = Array.from({ length: 20 }, (_, index) => ({ value: `${name}-${index}` }))
      await dev.create(name, [{ text: lines.join("\n") }, ...later])
    }

    await tab.go(BOTH)
    await tab.sees(/… [\d,]+ characters …/, page.locator(".across").first())

    await tab.button("Show the difference").click()
    await tab.sees(/"a-19"\s+"b-19"/, page.locator(".across").last())
  })
}
