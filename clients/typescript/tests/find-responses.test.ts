// `ursula-client/find` with invalid arguments, and with responses that a current server rarely or never sends.
import assert from "node:assert/strict"
import { test } from "node:test"

import { ursula } from "ursula-client"
import type { Ursula } from "ursula-client"
import { follow, last, read, search, streams } from "ursula-client/find"

type Scripted = [headers: Record<string, string>, body: string, status?: number]

const OFFSET = "0000000000000000_0000000000000009"
const JSON_TYPE = { "content-type": "application/json" }
const EVENTS = { "content-type": "text/event-stream" }
const RECORDS = { "content-type": "application/x-ndjson" }

const line = (fields: object) => `${JSON.stringify({ offset: "0", next: OFFSET, ...fields })}\n`
const refusal = (status: number, code: string, retry: string): Scripted => [JSON_TYPE, JSON.stringify({ error: { code, retry } }), status]

/** A client that gets these responses, and then errors. */
function scripted(...responses: Scripted[]): Ursula {
  const fetch = async () => {
    const [headers, body, status] = responses.shift() ?? refusal(400, "unexpected_request", "no")
    return new Response(body, { headers, status })
  }
  return ursula("http://host", { fetch })
}

test("a reader of attributes waits for the end of an upgrade", async () => {
  const change = 'event: attributes\ndata:{"stream":"a","attributes":{"b":1}}\nid:7\n\n'
  const u = scripted(refusal(503, "upgrade_pending", "later"), [{ ...EVENTS, "stream-has-more": "true" }, change])
  const events = follow(u, { attributes: true })
  assert.deepEqual({ ...(await events.next()).value }, { kind: "attributes", stream: "a", attributes: { b: 1 }, resume: "7" })
  await events.return()
})

test("a reader of many streams warns of an accepted loss, and goes on", async (t) => {
  const warn = t.mock.method(console, "warn", () => {})
  const lost = 'event: skipped\ndata:{"code":"history_damaged","message":"records are lost","lost":true}\n\n'
  const change = 'event: attributes\ndata:{"stream":"a","attributes":{}}\nid:7\n\n'

  const events = follow(scripted([{ ...EVENTS, "stream-has-more": "true" }, lost + change]), { attributes: true })
  assert.equal((await events.next()).value?.stream, "a")
  assert.deepEqual(warn.mock.calls[0]?.arguments, ["ursula: records are lost"])
  await events.return()
})

test("a search continues after an empty page, and fails for damaged records after its last match", async () => {
  const u = scripted(
    [{ ...RECORDS, "stream-has-more": "true", "stream-next-page": "1" }, ""],
    [{ ...RECORDS, "stream-has-more": "false" }, line({ stream: "b", error: "history_damaged" }) + line({ stream: "a", data: 1 })],
  )
  const matches = search(u, { contains: "1" })
  assert.equal((await matches.next()).value?.stream, "a")
  await assert.rejects(matches.next(), { code: "history_damaged", message: /"b"/ })
})

test("pages that do not advance are an error", async () => {
  const more = { ...RECORDS, "stream-has-more": "true", "stream-next-offset": OFFSET }
  for (const headers of [more, { ...more, "stream-start-offset": OFFSET, "stream-next-page": "1" }]) {
    const client = () => scripted([headers, ""], [headers, ""])
    await assert.rejects(last(client().stream("a"), 1), { code: "malformed_response" })
    await assert.rejects(async () => read(client().stream("a"), { contains: "x" }), { code: "malformed_response" })
    await assert.rejects(async () => search(client(), { contains: "x" }), { code: "malformed_response" })
  }
})

test("the methods of the main entry refuse options that they would ignore", async () => {
  const u = scripted()
  const error = { name: "TypeError", message: /ursula-client\/find/ }
  for (const options of [{ last: 1 }, { until: OFFSET }, { where: "/a" }, { contains: "x" }] as never[]) {
    for (const start of [() => u.stream("a").read(options), () => u.stream("a").follow(options), () => u.follow(options)]) {
      assert.throws(start, error)
    }
  }
})

test("invalid arguments send nothing", async () => {
  const u = scripted()
  const stream = u.stream("a")
  const fails = (type: ErrorConstructor, call: () => unknown) => assert.rejects(async () => call(), type, String(call))
  for (const count of [0, -1, 1.5, NaN, "2" as never]) {
    await fails(RangeError, () => last(stream, count))
    await fails(RangeError, () => follow(stream, { last: count }).next())
    await fails(RangeError, () => search(u, { contains: "x", last: count }))
  }
  for (const where of [{ "/a": undefined }, { "/a": NaN }, { "/a": [1] }, new Map([["/a", 1]]), [1], null] as never[]) {
    await fails(TypeError, () => read(stream, { where }))
    await fails(TypeError, () => streams(u, { where }))
  }
  await fails(RangeError, () => streams(u, { limit: -1 }))
  await fails(RangeError, () => search(u, { contains: "x", until: OFFSET }))
  await fails(RangeError, () => last(stream, 1, { until: "25:00" }))
  await fails(TypeError, () => search(u, { where: {} }))
  await fails(TypeError, () => last(stream, 1, { before: OFFSET, until: OFFSET }))
  await fails(TypeError, () => read(stream, { last: 1, from: OFFSET }))
  await fails(TypeError, () => read(stream, { last: 1, limit: 1 }))
  await fails(TypeError, () => read(stream, { to: OFFSET } as never))
  await fails(TypeError, () => last(u as never, 1))
  await fails(TypeError, () => streams(stream as never))
  assert.deepEqual([await streams(u, { limit: 0 }), await search(u, { contains: "x", limit: 0 })], [[], []])
})

test("the first match after a trim has afterTrim, also if messages that do not match lie between them", async () => {
  const event = (kind: string, stream: string, offset: number) => {
    return `event: ${kind}\ndata:${line({ stream, offset: `${offset}`, next: `${offset + 1}`, data: 1 })}\n`
  }
  const body = event("trimmed", "a", 3) + event("data", "b", 0) + event("data", "a", 5) + event("data", "a", 7)
  for (const [options, expected] of [[{ contains: "1" }, true], [{ attributes: true }, false]] as const) {
    const seen: boolean[] = []
    for await (const found of follow(scripted([{ ...EVENTS, "stream-has-more": "false" }, body]), options)) {
      if (found.kind === "data" && seen.push(found.afterTrim ?? false) === 3) break
    }
    assert.deepEqual(seen, [false, expected, false])
  }
})
