// The window of events against a list, and the search for a change against a scan.

import assert from "node:assert/strict"
import { test } from "node:test"

import { offsetAt } from "../src/lib/offsets.js"
import { findChange } from "../src/stream/bisect.js"
import { CHARACTERS_MAX, ENTRIES_MAX, EventWindow } from "../src/stream/window.js"
import { forSeeds } from "./lib/chance.js"

const offset = (bytes) => offsetAt(bytes, `${"0".repeat(16)}_`)
const LARGE = "x".repeat(16 << 20)

function entriesOf(chance, count, textOf = () => "{}") {
  let at = chance.below(100)
  return Array.from({ length: count }, () => ({
    offset: offset(at),
    next: offset((at += 2 + chance.below(chance.pick([9, 900])))),
    text: textOf(),
  }))
}

test("a window has exactly the matching events between its ends, within its limits", () =>
  forSeeds(6, (chance, seed) => {
    const all = entriesOf(chance, 15_000, () => (seed % 3 === 0 && chance.below(700) === 0 ? LARGE : "{}"))
    const matching = new Set(all.filter(() => seed % 2 === 0 || chance.below(5) > 0))
    const numbers = new Map([...matching].map((entry, index) => [entry, index]))
    const boundaries = [...all.map((entry) => entry.offset), all.at(-1).next]
    const between = (from, to) => all.slice(from, to).filter((entry) => matching.has(entry))
    const window = new EventWindow(chance.pick(boundaries))
    let shift
    for (let step = 0; step < 60; step++) {
      const [start, end] = [boundaries.indexOf(window.start), boundaries.indexOf(window.end)]
      const [length, overlap, action] = [chance.below(chance.pick([3, 3000])), chance.below(3), chance.below(9)]
      if (action < 4) {
        const to = Math.min(all.length, end + length)
        window.append(between(Math.max(0, end - overlap), to), boundaries[to])
        assert.equal(window.end, boundaries[to])
      } else if (action < 8) {
        const from = Math.max(0, start - length)
        window.prepend(between(from, start + overlap), boundaries[from])
        assert.equal(window.start, boundaries[from])
      } else window.trim(boundaries[chance.below(end + 1)])

      const { entries } = window
      const expected = between(boundaries.indexOf(window.start), boundaries.indexOf(window.end))
      assert.ok(entries.length === expected.length && entries.every((entry, index) => entry === expected[index]), `step ${step}`)
      const characters = entries.reduce((sum, entry) => sum + entry.text.length, 0)
      assert.ok(entries.length <= ENTRIES_MAX && characters <= CHARACTERS_MAX)
      assert.equal(window.hasRoomFor([{ text: "x" }]), entries.length < ENTRIES_MAX && characters < CHARACTERS_MAX)
      const position = chance.pick(boundaries)
      assert.equal(window.countUntil(position), entries.filter((entry) => entry.next <= position).length)
      // An event keeps its number, whatever is added or dropped.
      if (entries.length > 0) assert.equal(window.first - numbers.get(entries[0]), (shift ??= window.first - numbers.get(entries[0])))
    }
  }))

test("the search finds an event that gave a field its value, and the latest one where it says so", () =>
  forSeeds(500, async (chance) => {
    const entries = entriesOf(chance, 1 + chance.below(chance.pick([5, 60, 1000])))
    const [rarity, valuesReturn] = [chance.pick([3, 100, 1000]), chance.below(2) === 0]
    let value = chance.pick([undefined, "first"])
    const values = new Map([[entries[0].offset, value]])
    for (const { next } of entries) {
      if (chance.below(rarity) === 0) value = valuesReturn ? chance.pick([undefined, "1", "2"]) : next
      values.set(next, value)
    }
    let reads = 0
    const history = {
      start: entries[0].offset,
      valueAt: async (at) => {
        assert.ok(values.has(at), "states are read between events")
        assert.ok(++reads < 100, "the search does not scan")
        return values.get(at)
      },
      entriesBefore: async (before, count) => entries.filter((entry) => entry.next <= before).slice(-count),
      boundaryAfter: async (position) => entries.find((entry) => entry.next > position).next,
    }
    const at = chance.pick([...values.keys()])
    const found = await findChange(history, at)
    const latest = entries.findLast((entry) => entry.next <= at && values.get(entry.offset) !== values.get(entry.next))
    assert.equal(found.after, values.get(at))
    if (found.isLatest || !valuesReturn) assert.equal(found.entry, latest)
    if (!found.entry) return assert.equal(values.get(history.start), found.after)
    assert.ok(found.entry.next <= at)
    assert.deepEqual([values.get(found.entry.offset), values.get(found.entry.next)], [found.before, found.after])
    assert.notEqual(found.before, found.after)
  }))
