// JSON as text, and differences, against `JSON.parse` and simple definitions.

import assert from "node:assert/strict"
import { test } from "node:test"

import { EventParser } from "../src/api/events.js"
import { align, difference } from "../src/lib/diff.js"
import { cut, fromBase64, parseTime, visible } from "../src/lib/format.js"
import { condition, fields, firstMembers, indent, isContainer, kindOf, members, pick, pointer } from "../src/lib/json.js"
import { forSeeds } from "./lib/chance.js"

const tokens = (text) => text.match(/"(?:[^"\\]|\\.)*"|\S/gu)

test("members keep their text, their order and repeated keys", () =>
  forSeeds(1000, (chance) => {
    const root = chance.json(4)
    const check = ({ kind, text, members: made }) => {
      const expected = made.map(([key, value]) => [key, value.text])
      assert.equal(kindOf(text), kind)
      assert.deepEqual([...members(text)], expected)
      assert.deepEqual(firstMembers(text, 2), expected.slice(0, 2))
      for (const [key, value] of fields(text)) {
        assert.deepEqual(JSON.parse(value), JSON.parse(text)[key])
        assert.equal(pick(text, [key]), value)
      }
      assert.equal(pick(text, ["missing", "too"]), undefined)
      for (const [, value] of made) check(value)
    }
    check(root)
  }))

test("indenting changes only white space", () =>
  forSeeds(1000, (chance) => {
    const { text } = chance.json(4)
    assert.deepEqual(tokens(indent(text)), tokens(text))
    assert.deepEqual(JSON.parse(indent(text)), JSON.parse(text))
    const usual = JSON.parse(text)
    assert.equal(indent(JSON.stringify(usual)), JSON.stringify(usual, null, 2))
  }))

test("JSON that is nested 100,000 deep needs no stack", () => {
  const nested = (depth, leaf) => `${'{"a":['.repeat(depth / 2)}${leaf}${"]}".repeat(depth / 2)}`
  const text = nested(100_000, "1")
  assert.equal(pick(text, ["a", "0"]), nested(99_998, "1"))
  assert.ok(indent(text).length < 50 * text.length)
  assert.equal(indent(text).replace(/\s/g, ""), text)
  assert.equal(difference(text, nested(100_000, "2")).changes.length, 1)
})

test("pointers and conditions escape their keys", () => {
  assert.equal(pointer(["a/b", "~", ""]), "/a~1b/~0/")
  assert.equal(condition(["n"], "9007199254740993"), "/n=9007199254740993")
  assert.equal(condition(["a=b"], '"x"'), '"/a=b"="x"')
})

test("a difference has exactly the values that differ", () =>
  forSeeds(1000, (chance) => {
    const before = chance.json(4).text
    const after = chance.below(3) ? before.replace(/(?<!\\u\d*)\b(7|true|null)\b/g, (old) => chance.pick([old, "8"])) : chance.json(4).text
    const expected = (path, old, now) => {
      if (old === now) return []
      if (!old || !now || !isContainer(old) || old[0] !== now[0]) return [{ path, before: old, after: now }]
      const keys = new Set([...members(old), ...members(now)].map(([key]) => key))
      return [...keys].flatMap((key) => expected([...path, key], pick(old, [key]), pick(now, [key])))
    }
    assert.deepEqual(difference(before, after), { changes: expected([], before, after), hasMore: false })
  }))

test("a difference sees the last digit of a large number, and is bounded", () => {
  const { changes } = difference('{"n":9007199254740992}', '{"n":9007199254740993}')
  assert.deepEqual(changes, [{ path: ["n"], before: "9007199254740992", after: "9007199254740993" }])
  assert.equal(difference("[]", JSON.stringify(Array(1000).fill(1))).hasMore, true)
  assert.deepEqual(difference(undefined, "1").changes, [{ path: [], before: undefined, after: "1" }])
})

test("aligned lists have each item once, and as many equal pairs as possible", () =>
  forSeeds(2000, (chance) => {
    const [left, right] = [0, 1].map(() => chance.list(9, () => chance.pick(["a", "b", "c", "d"])))
    const longest = (i, j) => {
      if (i === left.length || j === right.length) return 0
      return left[i] === right[j] ? 1 + longest(i + 1, j + 1) : Math.max(longest(i + 1, j), longest(i, j + 1))
    }
    const pairs = align(left, right)
    assert.deepEqual(
      pairs.flatMap(([i]) => i ?? []),
      [...left.keys()],
    )
    assert.deepEqual(
      pairs.flatMap(([, j]) => j ?? []),
      [...right.keys()],
    )
    assert.equal(pairs.filter(([i, j]) => left[i] === right[j]).length, longest(0, 0))
  }))

test("server-sent events are the same wherever their bytes are divided", () =>
  forSeeds(200, (chance) => {
    const events = chance.list(8, () => ({ type: chance.pick(["data", "control"]), data: JSON.stringify(chance.json(2).text) }))
    const bytes = Buffer.from(events.map(({ type, data }) => `: heartbeat\n\nevent: ${type}\ndata:${data}\n\n`).join(""))
    const [parser, parsed] = [new EventParser(), []]
    for (let at = 0; at < bytes.length;) parsed.push(...parser.push(bytes.subarray(at, (at += 1 + chance.below(20)))))
    assert.deepEqual(parsed, events)
  }))

test("text for people hides nothing and breaks no character", () => {
  assert.equal(visible("a\u202eb\0\r\n\t\ud800😀"), "a\\u202eb\\u0000\\r\n\t\\ud800😀")
  assert.equal(cut("a😀b", 2), "a…")
  assert.deepEqual([...fromBase64("AP/+AQI=", 4)], [0, 255, 254, 1])
})

test("typed times are relative, of a day, or complete", () => {
  const day = new Date(2020, 0, 31, 12).getTime()
  assert.equal(parseTime("10m", day, 0), day - 600_000)
  assert.equal(parseTime("9:05", 0, day), new Date(2020, 0, 31, 9, 5).getTime())
  assert.equal(parseTime("2020-01-31T12:00:00Z", 0, 0), Date.UTC(2020, 0, 31, 12))
  for (const text of ["", "soon", "25:61", "2020-13-01"]) assert.equal(parseTime(text, day, day), undefined, text)
})
