// A proxy repeats a request unseen, and another client acts between the copies.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"

import type { Stream } from "ursula-client"

import { Proxy, Server, clientOf, eventually, freshName, suiteOwner } from "./lib/processes.js"

suite("a repeating proxy", () => {
  const owner = suiteOwner()
  let server: Server
  let proxy: Proxy
  before(async () => {
    server = await Server.start(owner)
    proxy = await Proxy.start(owner, server.url)
  })

  type Act = (stream: Stream<string>) => Promise<unknown>

  /** Appends to so many streams together. The proxy repeats the request after the first `skip`. */
  async function repeat(count: number, skip: number, append: Act, between: Act) {
    const streams = Array.from({ length: count }, () => clientOf(server).stream<string>(freshName()))
    for (const stream of streams) await stream.create()
    const held = async () => (await proxy.report()).counts["held"] ?? 0
    await proxy.fail({ fault: "duplicate", method: "POST", hold: true, skip })
    const heldBefore = await held()
    const u = clientOf(proxy)
    const results = streams.map(({ name }) => append(u.stream(name)).catch((error) => [error.code, error.mayBeApplied]))
    await eventually(async () => (await held()) > heldBefore)
    await between(streams[0]!)
    await proxy.fail()
    const [result] = await Promise.all(results)
    const events = await streams[0]!.read()
    assert.deepEqual(events.map(({ data }) => data), ["mine", "other"])
    return { result, events }
  }

  const close: Act = (stream) => stream.writer().finish("other")

  for (const [form, count] of Object.entries({ "a plain append": 1, "a line": 2 })) {
    test(`${form} succeeds after a close`, async () => {
      const { result, events } = await repeat(count, 0, (stream) => stream.append("mine"), close)
      assert.equal(result, events[1]!.next)
    })

    test(`${form} with a condition returns its own end after a close`, async () => {
      const { result, events } = await repeat(count, 0, (stream) => stream.append("mine", { ifMatch: "start" }), close)
      assert.equal(result, events[0]!.next)
    })

    for (const [method, code] of [["append", "producer_epoch_stale"], ["finish", "stream_closed"]] as const) {
      test(`${form} may be applied after a takeover: ${code}`, async () => {
        const takeOver: Act = (stream) => stream.writer("w")[method]("other")
        const { result } = await repeat(count, 1, (stream) => stream.writer("w").append("mine"), takeOver)
        assert.deepEqual(result, [code, true])
      })
    }
  }

  test("a repeated conditional append returns no offset of a new stream", async () => {
    const stream = clientOf(server).stream(freshName())
    await stream.append("of the new stream")
    const oldTail = { "stream-next-offset": "9999999999999999_0000000000000007" }
    await proxy.fail({ fault: "status", method: "POST", status: 204, headers: oldTail })
    const offset = await clientOf(proxy).stream(stream.name).append("mine", { ifMatch: "start" })
    assert.equal(offset, "0000000000000000_0000000000000000")
  })

  test("a new writer of a closed stream has stored nothing", async () => {
    const stream = clientOf(server).stream(freshName())
    await stream.writer("w").finish(1)
    await assert.rejects(stream.writer("w").append(2), { code: "stream_closed", mayBeApplied: false })
  })
})
