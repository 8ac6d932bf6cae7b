// The shared cases for addresses, tokens and responses that are not what they should be. A function stands for the server.
import assert from "node:assert/strict"
import { suite, test } from "node:test"

import { UrsulaError, ursula } from "ursula-client"
import type { ClientOptions, Ursula } from "ursula-client"

import { vectors } from "./lib/processes.js"

interface Scripted {
  status: number
  headers: Record<string, string>
  body: unknown
}

const OFFSET = "0000000000000000_0000000000000009"
const STORED = { status: 200, headers: { "stream-next-offset": OFFSET }, body: "" }

/** A client whose requests `answer` gets. */
function mocked(address: string, answer: (url: URL, headers: Headers) => Scripted, options: ClientOptions = {}): Ursula {
  const fetch: typeof globalThis.fetch = async (input, init) => {
    const { status, headers, body } = answer(new URL(String(input)), new Headers(init?.headers))
    const text = typeof body === "string" ? body : JSON.stringify(body)
    return new Response(init?.method === "HEAD" ? null : text, { status, headers })
  }
  return ursula(address, { ...options, fetch })
}

suite("a refusal may hide the stored copy of a proxy", () => {
  for (const { name, errors, applied } of vectors("retries").appends) {
    test(name, async () => {
      const script = errors.map(([status, code, retry]: unknown[]) => ({ status, headers: {}, body: { error: { code, retry } } }))
      const u = mocked("http://host", () => script.shift(), { token: () => "token", patienceMs: 0 })
      await assert.rejects(u.stream("a").append(1), { code: errors.at(-1)[1], mayBeApplied: applied === "may" })
    })
  }
})

suite("addresses", () => {
  const { cases, responses, undecided } = vectors("addresses")
  for (const { address, bucket, probes, root, uses, refused } of cases) {
    test(`${address} ${bucket ?? ""} ${JSON.stringify(probes ?? [])}`, async () => {
      if (refused === "at_once") return assert.throws(() => ursula(address, { bucket }), { code: "invalid_address" })
      const asked: string[] = []
      const answer = ({ pathname, search }: URL) => {
        const probe = probes[asked.push(pathname + search) - 1]
        return probe ? responses[probe[1]] : STORED
      }
      const u = mocked(address, answer, { bucket })
      const expected = probes.map(([path]: string[]) => `${path}?offset=now`)
      if (refused) {
        await assert.rejects(u.stream("a").append(1), { code: refused, mayBeApplied: false })
        return assert.deepEqual(asked, expected)
      }
      await Promise.all([u.stream("a").append(1), u.stream("a").info()])
      const path = `${root}/${address.includes("/v1/stream") ? "v1/stream" : uses}/a`
      assert.deepEqual(asked, [...expected, path, path])
      assert.equal(u.stream("a").url, `http://host${path}`)
      await assert.rejects(u.bucketSettings())
      assert.equal(asked.at(-1), `${root}/${uses}`)
    })
  }
  for (const response of undecided) {
    test(`status ${response.status} decides nothing`, async () => {
      const script = [response, responses.healthy, STORED]
      const stream = mocked("http://host/api", () => script.shift(), { patienceMs: 0 }).stream("a")
      await assert.rejects(stream.append(1), { status: response.status, mayBeApplied: false })
      await stream.append(1)
      assert.equal(stream.url, "http://host/api/default/a")
    })
  }
})

