// `ursula-client/find` against a real server: examples, faults and invalid input. `find-model.test.ts` compares it with full scans.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"

import type { Events, Stream, Ursula } from "ursula-client"
import { attributes, folders, follow, last, read, search, streams, updateAttributes } from "ursula-client/find"

import { Proxy, Server, clientOf, eventually, freshName, suiteOwner } from "./lib/processes.js"

/** Has everything that means something in a query, a condition or a header. */
const ODD = 'ü😀 "a"\\ +%2F&where=/b#\n\u007f'

const data = async (events: PromiseLike<{ data: unknown }[]>) => (await events).map((event) => event.data)

/** The next events of a reader, which stays open. */
async function take<E>(events: Events<E>, count: number): Promise<E[]> {
  const taken: E[] = []
  while (taken.length < count) taken.push((await events.next()).value as E)
  return taken
}

suite("find", () => {
  const owner = suiteOwner()
  let server: Server
  let proxy: Proxy
  let u: Ursula

  before(async () => {
    server = await Server.start(owner)
    proxy = await Proxy.start(owner, server.url)
    u = clientOf(server)
  })

  async function filled<T>(messages: T[], name = freshName()): Promise<Stream<T, string>> {
    const stream = u.stream<T, string>(name)
    await stream.create({ messages })
    return stream
  }

  /** A client that calls `before` with the number of each request, from 1 on. */
  function watched(before: (number: number) => unknown): Ursula {
    let requests = 0
    return clientOf(server, { fetch: async (url, init) => (await before((requests += 1)), fetch(url, init)) })
  }

  test("answers each common question with one request", async () => {
    const prefix = `${freshName()}/`
    const { name } = await filled([{ type: "tool" }, { type: "token", text: "Timeout" }], `${prefix}a`)
    await filled([{ type: "token" }], `${prefix}0`)
    let requests = 0
    const client = watched((number) => (requests = number))
    assert.deepEqual(await data(last(client.stream(name), 1)), [{ type: "token", text: "Timeout" }])
    assert.deepEqual(await data(read(client.stream(name), { where: "/type=tool" })), [{ type: "tool" }])
    assert.equal((await streams(client, { prefix, order: "recent", limit: 1 })).length, 1)
    assert.equal((await search(client, { prefix, contains: "timeout", ignoreCase: true }))[0]?.stream, name)
    assert.equal(requests, 4)
  })

  test("returns the last messages beyond the size of a response, and those that a trim leaves meanwhile", async () => {
    const messages = ["a", "b", "c"].map((letter) => letter.repeat(3 << 20))
    const stream = await filled(messages)
    assert.ok((await data(last(stream, 200_000))).join() === messages.join())
    const { next } = await stream.info()
    const client = watched((number) => number === 2 && stream.trim(next))
    assert.deepEqual((await last(client.stream<string>(stream.name), 3)).map((event) => event.data[0]), ["c"])
  })

  test("returns records of text and bytes", async () => {
    const [text, bytes] = [u.stream(freshName(), { type: "text/plain" }), u.stream(freshName(), { type: "image/png" })]
    for (const line of ["one\n", "Two\n", "three\n"]) await text.append(line)
    for (const byte of [0, 255]) await bytes.append(Uint8Array.of(byte))
    assert.deepEqual(await data(last(text, 2, { contains: "t", ignoreCase: true })), ["Two\n", "three\n"])
    assert.deepEqual(await data(last(bytes, 1)), [Uint8Array.of(255)])
    await assert.rejects(data(read(text, { where: "/a" })), { code: "not_json" })
  })

  test("keeps text from users text", async () => {
    const values = [ODD, "42", 42, "null", null, true, "", 1e21]
    const stream = await filled([...values.map((value) => ({ value })), { "a=b!": 1 }])
    for (const value of values.filter((value) => typeof value === "string")) {
      assert.deepEqual(await data(read(stream, { where: { "/value": value } })), [{ value }])
    }
    for (const value of [true, 1e21]) assert.deepEqual(await data(read(stream, { where: { "/value": value } })), [{ value }])
    assert.deepEqual(await data(read(stream, { where: { "/value": null } })), [{ value: "null" }, { value: null }])
    assert.deepEqual(await data(read(stream, { where: { "/a=b!": 1 } })), [{ "a=b!": 1 }])
    assert.deepEqual(await data(read(stream, { where: { "/value ": 42 } })), [])
    assert.deepEqual(await data(read(stream, { contains: ["ü😀", "+%2F&where=/b#"] })), [{ value: ODD }])
  })

  test("keeps large integers", async () => {
    const [client, id] = [clientOf(server), 1234567890123456789n]
    const stream = client.stream(freshName("big"), { attributes: { id } })
    await stream.appendMany([{ id }, { id: id + 1n }])
    await updateAttributes(stream, { other: -id })
    const [where, prefix] = [{ "/id": id }, stream.name]
    assert.deepEqual([await data(last(stream, 2, { where })), await data(search(client, { prefix, where }))], [[{ id }], [{ id }]])
    assert.deepEqual((await attributes(stream)).attributes, { id, other: -id })
    assert.deepEqual((await streams(client, { prefix, where }))[0]?.attributes, { id, other: -id })
  })

  test("a filtered read of a trimmed stream says so", async () => {
    const stream = await filled([1, 2])
    const [first, second] = await stream.read()
    await stream.appendMany([3, 4])
    await stream.trim(second!.next)
    assert.deepEqual((await read(stream, { where: "=4" })).map((event) => event.kind === "data" && event.afterTrim), [true])
    await assert.rejects(data(read(stream, { from: first, where: "=4" })), { code: "offset_gone" })
    await assert.rejects(last(stream, 1, { before: first!.next }), { code: "offset_gone" })
    await stream.publish(await stream.append(5), "state")
    await stream.append(6)
    assert.deepEqual(await data(read(stream, { where: "=6" })), [6])
    assert.deepEqual(await data(read(stream, { where: "=6", snapshots: true })), ["state", 6])
  })

  test("a follower begins with the last messages, and continues at its position after a lost connection", async () => {
    const stream = await filled([1, 2, 3])
    await proxy.fail({ fault: "cut", bytes: 200, path: "live=sse", times: 2 })
    const events = follow(clientOf(proxy).stream(stream.name), { last: 2 })
    assert.deepEqual(await data(take(events, 2)), [2, 3])
    await stream.appendMany([4, 5, 6, 7])
    await stream.close()
    assert.deepEqual(await data(take(events, 4)), [4, 5, 6, 7])
    assert.deepEqual([(await events.next()).done, (await proxy.report()).left], [true, []])
  })

  test("a filtered follower does not scan again what it has passed", async () => {
    const stream = await filled([1, 2, 2])
    const { next } = await stream.info()
    const control = `event: control\ndata:{"streamNextOffset":"${next}"}\n\n`
    await proxy.fail({ fault: "status", status: 200, headers: { "content-type": "text/event-stream", "stream-has-more": "false" }, body: control })
    await stream.appendMany([2, 3])
    const events = follow(clientOf(proxy).stream(stream.name), { where: "!=2" })
    assert.deepEqual(await data(take(events, 1)), [3])
    await events.return()
  })

  test("a follower waits for a missing stream, and reads all its matches", async () => {
    const name = freshName()
    let requests = 0
    const events = follow(watched((number) => (requests = number)).stream(name), { last: 1, where: ">1" })
    const taken = take(events, 2)
    await eventually(() => requests === 2, "the live request")
    await filled([1, 2, 3], name)
    assert.deepEqual(await data(taken), [2, 3])
    await events.return()
  })

  test("follows matches and attributes of many streams, and other changes only on request", async () => {
    const prefix = `${freshName()}/`
    const stream = u.stream(`${prefix}a`, { attributes: { status: "running" } })
    for (const changes of [false, true]) {
      await stream.delete()
      let isConnected = false
      const events = follow(u, { prefix, where: ">1", attributes: true, changes, onUpToDate: () => (isConnected = true) })
      const seen: unknown[] = []
      const reading = (async () => {
        for await (const event of events) seen.push(event.kind === "attributes" ? event.attributes["status"] : (event.data ?? event.kind))
      })()
      await eventually(() => isConnected, "the connection")
      await stream.appendMany([1, 2])
      await eventually(() => seen.includes(2) && seen.includes("running"), "the message")
      await updateAttributes(stream, { status: "done" })
      await eventually(() => seen.includes("done"), "the change")
      await events.return()
      await reading
      assert.deepEqual(new Set(seen), new Set([...(changes ? ["created"] : []), "running", 2, "done"]))
    }
  })

  test("sets attributes at the creation, and changes them with and without a condition", async () => {
    const stream = u.stream(`${freshName()}/state`, { attributes: { title: ODD, nested: { a: 1 } } })
    await assert.rejects(attributes(stream), { code: "stream_not_found" })
    await stream.append(1)
    const { etag: ifMatch, ...first } = await attributes(stream)
    assert.deepEqual(first, { attributes: { title: ODD, nested: { a: 1 } } })
    // Large enough for a compressed response.
    const title = "ü".repeat(1900)
    const etag = await updateAttributes(stream, { title, nested: { a: null, b: 2 } }, { ifMatch })
    await assert.rejects(updateAttributes(stream, { title: null }, { ifMatch }), { code: "attributes_mismatch", mayBeApplied: false })
    await assert.rejects(updateAttributes(stream, { more: title }), { code: "attributes_too_large" })
    await assert.rejects(updateAttributes(stream, [1]), { code: "invalid_attributes" })
    assert.deepEqual(await attributes(stream), { attributes: { title, nested: { b: 2 } }, etag })
  })

  test("a patch is retried, and a condition that then fails leaves the outcome unknown", async () => {
    const stream = clientOf(proxy).stream((await filled([1])).name)
    await proxy.fail({ fault: "drop-after", method: "PATCH" })
    const ifMatch = await updateAttributes(stream, { a: 1 })
    await proxy.fail({ fault: "drop-after", method: "PATCH" })
    await assert.rejects(updateAttributes(stream, { a: 2 }, { ifMatch }), { code: "attributes_mismatch", mayBeApplied: true })
    assert.deepEqual((await attributes(stream)).attributes, { a: 2 })
  })

  test("a fork has its source in details, and only its own attributes", async () => {
    const prefix = `${freshName()}/`
    const source = u.stream(`${prefix}source`, { attributes: { a: 1 } })
    const forkOffset = await source.append(1)
    const fork = await source.fork(`${prefix}fork`, undefined, { attributes: { b: 2 }, messages: [2], closed: true })
    const { createdAt, appendedAt, next, forkedFrom, ...info } = await fork.info()
    assert.deepEqual([forkedFrom, info.forkOffset], [`/default/${source.name}`, forkOffset])
    const [{ bytes, ...details } = assert.fail()] = await streams(u, { prefix })
    const same = { createdAt, appendedAt, next, forkedFrom, forkOffset, type: "application/json", isClosed: true, earliest: undefined }
    assert.deepEqual([details, bytes], [{ name: fork.name, attributes: { b: 2 }, timers: 0, ...same }, 4])
    const plain = await source.fork(`${prefix}plain`)
    await plain.delete()
    await plain.append(1)
    assert.deepEqual((await attributes(plain)).attributes, {})
  })

  test("lists and searches at the address of the protocol, and behind a prefix", async (t) => {
    const prefix = `${freshName()}/`
    for (const name of ["a", "b/c"]) await filled(["found"], prefix + name)
    const behind = await Proxy.start(t, server.url, "/api")
    for (const client of [`${server.url}/v1/stream`, `${behind.url}/api`].map((url) => clientOf({ url }))) {
      const below = await folders(client, prefix)
      assert.deepEqual([below.folders, below.streams.map(({ name }) => name)], [[`${prefix}b/`], [`${prefix}a`]])
      assert.equal((await search(client, { prefix, contains: "found" })).length, 2)
      assert.deepEqual((await attributes(client.stream(`${prefix}a`))).attributes, {})
    }
  })

  test("a search joins deltas and selects streams, and a list takes texts and times", async () => {
    const prefix = `${freshName()}/`
    const stream = await filled([{ delta: "ref", text: "ba" }, { delta: "und", text: "ck" }], `${prefix}Ab12`)
    await updateAttributes(stream, { user: "ada" })
    const joined = async (options: object) => (await search(u, { prefix, contains: "refund", ...options })).map((match) => match.joined)
    assert.deepEqual(await joined({ having: { "/user": "ada" } }), ["refund"])
    assert.deepEqual(await joined({ contains: "back", join: "/text" }), ["back"])
    assert.deepEqual([await joined({ having: "/user=bo" }), await joined({ join: "none" })], [[], []])
    const count = async (options: object) => (await streams(u, { prefix, ...options })).length
    const early = new Date(1000)
    assert.deepEqual([await count({ contains: "/aB1", ignoreCase: true, at: early }), await count({ contains: "/aB1" })], [1, 0])
    assert.equal(await count({ until: early }), 0)
  })

  test("the server names what is wrong with a filter or an end", async () => {
    const stream = await filled([1])
    const beyond = (await stream.info()).next.replace(/\d{4}$/, "9999")
    await assert.rejects(data(read(stream, { where: { type: "tool" } })), { code: "invalid_query" })
    await assert.rejects(follow(stream, { contains: "" }).next(), { code: "invalid_query" })
    await assert.rejects(follow(u, { where: "type" }).next(), { code: "invalid_query" })
    await assert.rejects(data(read(stream, { until: beyond })), { code: "offset_invalid" })
    await assert.rejects(last(u.stream(freshName()), 1), { code: "stream_not_found" })
  })
})
