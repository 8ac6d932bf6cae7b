// The log and the playhead against a real server and a list of its events, through random appends, moves, trims and deletions.

import assert from "node:assert/strict"
import { setMaxListeners } from "node:events"
import { after, before, describe, test } from "node:test"

import { Server } from "../src/api/server.js"
import { Stream } from "../src/api/stream.js"
import { bytesAt } from "../src/lib/offsets.js"
import { Player } from "../src/stream/player.js"
import { ENTRIES_MAX } from "../src/stream/window.js"
import { Chance, seedsOf } from "./lib/chance.js"
import { BUCKET, Dev, Owner, eventually } from "./lib/server.js"

const STEPS = 45
const FILTERS = [
  { where: [], contains: [], matches: () => true },
  { where: ['/type="a"'], contains: [], matches: (event) => event.type === "a" },
  { where: [], contains: [], matches: () => true },
  { where: [], contains: ["RARE"], matches: (event) => event.type === "rare" },
]

setMaxListeners(0)

/** One stream, the player that shows it, and what both should have. */
class Model {
  /** The records that the stream has. */
  records = []
  /** Every event that the name has ever had, by its text. */
  written = new Map()
  trace = []
  /** The first moment at which the window was wrong. */
  violation
  #life = 0

  constructor(dev, seed) {
    const { matches, ...filter } = FILTERS[seed % FILTERS.length]
    Object.assign(this, { dev, matches, filter, chance: new Chance(seed), name: `model/${seed}` })
    this.isFork = seed % 3 === 0
  }

  get matching() {
    return this.records.filter(({ data }) => this.matches(data))
  }

  /** Opens a new player, as a link does. */
  open(at) {
    this.stop?.abort()
    this.stop = new AbortController()
    const stream = new Stream(new Server(new URL(`${this.dev.url}/`)), BUCKET, this.name)
    this.player = new Player(stream, this.filter, this.stop.signal)
    this.log = this.player.log
    this.log.addEventListener("change", () => this.#watch())
    this.player.start(at)
  }

  /** At every change, also while requests overlap, the window has neighbours of one life of the stream. */
  #watch() {
    const ranks = this.log.window?.entries.map(({ text }) => this.written.get(text)) ?? []
    const gap = ranks.findIndex((rank, index) => rank === undefined || (index > 0 && rank !== ranks[index - 1] + 1))
    if (gap >= 0 || ranks.length > ENTRIES_MAX) this.violation ??= `entry ${gap} of ${ranks.length} after step ${this.trace.length}`
  }

  async create() {
    this.records = []
    this.rank = ++this.#life * 1e9
    const first = this.isFork ? `${this.name}-source-${this.#life}` : this.name
    await this.dev.create(first)
    const { headers } = await this.dev.send("HEAD", first)
    this.start = this.tail = headers.get("stream-next-offset")
    if (!this.isFork) return

    await this.append(1 + this.chance.below(2000), first)
    await this.dev.create(this.name, [], { "Stream-Forked-From": `/${BUCKET}/${first}` })
  }

  async append(count, name = this.name) {
    const events = Array.from({ length: count }, (_, index) => {
      const event = { type: this.chance.below(40) ? this.chance.pick(["a", "a", "b"]) : "rare", n: this.written.size }
      if (this.chance.below(300) === 0) event.error = index + 1
      this.written.set(JSON.stringify(event), this.matches(event) ? this.rank++ : undefined)
      return event
    })
    const from = this.tail
    this.tail = await this.dev.append(name, events)
    this.records = this.records.concat(await this.dev.records(name, from))
  }

  /** Waits until the player knows the stream as it is, and its playhead is at an offset, or follows. */
  async settled(at) {
    await eventually(() => {
      const { window, info, status, error, isLive } = this.log
      assert.deepEqual([status, error, info?.start, info?.tail], ["ready", undefined, this.start, this.tail])
      assert.equal(this.player.at, at)
      if (at === undefined) assert.ok(isLive)
      // The server does not report at once how far a filter has passed over events.
      if (isLive) assert.ok(window.end >= (this.matching.at(-1)?.next ?? this.start))
      assert.ok(this.start <= window.start && window.end <= this.tail)
      const expected = this.matching.filter(({ offset, next }) => offset >= window.start && next <= window.end)
      assert.equal(window.entries.length, expected.length)
      assert.ok(
        expected.every(
          ({ next, data }, index) => window.entries[index].next === next && window.entries[index].text === JSON.stringify(data),
        ),
      )
      if (at !== undefined) assert.equal(this.player.entry?.next, at === this.start ? undefined : at)
    })
    assert.equal(this.violation, undefined)
  }

  /** Like `settled`, after a move that also brings the window to the playhead. */
  async moved(at) {
    await eventually(() => assert.ok(this.log.window.start <= at && at <= this.log.window.end))
    await this.settled(at)
  }