suite("tokens", () => {
  /** The tokens that an append sends, if the function first does `first`. */
  const tokensAfter = async (first: () => string | Promise<string>, patienceMs?: number) => {
    const [sent, errors]: [unknown[], string[]] = [[], []]
    let calls = 0
    const token = () => (calls++ === 0 ? first() : "second")
    const options = { token, patienceMs, onRetry: ({ code }: UrsulaError) => errors.push(code) }
    const u = mocked("http://host", (_, headers) => (sent.push(headers.get("authorization")), STORED), options)
    await u.stream("a").append(1)
    return { sent, errors }
  }
  const retried = { sent: ["Bearer second"], errors: ["token_unavailable"] }

  for (const { returned, sent } of vectors("tokens").cases) {
    test(JSON.stringify(returned), async () => {
      assert.deepEqual(await tokensAfter(() => returned), sent ? { sent: [`Bearer ${sent}`], errors: [] } : retried)
    })
  }

  test("a function that throws, rejects or hangs is called again", async () => {
    assert.deepEqual(await tokensAfter(() => assert.fail("away")), retried)
    assert.deepEqual(await tokensAfter(() => Promise.reject(new Error("away"))), retried)
    assert.deepEqual(await tokensAfter(() => new Promise(() => {}), 1000), retried)
  })

  test("a signal ends the wait for a token", async (t) => {
    // No time limit can end it.
    t.mock.timers.enable({ apis: ["setTimeout"] })
    const stop = new AbortController()
    const token = () => (stop.abort(new Error("left")), new Promise<string>(() => {}))
    const u = mocked("http://host", () => STORED, { token })
    await assert.rejects(async () => u.stream("a").read({ signal: stop.signal }), /left/)
  })

  test("a fixed token that cannot be sent is an error at once", () => {
    assert.throws(() => ursula("http://host", { token: "a\nb" }), /the token cannot be sent/)
  })
})

suite("responses", () => {
  const run = (u: Ursula) => u.stream("run/8/state")
  const calls: Record<string, (u: Ursula) => PromiseLike<unknown>> = {
    append: (u) => run(u).append(1),
    create: (u) => run(u).create(),
    info: (u) => run(u).info(),
    read: (u) => run(u).read(),
    follow: (u) => run(u).follow().next(),
    follow_now: (u) => run(u).follow({ from: "now" }).next(),
    trim: (u) => run(u).trim(OFFSET),
    delete: (u) => run(u).delete(),
    snapshot: (u) => run(u).snapshot(),
    list: (u) => u.list(),
  }
  for (const { name, operations, response, code } of vectors("responses").cases) {
    for (const operation of operations) {
      test(`${name}: ${operation}`, async () => {
        let requests = 0
        const u = mocked("http://host", () => (requests++ < 5 ? response : { status: 418, headers: {}, body: "" }))
        await assert.rejects(
          async () => calls[operation]!(u),
          (error) => error instanceof UrsulaError && error.code === code,
        )
        assert.ok(requests <= 5, `${requests} requests`)
      })
    }
  }

  test("a malformed message of many streams is an error", async () => {
    const response = { status: 200, headers: { "content-type": "text/event-stream" }, body: "event: data\ndata:{\n\n" }
    await assert.rejects(mocked("http://host", () => response).follow().next(), { code: "malformed_response" })
  })
})

test("a read whose first byte takes 100 seconds succeeds", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] })
  const headers = { ...STORED.headers, "content-type": "application/x-ndjson", "stream-up-to-date": "true" }
  const fetch = () => new Promise<Response>((done) => setTimeout(() => done(new Response("", { headers })), 100_000))
  const results: unknown[] = []
  const reader = ursula("http://host", { fetch }).stream("a").read()
  void reader.then((events) => results.push(events))
  for (let second = 0; second < 200; second++) {
    await new Promise((resolve) => setImmediate(resolve))
    t.mock.timers.tick(1000)
  }
  assert.deepEqual(results, [[]])
})

test("only the retry of a read that has timed out gets more time", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] })
  const headers = { ...STORED.headers, "content-type": "application/x-ndjson", "stream-up-to-date": "true" }
  const fetch = () => new Promise<Response>((done) => setTimeout(() => done(new Response("", { headers })), 100_000))
  const timeouts: string[] = []
  const u = ursula("http://host", { fetch, onRetry: ({ message }) => timeouts.push(message) })
  for (let second = 0; second < 300; second++) {
    if (second === 0 || second === 65) void u.stream("a").read().then()
    await new Promise((resolve) => setImmediate(resolve))
    t.mock.timers.tick(1000)
  }
  assert.deepEqual(timeouts, Array(2).fill("no response from http://host: nothing within 60 s"))
})
