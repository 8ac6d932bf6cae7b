// Follows many streams at once.
import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { before, suite, test } from "node:test"
import type { TestContext } from "node:test"

import type { StreamMessage } from "ursula-client"

import { Clock } from "./lib/clock.js"
import { Proxy, Server, bufferedFetch, clientOf, eventually, freshName, serve, suiteOwner } from "./lib/processes.js"

/** A client of a server that sends these event streams, and the queries that the server gets. */
async function scripted(t: TestContext, responses: string[]) {
  const queries: string[] = []
  const url = await serve(t, (request, response) => {
    queries.push(new URL(request.url ?? "", "http://localhost").search)
    response.writeHead(200, { "content-type": "text/event-stream" }).end(responses[queries.length - 1])
  })
  return { u: clientOf({ url: `${url}/v1/stream` }), queries }
}

suite("many streams", () => {
  const owner = suiteOwner()
  let server: Server
  let proxy: Proxy

  before(async () => {
    server = await Server.start(owner)
    proxy = await Proxy.start(owner, server.url)
  })

  test("a long list of names is the body of a request, which is repeated and hedged like a read", async (t) => {
    const streams = Array.from({ length: 400 }, () => freshName("a name & more of it"))
    for (const name of [streams[399]!, `${streams[0]}/other`]) await clientOf(server).stream(name).append(name)
    const faulty = await Proxy.start(t, server.url)
    await faulty.fail({ fault: "drop-after" }, { fault: "hang-before" })
    void new Clock(t, 44_000)

    const events = clientOf(faulty).follow({ streams, from: "start" })
    assert.equal((await events.next()).value?.data, streams[399])
    await events.return()

    const live = (await faulty.report()).requests.filter(({ path }) => path.includes("live=sse"))
    assert.deepEqual(new Set(live.map(({ method, path }) => `${method} ${path}`)), new Set(["POST /default?live=sse&after=start&heartbeat=active"]))
  })

  for (const status of [414, 431]) {
    test(`status ${status} names the limit of a proxy`, async (t) => {
      const url = await serve(t, (_, response) => response.writeHead(status).end("<html>"))
      await assert.rejects(clientOf({ url }).follow().next(), { code: "foreign_response", message: /too long for a proxy/ })
    })
  }

  test("marks the first message after trimmed ones", async () => {
    const stream = clientOf(server).stream<number>(freshName())
    await stream.trim(await stream.append(1))
    await stream.appendMany([2, 3])
    const seen = []
    for await (const { data, afterTrim } of clientOf(server).follow({ streams: [stream.name], from: "start" })) {
      if (seen.push([data, afterTrim]) === 2) break
    }
    assert.deepEqual(seen, [[2, true], [3, undefined]])
  })

  for (const form of ["an event stream", "polling"]) {
    test(`returns the messages of all streams with a prefix, and continues after the last: ${form}`, async () => {
      const u = clientOf(proxy, form === "polling" ? { fetch: bufferedFetch(null) } : {})
      const folder = `${freshName()}/`
      const [a, b] = ["a", "b: c"].map((name) => u.stream<string>(`${folder}${name}`))
      assert.ok(a && b)
      await a.append("a0")
      await u.stream<string>(`${freshName()}/other`).append("other")
      const read = async (from: string, last: string, seen: StreamMessage<string>[] = []) => {
        for await (const event of u.follow<string>({ prefix: folder, from })) {
          seen.push(event)
          if (event.data === last) break
        }
        return seen
      }
      const seen: StreamMessage<string>[] = []
      const reading = read("start", "b1", seen)
      await eventually(() => seen.length === 1, "the first message")
      for (const [stream, text] of [
        [b, "b0"],
        [a, "a1"],
      ] as const)
        await stream.append(text)
      await eventually(() => seen.length === 3, "the next messages")
      await b.append("b1")
      await reading
      const of = (name: string) => seen.filter(({ stream }) => stream === folder + name).map(({ data }) => data)
      assert.deepEqual(
        [of("a"), of("b: c")],
        [
          ["a0", "a1"],
          ["b0", "b1"],
        ],
      )
      await proxy.fail({ fault: "drop-before", method: "GET" })
      await a.append("a2")
      const resumed = (await read(seen.at(-1)?.resume ?? "", "a2")).map(({ data }) => data)
      assert.deepEqual(resumed, ["a2"])
      // A reader that stops after each message receives all of them, each once.
      const one: string[] = []
      for (let from: string | StreamMessage<string> = "start"; one.length < 5;) {
        for await (const event of u.follow<string>({ prefix: folder, from })) {
          one.push(event.data)
          from = event
          break
        }
      }
      assert.deepEqual(one.sort(), ["a0", "a1", "a2", "b0", "b1"])
    })
  }

  test("returns each message once if the server repeats some, and continues after the last id", async (t) => {
    const record = (stream: string, n: number, id = "") =>
      `event: data\ndata: {"stream":"${stream}","offset":"0_${n}","next":"0_${n + 1}","data":${n}}\n${id && `id: ${id}\n`}\n`
    const responses = [
      `retry: 1\nevent: control\ndata: {"upToDate":true}\nid: A\n\n${record("a", 0)}${record("b", 0, "B")}${record("a", 1)}`,
      `retry: 1\n${record("a", 1)}${record("a", 2, "C")}event: deleted\ndata: {"stream":"a","offset":"0_3"}\nid: D\n\n`,
      `retry: 1\n${record("b", 0)}event: created\ndata: {"stream":"a","offset":"0_0"}\n\n${record("a", 0, "E")}`,
    ]
    const { u, queries } = await scripted(t, responses)
    const seen: string[] = []
    for await (const event of u.follow<number>({ streams: ["a", "b"], changes: true })) {
      seen.push(`${event.stream} ${event.kind} ${event.data ?? ""} ${event.resume}`)
      if (event.resume === "E") break
    }
    assert.deepEqual(seen, [
      'a data 0 A{"a":"0_1"}',
      "b data 0 B",
      'a data 1 B{"a":"0_2"}',
      "a data 2 C",
      "a deleted  D",
      'a created  D{"\\na":"created 0_0;"}',
      "a data 0 E",
    ])
    const query = "?live=sse&stream=a&stream=b"
    assert.deepEqual(queries, ["", "&after=B", "&after=D"].map((after) => `${query}${after}&heartbeat=active`))
  })

  test("returns only the streams of the list that have the prefix, and none for an empty list", async () => {
    const u = clientOf(proxy)
    const folder = `${freshName()}/`
    const [other, wanted] = [`${folder}a`, `${folder}b`]
    for (const name of [other, wanted]) await u.stream<string>(name).append(name)
    const stop = new AbortController()
    const nothing = u.follow<string>({ streams: [], from: "start", signal: stop.signal }).next()
    await u.stream<string>(wanted).append("last")
    const seen: string[] = []
    for await (const event of u.follow<string>({ prefix: wanted, streams: [other, wanted], from: "start" })) {
      seen.push(event.data)
      if (event.data === "last") break
    }
    assert.deepEqual(seen, [wanted, "last"])
    stop.abort()
    await assert.rejects(nothing, { name: "AbortError" })
  })

  const vectors = readFileSync(new URL("../../testing/vectors/repeats.json", import.meta.url), "utf8")
  const cases: { name: string; resume: object; events: [string, object][]; returned: string[] }[] = JSON.parse(vectors).cases
  for (const { name, resume, events, returned } of cases) {
    test(`recognises repeats: ${name}`, async (t) => {
      const text = events.map(([event, data]) => `event: ${event}\ndata: ${JSON.stringify(data)}\n\n`).join("")
      const { u } = await scripted(t, [text])
      const seen: string[] = []
      for await (const event of u.follow<string>({ from: `A${JSON.stringify(resume)}`, changes: true })) {
        if (event.kind === "closed") break
        seen.push(event.data ?? event.kind)
      }
      assert.deepEqual(seen, returned)
    })
  }

  type Sent = [event: string, data: object, id?: string]
  const reconnects: { name: string; connections: { events: Sent[]; returned: string[] }[] }[] = JSON.parse(
    readFileSync(new URL("../../testing/vectors/reconnects.json", import.meta.url), "utf8"),
  ).cases
  for (const { name, connections } of reconnects) {
    test(`continues between any two events: ${name}`, async (t) => {
      const text = ([event, data, id]: Sent) => `event: ${event}\ndata: ${JSON.stringify(data)}\n${id ? `id: ${id}\n` : ""}\n`
      const returned = connections.map((connection) => connection.returned)
      for (const readers of [[returned.flat()], returned]) {
        const { u } = await scripted(t, connections.map(({ events }) => events.map(text).join("")))
        let from = "A"
        for (const expected of readers) {
          const seen: string[] = []
          for await (const event of u.follow<string>({ from, changes: true })) {
            from = event.resume
            if (seen.push(event.data ?? event.kind) === expected.length) break
          }
          assert.deepEqual(seen, expected)
        }
        assert.equal(from, connections.at(-1)?.events.at(-1)?.[2])
      }
    })
  }

  type GapEvent = [kind: string, stream: string, offset: number, afterTrim?: "always" | "never" | "restarted"]
  const gaps: { name: string; trimmed: number; settled: boolean; connections: GapEvent[][] }[] = JSON.parse(
    readFileSync(new URL("../../testing/vectors/gaps.json", import.meta.url), "utf8"),
  ).cases
  gaps.push({
    name: "more gaps than a reader remembers",
    trimmed: 100_001,
    settled: false,
    connections: [[["data", "0", 3, "always"]], [["data", "1", 3, "always"], ["data", "1", 4, "never"]]],
  })
  for (const { name, trimmed, settled, connections } of gaps) {
    test(`a position keeps open gaps: ${name}`, async (t) => {
      let id = 0
      const text = ([kind, stream, offset]: GapEvent) => {
        const data = { stream, offset: `${offset}`, next: `${offset + 1}`, time: "2030-01-31T12:00:00.000Z", data: 1 }
        return `event: ${kind}\ndata: ${JSON.stringify(data)}\nid: A${id++}\n\n`
      }
      const trims = Array.from({ length: trimmed }, (_, n) => text(["trimmed", `${n}`, 3])).join("")
      const responses = connections.map((events, n) => (n ? "" : trims) + events.map(text).join(""))
      for (const restarts of [false, true]) {
        const { u } = await scripted(t, responses)
        let from = "A"
        for (const events of restarts ? connections : [connections.flat()]) {
          const messages = events.filter(([kind]) => kind === "data")
          const expected = messages.map(([, , , when]) => when === "always" || (restarts && when === "restarted"))
          const seen: boolean[] = []
          for await (const event of u.follow({ from })) {
            from = event.resume
            assert.ok(from.length < 1000)
            if (seen.push(event.afterTrim ?? false) === expected.length) break
          }
          assert.deepEqual(seen, expected)
        }
        assert.equal(!from.includes("{"), settled)
      }
    })
  }

  test("follows more names than fit into a URL", async () => {
    const u = clientOf(server)
    const folder = freshName()
    const streams = Array.from({ length: 5000 }, (_, n) => `${folder}/${n}/${"\u00e4".repeat(20)}`)
    for (const name of [`${streams[0]}/other`, streams[0]!, streams[4999]!]) await u.stream<string>(name).append(name)
    const seen: string[] = []
    for await (const { data } of u.follow<string>({ streams, from: "start" })) {
      // A message that is not wanted would arrive before this one.
      if (seen.push(data) === 2) await u.stream<string>(streams[0]!).append("end")
      if (data === "end") break
    }
    assert.deepEqual(seen.sort(), [streams[0], streams[4999], "end"].sort())
  })

  test("lists streams", async () => {
    const u = clientOf(server)
    const folder = `${freshName()}/`
    for (const name of ["b", "a/1", "\u00e4"]) await u.stream(`${folder}${name}`).create()
    const names: string[] = []
    for await (const name of u.list(folder)) names.push(name.slice(folder.length))
    assert.deepEqual(names, ["a/1", "b", "\u00e4"])
    assert.throws(() => u.stream("a/../b"), RangeError)
  })
})
