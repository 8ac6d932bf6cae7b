// The parts that compute with offsets, in forks. The offsets of a fork have another check after its fork point.

import assert from "node:assert/strict"
import { test } from "node:test"

import { Server } from "../src/api/server.js"
import { Stream } from "../src/api/stream.js"
import { bytesAt, offsetAt } from "../src/lib/offsets.js"
import { Run } from "../src/run/model.js"
import { readRun } from "../src/run/reader.js"
import { findChange } from "../src/stream/bisect.js"
import { firstDifference, isSourceGone } from "../src/stream/divergence.js"
import { Player } from "../src/stream/player.js"
import { BUCKET, Dev, Owner, eventually, numbered } from "./lib/server.js"

const forkOf = (source) => ({ "Stream-Forked-From": `/${BUCKET}/${source}` })

/** `fork` is a fork of `parent`, which is one of `source`. Each has stored so many of the events. */
async function family(t, count) {
  const owner = Owner.of(t)
  const dev = await Dev.start(owner)
  await dev.create("source", numbered(0, count))
  await dev.create("parent", numbered(count, count), forkOf("source"))
  await dev.create("fork", numbered(2 * count, count), forkOf("parent"))

  const stop = new AbortController()
  owner.after(() => stop.abort())
  const { signal } = stop
  const server = new Server(new URL(`${dev.url}/`))
  const open = (name) => new Stream(server, BUCKET, name)

  const play = (at) => {
    const player = new Player(open("fork"), { where: [], contains: [] }, signal)
    player.start(at)
    return player
  }

  return { dev, server, open, play, signal, records: await dev.records("fork") }
}

test("a fork begins at the offset of its first event", async (t) => {
  const { open, records, signal } = await family(t, 2)

  const { start } = await open("fork").describe(signal)

  assert.equal(new Set(records.map(({ next }) => next.slice(0, 16))).size, 3)
  assert.equal(start, records[0].offset)
})

test("a link opens an inherited event, also with the check of the tail", async (t) => {
  const { play, records } = await family(t, 2)
  const { next } = records[0]

  for (const at of [next, offsetAt(bytesAt(next), records.at(-1).next)]) {
    const player = play(at)

    await eventually(() => assert.deepEqual([player.log.status, player.at, player.notice], ["ready", next, undefined]))
  }
})

test("a link into a deleted fork says that the position is not in the new one", async (t) => {
  const { dev, play, records } = await family(t, 2)
  await dev.delete("fork")
  await dev.create("fork", numbered(4, 2), forkOf("parent"))

  const player = play(records.at(-1).next)

  await eventually(() => assert.match(player.notice ?? "", /earlier stream of this name/))
  assert.equal(player.at, undefined)
})

test("the search for a change crosses fork points", async (t) => {
  const { open, records, signal } = await family(t, 100)
  const stream = open("fork")
  const { start, tail } = await stream.describe(signal)

  const historyWith = (changed) => ({
    start,
    valueAt: async (offset) => {
      const entry = await stream.entryBefore(offset, signal)
      return String(entry !== undefined && JSON.parse(entry.text).n >= changed)
    },
    entriesBefore: async (before, last) => (await stream.backwards(before, last, signal)).entries,
    boundaryAfter: (position) => stream.boundaryAfter(position, signal),
  })

  for (const changed of [0, 40, 99, 100, 200]) {
    for (const at of [tail, records[changed + 60].next]) {
      const { entry } = await findChange(historyWith(changed), at)
      assert.equal(entry?.next, records[changed].next)
    }
  }

  assert.equal((await findChange(historyWith(Infinity), tail)).entry, undefined)
})

test("a fork and its source differ from the fork point on", async (t) => {
  const { dev, server, open, records, signal } = await family(t, 2)
  await dev.append("parent", numbered(90, 3))

  const sideOf = async (name) => {
    const stream = open(name)
    const info = await stream.describe(signal)
    return { stream, info, start: info.start, end: info.tail }
  }
  const [fork, parent] = [await sideOf("fork"), await sideOf("parent")]
  const forkPoint = records[3].next

  const difference = await firstDifference(fork, parent, [], signal, () => assert.fail("inherited events were compared"))

  assert.deepEqual(difference, [forkPoint, forkPoint])
  assert.equal(await isSourceGone(server, fork.info, signal), false)
})

test("the reading of a run ends at a computed position in the inherited events", async (t) => {
  const { open, records, signal } = await family(t, 2)
  const { next } = records[0]
  const until = offsetAt(bytesAt(next), records.at(-1).next)

  const end = await readRun(open("fork"), new Run(), next, until, signal)

  assert.equal(end, next)
})
