// The decoder of documents, compared with the real Yjs.

import assert from "node:assert/strict"
import { test } from "node:test"

import * as Y from "yjs"

import { Edits } from "../src/document/edits.js"
import { History } from "../src/document/history.js"
import { LINES_MAX, linesOf } from "../src/document/lines.js"
import { search } from "../src/document/search.js"
import { textAt, textOfState } from "../src/document/state.js"
import { LIMITS } from "../src/document/store.js"
import { NEVER, readUpdate } from "../src/document/update.js"
import { rootsAt } from "../src/document/version.js"
import { forSeeds } from "./lib/chance.js"
import { eventOf, type, writer } from "./lib/documents.js"

const WORDS = ["a", "b", "ab", "ba", "A", " ", "\n", "é", "😀", "a😀b", "\ufeff"]
const VALUES = [0, -70, 2 ** 30, 1.5, 0.1, "text", true, false, null, [1, [2]], { a: { b: "c" } }]
const ROOTS = { text: Y.Text, map: Y.Map, array: Y.Array, xml: Y.XmlFragment }

function historyOf(updates, limits) {
  const history = new History(limits)
  for (const update of updates) history.add(readUpdate(eventOf(update).update))
  return history
}

/** Makes one random change in a shared type, or in one that it contains. */
function edit(chance, shared) {
  const isMap = shared instanceof Y.Map
  const isText = shared instanceof Y.Text
  const children = isMap ? [...shared.values()] : isText ? shared.toDelta().map(({ insert }) => insert) : shared.toArray()
  const nested = children.filter((child) => child instanceof Y.AbstractType)
  if (nested.length > 0 && chance.below(2)) return edit(chance, chance.pick(nested))

  const value = () => (chance.below(3) ? chance.pick(VALUES) : new (chance.pick([Y.Map, Y.Array, Y.Text]))())
  const key = chance.pick(["x", "y", ""])
  if (isMap) return chance.below(4) ? shared.set(key, value()) : shared.delete(key)

  const index = chance.below(shared.length + 1)
  const length = Math.min(shared.length - index, 1 + chance.below(4))
  const action = chance.below(10)
  if (action < 3) return shared.delete(index, length)
  if (shared instanceof Y.Array) return shared.insert(index, [value(), ...chance.list(3, value)])
  if (action === 3 && shared instanceof Y.XmlElement) return shared.setAttribute(key, chance.pick(WORDS))
  if (!isText) return shared.insert(index, [chance.below(2) ? new Y.XmlElement("paragraph") : new Y.XmlText("ab")])
  if (action === 3) return shared.format(index, length, { [chance.pick(["bold", "link"])]: chance.pick([true, null, { to: 1 }]) })
  if (action === 4 && chance.below(2)) return shared.insertEmbed(index, chance.pick([{ image: "i" }, new Y.XmlText("ba")]))
  return shared.insert(index, chance.pick(WORDS))
}

/** The updates of clients that edit concurrently, with late, repeated and merged ones, and whole documents. */
function randomUpdates(chance, change) {
  const clients = [7, 3, 4_000_000_000, 5].map((id) => writer(id, { gc: chance.below(2) === 0 }))
  const stored = []

  for (let step = 0; step < 150; step++) {
    const { doc, updates, receive } = chance.pick(clients)
    if (chance.below(3) === 0) receive(Y.encodeStateAsUpdate(chance.pick(clients).doc))
    doc.transact(() => [0, ...chance.list(2, () => 0)].forEach(() => change(doc)))

    if (chance.below(40) === 0) stored.push(Y.encodeStateAsUpdate(doc))
    if (chance.below(8) === 0) continue
    const due = updates.splice(0)
    stored.push(...(chance.below(2) && due.length > 1 ? [Y.mergeUpdates(due)] : due))
  }
  stored.push(...clients.flatMap(({ updates }) => updates))

  for (let left = chance.below(3) * 10; left > 0; left--) {
    const from = chance.below(stored.length)
    const [update] = chance.below(3) ? stored.splice(from, 1) : [stored[from]]
    stored.splice(Math.max(0, from - 10 + chance.below(20)), 0, update)
  }
  return stored
}

/** A document of Yjs that only reads. It would otherwise remove redundant formats, which is an edit that no update has. */
function reference() {
  const doc = new Y.Doc()
  doc.on("beforeObserverCalls", (transaction) => (transaction.local = true))
  return doc
}

const sorted = (entries) => entries.toSorted(([a], [b]) => (a < b ? -1 : 1))
const lettersOf = (text, marks) => text.split("").map((letter) => ({ letter, marks }))

