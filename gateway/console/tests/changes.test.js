// The edits between two lists, and the rates of traffic.

import assert from "node:assert/strict"
import { test } from "node:test"

import { align } from "../src/lib/diff.js"
import { editsOf } from "../src/lib/edits.js"
import { TrafficMeter } from "../src/lib/traffic.js"
import { forSeeds } from "./lib/chance.js"

function applied(before, after, edits) {
  const result = [...before]
  for (const edit of edits.toReversed()) {
    result.splice(edit.before.start, edit.before.end - edit.before.start, ...after.slice(edit.after.start, edit.after.end))
  }
  return result
}

test("edits turn one list into the other with any budget, and are the fewest with enough of it", async () => {
  await forSeeds(300, (chance) => {
    const list = () => Array.from({ length: chance.below(20) }, () => chance.pick(["a", "b", "c"]))
    const before = list()
    const after = list()

    assert.deepEqual(applied(before, after, editsOf(before, after, { steps: chance.below(40) })), after)

    const edits = editsOf(before, after, { steps: Infinity })
    const removed = edits.reduce((sum, edit) => sum + edit.before.end - edit.before.start, 0)
    const common = align(before, after).filter(([i, j]) => before[i] !== undefined && before[i] === after[j])
    assert.deepEqual(applied(before, after, edits), after)
    assert.equal(removed, before.length - common.length)
  })
})

test("a search through repetitive lists exceeds its budget by at most one pass", () => {
  const before = Array.from({ length: 200_000 }, (_, index) => (index % 97 === 0 ? "x" : "a"))
  const after = Array.from({ length: 200_000 }, (_, index) => (index % 89 === 0 ? "y" : "a"))
  const budget = { steps: 100_000 }

  editsOf(before, after, budget)

  assert.ok(budget.steps <= 0 && budget.steps >= -before.length)
})

test("traffic is measured for each gateway, and a silent one is forgotten", () => {
  const meter = new TrafficMeter()
  const add = (gateway, seconds, appends) => {
    const counters = { gateway, uptime_ms: seconds * 1000, appends, appended_bytes: 0, delivered_bytes: 0 }
    return meter.add(counters, seconds * 1000)?.appends
  }

  assert.equal(add("a", 1, 1000), undefined)
  assert.equal(add("b", 2, 5), undefined)
  assert.equal(add("a", 3, 1020), 10)
  assert.equal(add("a", 3, 1020), 10)
  assert.equal(add("b", 4, 7), 11)
  assert.equal(add("b", 40, 79), 2)
})
