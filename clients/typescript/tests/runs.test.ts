// The names and titles that the modules for agent frameworks share with those of Python.
import assert from "node:assert/strict"
import { test } from "node:test"

import { defaultsOf } from "../dist/integrations/labels.js"
import { Joiner, split } from "../dist/integrations/parts.js"
import { clientOf, idOf, segment, textOf, title } from "../dist/integrations/runs.js"
import { vectors } from "./lib/processes.js"

const cases = vectors("run_names")

test("ids become segments and back", () => {
  for (const { id, segment: name } of cases.segments) assert.deepEqual([segment(id), idOf(name)], [name, id])
  for (const { id, segment: name } of cases.shortened) assert.deepEqual([segment(id), idOf(name)], [name, undefined])
  for (const name of cases.foreign) assert.equal(idOf(name), undefined, name)
})

test("titles are one short line", () => {
  for (const { text, title: expected } of cases.titles) assert.equal(title(text), expected)
})

test("own attributes replace or prevent the title", () => {
  const text = textOf([{ text: "a" }, { image: "x" }, null, "b"])
  assert.deepEqual(defaultsOf({ title: undefined }, text), { title: "a b" })
  assert.deepEqual(defaultsOf({ title: "t", user: "" }, text), { title: "t", user: "" })
  assert.deepEqual(defaultsOf({ title: null }, text), {})
})

test("values that could share their text with others are no ids", () => {
  const values = [undefined, true, NaN, 2 ** 53, ["a"], Buffer.of(255), Object.create(null), Promise.resolve("a"), () => "a", Symbol("a")]
  for (const id of values) assert.throws(() => segment(id as never), { name: "TypeError", message: /an id is/ })
})

test("parts keep characters whole, and count only if all follow each other", () => {
  const value = "🐻".repeat(5 << 19)
  const parts = split("a value", value)
  assert.deepEqual(parts.map(({ number, count, text }) => [number, count, /\p{Cs}/u.test(text)]), [0, 1, 2].map((n) => [n, 3, false]))
  for (const [order, count] of [["012", 1], ["01012", 1], ["012012", 2], ["12", 0], ["02", 0], ["0112", 0], ["01-2", 0]] as const) {
    const joiner = new Joiner()
    const joined = Array.from(order, (n) => (n === "-" ? void joiner.drop() : joiner.add(parts[Number(n)]!)))
    assert.equal(joined.filter((one) => one?.value === value).length, count, order)
  }
})

test("a client is a URL or a client", () => {
  const client = clientOf("http://127.0.0.1:4437")
  assert.equal(clientOf(client), client)
  assert.throws(() => clientOf(undefined as never), /URL of a server/)
})