/** What Yjs has in a shared type, in the form of `actual`. */
function expected(shared) {
  if (!(shared instanceof Y.AbstractType)) return JSON.stringify(shared)

  const keys = shared instanceof Y.Map ? [...shared.entries()] : Object.entries(shared.getAttributes?.() ?? {})
  const partsOf = ({ insert, attributes = {} }) => {
    const marks = sorted(Object.entries(attributes).map(([mark, value]) => [mark, JSON.stringify(value)]))
    return typeof insert === "string" ? lettersOf(insert, marks) : [expected(insert)]
  }
  const parts = shared instanceof Y.Text ? shared.toDelta().flatMap(partsOf) : (shared.toArray?.().map(expected) ?? [])
  return { keys: sorted(keys.map(([key, value]) => [key, expected(value)])), parts }
}

/** A node of the decoder without the parts that have a change. */
function actual(node, leftOut, hasMarks = true) {
  const kept = (parts) => parts.filter(({ change }) => change !== leftOut)
  const contentOf = ({ text, value, node: child, marks }) =>
    text === undefined ? [value ?? actual(child, leftOut, hasMarks)] : lettersOf(text, hasMarks ? sorted([...marks]) : [])
  const keys = [...(node?.keys ?? [])].flatMap(([key, parts]) => kept(parts).map((part) => [key, ...contentOf(part)]))
  return { keys: sorted(keys), parts: kept(node?.parts ?? []).flatMap(contentOf) }
}

test("every version is that of Yjs, and differs from the one before by its changes", () =>
  forSeeds(20, (chance) => {
    const updates = randomUpdates(chance, (doc) => edit(chance, doc.get(...chance.pick([["text", Y.Text], ...Object.entries(ROOTS)]))))
    const history = historyOf(updates)
    const doc = reference()
    const rootAt = (name, version, showsChanges) => rootsAt(history, version, showsChanges).find((root) => root.name === name)
    // An edit that cuts a surrogate pair also replaces the half that stays.
    const withoutPairs = (value) => JSON.stringify(value).replace(/\\ud[89a-f]../g, "\ufffd")

    for (const [index, update] of updates.entries()) {
      Y.applyUpdate(doc, update)
      for (const [name, kind] of Object.entries(ROOTS)) {
        const wanted = expected(doc.get(name, kind))
        const changed = rootAt(name, index + 1, true)
        assert.deepEqual(actual(rootAt(name, index + 1, false)), wanted, `${name} in version ${index + 1}`)
        assert.deepEqual(actual(changed, "deleted"), wanted)
        assert.equal(withoutPairs(actual(changed, "inserted", false)), withoutPairs(actual(rootAt(name, index, false), undefined, false)))
      }
    }
    assert.equal(history.waiting, 0)
    assert.equal(textOfState(Y.encodeStateAsUpdate(doc))?.length, textAt(history, history.latest).length)
  }))

test("a search has as many matches in each version as the text of Yjs", () =>
  forSeeds(25, (chance) => {
    const updates = randomUpdates(chance, (doc) => {
      const text = doc.getText("text")
      const index = chance.below(text.length + 1)
      if (chance.below(5) < 2) text.delete(index, Math.min(text.length - index, 1 + chance.below(3)))
      else text.insert(index, chance.pick(["a", "b", "B", "c", "ab", "-".repeat(chance.below(10) ? 1 : 300)]))
    })
    const query = chance.pick(["abc", "aBa", "bca", "cc"])
    const { matches, total } = search(historyOf(updates), query)
    assert.equal(matches.length, total)

    const doc = reference()
    for (const [index, update] of updates.entries()) {
      Y.applyUpdate(doc, update)
      const inText = [...doc.getText("text").toString().matchAll(new RegExp(`(?=${query})`, "gi"))]
      const present = matches.filter(({ writtenAt, endedAt }) => writtenAt <= index + 1 && index + 1 < endedAt)
      assert.equal(present.length, inText.length, `version ${index + 1}`)
    }
  }))

test("no damaged update throws, and the decoder refuses none that is intact", () =>
  forSeeds(10, (chance) => {
    const updates = randomUpdates(chance, (doc) => edit(chance, doc.get(...chance.pick(Object.entries(ROOTS)))))
    assert.equal(historyOf(updates).damaged.size, 0)
    assert.equal(readUpdate(`${eventOf(updates[0]).update}!`), undefined)

    const damage = (update) => update.with(chance.below(update.length), chance.below(chance.pick([12, 256])))
    const history = historyOf(updates.map((update) => (chance.below(5) ? update : damage(update))))
    assert.equal(history.latest, updates.length)
    assert.ok(history.damaged.size > 0)

    const edits = new Edits(history)
    for (let version = 1; version <= history.latest; version++) {
      linesOf(rootsAt(history, version, true))
      assert.ok(edits.describe(version).length > 0)
    }
    search(history, "ab")
  }))

