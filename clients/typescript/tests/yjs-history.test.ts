// Earlier versions of a document.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"

import { YjsProvider, readHistory } from "ursula-client/yjs"
import * as Y from "yjs"

import { randomOf } from "./lib/network.js"
import { Server, clientOf, eventually, freshName, suiteOwner } from "./lib/processes.js"

const textOf = (doc: Y.Doc) => doc.getText("body").toString()

suite("yjs: history", () => {
  const owner = suiteOwner()
  let server: Server

  before(async () => {
    server = await Server.start(owner)
  })

  /** Makes seeded edits. Returns the text after each. */
  async function type(name: string, count: number): Promise<string[]> {
    const [doc, random] = [new Y.Doc(), randomOf(count)]
    const provider = new YjsProvider(clientOf(server), name, doc)
    await provider.loaded
    const text = doc.getText("body")
    const texts = Array.from({ length: count }, (_, n) => {
      const at = Math.floor(random() * text.length)
      if (text.length > 0 && random() < 0.3) text.delete(at, 1)
      else text.insert(at, String(n % 10))
      return text.toString()
    })
    await provider.destroy()
    return texts
  }

  test("has the text after each edit, in any order of the questions", async () => {
    const name = freshName()
    const texts = await type(name, 1000)
    const history = await readHistory(clientOf(server), name)
    assert.deepEqual([history.versions.length, history.isComplete], [1000, true])
    const random = randomOf(1)
    for (const index of [199, 0, 600, 200, 999, 399, ...Array.from({ length: 50 }, () => Math.floor(random() * 1000))]) {
      assert.equal(textOf(history.at(index)), texts[index], `version ${index}`)
    }
    for (const wrong of [-1, 1000, 0.5, NaN, new Date(NaN)]) assert.throws(() => history.at(wrong), RangeError)
  })

  test("finds the version of a time, and a fork copies it", async (t) => {
    const name = freshName()
    const [early] = await type(name, 1)
    const between = new Date()
    await eventually(() => Date.now() > between.getTime())
    await type(name, 5)
    const history = await readHistory(clientOf(server), name)
    assert.deepEqual([textOf(history.at(new Date(0))), textOf(history.at(between))], ["", early])
    const fork = await clientOf(server).stream(name).fork(freshName(), history.versions[2]?.next)
    const copy = new YjsProvider(clientOf(server), fork.name, new Y.Doc())
    t.after(() => copy.destroy())
    await copy.loaded
    assert.equal(textOf(copy.doc), textOf(history.at(2)))
  })

  test("begins with the snapshot of a trimmed document, and refuses one without", async () => {
    const name = freshName()
    const texts = await type(name, 5)
    const stream = clientOf(server).stream<unknown, Uint8Array>(name)
    const whole = await readHistory(clientOf(server), name)
    const { next } = await stream.info()
    await stream.publish(next, Y.encodeStateAsUpdate(whole.at(4)), "application/x-yjs-update")
    await stream.trim(next)
    const history = await readHistory(clientOf(server), name)
    assert.deepEqual([history.isComplete, history.versions.length, textOf(history.at(0))], [false, 1, texts[4]])
    assert.throws(() => history.at(new Date(0)), /was trimmed/)
    await fetch(`${stream.url}/snapshot/${next}`, { method: "DELETE" })
    await assert.rejects(readHistory(clientOf(server), name), { code: "offset_gone" })
  })
})