  get first() {
    return this.matching[0]?.next ?? this.start
  }
}

const ACTIONS = {
  async append(model, { at }) {
    await model.append(1 + model.chance.below(model.chance.pick([3, 3, 400, 4000])))
    await model.settled(at)
  },
  async step(model, { position }) {
    const distance = model.chance.pick([1, 1, 10, 700]) * model.chance.pick([1, -1])
    const passed = model.matching.filter(({ next }) => (distance > 0 ? next > position : next < position))
    const target = distance > 0 ? passed.slice(0, distance).at(-1) : passed.slice(distance)[0]
    if (!target) return
    model.player.step(distance)
    await model.moved(target.next)
  },
  async seek(model) {
    if (model.records.length === 0) return
    const fraction = model.chance.pick([0, 1, model.chance.below(1000) / 1000, model.chance.below(1000) / 1000])
    const bytes = bytesAt(model.start) + (bytesAt(model.tail) - bytesAt(model.start)) * fraction
    model.player.seek(fraction)
    await model.moved((model.records.find(({ next }) => bytesAt(next) > bytes) ?? model.records.at(-1)).next)
  },
  async seekTime(model) {
    if (model.records.length === 0) return
    const { time } = model.chance.pick(model.records)
    model.player.seekTime(Date.parse(time))
    await model.moved(model.records.find((record) => record.time >= time).next)
  },
  async nextError(model, { position }) {
    const errors = model.records.filter(({ data }) => data.error)
    if (errors.length === 0) return
    model.player.nextError()
    await eventually(() => assert.equal(model.player.notice, undefined))
    await model.moved((errors.find(({ next }) => next > position) ?? errors[0]).next)
  },
  async toStart(model) {
    model.player.toStart()
    await model.moved(model.first)
  },
  async follow(model) {
    model.player.follow()
    await model.settled(undefined)
  },
  async pause(model, { position }) {
    model.player.pause()
    await model.settled(position)
  },
  async page(model, { at }) {
    // A list pauses before it scrolls back, and may ask for both ends while events arrive.
    if (at === undefined) return
    const direction = model.chance.pick(["earlier", "later"])
    const scroll = async (count) => {
      for (let page = 0; page < count; page++) await model.log[direction]()
    }
    await Promise.all([scroll(model.chance.pick([1, 3, 25])), model.log.earlier(), model.log.later(), model.append(2)])
    await model.settled(at)
  },
  async hurry(model) {
    if (model.matching.length === 0) return
    // Each move overtakes the one before it.
    model.player.seek(model.chance.below(100) / 100)
    model.player.toStart()
    model.player.step(-300)
    await model.append(1)
    await ACTIONS[model.chance.pick(["follow", "toStart"])](model)
  },
  async regret(model) {
    // A click on a row that is still shown, while the window for another place is being read.
    const entry = model.log.window.entries.at(-1)
    if (!entry) return
    model.player.toStart()
    model.player.select(entry)
    await eventually(() => assert.ok(!model.log.isMoving))
    await model.moved(entry.next)
  },
  async link(model) {
    const at = model.chance.pick(model.records)?.next
    model.open(at)
    await model.settled(at)
  },
  async trim(model, { at }) {
    if (model.records.length < 2) return
    const old = model.start
    model.start = await model.dev.trim(model.name, model.chance.pick(model.records).offset)
    model.records = model.records.filter(({ offset }) => offset >= model.start)
    await model.settled(at !== undefined && at <= model.start && old < model.start ? model.first : at)
  },
  async replace(model) {
    await model.dev.delete(model.name)
    if (model.chance.below(2)) await eventually(() => assert.deepEqual([model.log.status, model.log.window], ["deleted", undefined]))
    await model.create()
    await model.append(1 + model.chance.below(900))
    await model.settled(undefined)
  },
}
const CHOICES = [...Object.keys(ACTIONS), "append", "append", "step", "step", "step", "seek", "page", "follow"]

describe("the window and the playhead are those of the model", { concurrency: 6 }, () => {
  const owner = new Owner()
  let dev
  before(async () => (dev = await Dev.start(owner)))
  after(() => owner.end())

  for (const seed of seedsOf(6)) {
    test(`URSULA_SEED=${seed}`, async (t) => {
      const model = new Model(dev, seed)
      t.after(() => model.stop?.abort())
      await model.create()
      await model.append(model.chance.pick([1, 600, 7000]))
      model.open(undefined)
      await model.settled(undefined)
      try {
        while (model.trace.length < STEPS) {
          const action = model.chance.pick(CHOICES)
          model.trace.push(action)
          await ACTIONS[action](model, { at: model.player.at, position: model.player.position })
        }
        await dev.close(model.name)
        await eventually(() => assert.ok(model.log.info.isClosed))
        await ACTIONS.follow(model)
      } catch (cause) {
        throw new Error(`after ${model.trace.join(", ")}`, { cause })
      }
    })
  }
})
