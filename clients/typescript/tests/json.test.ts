// A read rounds no integer, and a write stores its value unchanged or fails.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"
import { runInNewContext } from "node:vm"

import { UrsulaError } from "ursula-client"
import type { Ursula } from "ursula-client"
import { attributes, last, updateAttributes } from "ursula-client/find"

import { Server, clientOf, freshName, suiteOwner } from "./lib/processes.js"

const ID = 1234567890123456789n

class Hidden {
  readonly #amount = 7
  get amount(): number {
    return this.#amount
  }
}

suite("JSON", () => {
  const owner = suiteOwner()
  let server: Server
  let u: Ursula

  before(async () => {
    server = await Server.start(owner)
    u = clientOf(server)
  })

  test("every reader returns the numbers that were written", async () => {
    const run = u.stream<unknown, unknown>(freshName(), { attributes: { id: ID } })
    const numbers = [2 ** 53 - 1, 2 ** 53, -(2 ** 60), 1e20, 0.1234567890123456, 1e300]
    const message = { id: ID, all: [-ID, 2n ** 53n, ...numbers], text: `\\" ${ID} \\` }
    await run.publish(await run.append(message), ID)
    await run.setTimer("later", { afterMs: 60_000, data: message })

    for (const events of [run.read(), run.follow(), u.follow({ streams: [run.name], from: "start" })]) {
      assert.deepEqual((await events.next()).value?.data, message)
      await events.return()
    }
    assert.deepEqual((await last(run, 1))[0]?.data, message)
    assert.deepEqual((await run.timers()).timers[0]?.data, message)
    assert.equal((await run.snapshot())?.data, ID)
    assert.deepEqual((await attributes(run)).attributes, { id: ID })
  })

  test("a large number in a flat object stays a number", async () => {
    const run = u.stream(freshName())
    await run.append({ ns: 2 ** 60 })
    assert.deepEqual((await run.read())[0]?.data, { ns: 2 ** 60 })
  })

  test("reads the integers of another program, also beside a text of 15 MiB", async () => {
    const run = u.stream<any>(freshName())
    const body = `{"id": ${ID},"price":0.10000000000000001,"file":"${"abcd".repeat(15 << 18)}"}`
    await fetch(run.url, { method: "PUT", headers: { "content-type": "application/json" }, body })

    const { id, price, file } = (await run.read())[0]!.data
    assert.deepEqual([id, price, file.length], [ID, 0.1, 15 << 20])
  })

  test("rounds only on request", async () => {
    const run = clientOf(server, { bigInts: false }).stream(freshName())
    await u.stream(run.name).append(ID)

    assert.equal((await run.read())[0]?.data, Number(ID))
    await assert.rejects(run.append(ID), /is a bigint/)
  })

  test("every write refuses what JSON would drop or change", async () => {
    const run = u.stream<unknown, unknown>(freshName())
    const next = await run.append(1)
    const writes: ((value: object) => unknown)[] = [
      (value) => run.append(value),
      (value) => run.appendMany([2, value]),
      (value) => run.writer().append(value),
      (value) => run.publish(next, value),
      (value) => run.setTimer("later", { afterMs: 1, data: value }),
      (value) => updateAttributes(run, value),
      (value) => u.stream(`${run.name}/new`).create({ attributes: value }),
      (value) => u.stream(`${run.name}/new`).create({ messages: [value] }),
    ]
    const containers = [new Map([["pen", 2]]), new Set([1]), Uint8Array.of(1), /a/, Promise.resolve(1), new Hidden()]
    const others = [NaN, -Infinity, new Date(NaN), [undefined], () => 1, Symbol("a")]

    for (const value of [...containers, ...others]) {
      for (const write of writes) await assert.rejects(async () => write({ value }), /^TypeError: the member "(value|0)" is/)
    }
    assert.deepEqual([(await run.info()).next, await u.list(`${run.name}/`)], [next, []])
  })

  test("stores dates, instances, objects of other realms and errors of requests", async () => {
    const run = u.stream<any>(freshName())
    const point = new (class {
      x = 1
    })()
    const error = new UrsulaError("tls", "refused")
    await run.append({ at: new Date(0), point, absent: undefined, other: runInNewContext("({ empty: {} })"), error })

    const { error: stored, ...rest } = (await run.read())[0]!.data
    assert.deepEqual(rest, { at: "1970-01-01T00:00:00.000Z", point: { x: 1 }, other: { empty: {} } })
    assert.deepEqual([stored.code, stored.message, "headers" in stored], ["tls", "refused", false])
  })

  test("a text stream refuses half of a character", async () => {
    const notes = u.stream(freshName(), { type: "text/plain" })
    await assert.rejects(notes.append("\u{1f600}".slice(0, 1)), /surrogate/)
    await notes.append("\u{1f600}")
    assert.equal((await notes.read())[0]?.data, "\u{1f600}")
  })
})
