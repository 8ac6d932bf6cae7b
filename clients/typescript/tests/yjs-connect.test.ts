// The interface that bindings of editors use: `connect`, `disconnect` and events.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"
import type { TestContext } from "node:test"

import { YjsProvider } from "ursula-client/yjs"
import type { YjsOptions } from "ursula-client/yjs"
import * as Y from "yjs"

import { Server, clientOf, eventually, freshName, suiteOwner } from "./lib/processes.js"

suite("yjs: connect and disconnect", () => {
  const owner = suiteOwner()
  let server: Server

  before(async () => {
    server = await Server.start(owner)
  })

  function open(t: TestContext, name: string, options: YjsOptions = {}) {
    const spy = t.mock.fn(fetch)
    const provider = new YjsProvider(clientOf(server, { fetch: spy }), name, new Y.Doc(), options)
    t.after(() => provider.destroy().catch(() => {}))
    const events: unknown[] = []
    provider.on("status", ({ status }) => events.push(status))
    provider.on("sync", (isSynced) => events.push(isSynced))
    return { provider, events, requests: spy.mock, text: provider.doc.getText("body") }
  }

  test("waits for connect, and reports sync when the document is complete", async (t) => {
    const name = freshName()
    const [a, b] = [open(t, name), open(t, name, { connect: false })]
    a.text.insert(0, "stored")
    await a.provider.flush()
    assert.equal(b.requests.callCount(), 0)
    const removed = () => b.events.push("removed")
    b.provider.on("sync", removed)
    b.provider.off("sync", removed)
    b.provider.on("synced", (isSynced) => isSynced && b.events.push(b.text.toString()))
    b.provider.connect()
    b.provider.connect()
    await b.provider.loaded
    await b.provider.destroy()
    b.provider.connect()
    assert.deepEqual(b.events, ["connecting", "connected", true, "stored", "disconnected", false])
  })

  test("stores earlier edits after disconnect, and exchanges later ones after connect", async (t) => {
    const name = freshName()
    const [a, b] = [open(t, name), open(t, name)]
    const isPresent = () => b.provider.awareness.getStates().has(a.provider.doc.clientID)
    await eventually(isPresent)
    a.text.insert(0, "early")
    a.provider.disconnect()
    a.text.insert(5, " late")
    await eventually(() => b.text.length > 0 && !isPresent())
    b.text.insert(0, "other ")
    await b.provider.flush()
    assert.deepEqual([a.provider.status, `${a.text}`, `${b.text}`], ["unsaved", "early late", "other early"])
    a.provider.connect()
    await eventually(() => isPresent() && [a, b].every(({ text }) => `${text}` === "other early late"))
  })

  test("destroy stores the edits of a disconnected provider", async (t) => {
    const name = freshName()
    const a = open(t, name, { connect: false })
    a.text.insert(0, "last")
    await a.provider.destroy()
    const b = open(t, name)
    await b.provider.loaded
    assert.equal(b.text.toString(), "last")
  })

  test("connect does not bring back a deleted document", async (t) => {
    const name = freshName()
    const a = open(t, name)
    a.text.insert(0, "secret")
    await a.provider.flush()
    a.provider.disconnect()
    await clientOf(server).stream(name).delete()
    a.text.insert(0, "more ")
    a.provider.connect()
    await assert.rejects(a.provider.flush(), { code: "stream_not_found" })
    await eventually(() => a.events.at(-1) === "disconnected")
    await assert.rejects(clientOf(server).stream(name).info(), { code: "stream_not_found" })
  })

  test("a listener that throws does not keep edits from being stored", async (t) => {
    const logged = t.mock.method(console, "error", () => {})
    const a = open(t, freshName())
    a.provider.on("sync", (isSynced) => assert.ok(!isSynced))
    a.text.insert(0, "kept")
    await a.provider.flush()
    assert.equal(logged.mock.callCount(), 1)
  })
})
