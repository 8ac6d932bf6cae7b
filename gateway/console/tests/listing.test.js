// Lists of several requests, against a server whose pages are short, empty or repeat streams.

import assert from "node:assert/strict"
import { test } from "node:test"

import { SORTED_MAX, listFirst, listSorted } from "../src/api/listing.js"
import { forSeeds } from "./lib/chance.js"

const { signal } = new AbortController()
const namesOf = (streams) => streams.map(({ name }) => name)

function serverOf(chance, streams) {
  const send = async ({ query }) => {
    const start = Number(query.after ?? 0)
    const end = start + chance.pick([0, chance.below(query.limit), query.limit, query.limit])
    const next = end < streams.length ? `${end}` : undefined
    return { text: JSON.stringify({ streams: streams.slice(start, end), next }) }
  }
  return { send }
}

test("a sorted list has the first of exactly the streams that it says it covers", () =>
  forSeeds(10, async (chance) => {
    const streams = chance.list(5000, (index) => ({ name: `run-${index}`, bytes: chance.below(300) }))
    const repeated = streams.filter(({ bytes }) => bytes === 150)
    const order = { keyOf: ({ bytes }) => bytes || undefined, isDescending: chance.pick([true, false]) }
    const requestsMax = chance.pick([1, 3, Infinity])
    const server = serverOf(chance, [...streams, ...repeated])
    const listing = await listSorted(server, { query: {} }, order, (requests) => requests < requestsMax, signal)
    assert.equal(listing.covered, Math.min(streams.length, Number(listing.next ?? Infinity)))
    const sign = order.isDescending ? -1 : 1
    const rank = ({ bytes }) => sign * bytes || 1000
    const expected = streams.slice(0, listing.covered).toSorted((a, b) => rank(a) - rank(b))
    assert.deepEqual(namesOf(listing.streams), namesOf(expected.slice(0, SORTED_MAX)))
  }))

test("pages are not empty before the end, and leave out no stream", () =>
  forSeeds(10, async (chance) => {
    const streams = chance.list(300, (index) => ({ name: `run-${index}` }))
    const server = serverOf(chance, streams)
    const found = []
    let after
    do {
      const listing = await listFirst(server, { query: { limit: 50, after } }, () => true, signal)
      assert.ok(listing.streams.length > 0 || !listing.next)
      found.push(...listing.streams)
      after = listing.next
    } while (after)
    assert.deepEqual(namesOf(found), namesOf(streams))
  }))
