// Documents that synchronize through a stream.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"
import type { TestContext } from "node:test"

import type { ClientOptions } from "ursula-client"
import { YjsProvider } from "ursula-client/yjs"
import type { YjsOptions } from "ursula-client/yjs"
import * as Y from "yjs"

import { Proxy, Server, clientOf, eventually, freshName, pushFold, suiteOwner } from "./lib/processes.js"

suite("yjs", () => {
  const owner = suiteOwner()
  let server: Server
  let proxy: Proxy

  before(async () => {
    server = await Server.durable(owner)
    proxy = await Proxy.start(owner, server.url)
  })

  function open(t: TestContext, name: string, options: YjsOptions = {}, doc = new Y.Doc(), client: ClientOptions = {}) {
    const provider = new YjsProvider(clientOf(proxy, client), name, doc, options)
    t.after(() => provider.destroy())
    return { provider, doc, text: doc.getText("body") }
  }

  test("edits reach other documents and late ones", async (t) => {
    const name = freshName()
    const [a, b] = [open(t, name), open(t, name)]
    await Promise.all([a.provider.loaded, b.provider.loaded])
    a.text.insert(0, "hello")
    await eventually(() => b.text.toString() === "hello")
    b.text.insert(5, " world")
    await eventually(() => a.text.toString() === "hello world")
    await b.provider.flush()
    const late = open(t, name)
    await late.provider.loaded
    assert.equal(late.text.toString(), "hello world")
    assert.deepEqual(
      [a, b, late].map(({ provider }) => provider.status),
      ["saved", "saved", "saved"],
    )
  })

  test("concurrent edits converge while requests fail and the server restarts", async (t) => {
    const name = freshName()
    const all = [open(t, name), open(t, name), open(t, name)]
    await Promise.all(all.map(({ provider }) => provider.loaded))
    await proxy.fail(
      { fault: "drop-after", method: "POST", times: 3, skip: 1 },
      { fault: "drop-before", times: 3, skip: 4 },
      { fault: "duplicate", method: "POST", times: 3, skip: 5 },
    )
    for (let round = 0; round < 20; round += 1) {
      for (const [n, { text, doc }] of all.entries()) {
        text.insert(0, `<${n}.${round}>`)
        doc.getArray("log").push([`${n}.${round}`])
      }
      await new Promise((resolve) => setTimeout(resolve, 10))
      if (round === 10) await server.restart()
    }
    await eventually(() => all.every(({ doc }) => doc.getArray("log").length === 60), "all edits in all documents")
    const [first] = all
    for (const { text } of all) assert.equal(text.toString(), first?.text.toString())
  })

  test("edits of a document that was offline are stored, and stored once", async (t) => {
    const name = freshName()
    const kept = new Y.Doc()
    kept.getText("body").insert(0, "offline ")
    const a = open(t, name, {}, kept)
    a.text.insert(8, "while loading")
    await a.provider.flush()
    await a.provider.destroy()
    a.text.insert(0, "later ")
    const again = open(t, name, {}, kept)
    await again.provider.flush()
    await again.provider.destroy()
    const stored = clientOf(server).stream<{ update?: string }>(name)
    const count = async () => (await stored.read()).filter(({ data }) => data.update).length
    assert.equal(await count(), 2)
    const unchanged = open(t, name, {}, kept)
    await unchanged.provider.flush()
    assert.equal(await count(), 2)
    const other = open(t, name)
    await other.provider.loaded
    assert.equal(other.text.toString(), "later offline while loading")
  })

  test("editors see each other, and who leaves", async (t) => {
    const name = freshName()
    const a = open(t, name)
    a.provider.awareness.setLocalStateField("user", { name: "Ada" })
    await a.provider.flush()
    const b = open(t, name)
    b.provider.awareness.setLocalStateField("user", { name: "Ben" })
    const sees = (one: typeof a, other: typeof a) =>
      one.provider.awareness.getStates().get(other.doc.clientID)?.["user"]?.name
    await eventually(() => sees(a, b) === "Ben" && sees(b, a) === "Ada", "both see each other")
    await a.provider.destroy()
    await eventually(() => sees(b, a) === undefined, "Ada has left")
    const c = open(t, name)
    await eventually(() => sees(c, b) === "Ben" && sees(b, c) === undefined, "a late editor sees those who are there")
    assert.equal(sees(c, a), undefined)
  })

  test("a long document is compacted, and continues", async (t) => {
    const name = freshName()
    const a = open(t, name, { compactEvery: 20, keepsHistory: false })
    await a.provider.loaded
    const stream = clientOf(server).stream(name)
    for (let n = 0; n < 40; n += 1) {
      a.text.insert(a.text.length, `${n} `)
      await a.provider.flush()
    }
    await eventually(async () => {
      a.text.insert(a.text.length, ".")
      await a.provider.flush()
      return (await stream.info()).snapshot !== undefined
    }, "a snapshot")
    await eventually(async () => (await stream.info()).earliest !== undefined, "a trim of old updates")
    const late = open(t, name)
    await late.provider.loaded
    assert.equal(late.text.toString(), a.text.toString())
    late.text.insert(0, "reply ")
    await eventually(() => a.text.toString().startsWith("reply 0 1 2 "))
  })

  test("a large document gets its next snapshot only when the events are as large", async (t) => {
    // No pause before a snapshot.
    t.mock.method(Math, "random", () => 0)
    const name = freshName()
    const stream = clientOf(server).stream<unknown, Uint8Array>(name)
    const first = open(t, name)
    first.doc.getArray("photos").push(["x".repeat(400_000)])
    await first.provider.destroy()
    const { next } = await stream.info()
    await stream.publish(next, Y.encodeStateAsUpdate(first.doc), "application/x-yjs-update")
    const a = open(t, name)
    await a.provider.loaded
    await eventually(async () => {
      for (let n = 0; n < 100; n += 1) a.text.insert(a.text.length, "x")
      await a.provider.flush()
      return (await stream.info()).snapshot !== next
    }, "another snapshot")
    assert.ok(a.text.length > 2500, `a snapshot after only ${a.text.length} keystrokes`)
  })

  test("a document with a fold opens from its state, and editors leave snapshots to the server", async (t) => {
    const name = freshName()
    await pushFold(server, name, "yjs")
    const requests: string[] = []
    const spy: typeof fetch = (url, init) => {
      requests.push(`${init?.method} ${url}`)
      return fetch(url, init)
    }
    const a = open(t, name, { compactEvery: 2 }, new Y.Doc(), { fetch: spy })
    await a.provider.loaded
    requests.length = 0
    await eventually(async () => {
      a.text.insert(a.text.length, "x")
      await a.provider.flush()
      return requests.some((request) => request.includes("/snapshot"))
    }, "the time to compact")
    const late = open(t, name, {}, new Y.Doc(), { fetch: spy })
    requests.length = 0
    await late.provider.loaded
    assert.equal(late.text.toString(), a.text.toString())
    assert.ok(!requests.some((request) => /offset=-1|^GET .*\/snapshot/.test(request)), `${requests}`)
    assert.equal((await clientOf(server).stream(name).info()).snapshot, undefined)
  })

  test("a later fold does not hide what an editor has compacted", async (t) => {
    const name = freshName()
    const a = open(t, name, { keepsHistory: false })
    a.text.insert(0, "early")
    await a.provider.flush()
    const stream = clientOf(server).stream<unknown, Uint8Array>(name)
    await stream.publish((await stream.info()).next, Y.encodeStateAsUpdate(a.doc), "application/x-yjs-update")
    await eventually(async () => (await stream.info()).earliest !== undefined, "a trim of old updates")
    assert.equal(await stream.folded(), undefined)
    await pushFold(server, name, "yjs")
    assert.equal((await stream.folded({ partial: true }))?.version, "yjs")
    const late = open(t, name)
    await late.provider.loaded
    assert.equal(late.text.toString(), "early")
  })

  test("skips and reports messages that are no updates", async (t) => {
    const name = freshName()
    const stream = clientOf(server).stream(name)
    const skipped: string[] = []
    const onSkipped = (next: string) => void skipped.push(next)
    const [a, b] = [open(t, name, { onSkipped }), open(t, name, { onSkipped })]
    a.text.insert(0, "before")
    await Promise.all([a.provider.flush(), b.provider.loaded])
    const other = new Y.Doc()
    other.getText("body").insert(0, "cut off")
    const cut = await stream.append({ update: Buffer.from(Y.encodeStateAsUpdate(other).slice(0, -1)).toString("base64") })
    await stream.append(null)
    a.text.insert(6, " and after")
    await eventually(() => b.text.toString() === "before and after" && skipped.length === 2)
    await fetch(`${server.url}/v1/stream/__ds/folds/skips?prefix=${name}&skip-refused=true`, { method: "PUT", body: "yjs" })
    assert.equal((await stream.folded())?.skipped, 1)
    const late = open(t, name, { onSkipped })
    await late.provider.loaded
    assert.equal(late.text.toString(), "before and after")
    assert.deepEqual(skipped, [cut, cut])
  })

  test("does not open a document whose beginning is lost", async (t) => {
    const name = freshName()
    const stream = clientOf(server).stream(name)
    const earliest = await stream.append({})
    await stream.append({})
    assert.ok((await fetch(`${stream.url}?before=${earliest}`, { method: "DELETE" })).ok)
    await pushFold(server, name, "yjs")
    await assert.rejects(stream.folded(), { code: "state_incomplete" })
    assert.equal((await stream.folded({ partial: true }))?.start, earliest)
    await assert.rejects(open(t, name).provider.loaded, { code: "offset_gone" })
  })

  test("does not take the checkpoint of a client for a document", async (t) => {
    const name = freshName()
    const stream = clientOf(server).stream<unknown, { edits: number }>(name)
    await stream.create()
    const a = open(t, name, { keepsHistory: true })
    a.text.insert(0, "kept")
    await a.provider.flush()
    await stream.publish((await stream.info()).next, { edits: 1 }, 'application/json; fold="edits"')
    const late = open(t, name, { keepsHistory: true })
    await late.provider.loaded
    assert.equal(late.text.toString(), "kept")
  })

  test("reports why it has stopped", async (t) => {
    const name = freshName()
    const stream = clientOf(server).stream(name)
    await stream.append({})
    const seen: unknown[] = []
    const a = open(t, name, { onStatus: (status, error) => seen.push([status, (error as { code?: string })?.code]) })
    await a.provider.loaded
    await stream.writer().finish()
    await eventually(() => a.provider.status === "failed")
    assert.deepEqual(seen.at(-1), ["failed", "stream_closed"])
    await assert.rejects(a.provider.flush(), { code: "stream_closed" })
  })
})