test("a search finds a word with a corrected typo, and tells how it ended", () => {
  const { doc, updates } = writer(1)
  const text = doc.getText("body")
  type(text, "Buy mik")
  text.delete(6, 1)
  type(text, "lk now")
  const writtenAt = updates.length - 4
  for (const index of [7, 6, 5, 4]) text.delete(index, 1)
  text.insert(6, "-")

  const history = historyOf(updates)
  const last = updates.length
  const milk = { writtenAt, endedAt: last - 4, goneAt: last - 1, isDeleted: true, excerpt: ["Buy ", "milk", " now"] }
  assert.deepEqual(search(history, "MILK").matches, [milk])
  assert.deepEqual(search(history, "now").matches.map(({ endedAt, isDeleted }) => [endedAt, isDeleted]), [[last, false]])
  assert.equal(search(history, "buy").matches[0].endedAt, NEVER)
  assert.equal(search(history, "mikl").total, 0)
})

test("a text that one update deletes and inserts again has moved, and a search with too many matches stops", () => {
  const { doc, updates } = writer(1)
  const text = doc.getText("body")
  text.insert(0, "milk, tea")
  doc.transact(() => {
    text.delete(0, 4)
    text.insert(text.length, "milk")
  })
  text.insert(0, "x".repeat(30_000))
  text.delete(0, text.length)

  const history = historyOf(updates)
  assert.deepEqual(new Edits(history).describe(2), [{ verb: "moved", object: '"milk"' }])
  assert.deepEqual(search(history, "milk").matches.map(({ writtenAt, endedAt }) => [writtenAt, endedAt]), [[1, 4]])

  const { total, searched, isComplete } = search(history, "x")
  assert.deepEqual([total, searched, isComplete], [20_000, 3, false])
})

test("edits are described in words, and maps and arrays are shown as values", () => {
  const { doc, updates } = writer(1)
  const [text, map] = [doc.getText("body"), doc.getMap("settings")]
  text.insert(0, "mk")
  text.insert(1, "il")
  text.format(0, 4, { bold: true })
  text.delete(0, 4)
  map.set("size", 2n ** 60n)
  map.set("size", 12)
  map.set("tags", Y.Array.from(["a", new Uint8Array(3)]))
  map.delete("size")

  const history = historyOf([...updates.slice(0, 6), updates[7], updates[6], updates[0], Uint8Array.of(1)])
  const edits = new Edits(history)
  const words = (version) => edits.describe(version).map(({ verb, object }) => `${verb} ${object}`.trim())
  assert.deepEqual(
    Array.from({ length: history.latest }, (_, index) => words(index + 1).join(", ")),
    [
      'inserted "mk"',
      'inserted "il"',
      "formatted",
      'deleted "milk"',
      "set size to 1152921504606846976",
      "set size to 12",
      "deleted size",
      'set tags, inserted "a", (3 bytes)',
      "no change",
      "damaged not an update of Yjs",
    ],
  )
  assert.equal(textAt(history, 6), "size: 12")
  assert.equal(textAt(history, 8), 'tags:\n  - "a"\n  - (3 bytes)')
  assert.equal(new Edits(historyOf([updates[1], updates[0]])).describe(1)[0].verb, "waits")
})

test("each limit ends the history, and leaves the earlier versions", () => {
  const updates = Array.from({ length: 100 }, (_, index) => {
    const client = writer(index + 1)
    client.doc.getText("body").insert(0, "ab")
    return client.updates[0]
  })

  for (const limit of [{ items: 10 }, { characters: 21 }, { steps: 400 }]) {
    const history = historyOf(updates, { ...LIMITS, ...limit })
    assert.deepEqual([history.isFull, history.latest], [true, 10], JSON.stringify(limit))
    assert.equal(textAt(history, 10), "ab".repeat(10))
    assert.equal(search(history, "ab").total, 10)
  }
})

test("deep nesting and many lines are cut", () => {
  const { doc, updates } = writer(1)
  let map = doc.getMap("deep")
  for (let depth = 0; depth < 300; depth++) map = map.set("inner", new Y.Map())
  assert.equal(textAt(historyOf(updates), 300).split("\n").length, 100)

  doc.getText("long").insert(0, "\n".repeat(2 * LINES_MAX))
  assert.equal(linesOf(rootsAt(historyOf(updates), 301, true)).length, LINES_MAX)
})
