// Forks, whose offsets have another check after the fork point.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"

import type { Ursula } from "ursula-client"
import { last } from "ursula-client/find"

import { Server, clientOf, freshName, suiteOwner } from "./lib/processes.js"

const ALL = [1, 2, 3, 4, 5, 6]
const GONE = { code: "offset_gone" }

const dataOf = (events: { data: unknown }[]) => events.map(({ data }) => data)
const add = (total: number, n: number) => total + n

suite("forks", () => {
  const owner = suiteOwner()
  let u: Ursula

  before(async () => {
    u = clientOf(await Server.start(owner))
  })

  /** A fork of a fork. Each of the three streams has stored two of its events. */
  async function family() {
    const source = u.stream<number>(freshName())
    await source.appendMany([1, 2])
    const parent = await source.fork(freshName())
    await parent.appendMany([3, 4])
    const fork = await parent.fork(freshName())
    const tail = await fork.appendMany([5, 6])

    const forkAgain = async (messages: number[]) => {
      await fork.delete()
      await source.fork(fork.name)
      return fork.appendMany(messages)
    }

    return { source, fork, tail, forkAgain, events: await fork.read() }
  }

  test("a read begins and ends at any position", async () => {
    const { fork, events } = await family()
    const offsets = [events[0]!.offset, ...events.map(({ next }) => next)]
    assert.equal(new Set(offsets.map((offset) => offset.slice(0, 16))).size, 3)

    for (const [first, from] of offsets.entries()) {
      for (const [end, to] of offsets.entries()) {
        assert.deepEqual(dataOf(await fork.read({ from, to })), ALL.slice(first, end), `${from} to ${to}`)
      }
    }
  })

  test("a position can have the check of the tail, or none", async () => {
    const { fork, tail, events } = await family()

    for (const check of [tail.slice(0, 12), "0".repeat(12)]) {
      for (const [n, { next }] of events.entries()) {
        const offset = check + next.slice(12)
        assert.deepEqual(dataOf(await fork.read({ to: offset })), ALL.slice(0, n + 1), offset)
        assert.deepEqual(dataOf(await fork.read({ from: offset })), ALL.slice(n + 1), offset)
      }
    }
  })

  test("the last events reach across fork points", async () => {
    const { fork, events } = await family()

    assert.deepEqual(dataOf(await last(fork, 5)), ALL.slice(1))
    for (const [n, event] of events.entries()) {
      assert.deepEqual(dataOf(await last(fork, 3, { before: event })), ALL.slice(0, n).slice(-3))
    }
  })

  test("a state is right on both sides of a fork point", async () => {
    const { fork, events } = await family()
    const total = fork.state(add, 0)

    assert.equal(await total.now(), 21)
    assert.deepEqual(await Promise.all(events.map((event) => total.at(event))), [1, 3, 6, 10, 15, 21])
  })

  test("the tail of the source is the first condition of a fork", async () => {
    const { source } = await family()
    const fork = await source.fork(freshName())
    const { next } = await source.info()

    const end = await fork.append(3, { ifMatch: next })
    await fork.append(4, { ifMatch: end })

    assert.deepEqual(dataOf(await fork.read()), [1, 2, 3, 4])
  })

  test("an offset of a deleted fork is refused", async () => {
    const { fork, tail, forkAgain } = await family()

    const newTail = await forkAgain([7, 7, 7, 7])

    assert.equal(newTail.slice(12), tail.slice(12))
    await assert.rejects(async () => fork.read({ from: tail }), GONE)
    await assert.rejects(async () => fork.read({ to: tail }), GONE)
    await assert.rejects(fork.follow({ from: tail })[Symbol.asyncIterator]().next(), GONE)
    await assert.rejects(fork.append(8, { ifMatch: tail }), { code: "offset_mismatch" })
  })

  test("a state begins again with a new fork", async () => {
    const { fork, forkAgain } = await family()
    const total = fork.state(add, 0)
    assert.equal(await total.now(), 21)

    await forkAgain([7, 7, 7, 7, 7])

    assert.equal(await total.now(), 38)
  })

  test("a later offset of the source is no end in the fork", async () => {
    const { source, fork } = await family()

    const later = await source.append(9)

    await assert.rejects(async () => fork.read({ to: later }), GONE)
  })
})
