// Readers of a stream whose beginning was trimmed, or whose name the server also uses for something else.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"

import type { Event, Ursula } from "ursula-client"

import { Server, clientOf, eventually, freshName, pushFold, suiteOwner, vectors } from "./lib/processes.js"

function shown(event: Event<number, number>): object {
  if (event.kind === "snapshot") return { snapshot: event.data }
  return event.afterTrim ? { data: event.data, after_trim: true } : { data: event.data }
}

async function all(events: AsyncIterable<Event<number, number>>): Promise<object[]> {
  const seen: object[] = []
  for await (const event of events) seen.push(shown(event))
  return seen
}

suite("starts", () => {
  const owner = suiteOwner()
  const { messages, cases } = vectors("starts")
  let server: Server
  let u: Ursula

  before(async () => {
    server = await Server.start(owner)
    u = clientOf(server)
  })

  /** A closed stream, and the offsets before and after its messages. */
  const prepare = async (trimmed: number, snapshot?: { data: number; after: number }) => {
    const run = u.stream<number, number>(freshName())
    await run.create()
    const offsets = [(await run.info()).next]
    for (const message of messages) offsets.push(await run.append(message))
    if (snapshot) await run.publish(offsets[snapshot.after]!, snapshot.data)
    if (trimmed) await run.trim(offsets[trimmed]!)
    await run.writer().finish()
    return { run, offsets }
  }

  for (const { name, snapshot, snapshots, trimmed, from, events, error, state } of cases) {
    test(name, async () => {
      const { run, offsets } = await prepare(trimmed, snapshot)
      for (const options of from === "start" ? [{ snapshots }, { snapshots, from }] : [{ snapshots, from: offsets[from]! }]) {
        for (const reader of [run.read(options), run.follow(options)]) {
          if (error) await assert.rejects(all(reader), { code: error })
          else assert.deepEqual(await all(reader), events)
        }
      }
      const sum = run.state((sum, n) => sum + n, 0).now()
      if (state === null) await assert.rejects(sum, { code: "offset_gone" })
      else assert.equal(await sum, state)
    })
  }

  test("a snapshot after the end of a read replaces nothing", async () => {
    const { run, offsets } = await prepare(1, { data: 75, after: 3 })
    assert.deepEqual(await all(run.read({ to: offsets[2]!, snapshots: true })), [{ data: -30, after_trim: true }])
  })

  test("refuses a limit that is negative or no whole number", async () => {
    const { run } = await prepare(0)
    for (const limit of [-20, 1.5, NaN]) await assert.rejects(async () => run.read({ limit }), RangeError)
  })

  test("a missing stream NAME/state is missing, also if a fold applies to NAME", async () => {
    await pushFold(server, "run/", "sum /tokens")
    await u.stream("run/8").append({ tokens: 5 })
    await eventually(async () => (await u.stream("run/8").folded()) !== undefined, "the fold")
    const run = u.stream<number, number>("run/8/state")
    await assert.rejects(async () => run.read(), { code: "stream_not_found" })
    await assert.rejects(run.info(), { code: "stream_not_found" })
    let isConnected = false
    const watched = clientOf(server, { fetch: (...args) => fetch(...args).finally(() => (isConnected = true)) })
    const following = all(watched.stream<number, number>(run.name).follow())
    await eventually(() => isConnected, "the reader")
    await run.writer().finish(1)
    assert.deepEqual(await following, [{ data: 1 }])
    assert.deepEqual(await (await fetch(run.url)).json(), [1])
  })

  test("a state begins anew when its stream was deleted and created again", async () => {
    const name = freshName()
    const [first, second] = [0, 1].map(() => u.stream<number>(name).state((sum, n) => sum + n, 0))
    await u.stream(name).append(1)
    assert.deepEqual([await first!.now(), await second!.now()], [1, 1])
    await u.stream(name).delete()
    const next = await u.stream(name).append(20)
    assert.deepEqual([await first!.now(), await second!.at(next)], [20, 20])
  })
})
