// The cases that all clients share: see `clients/testing/vectors`.
import assert from "node:assert/strict"
import { suite, test } from "node:test"

import { EventParser } from "../dist/read/sse.js"
import { lost, refusal, unsent } from "../dist/transport/errors.js"
import { isComparable, place } from "../dist/transport/position.js"
import { decide, pauseMs, retryAfterMs } from "../dist/transport/retries.js"
import { vectors } from "./lib/processes.js"

process.env["TZ"] = "UTC"

suite("sse", () => {
  for (const { name, text, events, retry } of vectors("sse").cases) {
    test(name, () => {
      const bytes = new TextEncoder().encode(text)
      const parse = (...pieces: Uint8Array[]) => {
        const parser = new EventParser()
        return { events: pieces.flatMap((piece) => parser.push(piece)), retry: parser.retryMs }
      }
      assert.deepEqual(parse(bytes), { events, retry })
      assert.deepEqual(parse(...Array.from(bytes, (byte) => Uint8Array.of(byte))), { events, retry })
      for (let cut = 0; cut <= bytes.length; cut += 1) {
        assert.deepEqual(parse(bytes.subarray(0, cut), bytes.subarray(cut)), { events, retry }, `cut at ${cut}`)
      }
    })
  }
})

suite("retries", () => {
  const { cases, backoff } = vectors("retries")
  for (const { name, repeatable, failure, renewable = false, then, wait_ms = 0, applied } of cases) {
    test(name, () => {
      const error = errorOf(failure)
      assert.equal(decide(error, repeatable, renewable), then)
      if (then === "retry") assert.equal(retryAfterMs(error), wait_ms)
      if (then === "fail") assert.equal(error.mayBeApplied, applied === "may")
    })
  }
  test("backoff", () => {
    const error = errorOf("unreachable")
    for (const { retries, min_ms, max_ms } of backoff) {
      const pauses = Array.from({ length: 1000 }, () => pauseMs(retries, error))
      assert.ok(Math.min(...pauses) >= min_ms && Math.max(...pauses) <= max_ms, `after ${retries} retries`)
      assert.ok(Math.max(...pauses) - Math.min(...pauses) > (max_ms - min_ms) / 2, "pauses differ")
    }
  })
})

type Failure = "lost" | "unreachable" | { status: number; headers: Record<string, string>; body: unknown }

/** The error for a failure as `fetch` of Node reports it. */
function errorOf(failure: Failure) {
  if (typeof failure === "object") {
    const { status, headers, body } = failure
    return refusal(status, new Headers(headers), typeof body === "string" ? body : JSON.stringify(body))
  }
  const code = failure === "lost" ? "UND_ERR_SOCKET" : "ECONNREFUSED"
  const cause = new TypeError("fetch failed", { cause: Object.assign(new Error("m"), { code }) })
  return unsent("http://127.0.0.1:1", cause) ?? lost("http://127.0.0.1:1", cause)
}

suite("offsets", () => {
  const { order, comparable, positions, refused } = vectors("offsets")
  test("offsets have the order of texts", () => assert.deepEqual(order.toReversed().toSorted(), order))
  test("offsets are compared by their incarnation", () => {
    for (const { one, other, expected } of comparable) assert.equal(isComparable(place(one), other), expected, `${one} ${other}`)
  })
  for (const { value, offset, at_ms, now } of positions) {
    test(`${value} ${now ?? ""}`, () => {
      const expected = offset === undefined ? { at: at_ms } : { offset }
      assert.deepEqual(place(value, now && Date.parse(now)), expected)
    })
  }
  for (const value of refused) {
    test(`refuses ${JSON.stringify(value)}`, () => assert.throws(() => place(value), RangeError))
  }
})

test("a time without a zone is local time", (t) => {
  process.env["TZ"] = "Asia/Tokyo"
  t.after(() => (process.env["TZ"] = "UTC"))

  const expected = { at: Date.parse("2026-12-22T05:32:00Z") }
  for (const time of ["14:32", "2026-12-22T14:32", "2026-12-22 14:32:00"]) assert.deepEqual(place(time, expected.at + 1), expected)

  // On this day the clocks skip that time.
  process.env["TZ"] = "Europe/Berlin"
  assert.deepEqual(place("02:30", Date.parse("2026-03-29T00:00:00Z")), { at: Date.parse("2026-03-28T01:30:00Z") })
})
