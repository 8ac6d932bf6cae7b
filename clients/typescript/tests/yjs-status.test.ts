// What a provider says about its edits, and what it does when the network, the token or the stream is in the way.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"
import type { TestContext } from "node:test"

import { ursula } from "ursula-client"
import type { Ursula } from "ursula-client"
import { YjsProvider, readHistory } from "ursula-client/yjs"
import type { YjsOptions } from "ursula-client/yjs"
import { Awareness } from "y-protocols/awareness"
import * as Y from "yjs"

import { Network } from "./lib/network.js"
import { Server, clientOf, eventually, freshName, pushFold, suiteOwner } from "./lib/processes.js"

const FORBIDDEN = { error: { code: "forbidden", message: "the token does not permit this", retry: "no" } }

suite("yjs: status", { concurrency: 4 }, () => {
  const owner = suiteOwner()
  let server: Server
  let network: Network

  before(async () => {
    server = await Server.start(owner)
    network = await Network.start(owner, server.url)
  })

  function open(t: TestContext, name: string, options: YjsOptions & { doc?: Y.Doc; client?: Ursula } = {}) {
    const link = network.link()
    const { doc = new Y.Doc(), client = ursula(network.url, { fetch: link.fetch }) } = options
    const seen: string[] = []
    const provider = new YjsProvider(client, name, doc, { onStatus: (status) => seen.push(status), ...options })
    t.after(() => provider.destroy().catch(() => {}))
    return { provider, doc, link, seen, text: doc.getText("body") }
  }

  type Editor = ReturnType<typeof open>

  async function type({ text, provider }: Editor, words: string): Promise<void> {
    text.insert(text.length, words)
    await provider.flush()
  }

  async function stored(t: TestContext, name: string): Promise<string> {
    const { provider, text } = open(t, name)
    await provider.loaded
    return text.toString()
  }

  /** Publishes the document of an editor at the tail. */
  async function publish(name: string, { doc }: Editor): Promise<void> {
    const stream = clientOf(server).stream<unknown, Uint8Array>(name)
    await stream.publish((await stream.info()).next, Y.encodeStateAsUpdate(doc), "application/x-yjs-update")
  }

  /** A client whose requests are refused if they match. */
  function refused(isRefused: (method: string, url: string) => boolean): Ursula {
    return clientOf(server, {
      fetch: async (url, init) =>
        isRefused(init?.method ?? "GET", String(url)) ? Response.json(FORBIDDEN, { status: 403 }) : fetch(url, init),
    })
  }

  test("is unsaved from the edit on, also behind a cursor that cannot be sent", async (t) => {
    const name = freshName()
    const a = open(t, name)
    await a.provider.flush()
    a.link.isOnline = false
    a.provider.awareness.setLocalStateField("cursor", 1)
    a.text.insert(0, "offline")
    assert.equal(a.provider.status, "unsaved")
    a.link.isOnline = true
    await a.provider.flush()
    assert.deepEqual([a.seen, await stored(t, name)], [["saved", "unsaved", "saved"], "offline"])
  })

  test("stores edits of onStatus and of observers", async (t) => {
    const name = freshName()
    await type(open(t, name), "first")
    const doc = new Y.Doc()
    const [text, notes] = [doc.getText("body"), doc.getMap("notes")]
    text.observe(() => notes.has("seen") || notes.set("seen", true))
    const onStatus = (status: string) => status === "saved" && text.length < 8 && text.insert(text.length, "!")
    await open(t, name, { doc, onStatus }).provider.flush()
    const late = open(t, name)
    await late.provider.loaded
    assert.deepEqual([late.text.toString(), late.doc.getMap("notes").toJSON()], ["first!!!", { seen: true }])
  })

  test("destroy stores edits made while loading, and nothing is accepted afterwards", async (t) => {
    const name = freshName()
    const warnings: string[] = []
    const a = open(t, name, { onWarning: ({ code }) => void warnings.push(code) })
    a.text.insert(0, "early")
    await a.provider.destroy()
    a.text.insert(0, "late ")
    await assert.rejects(a.provider.flush(), { code: "stopped" })
    assert.deepEqual([a.seen, warnings, await stored(t, name)], [["stopped", "stopped"], ["stopped"], "early"])
    await type(open(t, name, { doc: a.doc }), "!")
    assert.deepEqual([a.seen.length, await stored(t, name)], [2, "late early!"])
  })

  test("destroy rejects while offline, and the next provider stores the edits", async (t) => {
    const name = freshName()
    const a = open(t, name)
    await type(a, "kept and gone")
    a.link.isOnline = false
    a.text.delete(4, 9)
    await assert.rejects(a.provider.destroy(), { code: "unsaved" })
    await open(t, name, { doc: a.doc }).provider.flush()
    assert.equal(await stored(t, name), "kept")
  })

  test("opens the whole document while its first snapshot trims it", async (t) => {
    const name = freshName()
    const ada = open(t, name, { keepsHistory: false })
    await type(ada, "Ada")
    const bob = open(t, name)
    bob.link.hold = (request) => (request.includes("format=records") ? publish(name, ada) : undefined)
    await bob.provider.loaded
    bob.link.hold = () => undefined
    assert.equal(bob.text.toString(), "Ada")
    assert.ok((await clientOf(server).stream(name).info()).earliest)
  })

  test("publishes no snapshot with an edit that the stream lacks", async (t) => {
    const name = freshName()
    const a = open(t, name, { compactEvery: 1 })
    const [edited, due] = [deferred(), deferred()]
    // A compaction begins with HEAD. It waits for the second edit, which stays in flight until only the snapshot remains to be sent.
    a.link.hold = (request) => (request.startsWith("HEAD") ? edited.promise : undefined)
    await type(a, "stored")
    const released = due.promise.then(() => stored(t, name))
    a.link.hold = (request) => {
      if (request.includes("/state/")) due.resolve()
      return request.startsWith("POST") ? released : undefined
    }
    // Presence is sent at any time.
    const arrived: string[] = []
    a.link.observe = (request, body) => {
      if (/^PUT .*snapshot/.test(request)) arrived.push("snapshot")
      else if (body.includes('"update"')) arrived.push("edit")
    }
    a.text.insert(6, " later")
    edited.resolve()
    await eventually(() => arrived.includes("snapshot"), "a snapshot")
    assert.equal(arrived[0], "edit")
    assert.equal((await readHistory(clientOf(server), name)).versions.length, 2)
  })

  test("keeps the history by default, and reports an option that comes too late", async (t) => {
    const warnings: string[] = []
    const onWarning = ({ code, message }: { code: string; message: string }) => void warnings.push(`${code}: ${message}`)
    const [kept, trimmed] = [freshName(), freshName()]
    await type(open(t, kept), "a")
    await type(open(t, trimmed, { keepsHistory: false, onWarning }), "a")
    for (const name of [kept, trimmed]) for (const keepsHistory of [true, false]) open(t, name, { keepsHistory, onWarning })
    await eventually(() => warnings.length >= 2)
    assert.deepEqual(warnings.toSorted(), [
      `option_ignored: keepsHistory: false has no effect, because ${kept} was created to keep its history`,
      `option_ignored: keepsHistory: true has no effect, because ${trimmed} was created to trim its history`,
    ])
  })

  for (const compactor of ["the fold", "an editor"]) {
    test(`saved versions of Yjs outlast a snapshot of ${compactor}`, async (t) => {
      const name = freshName()
      if (compactor === "the fold") await pushFold(server, `${name}/`, "yjs")
      const a = open(t, `${name}/doc`)
      await type(a, "first draft")
      const version = Y.snapshot(a.doc)
      a.text.delete(0, 6)
      await a.provider.flush()
      if (compactor === "an editor") await publish(`${name}/doc`, a)
      const late = open(t, `${name}/doc`, { doc: new Y.Doc({ gc: false }) })
      await late.provider.loaded
      assert.equal(Y.createDocFromSnapshot(late.doc, version).getText("body").toString(), "first draft")
    })
  }

  test("a viewer follows, and fails only when it edits", async (t) => {
    const name = freshName()
    const editor = open(t, name)
    await type(editor, "one")
    let writes = 0
    const viewer = open(t, name, { client: refused((method) => method === "POST" && ++writes > 0) })
    await eventually(() => writes > 0)
    await type(editor, " two")
    await eventually(() => viewer.text.toString() === "one two")
    assert.equal(viewer.provider.status, "saved")
    await assert.rejects(type(viewer, "!"), { code: "forbidden" })
    await assert.rejects(viewer.provider.destroy(), { code: "unsaved" })
    assert.deepEqual(viewer.seen, ["saved", "unsaved", "failed", "stopped"])
  })

  test("the documents of a client share one connection, also after the server has refused one of them", async (t) => {
    const link = network.link()
    const [secret, ...names] = Array.from({ length: 20 }, () => freshName()) as [string, ...string[]]
    const isRefused = (url: string) => new URL(url).searchParams.getAll("stream").includes(secret)
    const client = ursula(network.url, {
      fetch: async (url, init) => (isRefused(String(url)) ? Response.json(FORBIDDEN, { status: 403 }) : link.fetch(url, init)),
    })
    const all = names.map((name) => open(t, name, { client }))
    const failing = open(t, secret, { client })
    await eventually(() => failing.provider.status === "failed")
    await Promise.all(names.map((name) => type(open(t, name), name)))
    await eventually(() => all.every(({ text }, n) => text.toString() === names[n]), "the edits of others")
    await eventually(() => link.open.size === 1, "one connection")
    await Promise.all(all.map(({ provider }) => provider.destroy()))
    await eventually(() => link.open.size === 0, "no connection")
  })

  for (const successor of ["nothing", "another document", "a compacted document"]) {
    test(`fails if ${successor} has taken the place of its document while it was offline`, async (t) => {
      const name = freshName()
      const a = open(t, name)
      await type(a, "deleted")
      a.link.isOnline = false
      await clientOf(server).stream(name).delete()
      const b = successor === "nothing" ? undefined : open(t, name)
      if (b) await type(b, "new")
      if (b && successor === "a compacted document") await publish(name, b)
      a.link.isOnline = true
      await eventually(() => a.provider.status === "failed")
      await assert.rejects(type(a, "!"))
      assert.deepEqual([a.text.toString(), await stored(t, name)], ["deleted!", b ? "new" : ""])
    })
  }

  for (const successor of ["nothing", "another document"]) {
    test(`stores no edit if ${successor} takes the place of its document before its first append`, async (t) => {
      const name = freshName()
      const first = open(t, name)
      await type(first, "deleted")
      await first.provider.destroy()
      const a = open(t, name)
      const { promise: replaced, resolve } = deferred()
      a.link.hold = () => (a.provider.status === "loading" ? undefined : replaced)
      await a.provider.loaded
      await clientOf(server).stream(name).delete()
      if (successor !== "nothing") await type(open(t, name), "new")
      a.doc.getMap("notes").set("late", true)
      resolve()
      await assert.rejects(a.provider.flush(), { status: successor === "nothing" ? 404 : 410 })
      const history = readHistory(clientOf(server), name)
      if (successor === "nothing") await assert.rejects(history, { code: "stream_not_found" })
      else assert.equal((await history).versions.length, 1)
    })
  }

  test("stores an update from elsewhere whose predecessor arrives through the stream", async (t) => {
    const name = freshName()
    const [a, other, updates] = [open(t, name), new Y.Doc(), [] as Uint8Array[]]
    other.on("update", (update) => updates.push(update))
    for (const [at, digit] of ["1", "2"].entries()) other.getText("body").insert(at, digit)
    await a.provider.loaded
    Y.applyUpdate(a.doc, updates[1]!)
    await clientOf(server).stream(name).append({ update: Buffer.from(updates[0]!).toString("base64") })
    await eventually(() => a.text.toString() === "12")
    await type(a, "3")
    assert.equal(await stored(t, name), "123")
  })

  test("goes on after an observer has thrown", async (t) => {
    const name = freshName()
    const [a, b] = [open(t, name), open(t, name)]
    const observer = () => {
      b.text.unobserve(observer)
      throw new Error("a fault of the page, which this test expects")
    }
    b.text.observe(observer)
    await type(a, "one")
    await eventually(() => b.text.toString() === "one")
    await type(b, " two")
    assert.equal(await stored(t, name), "one two")
  })

  test("fails when a server in memory has lost its document, whose offsets another one has now", async (t) => {
    const [memory, name] = [await Server.start(t), freshName()]
    const between = await Network.start(t, memory.url)
    const link = between.link()
    const a = open(t, name, { client: ursula(between.url, { fetch: link.fetch }) })
    await type(a, "old")
    const b = open(t, name, { client: clientOf(memory) })
    await type(b, "er")
    await b.provider.destroy()
    await eventually(() => a.text.length === 5 && link.open.size === 1, "a live connection")
    link.isOnline = false
    await memory.restart()
    await type(open(t, name, { client: clientOf(memory) }), "new".repeat(1000))
    link.isOnline = true
    await eventually(() => a.provider.status === "failed")
    assert.equal(a.text.length, 5)
  })

  test("stores more edits than its outbox holds", async (t) => {
    const name = freshName()
    const a = open(t, name)
    await a.provider.loaded
    a.link.isOnline = false
    for (let n = 0; n < 20; n += 1) a.doc.getArray("files").push([new Uint8Array(1 << 20).fill(n)])
    a.link.isOnline = true
    await type(a, "end")
    const history = await readHistory(clientOf(server), name)
    const doc = history.at(history.versions.length - 1)
    assert.deepEqual([doc.getArray("files").length, doc.getText("body").toString()], [20, "end"])
    assert.ok(history.versions.length < 20, `${history.versions.length} versions`)
  })

  for (const kind of ["its own", "a given"]) {
    test(`an editor with ${kind} awareness is seen again after a remount`, async (t) => {
      const name = freshName()
      const [doc, other] = [new Y.Doc(), open(t, name)]
      t.after(() => doc.destroy())
      const options = kind === "a given" ? { doc, awareness: new Awareness(doc) } : { doc }
      const seen = () => other.provider.awareness.getStates().get(doc.clientID)?.["cursor"]
      for (const last of [10, 1]) {
        const { provider } = open(t, name, options)
        for (let cursor = 0; cursor <= last; cursor += 1) provider.awareness.setLocalStateField("cursor", cursor)
        await eventually(() => seen() === last && provider.awareness.getStates().size === 2, "both see each other")
        await provider.destroy()
        await eventually(() => seen() === undefined, "the editor has left")
      }
    })
  }
})

function deferred(): { promise: Promise<void>; resolve: () => void } {
  let resolve = () => {}
  const promise = new Promise<void>((settle) => (resolve = settle))
  return { promise, resolve }
}
