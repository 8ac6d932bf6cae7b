// The handles and errors of one copy of the package work with the functions and classes of another.
import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { before, suite, test } from "node:test"

import * as Y from "yjs"

import { ConflictError, Retry, UrsulaError, ursula } from "ursula-client"
import { YjsProvider } from "ursula-client/yjs"

import { VERSION } from "../dist/transport/copies.js"
import { COPY, copy } from "./lib/copy.js"
import { Relay, Server, bufferedFetch, eventually, freshName, runProgram, suiteOwner } from "./lib/processes.js"

suite("two copies", () => {
  const owner = suiteOwner()
  let server: Server
  before(async () => (server = await Server.start(owner)))

  test("only copies of one version share their state", () => {
    assert.equal(VERSION, JSON.parse(readFileSync(new URL("../package.json", import.meta.url), "utf8")).version)
  })

  test("`instanceof` knows the errors of both, and no others", async () => {
    const stream = ursula(server.url).stream(freshName())
    await stream.append(1)
    const conflict = await stream.append(2, { ifMatch: "start" }).catch((error) => error)
    class Own extends UrsulaError {}

    const classes = [copy.UrsulaError, copy.ConflictError, copy.Retry, Own]
    const kindsOf = (value: unknown) => classes.map((type) => value instanceof type)
    assert.notEqual(copy.ConflictError, ConflictError)
    assert.deepEqual(kindsOf(conflict), [true, true, false, false])
    assert.deepEqual(kindsOf(new UrsulaError("a", "b")), [true, false, false, false])
    assert.deepEqual(kindsOf(new Retry()), [false, false, true, false])
    assert.deepEqual(kindsOf(new Own("a", "b")), [true, false, false, true])
    for (const other of [new Error(), { code: "a" }, null, "text"]) assert.deepEqual(kindsOf(other), [false, false, false, false])
  })

  test("the functions for finding take the handles of the other copy", async () => {
    const client = ursula(server.url)
    const stream = client.stream(freshName())
    await stream.appendMany([1, 2])
    await copy.updateAttributes(stream, { user: "ada" })

    const found = await Promise.all([copy.last(stream, 1), copy.read(stream, { where: ">1" }), copy.search(client, { prefix: stream.name, where: ">1" })])
    assert.deepEqual(found.flat().map(({ data }) => data), [2, 2, 2])
    assert.deepEqual((await copy.streams(client, { prefix: stream.name }))[0]?.attributes, { user: "ada" })
  })

  test("a reader of the other copy leaves a silent connection, and polls without response streams", async (t) => {
    const relay = await Relay.start(t, server)
    const source = ursula(server.url).stream(freshName())
    await source.append(1)
    const readers = [ursula(relay.url), ursula(server.url, { fetch: bufferedFetch(null) })].map((u) => copy.follow(u.stream(source.name)))
    for (const reader of readers) assert.equal((await reader.next()).value?.data, 1)

    relay.silence()
    await source.append(2)
    for (const reader of readers) {
      assert.equal((await reader.next()).value?.data, 2)
      await reader.return()
    }
  })

  test("a worker takes the `Retry` of the other copy", async () => {
    const client = ursula(server.url)
    const name = freshName()
    await client.subscription("copies").create({ pattern: name })
    await client.stream(name).append(1)

    const stop = new AbortController()
    await client.subscription("copies").work(({ attempt }) => {
      if (attempt === 1) throw new copy.Retry({ afterMs: 0 })
      stop.abort()
    }, { signal: stop.signal })
  })

  test("the documents of both copies share the connection of their client", async (t) => {
    const followed: string[] = []
    const client = ursula(server.url, { fetch: (url, init) => (followed.push(String(url)), fetch(url, init)) })
    const providers = [YjsProvider, copy.YjsProvider].map((Provider, n) => new Provider(client, `document-${n}`, new Y.Doc()))
    t.after(() => Promise.all(providers.map((provider) => provider.destroy())))

    for (const provider of providers) provider.doc.getText().insert(0, "a")
    await Promise.all(providers.map((provider) => provider.flush()))
    await eventually(() => followed.some((url) => url.includes("stream=document-0") && url.includes("stream=document-1")))
    assert.ok(providers[1] instanceof YjsProvider)
  })

  test("the exit reports the edits of the other copy's document", async () => {
    const { status, stderr } = await runProgram(`
      import * as Y from "yjs"
      import { YjsProvider } from "${COPY}/yjs.js"
      const provider = new YjsProvider(ursula("${server.url}"), "${freshName()}", new Y.Doc())
      provider.doc.getText().insert(0, "a")
      await provider.flush()
      provider.doc.getText().insert(0, "b")
      process.exit()`)

    assert.match(stderr, /not stored/)
    assert.equal(status, 1)
  })
})
