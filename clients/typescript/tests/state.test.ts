// States of a stream: the shared cases, checkpoints, and streams whose beginning was trimmed.
import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { before, suite, test } from "node:test"

import type { Ursula } from "ursula-client"

import { Server, clientOf, freshName, shared, suiteOwner } from "./lib/processes.js"

type Json = any
const { cases } = JSON.parse(readFileSync(join(shared, "vectors/state.json"), "utf8"))

const folds: Record<string, (state: Json, data: Json) => Json> = {
  sum: (state, { add }) => state + add,
  put: (state, { key, value }) => {
    if (value === undefined) delete state[key]
    else state[key] = value
    return state
  },
  join: (state, data) => state + data,
}
const valueAt = (state: Json, path: (string | number)[]) => path.reduce((value, key) => value?.[key], state)

suite("state", () => {
  const owner = suiteOwner()
  let u: Ursula

  before(async () => {
    u = clientOf(await Server.start(owner))
  })

  for (const { name, fold, initial, events, now, at, diff, first } of cases) {
    test(name, async () => {
      const run = u.stream(freshName())
      for (const event of events) {
        await run.append(event)
        // Events of the same millisecond have the same time.
        await new Promise((resolve) => setTimeout(resolve, 2))
      }
      const stored = await run.read()
      const after = (count: number) => stored[count - 1] ?? "start"
      const apply = folds[fold] ?? assert.fail(fold)
      const state = run.state(apply, initial)
      for (const { after: count, state: expected } of at) {
        assert.deepEqual(await state.at(after(count)), expected)
        const time = stored[count - 1]?.time
        if (time) assert.deepEqual(await state.at(time), expected)
      }
      assert.deepEqual(await state.now(), now)
      assert.deepEqual(await Promise.all([state.now(), state.now()]), [now, now])
      for (const { from, to, changes } of diff) assert.deepEqual(await state.diff(after(from), after(to)), changes)
      for (const { path, value, event } of first) {
        const found = await state.first((current) => valueAt(current, path) === value)
        assert.deepEqual(found, event === null ? undefined : stored[event])
      }
    })
  }

  test("a diff looks into maps, sets and dates", async () => {
    const run = u.stream<number>(freshName())
    await run.append(1000)
    const initial = { map: new Map<string, number>(), set: new Set<number>(), date: new Date(0) }
    const state = run.state((old, n) => ({ map: old.map.set("n", n), set: old.set.add(n), date: new Date(n) }), initial)

    assert.deepEqual(await state.diff("start", "now"), [
      { path: ["date"], before: "1970-01-01T00:00:00.000Z", after: "1970-01-01T00:00:01.000Z" },
      { path: ["map", "n"], after: 1000 },
      { path: ["set", 0], after: 1000 },
    ])
  })

  test("a checkpoint replaces trimmed messages, also for another program", async () => {
    const run = u.stream<number>(freshName())
    const options = { checkpoint: "sum/1", checkpointEvery: 3 }
    const sum = (fold = 0) => run.state((state, n) => state + n, fold, options)
    for (const n of [1, 2, 4]) await run.append(n)
    assert.equal(await sum().now(), 7)
    const { snapshot = "" } = await run.info()
    assert.equal((await run.snapshot())?.type, 'application/json; fold="sum/1"')
    await run.append(8)
    assert.equal(await sum(100).now(), 15, "the checkpoint is used instead of the initial state")
    await run.trim(snapshot)
    assert.equal(await sum().now(), 15)
    assert.deepEqual((await sum().first((state) => state > 10))?.data, 8)
    await assert.rejects(
      run.state((state, n) => state + n, 0).now(),
      /the beginning of the stream was trimmed, and there is no checkpoint/,
    )
    await assert.rejects(
      sum().first((state) => state > 3),
      /it became true before what is left/,
    )
  })

  test("a state cannot be of a class whose members its copies would lack", () => {
    class Cart {
      prices: number[] = []

      get total() {
        return this.prices.reduce((sum, price) => sum + price, 0)
      }
    }
    const run = u.stream<number>(freshName())

    assert.throws(() => run.state((cart) => cart, new Cart()), /this one would lose `total`/)
    for (const initial of [Object.create(null), [], new Map(), new Date(), new Uint8Array()]) run.state((state) => state, initial)
  })

  test("a state that is not JSON cannot be a checkpoint", async () => {
    const run = u.stream<number>(freshName())
    await run.append(1)
    const state = run.state((seen, n) => seen.add(n), new Set<number>(), { checkpoint: "set", checkpointEvery: 1 })
    await assert.rejects(state.now(), /a checkpoint must be JSON, but the state is \[object Set\]/)
    assert.deepEqual(await run.state((seen, n) => seen.add(n), new Set<number>()).now(), new Set([1]))
    assert.throws(() => run.state((state) => state, 0, { checkpoint: 'a"b' }), RangeError)
  })

  test("a returned state does not change later", async () => {
    const run = u.stream<string>(freshName())
    const state = run.state<string[]>((all, text) => (all.push(text), all), [])
    await run.append("a")
    const first = await state.now()
    await run.append("b")
    first.push("changed by the program")
    assert.deepEqual(await state.now(), ["a", "b"])
  })
})
